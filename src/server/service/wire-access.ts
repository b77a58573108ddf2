/**
 * The protobuf side of a store's data services. It refuses requests that are not meant for this store, builds request headers,
 * and converts region errors. The reads themselves are in `src/kv`.
 */
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { isConditional, type WriteOp } from '../../codec/command.ts';
import { type DataValue, EXPIRY_MS_MAX } from '../../codec/data-value.ts';
import { toWireRegionError } from '../../codec/error-wire.ts';
import { formatRegionError, type RegionError } from '../../codec/region-error.ts';
import type { Clock } from '../../env/clock.ts';
import type { Error as WireRegionError } from '../../gen/errorpb.ts';
import type { Context } from '../../gen/kvrpcpb.ts';
import {
  type Page,
  type PageRequest,
  readErrorOf,
  RegionAccess,
  type RegionAccessOptions,
  type Values,
} from '../../kv/region-access.ts';
import { ReadTime } from '../../kv/read-time.ts';
import type { Region } from '../../meta/region.ts';
import { type ClusterView, TIME_UNKNOWN } from '../../region/cluster-view.ts';
import type { RequestHeader, WriteOutcome, WriteRequest } from '../../region/messages.ts';
import {
  headerOf,
  maxStaleMsOf,
  NO_CONTEXT,
  refuseContext,
  refuseMode,
  type StoreIdentity,
} from './request-context.ts';
import type { Ticket } from '../callers/ticket.ts';
import { keyProblem, ttlProblem } from '../../region/log/limits.ts';
import type { RegionId } from '../../base/ids.ts';

export interface KvOptions extends RegionAccessOptions {
  readonly identity: StoreIdentity;
  readonly clock: Clock;
  /** The cluster time, which decides what has expired and when a time to live begins. */
  readonly cluster: Pick<ClusterView, 'nowMs' | 'passedMs' | 'awaitsTime'>;
  readonly enableTtl: boolean;
  readonly keySizeMaxBytes: number;
}

/** What a handler gets of its call. Without a role, every call is allowed. */
export type CallInfo = Pick<
  Ticket,
  | 'nowMs'
  | 'timeoutMs'
  | 'isForwarded'
  | 'role'
  | 'caller'
  | 'client'
  | 'engine'
  | 'readBytesMax'
  | 'readsForOthers'
  | 'step'
  | 'addCost'
  | 'leaveWindow'
  | 'replyPrefix'
>;

export type Respond<T> = (response: T) => void;

/** Reports a failure. At most one argument is set: `regionError` for a retryable region error, or `error` for a permanent refusal. */
export type Fail = (regionError: WireRegionError | undefined, error: string) => void;

export interface RangeRead {
  readonly keys: readonly Uint8Array[];
  /** See {@link ReadRequest.range}. */
  readonly range?: KeyRange;
  /** Whether only the change history is read, which a paused region still allows. */
  readonly isHistory?: boolean;
  /** Whether the reader waits for later changes. The state of a hibernated replica is then enough, so the replica need not wake. */
  readonly isPatient?: boolean;
  /** See {@link ReadRequest.openedAt}. */
  readonly openedAt?: number | undefined;
}

export type Written = Extract<WriteOutcome, { type: 'ok' }>;

type WriteAnswer = (regionError: WireRegionError | undefined, error: string, written?: Written) => void;

/** Reports a region's refusal. Draining may last for days, and a region error would make every client retry all that time. */
export const failWith = (error: RegionError, fail: Fail): void =>
  error.type === 'maintenance' && error.code === 'MaintenanceDraining'
    ? fail(undefined, formatRegionError(error, true))
    : fail(toWireRegionError(error), '');

export class WireAccess {
  readonly #options: KvOptions;

  constructor(options: KvOptions) {
    this.#options = options;
  }

  regionsFor({ engine }: CallInfo): Pick<RegionAccess, 'get' | 'readPage' | 'release'> {
    return new RegionAccess(this.#options, engine);
  }

  get storeId(): number {
    return this.#options.identity.storeId;
  }

  /** Refuses a request that is not meant for this store or its mode. Returns true if it refused the request. */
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

  /** Calls `allowed` when the engine may be read. The permission holds only for that turn of the event loop. */
  read(
    context: Context | undefined,
    call: CallInfo,
    { keys, range, isHistory, isPatient = false, openedAt }: RangeRead,
    fail: Fail,
    allowed: (region: Region) => void,
  ): void {
    this.#options.backend.read({
      header: headerOf(context ?? NO_CONTEXT, call.nowMs, call.timeoutMs),
      keys,
      range,
      isPointRead: false,
      ...(isHistory === true ? { isHistory, isPatient } : { maxStaleMs: maxStaleMsOf(context) }),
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

  write(context: Context | undefined, call: CallInfo, ops: readonly WriteOp[], answer: WriteAnswer): void {
    this.submit(call, {
      header: headerOf(context ?? NO_CONTEXT, call.nowMs, call.timeoutMs),
      ops,
      respond: (outcome) => (outcome.type === 'ok' ? answer(undefined, '', outcome) : failWith(outcome.error, answer)),
    });
  }

  /** Passes a write to its region. A store that does not know the time refuses it if it depends on a value with a TTL. */
  submit(call: CallInfo, request: WriteRequest): void {
    const { backend, cluster, enableTtl } = this.#options;
    const lacksTime = enableTtl && cluster.awaitsTime() && request.ops.some(isConditional);
    if (!lacksTime) {
      backend.write(request);
      return;
    }
    const keys = request.ops.filter(isConditional).map(({ key }) => key);
    const refuse = (error: RegionError): void => request.respond({ type: 'refused', error });
    // The read may log the removal of expired values, which must not pass for the write.
    const { writeId: _id, isCommit: _isCommit, ...header } = request.header;
    // The read refuses every value with a TTL until the time arrives.
    this.regionsFor(call).get(header, false, keys, refuse, () => backend.write(request));
  }

  deleteRange(context: Context | undefined, call: CallInfo, range: KeyRange, answer: WriteAnswer): void {
    if (isEmptyRange(range)) {
      answer(undefined, 'the start of the range is not before its end');
      return;
    }
    this.write(context, call, [{ type: 'delete-range', range }], answer);
  }

  /** See {@link RegionAccess.get}. */
  get(
    context: Context | undefined,
    call: CallInfo,
    keys: readonly Uint8Array[],
    fail: Fail,
    found: (values: Values) => void,
  ): void {
    const header = headerOf(context ?? NO_CONTEXT, call.nowMs, call.timeoutMs);
    this.regionsFor(call).get(
      header,
      context?.replicaRead ?? false,
      keys,
      (error) => fail(toWireRegionError(error), ''),
      found,
      maxStaleMsOf(context),
    );
  }

  /** Call this in the turn in which a scan takes its first snapshot. */
  timeOf(context: Context | undefined, region: RegionId): ReadTime {
    return new ReadTime(this.#options, region, maxStaleMsOf(context));
  }

  /** See {@link RegionAccess.readPage}. A scan may run for a long time, so each page has a deadline of its own. */
  readPage<Entry>(
    context: Context | undefined,
    call: CallInfo,
    request: PageRequest,
    entryOf: (key: Uint8Array, value: DataValue) => Entry,
  ): Promise<Page<Entry>> {
    const header = (): RequestHeader => headerOf(context ?? NO_CONTEXT, this.#options.clock.monoMs(), call.timeoutMs);
    return this.regionsFor(call).readPage(request, header, entryOf);
  }

  readFailure(failure: unknown): WireRegionError {
    return toWireRegionError(readErrorOf(this.#options, failure));
  }

  /** Refuses a request while this store does not know the cluster time. Returns true if it refused the request. */
  refuseUntimed(fail: Fail): boolean {
    return this.refuseForNow(this.#options.cluster.nowMs() === undefined ? TIME_UNKNOWN : undefined, fail);
  }

  /** Refuses a request with a retryable error if `reason` is given. Returns true if it refused the request. */
  refuseForNow(reason: string | undefined, fail: Fail): boolean {
    if (reason === undefined) {
      return false;
    }
    fail(toWireRegionError({ type: 'server-is-busy', reason, backoffMs: 0 }), '');
    return true;
  }

  keyProblem(key: Uint8Array): string | undefined {
    return keyProblem(key, this.#options.keySizeMaxBytes);
  }

  /** Returns the cluster time, or 0 while it is unknown. */
  nowMs(): number {
    return this.#options.cluster.nowMs() ?? 0;
  }

  /** Returns the time from which a read counts the rest of a TTL. A store that has started without PD knows it from its log. */
  passedMs(): number {
    return Math.floor(this.#options.cluster.passedMs() ?? 0);
  }

  /** At most one of the arguments is not 0. With two zeros, the value never expires. */
  lifetimeProblem(ttlMs: number, expireAtMs: number = 0): string | undefined {
    const endMs = ttlMs === 0 ? expireAtMs : this.nowMs() + ttlMs;
    return (
      ttlProblem(endMs !== 0, this.#options.enableTtl) ??
      (endMs > EXPIRY_MS_MAX ? 'the time to live is too large: a value must expire by the year 10889' : undefined)
    );
  }
}
