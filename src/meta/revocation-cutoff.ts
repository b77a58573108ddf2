/**
 * Nobody has a list of the certificates of a user that is accepted by name, so they are revoked by their time of issue. A cutoff is a
 * revocation with the name `USER@UNIX_SECONDS`, which `,except=FINGERPRINT` may follow. The name holds all of it, so that versions
 * which do not know cutoffs still store, merge and export them.
 */
export interface Cutoff {
  readonly user: string;
  /** Certificates whose validity began at or before this Unix time, in milliseconds, are revoked. */
  readonly untilMs: number;
  /** The fingerprint of a certificate that stays valid. Times of issue are whole seconds, so they cannot single one out. */
  readonly except?: string | undefined;
}

/** In a request, this stands for the time of PD. */
export const CUTOFF_NOW = 'now';

export const cutoffName = ({ user, untilMs, except }: Cutoff): string =>
  `${user}@${Math.floor(untilMs / 1000)}${except === undefined ? '' : `,except=${except}`}`;

/** Returns undefined if the name is not that of a cutoff. */
export function parseCutoff(name: string, nowMs: number = Number.NaN): Cutoff | undefined {
  const [, user = '', time, except] = /^([^@]+)@(now|\d{1,15})(?:,except=([0-9a-f]{64}))?$/.exec(name) ?? [];
  const untilMs = time === CUTOFF_NOW ? nowMs : Number(time) * 1000;
  return Number.isNaN(untilMs) ? undefined : { user, untilMs, except };
}
