/** What an administrator can see of transactions: locks, waits and safe points. */
import { copyBytes, toLatin1 } from '../../base/bytes.ts';
import { FULL_RANGE, intersectRanges, type KeyRange } from '../../base/key-range.ts';
import { elapsedMs, type Jump, timeOfTs, tsOfTime } from '../../meta/timeline.ts';
import { LATEST_TS, LOCKS_DEFAULT, LOCKS_MAX, type LockInfo, type LockType } from '../../meta/txn.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import type { CallLimits } from '../core/call.ts';
import { BraidError, briefOf } from '../core/errors.ts';
import { type CallOptions, requireCount, requireKnownOptions, requireTimeoutMs } from '../core/options.ts';
import { checkOf, limitsOf, partAfter, TxnCalls } from '../txn/calls.ts';
import type { AdminCalls } from './calls.ts';

export interface LockListOptions extends CallOptions {
  /** Default: all keys. */
  readonly range?: KeyRange | undefined;
  /** Only the locks of transactions that began at least this long ago. */
  readonly olderThanMs?: number | undefined;
  /** Default: 100. At most 10,000. */
  readonly limit?: number | undefined;
}

/** What the primary key says about a transaction. */
export interface TransactionState {
  readonly state: 'running' | 'expired' | 'committed' | 'rolled-back' | 'unknown';
  /** Why the lock is there, and what will remove it. */
  readonly explanation: string;
}

export interface TransactionLock extends TransactionState {
  readonly key: Uint8Array;
  readonly type: LockType;
  /** It identifies the transaction. */
  readonly startTs: bigint;
  readonly ageMs: number;
  readonly primary: Uint8Array;
  /** The requests that wait for the lock at its store. */
  readonly waiters: number;
}

export interface LockList {
  /** In key order. */
  readonly locks: readonly TransactionLock[];
  readonly hasMore: boolean;
  /** The regions that did not answer. */
  readonly unread: readonly { readonly range: KeyRange; readonly reason: string }[];
}

export interface TransactionStatus {
  readonly nowTs: bigint;
  /** Where timestamps differ from the cluster time, because PD's leader has changed. */
  readonly jumps?: readonly Jump[];
  readonly historyMs: number;
  /** No read and no new lock may have a lower timestamp. */
  readonly safePoint: bigint;
  /** No lock with a lower start timestamp exists. */
  readonly outcomeSafePoint: bigint;
  readonly versionedRegions: number;
  /** The snapshots, backups and other services that the safe point must not pass, lowest first. */
  readonly services: readonly { readonly id: string; readonly safePoint: bigint; readonly ttlSeconds: number }[];
  /** What holds back the garbage collection. */
  readonly blockers: readonly {
    readonly cause: string;
    readonly message: string;
    readonly hint: string;
    readonly isStuck: boolean;
  }[];
  /** The pessimistic transactions that wait for another one. Both are named by their start timestamps. */
  readonly waits: readonly { readonly waiter: bigint; readonly holder: bigint; readonly key: Uint8Array }[];
}

const RESOLVED_BY = 'the next request that the lock blocks, or the garbage collection';

async function stateOf(calls: TxnCalls, lock: LockInfo, ageMs: number, limits: CallLimits): Promise<TransactionState> {
  const status = await calls.send(checkOf(lock, 0n), limits);
  if (status.type === 'status' && status.lock === undefined) {
    const state = status.commitTs === 0n ? 'rolled-back' : 'committed';
    return { state, explanation: `the transaction is decided; this key is finished by its client, by ${RESOLVED_BY}` };
  }
  const { ttlMs } = (status.type === 'status' ? status.lock : undefined) ?? lock;
  const leftSeconds = Math.ceil((ttlMs - ageMs) / 1000);
  return leftSeconds > 0
    ? { state: 'running', explanation: `it expires in ${leftSeconds} s unless its client sends a heartbeat` }
    : { state: 'expired', explanation: `its client has stopped sending heartbeats; it is resolved by ${RESOLVED_BY}` };
}

const unknownState = (cause: unknown): TransactionState => ({
  state: 'unknown',
  explanation: `its primary cannot be asked: ${briefOf(cause)}`,
});

export class Transactions {
  readonly #calls: AdminCalls;

  constructor(calls: AdminCalls) {
    this.#calls = calls;
  }

  async status(options?: CallOptions): Promise<TransactionStatus> {
    const reply = await this.#calls.read(adminMethods.getTransactions, {}, options);
    return {
      ...reply,
      nowTs: BigInt(reply.nowTs),
      safePoint: BigInt(reply.safePoint),
      outcomeSafePoint: BigInt(reply.outcomeSafePoint),
      services: reply.services.map((service) => ({ ...service, safePoint: BigInt(service.safePoint) })),
      waits: reply.waits.map(({ waiter, holder, key }) => ({
        waiter: BigInt(waiter),
        holder: BigInt(holder),
        key: copyBytes(key),
      })),
    };
  }

  /** Removes the safe point of a service. Its reads fail once the garbage collection has passed it. */
  async release(service: string, options?: CallOptions): Promise<void> {
    await this.#calls.read(adminMethods.releaseSafePoint, { service }, options);
  }

  /** Lists locks, and asks their primaries about them, which needs the role `write`. The timeout applies to each call to a region. */
  async locks(options: LockListOptions = {}): Promise<LockList> {
    requireKnownOptions('locks', options, ['range', 'olderThanMs', 'limit', 'timeoutMs', 'signal']);
    const { core } = this.#calls;
    const { range = FULL_RANGE, olderThanMs = 0, signal } = options;
    const limit = requireCount(options.limit, 'limit', LOCKS_MAX) ?? LOCKS_DEFAULT;
    const timeoutMs = requireTimeoutMs(options.timeoutMs, 'timeoutMs') ?? core.options.timeoutMs;
    const limits = (): CallLimits => ({
      ...limitsOf(core, timeoutMs, signal),
      policy: { ...core.options.policy, onPaused: 'fail' },
    });
    const calls = new TxnCalls(core);
    const { nowTs, jumps = [] } = await this.status({ timeoutMs, signal });
    const maxTs = olderThanMs > 0 ? tsOfTime(jumps, timeOfTs(jumps, nowTs) - olderThanMs) : LATEST_TS;
    const found: LockInfo[] = [];
    const unread: LockList['unread'][number][] = [];
    for (let rest: KeyRange | undefined = range; rest !== undefined && found.length <= limit;) {
      const part: KeyRange = rest;
      try {
        const request = { type: 'scan-locks', range: part, maxTs, limit: limit + 1 - found.length } as const;
        const { response, region } = await calls.sendToRegion(request, limits());
        found.push(...(response.type === 'locks' ? response.locks : []));
        rest = partAfter(part, region);
      } catch (cause) {
        if (!(cause instanceof BraidError && cause.retryable) || signal?.aborted === true) {
          throw cause;
        }
        const { region } = await core.locate(part.start, limits());
        unread.push({ range: intersectRanges(part, region.range) ?? part, reason: briefOf(cause) });
        rest = partAfter(part, region.range);
      }
    }
    const states = new Map<string, Promise<TransactionState>>();
    const describe = async (lock: LockInfo): Promise<TransactionLock> => {
      const { type, startTs, waiters = 0 } = lock;
      const name = `${startTs} ${toLatin1(lock.primary)}`;
      const ageMs = elapsedMs(jumps, startTs, nowTs);
      const state = states.getOrInsertComputed(name, () => stateOf(calls, lock, ageMs, limits()).catch(unknownState));
      return {
        key: copyBytes(lock.key),
        type,
        startTs,
        ageMs,
        primary: copyBytes(lock.primary),
        waiters,
        ...(await state),
      };
    };
    return { locks: await Promise.all(found.slice(0, limit).map(describe)), hasMore: found.length > limit, unread };
  }
}
