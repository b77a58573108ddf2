/**
 * The users and the revoked certificates of a cluster. PD and every store have a copy. Copies are merged entry by entry, and no entry is
 * ever removed, so a PD that was recovered from an older state cannot undo a revocation.
 */
import { utf8 } from '../base/bytes.ts';
import { fingerprint64 } from '../base/farmhash.ts';
import { type Cutoff, parseCutoff } from './revocation-cutoff.ts';

/** Fingerprints are SHA-256 hashes in hexadecimal. */
export interface Certificate {
  /** The common name of the subject. */
  readonly name: string;
  readonly fingerprint: string;
  readonly keyFingerprint: string;
  /** Unix time in milliseconds. */
  readonly expiryMs: number;
  /**
   * For the certificate of a connection, when its validity began. In the entry of a user, when it was registered, provided that the
   * user was then accepted by name.
   */
  readonly issuedMs?: number | undefined;
}

export interface AccessEntry {
  /** `User` or `Revocation`. */
  readonly kind: string;
  /** The name of a revocation is the fingerprint of its certificate, or describes a {@link Cutoff}. */
  readonly name: string;
  /** It is at least the Unix time of the change in milliseconds, so that it also grows across a recovery. */
  readonly version: number;
  /** The certificates of a user, oldest first. In a revocation, the public key of the certificate, if that is known. */
  readonly fingerprints: string[];
  /** Prefixes in hexadecimal. */
  readonly read: string[];
  readonly write: string[];
  /** The names of the task groups that a user may run. */
  readonly groups: string[];
  readonly isDeleted: boolean;
  /** Every certificate of the cluster's CA with the user's name is valid, unless it is revoked. */
  readonly isAcceptedByName?: boolean | undefined;
  /** Describes those of a user's `fingerprints` whose certificates PD has been shown. */
  readonly certificates: Certificate[];
}

export type AccessKind = 'User' | 'Revocation';

/** Returns a SHA-256 fingerprint in lower case and without colons, or undefined if the text is none. */
export const parseFingerprint = (text: string): string | undefined =>
  /^[0-9a-f]{64}$/.exec(text.replaceAll(':', '').toLowerCase())?.[0];

export const certificateOf = ({ name, fingerprint, keyFingerprint, expiryMs }: Certificate): Certificate => ({
  name,
  fingerprint,
  keyFingerprint,
  expiryMs,
});

/** Returns the fields that 0.10.0 does not know, or nothing if they have their defaults. */
export function newerFieldsOf({ isAcceptedByName = false, certificates, groups }: AccessEntry): readonly unknown[] {
  const described = certificates.map((one) => [
    one.fingerprint,
    one.keyFingerprint,
    one.expiryMs,
    ...(one.issuedMs === undefined ? [] : [one.issuedMs]),
  ]);
  return isAcceptedByName || described.length + groups.length > 0 ? [isAcceptedByName, described, groups] : [];
}

export function contentOf(entry: AccessEntry): string {
  const { kind, name, fingerprints, read, write, isDeleted } = entry;
  return JSON.stringify([kind, name, fingerprints, read, write, isDeleted, ...newerFieldsOf(entry)]);
}

const hashOf = (entry: AccessEntry | undefined): bigint =>
  entry === undefined ? 0n : fingerprint64(utf8(entry.version + contentOf(entry)));

export class AccessTable {
  readonly #entries = new Map<string, AccessEntry>();
  readonly #revoked = new Set<string>();
  readonly #cutoffs = new Map<string, readonly Cutoff[]>();
  #digest = 0n;
  #version = 0;

  get entries(): AccessEntry[] {
    return [...this.#entries.values()];
  }

  /** Tables with the same entries have the same digest. */
  get digest(): string {
    return this.#digest.toString(16);
  }

  /** The largest version of an entry. */
  get version(): number {
    return this.#version;
  }

  get(kind: AccessKind, name: string): AccessEntry | undefined {
    const entry = this.#entries.get(`${kind}/${name}`);
    return entry?.isDeleted === true ? undefined : entry;
  }

  /** Whether a user has this name, or had it before it was deleted. */
  isUserName(name: string): boolean {
    return this.#entries.has(`User/${name}`);
  }

  /** @param fingerprint of a certificate or of its public key */
  isRevoked(fingerprint: string): boolean {
    return this.#revoked.has(fingerprint);
  }

  /** Whether the certificate was issued too early to be accepted by name. */
  isBeforeCutoff({ name, fingerprint, issuedMs = 0 }: Certificate): boolean {
    return (this.#cutoffs.get(name) ?? []).some(({ untilMs, except }) => issuedMs <= untilMs && fingerprint !== except);
  }

  isNews(entry: AccessEntry): boolean {
    const known = this.#entries.get(`${entry.kind}/${entry.name}`);
    return entry.version === known?.version
      ? contentOf(entry) > contentOf(known)
      : entry.version > (known?.version ?? 0);
  }

  /** Takes the entries that are newer than its own, and returns them. */
  merge(entries: readonly AccessEntry[]): AccessEntry[] {
    return entries.filter((entry) => {
      if (!this.isNews(entry)) {
        return false;
      }
      const id = `${entry.kind}/${entry.name}`;
      this.#digest ^= hashOf(this.#entries.get(id)) ^ hashOf(entry);
      this.#version = Math.max(this.#version, entry.version);
      this.#entries.set(id, entry);
      if (entry.kind === 'Revocation') {
        [entry.name, ...entry.fingerprints].forEach((fingerprint) => this.#revoked.add(fingerprint));
        const cutoff = parseCutoff(entry.name);
        if (cutoff !== undefined) {
          this.#cutoffs.set(cutoff.user, [...(this.#cutoffs.get(cutoff.user) ?? []), cutoff]);
        }
      }
      return true;
    });
  }
}
