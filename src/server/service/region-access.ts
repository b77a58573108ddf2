/**
 * What every data service of a store does the same way: refuse what is not for this store, ask the region whether it may
 * be read, hand writes to it, and say why the engine did not answer.
 */
import type { RegionId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { WriteOp } from '../../codec/command.ts';
import { toWireRegionError } from '../../codec/error-wire.ts';
import { formatRegionError } from '../../codec/region-error.ts';
import type { Clock } from '../../env/clock.ts';
import { CorruptionError, type Engine } from '../../env/engine.ts';
import type { Error as WireRegionError } from '../../gen/errorpb.ts';
import type { Context } from '../../gen/kvrpcpb.ts';
import type { Region } from '../../meta/region.ts';
import type { ClusterView } from '../../region/cluster-view.ts';
import type { AdminRequest, ReadRequest, WriteOutcome, WriteRequest } from '../../region/messages.ts';
import { headerOf, NO_CONTEXT, refuseContext, refuseMode, type StoreIdentity } from './request-context.ts';
import { NotNowError, TIME_UNKNOWN } from './stored-value.ts';

/** The part of the raftstore the data services need. */
export interface KvBackend {
  write(request: WriteRequest): void;
  read(request: ReadRequest): void;
  admin(request: AdminRequest): void;
  /** What an allowed read found, for the figures of its region. */
  noteBytesRead?(region: RegionId, bytes: number): void;
  /** The regions with a part of the range, as this store knows them now. */
  regionsIn?(range: KeyRange): Iterable<Region>;
}

export interface KvOptions {
  readonly identity: StoreIdentity;
  readonly clock: Clock;
  readonly engine: Engine;
  readonly backend: KvBackend;
  /** Decides what has expired, and from when on times to live count. */
  readonly cluster: Pick<ClusterView, 'nowMs' | 'passedMs' | 'awaitsTime' | 'featureLevel'>;
  readonly enableTtl: boolean;
  readonly keySizeMaxBytes: number;
  /** Told when the disk returned damaged data or none: the store must not go on serving it. */
  readonly onDamage: (error: CorruptionError) => void;
}

/** What a caller knows about its own deadline. */
export interface CallInfo {
  /** Monotonic time of arrival. */
  readonly nowMs: number;
  /** Time the caller waits; undefined if it did not say. */
  readonly timeoutMs: number | undefined;
  /** Another store passed it on; it goes no further. */
  readonly isForwarded?: boolean;
}

export type Respond<T> = (response: T) => void;

/** At most one of both says something: an obstacle of the region, or a refusal for good. */
export type Fail = (regionError: WireRegionError | undefined, error: string) => void;

export interface ReadWish {
  readonly keys: readonly Uint8Array[];
  /** Nothing but the keys is read. */
  readonly isPointRead: boolean;
  /** See {@link ReadRequest.scanEnd}. */
  readonly scanEnd?: Uint8Array | undefined;
  /** Only the history is read, which a paused region still shows. */
  readonly isHistory?: boolean;
  /** The reader waits for what follows, and so is content with what a sleeper has: that need not wake for it. */
  readonly isPatient?: boolean;
  /** See {@link ReadRequest.openedAt}. */
  readonly openedAt?: number | undefined;
}

/** A value whose time has run out. */
export interface Ended {
  readonly key: Uint8Array;
  readonly expireAtMs: number;
}

/** For what a write needs the time. */
export interface TimeNeeds {
  readonly hasTtl: boolean;
  readonly hasCondition?: boolean;
}

export type Written = Extract<WriteOutcome, { type: 'ok' }>;

export class RegionAccess {
  readonly #options: KvOptions;

  constructor(options: KvOptions) {
    this.#options = options;
  }

  get storeId(): number {
    return this.#options.identity.storeId;
  }

  /** Answers a request that is not for this store or its mode; true if it did. */
  refuse(context: Context | undefined, cf: string, fail: Fail): boolean {
    const refusal = refuseContext(context, this.#options.identity);
    if (refusal !== undefined) {
      fail(toWireRegionError(refusal), '');
      return true;
    }
    return this.refuseText(refuseMode(context, cf), fail);
  }

  refuseText(problem: string | undefined, fail: Fail): boolean {
    if (problem === undefined) {
      return false;
    }
    fail(undefined, problem);
    return true;
  }

  /** `allowed` runs when the engine may be read, in that very turn. */
  read(
    context: Context | undefined,
    call: CallInfo,
    { keys, isPointRead, scanEnd, isHistory, isPatient = false, openedAt }: ReadWish,
    fail: Fail,
    allowed: (region: Region) => void,
  ): void {
    this.#options.backend.read({
      header: headerOf(context ?? NO_CONTEXT, call.nowMs, call.timeoutMs),
      keys,
      isPointRead,
      ...(scanEnd === undefined ? {} : { scanEnd }),
      ...(isHistory === true ? { isHistory, isPatient } : {}),
      ...(openedAt === undefined ? {} : { openedAt }),
      replicaRead: context?.replicaRead ?? false,
      respond: (outcome) => {
        if (outcome.type === 'ok') {
          allowed(outcome.region);
        } else {
          fail(toWireRegionError(outcome.error), '');
        }
      },
    });
  }

  write(
    context: Context | undefined,
    call: CallInfo,
    ops: readonly WriteOp[],
    answer: (regionError: WireRegionError | undefined, error: string, written?: Written) => void,
  ): void {
    this.#options.backend.write({
      header: headerOf(context ?? NO_CONTEXT, call.nowMs, call.timeoutMs),
      ops,
      respond: (outcome) => {
        if (outcome.type === 'ok') {
          answer(undefined, '', outcome);
        } else if (outcome.error.type === 'maintenance' && outcome.error.code === 'MaintenanceDraining') {
          // It may last for days: an obstacle of the region would make every client ask again and again.
          answer(undefined, formatRegionError(outcome.error));
        } else {
          answer(toWireRegionError(outcome.error), '');
        }
      },
    });
  }

  /**
   * Resolves once the values have left the region, so that they may be shown as absent. Every store carries cluster time on
   * by itself: without an entry that says so, the next leader, or another replica, could still show them.
   * @throws what `readFailure` explains
   */
  ended(context: Context | undefined, call: CallInfo, values: readonly Ended[]): Promise<void> {
    if (values.length === 0) {
      return Promise.resolve();
    }
    const ops = values.map(({ key, expireAtMs }): WriteOp => ({ type: 'expire', key, expireAtMs }));
    return new Promise((resolve, reject) => {
      this.write(context, call, ops, (regionError, error, written) => {
        if (written !== undefined) {
          resolve();
          return;
        }
        const message = regionError?.message ?? error;
        // Whether it took effect does not matter to a read: it may simply be asked again.
        const again = toWireRegionError({ type: 'stale-command' });
        const known = regionError?.undeterminedResult === undefined ? regionError : undefined;
        reject(new NotNowError(known ?? again, message));
      });
    });
  }

  /** The engine did not answer: either damage, which stops the process, or the process is stopping already. */
  readFailure(failure: unknown): WireRegionError {
    if (failure instanceof NotNowError) {
      return failure.regionError;
    }
    if (failure instanceof CorruptionError) {
      this.#options.onDamage(failure);
    }
    const text = failure instanceof Error ? failure.message : String(failure);
    return toWireRegionError({ type: 'message', message: `store ${this.storeId} cannot read: ${text}` });
  }

  /**
   * Answers a write that needs the time of the cluster while this store does not know it; true if it did.
   * @param hasCondition what it compares with may have ended while this store was down
   */
  refuseUntimed({ hasTtl, hasCondition }: TimeNeeds, fail: Fail): boolean {
    const { cluster, enableTtl } = this.#options;
    const isNeeded =
      (hasTtl && cluster.nowMs() === undefined) || (hasCondition === true && enableTtl && cluster.awaitsTime());
    return this.refuseForNow(isNeeded ? TIME_UNKNOWN : undefined, fail);
  }

  /** Answers what can be done a little later; true if there is a reason. */
  refuseForNow(reason: string | undefined, fail: Fail): boolean {
    if (reason === undefined) {
      return false;
    }
    fail(toWireRegionError({ type: 'server-is-busy', reason, backoffMs: 0 }), '');
    return true;
  }

  keyProblem(key: Uint8Array): string | undefined {
    const { keySizeMaxBytes } = this.#options;
    return key.length > keySizeMaxBytes
      ? `max key size exceeded, size: ${key.length}, limit: ${keySizeMaxBytes}`
      : undefined;
  }
}
