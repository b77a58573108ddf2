/**
 * One lock of `db.lock` at the store that leads its key. The store combines the changes of all contenders into one conditional
 * write, and answers only the waiter whose turn has come. What it remembers is only a guess that the write or a read confirms, so a
 * new leader needs none of it.
 */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import { type Claim, decodeLock, encodeClaims, FREE_LOCK, type LockRecord } from '../../../codec/lock-record.ts';
import type { TimerId } from '../../../env/clock.ts';
import type {
  Condition,
  Entry,
  GetReply,
  GetRequest,
  LockReply,
  LockRequest,
  WriteReply,
  WriteRequest,
} from '../../../gen/braid/data/v1/data.ts';
import type { Context } from '../../../gen/kvrpcpb.ts';
import type { CallInfo, KvOptions, Respond } from '../wire-access.ts';
import { changesClaims, claimsAfter } from './claims.ts';

/** While somebody waits, the key is read this often, to notice a dead holder, a deletion or a new leader. */
const CHECK_MS = 250;
const WAIT_MS_MAX = 30_000;

export interface LockHost extends Pick<KvOptions, 'clock' | 'cluster'> {
  readonly kv: {
    get(request: GetRequest, call: CallInfo, respond: Respond<GetReply>): void;
    write(request: WriteRequest, call: CallInfo, respond: Respond<WriteReply>): void;
  };
}

interface Caller {
  readonly request: LockRequest;
  readonly respond: Respond<LockReply>;
  readonly untilMs: number;
}

export const failedLock = (regionError: LockReply['regionError'], error: string): LockReply => ({
  regionError,
  error,
  ids: [],
  holds: false,
  revision: '0',
  isOtherData: false,
});

export class ServedLock {
  readonly #host: LockHost;
  readonly #key: Uint8Array;
  readonly #onIdle: (record: LockRecord) => void;
  #record: LockRecord;
  /** The route of the newest request. */
  #context: Context | undefined;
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

  serve(request: LockRequest, { nowMs }: CallInfo, respond: Respond<LockReply>): void {
    const caller = { request, respond, untilMs: nowMs + Math.min(request.waitMs, WAIT_MS_MAX) };
    this.#context = request.context;
    if (request.waitMs > 0 && !changesClaims(request) && this.#record.revision >= BigInt(request.revision)) {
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
    const { kv, cluster, clock } = this.#host;
    const call = { nowMs: clock.monoMs(), timeoutMs: undefined };
    const changes = (this.#serving ?? []).map(({ request }) => request);
    const claims = claimsAfter(this.#record.claims, changes, Math.floor(cluster.nowMs() ?? 0));
    if (claims !== this.#record.claims) {
      this.#write(claims, call);
    } else if (isConfirmed) {
      this.#finish(this.#record);
    } else {
      kv.get({ context: this.#context, keys: [this.#key] }, call, ({ regionError, error, entries }) =>
        regionError !== undefined || error !== ''
          ? this.#fail(failedLock(regionError, error))
          : this.#adopt(entries[0]),
      );
    }
  }

  #write(claims: readonly Claim[], call: CallInfo): void {
    const { claims: before, revision } = this.#record;
    const condition: Condition = {
      is: before.length === 0 ? { $case: 'absent', value: true } : { $case: 'revision', value: String(revision) },
    };
    const op = {
      key: this.#key,
      delete: claims.length === 0,
      value: claims.length === 0 ? EMPTY_BYTES : encodeClaims(claims),
      ttlMs: 0,
      // The key disappears if all contenders die.
      expireAtMs: claims.reduce((latest, { expiresAt }) => Math.max(latest, expiresAt), 0),
      condition,
    };
    this.#host.kv.write({ context: this.#context, ops: [op] }, call, (reply) => {
      if (reply.written) {
        this.#finish({ claims, revision: BigInt(reply.revision) });
      } else if (reply.regionError !== undefined || reply.error !== '') {
        this.#fail(failedLock(reply.regionError, reply.error));
      } else {
        this.#adopt(reply.previous[0]?.entry);
      }
    });
  }

  #adopt(entry: Entry | undefined): void {
    const record = decodeLock(entry && { value: entry.value, revision: BigInt(entry.revision) });
    if (record === undefined) {
      this.#fail({ ...failedLock(undefined, ''), isOtherData: true });
    } else {
      this.#record = record;
      this.#attempt(true);
    }
  }

  /** The waiters are only told that nothing is known. Their next request gets its own error. */
  #fail(reply: LockReply): void {
    this.#serving?.forEach(({ respond }) => respond(reply));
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
    if (holder !== undefined && !isOwn(holder) && nowMs < caller.untilMs) {
      this.#waiting.push(caller);
    } else {
      const ids = claims.filter(isOwn).map(({ id }) => id);
      const holds = holder !== undefined && isOwn(holder);
      caller.respond({ error: '', ids, holds, revision: String(revision), isOtherData: false });
    }
  }
}
