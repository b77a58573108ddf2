/**
 * braid's own point reads and writes: expiry to the millisecond and revisions, for which the raw API has no fields. Maps
 * wire requests to requests of the raftstore and results back; every method answers exactly once.
 */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { KeyMap } from '../../base/key-map.ts';
import type { Expectation, WriteOp } from '../../codec/command.ts';
import { type DataValue, EXPIRY_MS_MAX } from '../../codec/data-value.ts';
import type {
  AdjustReply,
  AdjustRequest,
  Condition,
  DeletedPart,
  DeleteRangeRequest,
  Entry,
  GetReply,
  GetRequest,
  LockReply,
  LockRequest,
  Previous,
  WriteOp as WireOp,
  WriteReply,
  WriteRequest,
} from '../../gen/braid/data/v1/data.ts';
import { firstPart } from '../../kv/first-part.ts';
import { ADJUSTMENT_LEVEL, STAMPED_LEVEL } from '../../meta/feature-level.ts';
import { NO_ADJUSTMENTS } from '../../region/write/adjust.ts';
import { dataMethods } from '../../rpc/services/data.ts';
import { LockService } from './lock/lock-service.ts';
import { keysOf, type Plan, type Redirector, uncut } from './redirector.ts';
import { type CallInfo, type Fail, type KvOptions, WireAccess, type Respond } from './wire-access.ts';

const NO_REVISION = '0';

export const entryOf = (key: Uint8Array, { value, expireAtMs, revision }: DataValue): Entry => ({
  key,
  value,
  expireAtMs,
  revision: String(revision),
});

export const failedWrite: Plan<WriteRequest, WriteReply>['failed'] = (regionError, error) => ({
  regionError,
  error,
  written: false,
  revision: NO_REVISION,
  previous: [],
});

export const failedAdjustment: Plan<AdjustRequest, AdjustReply>['failed'] = (regionError, error) => ({
  regionError,
  error,
  unchanged: '',
  count: 0,
  revision: NO_REVISION,
});

/** The calls that also travel in the batch stream. */
export type BatchedData = Pick<DataKv, 'write' | 'adjust' | 'lock'>;

export class DataKv {
  readonly #options: KvOptions;
  readonly #redirector: Redirector;
  readonly #access: WireAccess;
  readonly #locks: LockService;

  constructor(options: KvOptions, redirector: Redirector) {
    this.#options = options;
    this.#redirector = redirector;
    this.#access = new WireAccess(options);
    this.#locks = new LockService(options, this);
  }

  get(request: GetRequest, call: CallInfo, respond: Respond<GetReply>): void {
    this.#redirector.run(this.#get, request, call, respond);
  }

  write(request: WriteRequest, call: CallInfo, respond: Respond<WriteReply>): void {
    this.#redirector.run(this.#write, request, call, respond);
  }

  adjust(request: AdjustRequest, call: CallInfo, respond: Respond<AdjustReply>): void {
    this.#redirector.run(this.#adjust, request, call, respond);
  }

  lock(request: LockRequest, call: CallInfo, respond: Respond<LockReply>): void {
    this.#locks.serve(request, call, respond);
  }

  deleteRange(request: DeleteRangeRequest, call: CallInfo, respond: Respond<WriteReply>): void {
    this.#redirector.run(this.#deleteRange, request, call, respond);
  }

  readonly #get: Plan<GetRequest, GetReply> = {
    method: dataMethods.get,
    isWrite: false,
    span: ({ keys }) => keysOf(keys),
    cut: uncut,
    run: (request, call, respond) => this.#getHere(request, call, respond),
    failed: (regionError, error) => ({ regionError, error, entries: [], nowMs: 0 }),
  };
  readonly #write: Plan<WriteRequest, WriteReply> = {
    method: dataMethods.write,
    isWrite: true,
    span: ({ ops }) => keysOf(ops.map(({ key }) => key)),
    cut: uncut,
    run: (request, call, respond) => this.#writeHere(request, call, respond),
    failed: failedWrite,
  };
  readonly #adjust: Plan<AdjustRequest, AdjustReply> = {
    method: dataMethods.adjust,
    isWrite: true,
    span: ({ key }) => keysOf([key]),
    cut: uncut,
    run: (request, call, respond) => this.#adjustHere(request, call, respond),
    failed: failedAdjustment,
  };
  readonly #deleteRange: Plan<DeleteRangeRequest, WriteReply> = {
    method: dataMethods.deleteRange,
    isWrite: true,
    span: ({ startKey, endKey }) => ({ type: 'ranges', ranges: [{ start: startKey, end: endKey }] }),
    cut: uncut,
    run: (request, call, respond) => this.#deleteRangeHere(request, call, respond),
    failed: this.#write.failed,
  };

  // ------------------------------------------------------------------------------------------------- reads

  #getHere({ context, keys }: GetRequest, call: CallInfo, respond: Respond<GetReply>): void {
    const fail: Fail = (regionError, error) => respond(this.#get.failed(regionError, error, context));
    if (this.#access.refuse(context, '', fail)) {
      return;
    }
    this.#access.get(context, call, keys, fail, (values) => {
      const entries = values.flatMap((value, i) =>
        value === undefined ? [] : [entryOf(keys[i] as Uint8Array, value)],
      );
      respond({ error: '', entries, nowMs: this.#options.cluster.nowMs() ?? 0 });
    });
  }

  // ------------------------------------------------------------------------------------------------- writes

  #writeHere({ context, ops }: WriteRequest, call: CallInfo, respond: Respond<WriteReply>): void {
    const fail: Fail = (regionError, error) => respond(this.#write.failed(regionError, error, context));
    if (this.#access.refuse(context, '', fail) || this.#access.refuseText(this.#problem(ops), fail)) {
      return;
    }
    const { cluster } = this.#options;
    const isStamped = cluster.featureLevel >= STAMPED_LEVEL;
    const hasTtl = ops.some((op) => !op.delete && op.ttlMs !== 0);
    const hasCondition = ops.some(({ condition }) => condition !== undefined);
    // Whoever knows a revision got it from a store that has heard of them.
    const isBehind = !isStamped && ops.some(({ condition }) => condition?.is?.$case === 'revision');
    if (
      this.#access.refuseUntimed({ hasTtl, hasCondition }, fail) ||
      this.#access.refuseForNow(
        isBehind ? 'this store has not yet learned that the cluster supports revisions' : undefined,
        fail,
      )
    ) {
      return;
    }
    const nowMs = cluster.nowMs() ?? 0;
    const commands = isStamped ? toStamped(ops, nowMs) : ops.map((op) => toCommand(op, nowMs));
    this.#access.write(context, call, commands, (regionError, error, done) => {
      if (done === undefined) {
        fail(regionError, error);
        return;
      }
      let written = true;
      const previous: Previous[] = [];
      for (const [i, result] of done.results.entries()) {
        if (result.type === 'checked' || result.type === 'compared') {
          written &&= result.type === 'checked' ? result.holds : result.swapped;
          const { key } = commands[i] as Extract<WriteOp, { type: 'check' | 'compare-and-swap' }>;
          previous.push(
            result.previous === undefined ? { exists: false } : { exists: true, entry: entryOf(key, result.previous) },
          );
        }
      }
      respond({ error: '', written, revision: written ? String(done.commitTs) : NO_REVISION, previous });
    });
  }

  #adjustHere({ context, key, by, ttlMs }: AdjustRequest, call: CallInfo, respond: Respond<AdjustReply>): void {
    const fail: Fail = (regionError, error) => respond(failedAdjustment(regionError, error, context));
    const { cluster } = this.#options;
    const nowMs = cluster.nowMs() ?? 0;
    const expiry = { delete: false, ttlMs, expireAtMs: 0 };
    const expireAtMs = endOf(expiry, nowMs);
    const op: WriteOp =
      by === undefined ? { type: 'touch', key, expireAtMs, nowMs } : { type: 'increment', key, expireAtMs, nowMs, by };
    if (
      this.#access.refuse(context, '', fail) ||
      this.#access.refuseUntimed({ hasTtl: ttlMs !== 0, hasCondition: true }, fail) ||
      this.#access.refuseText(cluster.featureLevel < ADJUSTMENT_LEVEL ? NO_ADJUSTMENTS : undefined, fail) ||
      this.#access.refuseText(this.#access.keyProblem(key) ?? this.#expiryProblem(expiry), fail)
    ) {
      return;
    }
    this.#access.write(context, call, [op], (regionError, error, done) => {
      const result = done?.results[0];
      if (result?.type === 'adjusted') {
        respond({ error: '', unchanged: '', count: result.count, revision: String(done?.commitTs) });
      } else if (result?.type === 'not-adjusted') {
        respond({ error: '', unchanged: result.reason, count: 0, revision: NO_REVISION });
      } else {
        fail(regionError, error);
      }
    });
  }

  #deleteRangeHere(request: DeleteRangeRequest, call: CallInfo, respond: Respond<WriteReply>): void {
    const { context, startKey, endKey, keysMax } = request;
    const fail: Fail = (regionError, error) => respond(this.#write.failed(regionError, error, context));
    const remove = (end: Uint8Array, deleted: DeletedPart | undefined): void =>
      this.#access.deleteRange(context, call, { start: startKey, end }, (regionError, error, done) =>
        done === undefined
          ? fail(regionError, error)
          : respond({ error: '', written: true, revision: String(done.commitTs), previous: [], deleted }),
      );
    if (this.#access.refuse(context, '', fail)) {
      return;
    }
    if (keysMax === 0) {
      remove(endKey, undefined);
      return;
    }
    this.#access.read(context, call, { keys: [] }, fail, () => {
      firstPart(this.#options.engine, { start: startKey, end: endKey }, keysMax).then(
        ({ resumeKey, keys }) => remove(resumeKey ?? endKey, { resumeKey: resumeKey ?? EMPTY_BYTES, keys }),
        (failure: unknown) => fail(this.#access.readFailure(failure), ''),
      );
    });
  }

  #problem(ops: readonly WireOp[]): string | undefined {
    if (ops.length === 0) {
      return 'the request has no operations';
    }
    const seen = new KeyMap<true>();
    for (const op of ops) {
      const problem =
        this.#access.keyProblem(op.key) ??
        (seen.get(op.key) === undefined ? undefined : 'two operations of the request have the same key') ??
        this.#expiryProblem(op) ??
        conditionProblem(op.condition, this.#options.cluster.featureLevel >= STAMPED_LEVEL || ops.length === 1);
      if (problem !== undefined) {
        return problem;
      }
      seen.set(op.key, true);
    }
    return undefined;
  }

  #expiryProblem({
    delete: deletes,
    ttlMs,
    expireAtMs,
  }: Pick<WireOp, 'delete' | 'ttlMs' | 'expireAtMs'>): string | undefined {
    if (deletes || (ttlMs === 0 && expireAtMs === 0)) {
      return undefined;
    }
    if (!this.#options.enableTtl) {
      return 'ttl is not enabled, but an operation has a time to live';
    }
    if (ttlMs !== 0 && expireAtMs !== 0) {
      return 'an operation has both a time to live and an expiry time';
    }
    return endOf({ ttlMs, expireAtMs }, this.#options.cluster.nowMs() ?? 0) > EXPIRY_MS_MAX
      ? 'the time to live is too large: a value must expire by the year 10889'
      : undefined;
  }
}

/** @param isDecidable false if entries can say one condition only, and the request has several operations */
function conditionProblem(condition: Condition | undefined, isDecidable: boolean): string | undefined {
  if (condition === undefined) {
    return undefined;
  }
  const { is } = condition;
  if (is === undefined || (is.$case === 'absent' && !is.value)) {
    return 'a condition is empty';
  }
  if (is.$case === 'revision' && is.value === NO_REVISION) {
    return 'a condition has the revision 0, which means that the value has no revision: compare the value instead';
  }
  return isDecidable
    ? undefined
    : 'a conditional request is limited to one operation until every process of the cluster has been upgraded';
}

const endOf = ({ ttlMs, expireAtMs }: Pick<WireOp, 'ttlMs' | 'expireAtMs'>, nowMs: number): number =>
  ttlMs === 0 ? expireAtMs : nowMs + ttlMs;

function expectationOf({ is }: Condition): Expectation {
  switch (is?.$case) {
    case 'value':
      return { type: 'value', value: is.value };
    case 'revision':
      return { type: 'revision', revision: BigInt(is.value) };
    default:
      return { type: 'absent' };
  }
}

/** All conditions, then all operations. */
function toStamped(ops: readonly WireOp[], nowMs: number): WriteOp[] {
  const checks = ops.flatMap(({ key, condition }): WriteOp[] =>
    condition === undefined ? [] : [{ type: 'check', key, expects: expectationOf(condition), nowMs }],
  );
  return [
    ...checks,
    ...ops.map(
      (op): WriteOp =>
        op.delete
          ? { type: 'delete', key: op.key }
          : { type: 'put', key: op.key, value: op.value, expireAtMs: endOf(op, nowMs) },
    ),
  ];
}

/** For entries that every release reads. A value has no revision as long as those are written. */
function toCommand(op: WireOp, nowMs: number): WriteOp {
  const { key, value, condition } = op;
  const expireAtMs = op.delete ? 0 : endOf(op, nowMs);
  if (condition === undefined) {
    return op.delete ? { type: 'delete', key } : { type: 'put', key, value, expireAtMs };
  }
  return {
    type: 'compare-and-swap',
    key,
    expected: condition.is?.$case === 'value' ? condition.is.value : undefined,
    value: op.delete ? EMPTY_BYTES : value,
    expireAtMs,
    deletes: op.delete,
    nowMs,
  };
}
