/**
 * The protobuf side of a store's data services. It refuses requests that are not meant for this store, builds request headers,
 * and converts region errors. The reads themselves are in `src/kv`.
 */
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import type { WriteOp } from '../../codec/command.ts';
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
import { type ExpiredValue, TIME_UNKNOWN } from '../../kv/stored-value.ts';
import type { Region } from '../../meta/region.ts';
import type { ClusterView } from '../../region/cluster-view.ts';
import type { OpResult, RequestHeader, WriteOutcome, WriteRequest } from '../../region/messages.ts';
import { serverIsBusy } from '../../region/refusal.ts';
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
import { timeOfRead } from '../../kv/region-access.ts';
import type { ReadTime } from '../../kv/stored-value.ts';

/** A write is answered before it reaches the engine, so a scan can lack one that was answered this long before an expiry. */
const CLOSE_TO_EXPIRY_MS = 2_000;
/** There is at most one expiry time for each millisecond, so these span more than eight seconds. */
const CHECKED_EXPIRIES_MAX = 8_192;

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
    ? fail(undefined, formatRegionError(error))
    : fail(toWireRegionError(error), '');

export class WireAccess {
  readonly #options: KvOptions;
  /** By expiry time, the monotonic time of the last write that has checked a value close to its expiry. */
  readonly #checkedAtMs = new Map<number, number>();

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
    const lacksTime = enableTtl && cluster.awaitsTime() && request.ops.some((op) => 'nowMs' in op);
    if (!lacksTime) {
      backend.write(request);
      return;
    }
    const keys = request.ops.flatMap((op) => ('nowMs' in op ? [op.key] : []));
    const refuse = (error: RegionError): void => request.respond({ type: 'refused', error });
    // The read may log the removal of expired values, which must not pass for the write.
    const { writeId: _id, isCommit: _isCommit, ...header } = request.header;
    // The read itself refuses such values, unless the time arrives meanwhile. The operations still lack it then.
    this.regionsFor(call).get(header, false, keys, refuse, (values) =>
      values.some((value) => value !== undefined && value.expireAtMs !== 0)
        ? refuse(serverIsBusy(TIME_UNKNOWN))
        : backend.write(request),
    );
  }

  /** Call this when a write whose checks have held is applied. */
  noteChecked(results: readonly OpResult[]): void {
    for (const result of results) {
      const expireAtMs = result.type === 'checked' ? (result.previous?.expireAtMs ?? 0) : 0;
      if (expireAtMs !== 0 && expireAtMs <= this.nowMs() + CLOSE_TO_EXPIRY_MS) {
        const checked = this.#checkedAtMs.set(expireAtMs, this.#options.clock.monoMs());
        if (checked.size > CHECKED_EXPIRIES_MAX) {
          checked.delete(checked.keys().next().value as number);
        }
      }
    }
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

  /** See {@link timeOfRead}. */
  timeOf(context: Context | undefined, region: RegionId): ReadTime {
    return timeOfRead(this.#options, region, maxStaleMsOf(context));
  }

  /** See {@link RegionAccess.readPage}. A scan may run for a long time, so each page has a deadline of its own. */
  readPage<Entry>(
    context: Context | undefined,
    call: CallInfo,
    request: PageRequest,
    entryOf: (key: Uint8Array, value: DataValue) => Entry,
  ): Promise<Page<Entry>> {
    const header = (): RequestHeader => headerOf(context ?? NO_CONTEXT, this.#options.clock.monoMs(), call.timeoutMs);
    const wasChecked = ({ expireAtMs }: ExpiredValue): boolean =>
      (this.#checkedAtMs.get(expireAtMs) ?? -Infinity) >= call.nowMs;
    const page = { ...request, maxStaleMs: maxStaleMsOf(context), wasChecked };
    return this.regionsFor(call).readPage(page, header, entryOf);
  }

  readFailure(failure: unknown): WireRegionError {
    return toWireRegionError(readErrorOf(this.#options, failure));
  }

  /** Refuses a write that needs the cluster time while this store does not know it. Returns true if it refused the write. */
  refuseUntimed(hasTtl: boolean, fail: Fail): boolean {
    return this.refuseForNow(hasTtl && this.#options.cluster.nowMs() === undefined ? TIME_UNKNOWN : undefined, fail);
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

  /** Returns the end of a TTL that begins now. For both, 0 means that the value never expires. */
  expiryOf(ttlMs: number): number {
    return ttlMs === 0 ? 0 : this.nowMs() + ttlMs;
  }

  expiryProblem(expireAtMs: number): string | undefined {
    return (
      ttlProblem(expireAtMs !== 0, this.#options.enableTtl) ??
      (expireAtMs > EXPIRY_MS_MAX ? 'the time to live is too large: a value must expire by the year 10889' : undefined)
    );
  }
}
