/**
 * One lock of `db.lock` at the store that leads its key. The store combines the changes of all contenders into one conditional
 * write, and answers only the waiter whose turn has come. What it remembers is only a guess that the write or a read confirms, so a
 * new leader needs none of it.
 */
import { type Claim, decodeLock, encodeClaims, FREE_LOCK, type LockRecord } from '../../codec/lock-record.ts';
import type { Expectation, WriteOp } from '../../codec/command.ts';
import type { DataValue } from '../../codec/data-value.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { TimerId } from '../../env/clock.ts';
import { asRevision, revisionBits } from '../../meta/revision.ts';
import type { RequestHeader } from '../../region/messages.ts';
import type { RegionAccess, RegionAccessOptions } from '../region-access.ts';
import { type ClaimChange, changesClaims, claimsAfter, lastExpiryOf } from './claims.ts';

/** While a contender waits, the key is read this often, to notice a dead holder, a deletion or a new leader. */
const CHECK_MS = 250;
const WAIT_MS_MAX = 30_000;

export interface LockHost extends Pick<RegionAccessOptions, 'clock' | 'backend'> {
  readonly cluster: { nowMs(): number | undefined };
}

export interface LockRequest extends ClaimChange {
  /** Addresses a read or write that begins now. */
  readonly header: () => RequestHeader;
  readonly regions: Pick<RegionAccess, 'get' | 'release'>;
  readonly key: Uint8Array;
  readonly owner: string;
  /** How long the answer waits while the lock has another holder. */
  readonly waitMs: number;
  /** The wait ends early if the client has gone, so that its call is no longer charged. */
  readonly client?: { readonly isGone: boolean };
  /** The revision of the last answer that the caller got. */
  readonly revision: bigint;
}

export type LockOutcome =
  | { readonly type: 'claims'; readonly ids: string[]; readonly holds: boolean; readonly revision: bigint }
  | { readonly type: 'other-data' }
  | { readonly type: 'refused'; readonly error: RegionError };

interface Caller {
  readonly request: LockRequest;
  readonly respond: (outcome: LockOutcome) => void;
  readonly untilMs: number;
}

export class ServedLock {
  readonly #host: LockHost;
  readonly #key: Uint8Array;
  readonly #onIdle: (record: LockRecord) => void;
  #record: LockRecord;
  /** The newest request, which has the best route. */
  #newest: LockRequest | undefined;
  /** The callers of the next write or read, and those of the one in flight. */
  #pending: Caller[] = [];
  #serving: readonly Caller[] | undefined;
  #waiting: Caller[] = [];
  #timer: TimerId | undefined;

  constructor(host: LockHost, key: Uint8Array, guess: LockRecord, onIdle: (record: LockRecord) => void) {
    this.#host = host;
    this.#key = key;
    this.#record = guess;
    this.#onIdle = onIdle;
  }

  serve(request: LockRequest, respond: Caller['respond']): void {
    const nowMs = this.#host.clock.monoMs();
    const caller = { request, respond, untilMs: nowMs + Math.min(request.waitMs, WAIT_MS_MAX) };
    this.#newest = request;
    if (request.waitMs > 0 && !changesClaims(request) && this.#record.revision >= request.revision) {
      this.#answerOrHold(caller, nowMs);
    } else {
      this.#pending.push(caller);
    }
    this.#continue(false);
  }

  #continue(isCheckDue: boolean): void {
    const { clock } = this.#host;
    if (this.#serving !== undefined) {
      return;
    }
    if (this.#pending.length > 0 || isCheckDue) {
      if (this.#timer !== undefined) {
        clock.clearTimer(this.#timer);
        this.#timer = undefined;
      }
      this.#serving = this.#pending;
      this.#pending = [];
      this.#attempt(false);
    } else if (this.#waiting.length > 0) {
      this.#timer ??= clock.setTimer(CHECK_MS, () => this.#continue(true), 'lock-check');
    } else {
      this.#onIdle(this.#record);
    }
  }

  /** @param isConfirmed whether the record was read after the requests had arrived */
  #attempt(isConfirmed: boolean): void {
    const { cluster } = this.#host;
    const { regions } = this.#newest as LockRequest;
    const header = (this.#newest as LockRequest).header();
    const nowMs = Math.floor(cluster.nowMs() ?? 0);
    const changes = (this.#serving ?? []).map(({ request }) => request);
    const claims = claimsAfter(this.#record.claims, changes, nowMs);
    if (claims !== this.#record.claims) {
      this.#write(header, claims);
    } else if (isConfirmed) {
      this.#finish(this.#record);
    } else {
      const refused = (error: RegionError): void => this.#fail({ type: 'refused', error });
      regions.get(header, false, [this.#key], refused, ([found]) => {
        // A waiter reads the record many times, and its reply has none of it.
        regions.release();
        this.#adopt(found);
      });
    }
  }

  #write(header: RequestHeader, claims: readonly Claim[]): void {
    const key = this.#key;
    const { claims: before, revision } = this.#record;
    const expects: Expectation =
      before.length === 0 ? { type: 'absent' } : { type: 'revision', revision: asRevision(revision) };
    // The key disappears if all contenders die.
    const expireAtMs = lastExpiryOf(claims);
    const op: WriteOp =
      claims.length === 0 ? { type: 'delete', key } : { type: 'put', key, value: encodeClaims(claims), expireAtMs };
    this.#host.backend.write({
      header,
      ops: [{ type: 'check', key, expects }, op],
      respond: (outcome) => {
        if (outcome.type !== 'ok') {
          this.#fail({ type: 'refused', error: outcome.error });
        } else if (outcome.results[0]?.type === 'checked' && !outcome.results[0].holds) {
          this.#adopt(outcome.results[0].previous);
        } else {
          this.#finish({ claims, revision: revisionBits(outcome.revision) });
        }
      },
    });
  }

  #adopt(found: DataValue | undefined): void {
    const record = decodeLock(found && { value: found.value, revision: revisionBits(found.revision) });
    if (record === undefined) {
      this.#fail({ type: 'other-data' });
    } else {
      this.#record = record;
      this.#attempt(true);
    }
  }

  /** The waiters are only told that nothing is known. Their next request gets its own error. */
  #fail(outcome: LockOutcome): void {
    this.#serving?.forEach(({ respond }) => respond(outcome));
    this.#serving = [];
    this.#finish(FREE_LOCK);
  }

  #finish(record: LockRecord): void {
    const nowMs = this.#host.clock.monoMs();
    const callers = [...this.#waiting, ...(this.#serving ?? [])];
    this.#record = record;
    this.#waiting = [];
    this.#serving = undefined;
    callers.forEach((caller) => this.#answerOrHold(caller, nowMs));
    this.#continue(false);
  }

  #answerOrHold(caller: Caller, nowMs: number): void {
    const { claims, revision } = this.#record;
    const isOwn = ({ id }: Claim): boolean => id.startsWith(caller.request.owner);
    const [holder] = claims;
    if (holder !== undefined && !isOwn(holder) && nowMs < caller.untilMs && caller.request.client?.isGone !== true) {
      this.#waiting.push(caller);
    } else {
      const ids = claims.filter(isOwn).map(({ id }) => id);
      const holds = holder !== undefined && isOwn(holder);
      caller.respond({ type: 'claims', ids, holds, revision });
    }
  }
}
