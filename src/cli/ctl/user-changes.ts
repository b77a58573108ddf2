/** Reads users from their documents, and applies changes until the stores have confirmed them. */
import { setTimeout as pause } from 'node:timers/promises';
import { fromHex, toHex, utf8 } from '../../base/bytes.ts';
import type { DocumentInfo } from '../../client/admin/documents.ts';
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
  /** The certificates that are not revoked, oldest first. */
  readonly fingerprints: readonly string[];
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
    fingerprints: observed?.['validFingerprints'] as string[],
  };
}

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

/** Returns the first of the documents when all stores have confirmed it, or when the time for that is over. */
export async function applyConfirmed(session: Session, changes: readonly object[]): Promise<DocumentInfo> {
  const { documents } = await session.admin();
  let document = (await documents.apply(changes, session.limits()))[0]?.after as DocumentInfo;
  const untilMs = session.elapsedMs + Math.min(CONFIRM_MS, session.leftMs);
  while (unconfirmedOf(document).length > 0 && session.elapsedMs < untilMs && !session.signal.aborted) {
    await pause(POLL_MS);
    // The change is made, so a failure here only leaves it unconfirmed.
    document =
      (await documents.get(document.kind, document.metadata.name, session.limits()).catch(() => undefined)) ?? document;
  }
  return document;
}

export async function exitCodeFor(session: Session, document: DocumentInfo): Promise<ExitCode> {
  const stores = unconfirmedOf(document);
  if (stores.length > 0) {
    await session.io.stderr.write(
      `PD has made the change, but these stores have not confirmed it: ${stores.join(', ')}\nnext: each applies it when it reaches PD; stop any that runs without PD (see "braid ctl store list")\n`,
    );
  }
  return stores.length === 0 ? EXIT_DONE : EXIT_PARTLY;
}

type ShownUser = User & { readonly state: string; readonly unconfirmedStores: readonly number[] };

export function shownUser({ options }: Session, document: DocumentInfo): ShownUser {
  const user = userOf(document);
  const shown = (hex: string): string => formatKey(fromHex(hex) as Uint8Array, options.keyFormat);
  const state = user.fingerprints.length > 0 ? 'active' : 'revoked';
  return {
    ...user,
    state,
    read: user.read.map(shown),
    write: user.write.map(shown),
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
    { head: 'certificates', cell: ({ fingerprints }) => fingerprints.length, align: 'right' },
    { head: 'unconfirmed', cell: ({ unconfirmedStores }) => unconfirmedStores.join(',') },
  ],
  toObject: (user) => ({ ...user }),
  name: ({ name }) => name,
};
