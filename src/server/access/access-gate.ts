/**
 * Applies the users and revocations to the connections of one process; the file to read first.
 *
 * ```text
 * documents ─► PD's table ◄─ store-access.ts, every second ─► the store's table and its file
 *                  └─► gate ─► connection ─► method (rpc/roles.ts) ─► keys (service/calls.ts, rights.ts)
 * ```
 */
import type { Env } from '../../env/env.ts';
import type { Caller, CallerRole, Connection, Gate, Identity, KeyRights } from '../../env/net.ts';
import type { Denial } from '../../gen/braid/access/v1/access.ts';
import type { AccessTable } from '../../meta/access.ts';
import { denialLimit } from './denial-limit.ts';
import { hasRange, rightsOf } from './rights.ts';
import { SeenCertificates } from './seen-certificates.ts';

const LOG_PERIOD_MS = 60_000;
/** How long the connection of an evicted caller stays open for the answers to its calls in flight. */
const DRAIN_MS = 1_000;
const NO_RIGHTS: KeyRights = { read: [], write: [] };

type Refusal = Exclude<ReturnType<Gate['admit']>, Caller>;
type Grant = Pick<Caller, 'role' | 'rights'>;

interface Admitted {
  readonly identity: Identity;
  readonly caller: { -readonly [Field in keyof Caller]: Caller[Field] };
  readonly streams: Set<() => void>;
}

const includes = (now: KeyRights, before: KeyRights): boolean =>
  before.read.every((range) => hasRange(now.read, range)) && before.write.every((range) => hasRange(now.write, range));

export class AccessGate implements Gate {
  readonly seen: SeenCertificates = new SeenCertificates();
  readonly #clock: Env['clock'];
  readonly #table: () => AccessTable | undefined;
  readonly #note: (denial: Denial) => void;
  readonly #open = new Map<Connection, Admitted>();
  readonly #draining = new Set<Connection>();
  #enforced: string | undefined;

  /** @param table returns undefined while the process starts */
  constructor(
    { clock, log }: Pick<Env, 'clock' | 'log'>,
    table: () => AccessTable | undefined,
    audit: (denial: Denial) => void,
  ) {
    const isRecorded = denialLimit(clock, LOG_PERIOD_MS);
    this.#clock = clock;
    this.#table = table;
    this.#note = (denial) => {
      if (isRecorded(denial.caller)) {
        log.warn({ caller: denial.caller, reason: denial.message }, 'access was denied');
        audit(denial);
      }
    };
  }

  /** Whether an evicted caller is still connected. */
  get isDraining(): boolean {
    return this.#draining.size > 0;
  }

  admit(identity: Identity, connection: Connection): ReturnType<Gate['admit']> {
    const verdict = this.#judge(identity);
    if (typeof verdict === 'string') {
      if (verdict !== 'starting') {
        const message = `the certificate ${identity.fingerprint} was refused: ${verdict}`;
        this.#note({ caller: identity.name, message });
      }
      return verdict;
    }
    if (verdict.role === 'user') {
      this.seen.add(identity);
    }
    const streams = new Set<() => void>();
    const caller = this.#callerOf(identity, verdict, streams);
    this.#open.set(connection, { identity, caller, streams });
    connection.once('close', () => {
      this.#open.delete(connection);
      this.#draining.delete(connection);
    });
    return caller;
  }

  /** Returns the caller of a call that another store has forwarded for a user. That store has checked the user's certificate. */
  forwardedBy(store: Identity, name: string): Caller {
    const user = this.#table()?.get('User', name);
    const rights = user === undefined ? NO_RIGHTS : rightsOf(user);
    return this.#callerOf({ ...store, name }, { role: 'user', rights }, new Set());
  }

  /** Call this after the table may have changed. Scans and watches were checked when they began, so any loss closes the connection. */
  enforce(): void {
    const digest = this.#table()?.digest;
    if (digest === this.#enforced) {
      return;
    }
    this.#enforced = digest;
    for (const [connection, admitted] of this.#open) {
      const { identity, caller } = admitted;
      const verdict = this.#judge(identity);
      if (
        typeof verdict === 'string' ||
        verdict.role !== caller.role ||
        !includes(verdict.rights ?? NO_RIGHTS, caller.rights ?? NO_RIGHTS)
      ) {
        this.#evict(connection, admitted);
      } else {
        caller.rights = verdict.rights;
      }
    }
  }

  /** A client whose certificate was renewed reconnects and continues, so its writes in flight must not lose their answers. */
  #evict(connection: Connection, { caller, streams }: Admitted): void {
    this.#open.delete(connection);
    caller.rights = NO_RIGHTS;
    caller.isEvicted = true;
    if (streams.size === 0) {
      connection.destroy();
    } else {
      this.#draining.add(connection);
      this.#clock.setTimer(DRAIN_MS, () => connection.destroy(), 'access-drain');
      streams.forEach((drain) => drain());
    }
  }

  #callerOf(identity: Identity, grant: Grant, streams: Set<() => void>): Admitted['caller'] {
    return {
      ...identity,
      ...grant,
      isEvicted: false,
      noteDenial: (message) => this.#note({ caller: identity.name, message }),
      onEviction: (listener) => {
        streams.add(listener);
        return () => void streams.delete(listener);
      },
    };
  }

  #judge(identity: Identity): Grant | Refusal {
    const { name, fingerprint, keyFingerprint, isRoleMissing } = identity;
    const table = this.#table();
    // Many issuers drop the role from a subject, so a user's certificate needs none.
    if (isRoleMissing && table?.isUserName(name) === false) {
      return 'role-required';
    }
    const role: CallerRole = isRoleMissing ? 'user' : identity.role;
    if (table === undefined) {
      // A PD member that joins gets its table from the other members.
      return role === 'user' ? 'starting' : { role, rights: undefined };
    }
    if (table.isRevoked(fingerprint) || table.isRevoked(keyFingerprint)) {
      return 'revoked';
    }
    if (role !== 'user') {
      return { role, rights: undefined };
    }
    const user = table.get('User', name);
    // Issuers backdate certificates, so a cutoff does not apply to one that an administrator has registered.
    if (user?.fingerprints.includes(fingerprint) === true) {
      return { role, rights: rightsOf(user) };
    }
    if (user?.isAcceptedByName !== true) {
      return 'unknown-user';
    }
    return table.isBeforeCutoff(identity) ? 'revoked' : { role, rights: rightsOf(user) };
  }
}
