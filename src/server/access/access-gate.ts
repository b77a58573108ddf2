/**
 * Applies the users and revocations to the connections of one process; the file to read first.
 *
 * ```text
 * documents ─► PD's table ◄─ store-access.ts, every second ─► the store's table and its file
 *                  └─► gate ─► connection ─► method (rpc/roles.ts) ─► keys (service/calls.ts, rights.ts)
 * ```
 */
import type { Env } from '../../env/env.ts';
import type { Caller, Connection, Gate, Identity, KeyRights } from '../../env/net.ts';
import type { Denial } from '../../gen/braid/access/v1/access.ts';
import type { AccessTable } from '../../meta/access.ts';
import { denialLimit } from './denial-limit.ts';
import { hasRange, rightsOf } from './rights.ts';

const LOG_PERIOD_MS = 60_000;
const NO_RIGHTS: KeyRights = { read: [], write: [] };

const includes = (now: KeyRights, before: KeyRights): boolean =>
  before.read.every((range) => hasRange(now.read, range)) && before.write.every((range) => hasRange(now.write, range));

export class AccessGate implements Gate {
  readonly #table: () => AccessTable | undefined;
  readonly #note: (denial: Denial) => void;
  readonly #open = new Map<Connection, Identity & { rights: KeyRights | undefined }>();
  #enforced: string | undefined;

  /** @param table returns undefined while the process starts */
  constructor(
    { clock, log }: Pick<Env, 'clock' | 'log'>,
    table: () => AccessTable | undefined,
    audit: (denial: Denial) => void,
  ) {
    const isRecorded = denialLimit(clock, LOG_PERIOD_MS);
    this.#table = table;
    this.#note = (denial) => {
      if (isRecorded(denial.caller)) {
        log.warn({ caller: denial.caller, reason: denial.message }, 'access was denied');
        audit(denial);
      }
    };
  }

  admit(identity: Identity, connection: Connection): ReturnType<Gate['admit']> {
    const noteDenial = (message: string): void => this.#note({ caller: identity.name, message });
    const verdict = this.#judge(identity);
    if (typeof verdict === 'string') {
      if (verdict !== 'starting') {
        noteDenial(`the certificate ${identity.fingerprint} was refused: ${verdict}`);
      }
      return verdict;
    }
    const caller: Caller = { ...identity, rights: verdict, noteDenial };
    this.#open.set(connection, caller);
    connection.once('close', () => this.#open.delete(connection));
    return caller;
  }

  /** Call this after the table may have changed. Scans and watches were checked when they began, so any loss closes the connection. */
  enforce(): void {
    const digest = this.#table()?.digest;
    if (digest === this.#enforced) {
      return;
    }
    this.#enforced = digest;
    for (const [connection, caller] of this.#open) {
      const verdict = this.#judge(caller);
      if (typeof verdict === 'string' || !includes(verdict ?? NO_RIGHTS, caller.rights ?? NO_RIGHTS)) {
        caller.rights = NO_RIGHTS;
        connection.destroy();
      } else {
        caller.rights = verdict;
      }
    }
  }

  #judge({
    role,
    name,
    fingerprint,
    keyFingerprint,
  }: Identity): KeyRights | Exclude<ReturnType<Gate['admit']>, Caller> | undefined {
    const table = this.#table();
    if (table === undefined) {
      // A PD member that joins gets its table from the other members.
      return role === 'user' ? 'starting' : undefined;
    }
    if (table.isRevoked(fingerprint) || table.isRevoked(keyFingerprint)) {
      return 'revoked';
    }
    if (role !== 'user') {
      return undefined;
    }
    const user = table.get('User', name);
    return user?.fingerprints.includes(fingerprint) === true ? rightsOf(user) : 'unknown-user';
  }
}
