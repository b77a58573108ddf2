/** Reads users from their documents, and applies changes until the stores have confirmed them. */
import { setTimeout as pause } from 'node:timers/promises';
import { fromHex, toHex, utf8 } from '../../base/bytes.ts';
import type { ApplyOptions, DocumentInfo } from '../../client/admin/documents.ts';
import { EXIT_DONE, EXIT_PARTLY, type ExitCode } from '../exit-code.ts';
import type { ListShape } from '../output/printer.ts';
import type { Session } from '../session.ts';
import { formatKey } from '../text-form.ts';

const CONFIRM_MS = 5_000;
const POLL_MS = 100;

export interface User {
  readonly name: string;
  readonly resourceVersion: number;
  /** Prefixes in hexadecimal. */
  readonly read: readonly string[];
  readonly write: readonly string[];
  /** The task groups that it may run. It is absent unless the user has or had a group. */
  readonly groups?: readonly string[] | undefined;
  /** The certificates that are not revoked, oldest first. */
  readonly fingerprints: readonly string[];
  readonly acceptByName: boolean;
}

export const unconfirmedOf = ({ observed }: DocumentInfo): readonly number[] =>
  observed?.['unconfirmedStores'] as number[];

export function userOf({ metadata: { name, resourceVersion }, spec, observed }: DocumentInfo): User {
  const prefixes = (field: string): string[] =>
    (spec[field] as string[]).map((text) => (spec['encoding'] === 'hex' ? text : toHex(utf8(text))));
  return {
    name,
    resourceVersion,
    read: prefixes('read'),
    write: prefixes('write'),
    groups: spec['groups'] as string[] | undefined,
    fingerprints: observed?.['validFingerprints'] as string[],
    acceptByName: spec['acceptByName'] === true,
  };
}

/** Returns the unlisted certificates with which a user that is accepted by name has connected. */
export const seenFingerprintsOf = ({ observed }: DocumentInfo): readonly string[] =>
  (observed?.['seenFingerprints'] as string[] | undefined) ?? [];

interface SeenCertificate {
  readonly fingerprint: string;
  readonly issuedUnixMs: number;
  /** Whether PD knows that it is not older than the last rotation. */
  readonly isAfterRotation?: boolean;
}

/** Returns null if no valid certificate has connected, and undefined unless the user is accepted by name. */
export const newestSeenOf = ({ observed }: DocumentInfo): SeenCertificate | null | undefined =>
  observed?.['newestSeen'] as SeenCertificate | null | undefined;

/** Returns when the last certificate of a user expires, if PD knows that. */
const expiryOf = ({ observed }: DocumentInfo): number | undefined =>
  observed?.['certificateExpiryUnixMs'] as number | undefined;

export const readUser = async (session: Session, name: string): Promise<DocumentInfo> =>
  // An empty name would select all users.
  (await session.admin()).documents.get('User', name || '""', session.limits());

export const userDocument = ({ name, resourceVersion, ...spec }: User): object => ({
  kind: 'User',
  metadata: { name, resourceVersion },
  spec: { ...spec, encoding: 'hex' },
});

export const revocation = (name: string, publicKey?: string): object => ({
  kind: 'Revocation',
  metadata: { name },
  spec: { publicKey },
});

/**
 * Returns the first of the documents when all stores have confirmed it, or when some lag the others by `CONFIRM_MS`. While no store
 * confirms, the cause is usually shared and brief, such as an election in PD, so only the command's timeout ends that wait.
 */
export async function applyConfirmed(
  session: Session,
  changes: readonly object[],
  options: ApplyOptions = {},
): Promise<DocumentInfo> {
  const { documents } = await session.admin();
  let document = (await documents.apply(changes, { ...session.limits(), ...options }))[0]?.after as DocumentInfo;
  const timeoutAtMs = session.elapsedMs + session.leftMs;
  let untilMs = timeoutAtMs;
  while (unconfirmedOf(document).length > 0 && session.elapsedMs < untilMs && !session.signal.aborted) {
    const before = unconfirmedOf(document).length;
    await pause(POLL_MS);
    // The change is made, so a failure here only leaves it unconfirmed.
    document =
      (await documents
        .get(document.kind, document.metadata.name, {
          ...session.limits(),
          timeoutMs: Math.min(CONFIRM_MS, session.limits().timeoutMs),
        })
        .catch(() => undefined)) ?? document;
    const now = unconfirmedOf(document).length;
    if (now !== before) {
      // A new PD leader collects the confirmations again.
      untilMs = Math.min(timeoutAtMs, now < before ? session.elapsedMs + CONFIRM_MS : Infinity);
    }
  }
  return document;
}

export async function exitCodeFor(session: Session, document: DocumentInfo): Promise<ExitCode> {
  const stores = unconfirmedOf(document);
  if (stores.length > 0) {
    await session.io.stderr.write(
      `PD has made the change, but these stores have not confirmed it: ${stores.join(', ')}\nnext: each applies it when it reaches PD; upgrade any that is outdated, and stop any that runs without PD (see "braid ctl store list")\n`,
    );
  }
  return stores.length === 0 ? EXIT_DONE : EXIT_PARTLY;
}

interface SuspendedGroup {
  readonly group: string;
  readonly reason: string;
}

type ShownUser = User & {
  readonly groups: readonly string[];
  /** The granted groups that the user cannot run at the moment. */
  readonly suspendedGroups: readonly SuspendedGroup[];
  readonly state: string;
  readonly validUntil: string | undefined;
  readonly unconfirmedStores: readonly number[];
};

export function shownUser({ options }: Session, document: DocumentInfo): ShownUser {
  const user = userOf(document);
  const shown = (hex: string): string => formatKey(fromHex(hex) as Uint8Array, options.keyFormat);
  const state = user.fingerprints.length > 0 || user.acceptByName ? 'active' : 'revoked';
  const expiryMs = expiryOf(document);
  return {
    ...user,
    state,
    validUntil: expiryMs === undefined ? undefined : new Date(expiryMs).toISOString(),
    read: user.read.map(shown),
    write: user.write.map(shown),
    groups: user.groups ?? [],
    suspendedGroups: (document.observed?.['suspendedGroups'] as SuspendedGroup[] | undefined) ?? [],
    unconfirmedStores: unconfirmedOf(document),
  };
}

export const USER_SHAPE: ListShape<ShownUser> = {
  kind: 'UserList',
  columns: [
    { head: 'name', cell: ({ name }) => name },
    { head: 'state', cell: ({ state }) => state },
    { head: 'write', cell: ({ write }) => write.join(' ') },
    { head: 'read', cell: ({ read }) => read.join(' ') },
    {
      head: 'certificates',
      cell: ({ fingerprints, acceptByName }) => (acceptByName ? 'by name' : fingerprints.length),
      align: 'right',
    },
    { head: 'unconfirmed', cell: ({ unconfirmedStores }) => unconfirmedStores.join(',') },
    { head: 'groups', cell: ({ groups }) => groups.join(' ') },
    { head: 'valid until', cell: ({ validUntil }) => validUntil ?? '', isWide: true },
  ],
  toObject: (user) => ({ ...user }),
  name: ({ name }) => name,
};
