/** The transactional side of the fake cluster: timestamps, locks, outcomes and old values, by the rules of a real region. */
import { compareBytes, toLatin1 } from '../../../src/base/bytes.ts';
import type { KeyMap } from '../../../src/base/key-map.ts';
import { type KeyRange, rangeContains } from '../../../src/base/key-range.ts';
import type { CheckStatus, Mutation, Prewrite, TxnFailure } from '../../../src/codec/txn-command.ts';
import type { EntryAt, TxnRequest, TxnResponse } from '../../../src/codec/txn-request.ts';
import { asRevision } from '../../../src/meta/revision.ts';
import { laterTs, tsAt, tsMs } from '../../../src/meta/timestamp.ts';
import { isLockExpired, type KeyError, type LockInfo } from '../../../src/meta/txn.ts';
import type { Stored } from './fake-data.ts';

const failed = (error: KeyError): TxnFailure => ({ type: 'failed', errors: [error] });
const DONE = { type: 'done' } as const;

export class FakeTransactions {
  /** Every request that was executed, and `timestamp` for each request to PD. */
  readonly log: string[] = [];
  readonly locks: Map<string, LockInfo & { readonly mutation: Mutation }> = new Map();
  /** The service safe points by their names. */
  readonly holds: Map<string, bigint> = new Map();
  safePoint = 0n;
  /** Called before a request is executed. A response that it returns is given instead. */
  before: (request: TxnRequest) => TxnResponse | void = () => {};
  readonly #data: KeyMap<Stored>;
  readonly #nowMs: () => number;
  readonly #outcomes = new Map<string, bigint>();
  /** The changes of each key in order, each with the value that it replaced. */
  readonly #changes = new Map<string, { key: Uint8Array; ts: bigint; old: Stored | undefined }[]>();
  #lastTs = 0n;

  constructor(data: KeyMap<Stored>, nowMs: () => number) {
    this.#data = data;
    this.#nowMs = nowMs;
  }

  /** Returns the last of `count` timestamps. */
  timestamp(count = 1): bigint {
    this.#lastTs = laterTs(this.#lastTs, tsAt(this.#nowMs())) + BigInt(count);
    return this.#lastTs;
  }

  execute(request: TxnRequest, region: KeyRange): TxnResponse {
    this.log.push(request.type === 'prewrite' && request.isOnePhase ? 'one-phase' : request.type);
    const given = this.before(request);
    if (given !== undefined) {
      return given;
    }
    switch (request.type) {
      case 'get':
        return {
          type: 'entries',
          entries: request.keys.flatMap((key) => this.#read(key, request.ts)),
          rest: undefined,
        };
      case 'scan': {
        const entries = this.#keysIn(request.range).flatMap((key) => this.#read(key, request.ts));
        return { type: 'entries', entries: request.reverse ? entries.toReversed() : entries, rest: undefined };
      }
      case 'prewrite':
        return this.#prewrite(request);
      case 'validate':
        return (
          this.#check([...request.keys, ...request.ranges.flatMap((range) => this.#keysIn(range))], request.startTs) ??
          DONE
        );
      case 'commit': {
        const lost = request.keys.find(
          (key) => !this.#own(key, request.startTs) && !this.#outcome(key, request.startTs),
        );
        return lost === undefined
          ? this.#resolve(request.keys, request.startTs, request.commitTs)
          : failed({ type: 'lock-not-found', key: lost });
      }
      case 'resolve':
        return this.#resolve(request.keys, request.startTs, request.commitTs);
      case 'rollback':
        return this.#resolve(request.keys, request.startTs, 0n);
      case 'check-status':
        return this.#status(request);
      case 'check-secondaries': {
        const missing = request.keys.find((key) => !this.#own(key, request.startTs));
        if (missing === undefined) {
          return {
            type: 'secondaries',
            locks: request.keys.map((key) => this.#own(key, request.startTs) as LockInfo),
            commitTs: 0n,
          };
        }
        this.#resolve([missing], request.startTs, 0n);
        return { type: 'secondaries', locks: [], commitTs: this.#outcome(missing, request.startTs) ?? 0n };
      }
      case 'heartbeat':
        return { type: 'status', commitTs: 0n, lock: this.#own(request.primary, request.startTs), action: 'none' };
      case 'versioning':
        return { type: 'versioning-state', range: region, isVersioned: true };
      default:
        return failed({ type: 'abort', code: 'invalid', message: `the fake does not know ${request.type}` });
    }
  }

  #keysIn(range: KeyRange): Uint8Array[] {
    const keys = [
      ...[...this.#data.entries()].map(([key]) => key),
      ...[...this.locks.values(), ...[...this.#changes.values()].flat()].map(({ key }) => key),
    ];
    return [...new Map(keys.map((key) => [toLatin1(key), key])).values()]
      .filter((key) => rangeContains(range, key))
      .sort(compareBytes);
  }

  #read(key: Uint8Array, ts: bigint): EntryAt[] {
    const lock = this.locks.get(toLatin1(key));
    if (lock !== undefined && lock.startTs <= ts) {
      return [{ key, error: { type: 'locked', lock } }];
    }
    const later = this.#changes.get(toLatin1(key))?.find((change) => change.ts > ts);
    const stored = later === undefined ? this.#data.get(key) : later.old;
    const isAlive = stored !== undefined && (stored.expireAtMs === 0 || stored.expireAtMs > tsMs(ts));
    return isAlive ? [{ key, found: { ...stored, revision: asRevision(stored.revision), commitTs: 0n } }] : [];
  }

  #own(key: Uint8Array, startTs: bigint) {
    const lock = this.locks.get(toLatin1(key));
    return lock?.startTs === startTs ? lock : undefined;
  }

  #outcome(key: Uint8Array, startTs: bigint): bigint | undefined {
    return this.#outcomes.get(`${startTs} ${toLatin1(key)}`);
  }

  #check(keys: readonly Uint8Array[], startTs: bigint): TxnFailure | undefined {
    for (const key of keys) {
      const lock = this.locks.get(toLatin1(key));
      const changedTs = this.#changes.get(toLatin1(key))?.at(-1)?.ts ?? 0n;
      if (lock !== undefined && lock.startTs !== startTs) {
        return failed({ type: 'locked', lock });
      }
      if (changedTs > startTs || this.#outcome(key, startTs) === 0n) {
        const reason = changedTs > startTs ? 'optimistic' : 'self-rolled-back';
        return failed({ type: 'conflict', reason, key, conflictStartTs: 0n, conflictCommitTs: changedTs });
      }
    }
    return undefined;
  }

  #prewrite(request: Prewrite): TxnResponse {
    const { startTs, primary, mutations, isOnePhase, isAsync, secondaries, maxCommitTs } = request;
    const keys = mutations.map(({ key }) => key);
    const committedTs = this.#outcome(keys[0] as Uint8Array, startTs) ?? 0n;
    const scanned = (request.readRanges ?? []).flatMap((range) => this.#keysIn(range));
    const refusal = committedTs === 0n ? this.#check([...keys, ...request.reads, ...scanned], startTs) : undefined;
    if (committedTs !== 0n || refusal !== undefined) {
      return refusal ?? { type: 'prewritten', minCommitTs: 0n, onePhaseCommitTs: isOnePhase ? committedTs : 0n };
    }
    const ts = this.timestamp();
    const minCommitTs = isAsync ? ts : 0n;
    for (const mutation of mutations) {
      const { key } = mutation;
      this.locks.set(toLatin1(key), {
        type: 'put',
        key,
        startTs,
        primary,
        ttlMs: request.lockTtlMs,
        minCommitTs,
        txnSize: 1,
        isAsync,
        secondaries,
        mutation,
      });
    }
    const commits = isOnePhase && (maxCommitTs === 0n || ts <= maxCommitTs);
    if (commits) {
      this.#resolve(keys, startTs, ts);
    }
    return { type: 'prewritten', minCommitTs, onePhaseCommitTs: commits ? ts : 0n };
  }

  #resolve(keys: readonly Uint8Array[], startTs: bigint, commitTs: bigint): TxnResponse {
    for (const key of keys.filter((one) => this.#outcome(one, startTs) === undefined)) {
      const id = toLatin1(key);
      const mutation = this.#own(key, startTs)?.mutation;
      this.#outcomes.set(`${startTs} ${id}`, commitTs);
      if (mutation !== undefined) {
        this.locks.delete(id);
      }
      if (mutation !== undefined && commitTs !== 0n) {
        this.#changes.set(id, [...(this.#changes.get(id) ?? []), { key, ts: commitTs, old: this.#data.get(key) }]);
        const expireAtMs = mutation.ttlMs === 0 ? 0 : this.#nowMs() + mutation.ttlMs;
        if (mutation.op === 'delete') {
          this.#data.delete(key);
        } else {
          this.#data.set(key, { value: mutation.value, ttlSeconds: 0, expireAtMs, revision: commitTs });
        }
      }
    }
    return DONE;
  }

  #status({ primary, startTs, currentTs, rollsBackIfAbsent, forcesSyncCommit }: CheckStatus): TxnResponse {
    const lock = this.#own(primary, startTs);
    if (lock !== undefined && ((lock.isAsync && !forcesSyncCommit) || !isLockExpired(lock, currentTs))) {
      return { type: 'status', commitTs: 0n, lock, action: 'none' };
    }
    if (lock === undefined && this.#outcome(primary, startTs) === undefined && !rollsBackIfAbsent) {
      return failed({ type: 'txn-not-found', primary });
    }
    this.#resolve([primary], startTs, 0n);
    return { type: 'status', commitTs: this.#outcome(primary, startTs) as bigint, lock: undefined, action: 'none' };
  }
}
