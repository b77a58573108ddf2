/** The handlers of braid's own reads and writes. They have revisions and expiry to the millisecond, which the raw API lacks. */
import { compareBytes, EMPTY_BYTES, toLatin1 } from '../../base/bytes.ts';
import type { Expectation, WriteOp } from '../../codec/command.ts';
import type { DataValue } from '../../codec/data-value.ts';
import type {
  Check,
  Condition,
  DeletedPart,
  Entry,
  Previous,
  WriteOp as WireOp,
} from '../../gen/braid/data/v1/data.ts';
import { firstPart } from '../../kv/first-part.ts';
import { keepsOldValues } from '../../region/maintenance/room.ts';
import { asRevision } from '../../meta/revision.ts';
import { headerOf, NO_CONTEXT } from './request-context.ts';
import { failWith, type WireAccess } from './wire-access.ts';
import { compareEnds, FULL_RANGE, type KeyRange, rangeContains } from '../../base/key-range.ts';
import type { Handler } from './call.ts';
import { toWireRegion } from '../../codec/meta-wire.ts';

const NO_REVISION = '0';

export const entryOf = (key: Uint8Array, { value, expireAtMs, revision }: DataValue, keysOnly = false): Entry => ({
  key,
  value: keysOnly ? EMPTY_BYTES : value,
  expireAtMs,
  revision: String(revision),
});

/** The list is searched at every tick while its request is held. */
const UNREACHABLE_STORES_MAX = 16;

export const get: Handler<'BraidGet'> = ({ access }, { context, keys, keysOnly }, call, respond, fail) =>
  access.get(context, call, keys, fail, (values) => {
    const entries: Entry[] = [];
    values.forEach((value, i) => value && entries.push(entryOf(keys[i] as Uint8Array, value, keysOnly)));
    const nowMs = access.nowMs();
    respond({ error: '', entries, nowMs, passedMs: nowMs === 0 ? access.passedMs() : undefined });
  });

export const awaitLeader: Handler<'BraidGet'> = ({ access, backend }, { context, leaderWait }, call, respond, fail) =>
  backend.read({
    header: headerOf(context ?? NO_CONTEXT, call.nowMs, call.timeoutMs),
    keys: [],
    replicaRead: false,
    isPointRead: true,
    ignoresMaintenance: true,
    unreachableStores: leaderWait?.unreachableStores.slice(0, UNREACHABLE_STORES_MAX),
    respond: (outcome) =>
      outcome.type === 'ok'
        ? respond({ error: '', entries: [], nowMs: access.nowMs() })
        : failWith(outcome.error, fail),
  });

const containsKeysBefore = ({ start, end }: KeyRange, key: Uint8Array): boolean =>
  compareBytes(start, key) < 0 && compareEnds(key, end) <= 0;

export const versions: Handler<'BraidVersions'> = ({ access, backend }, request, _call, respond) => {
  const { storeId, regionIds, key, isBefore } = request;
  const regions = [...(storeId === access.storeId ? (backend.regionsIn?.(FULL_RANGE) ?? []) : [])];
  const known = new Map<number, number>(regions.map(({ id, epoch }) => [id, epoch.version]));
  const region =
    key &&
    regions.find(({ range }) => (isBefore === true ? containsKeysBefore(range, key) : rangeContains(range, key)));
  respond({ versions: regionIds.map((id) => known.get(id) ?? 0), region: region && toWireRegion(region) });
};

export const write: Handler<'BraidWrite'> = ({ access }, { context, ops }, call, respond, fail) => {
  if (access.refuseText(writeProblem(access, ops), fail)) {
    return;
  }
  const commands = toCommands(ops, ops);
  access.write(context, call, commands, (regionError, error, done) => {
    if (done === undefined) {
      fail(regionError, error);
      return;
    }
    let written = true;
    const previous: Previous[] = [];
    for (const [i, result] of done.results.entries()) {
      if (result.type === 'checked') {
        written &&= result.holds;
        const { key } = commands[i] as Extract<WriteOp, { type: 'check' }>;
        previous.push(
          result.previous === undefined ? { exists: false } : { exists: true, entry: entryOf(key, result.previous) },
        );
      }
    }
    respond({ error: '', written, revision: written ? String(done.revision) : NO_REVISION, previous });
  });
};

export const adjust: Handler<'BraidAdjust'> = ({ access }, { context, key, by, ttlMs }, call, respond, fail) => {
  const op: WriteOp =
    by === undefined
      ? { type: 'touch', key, expireAtMs: 0, ttlMs }
      : { type: 'increment', key, expireAtMs: 0, ttlMs, by };
  if (access.refuseText(access.keyProblem(key) ?? access.lifetimeProblem(ttlMs), fail)) {
    return;
  }
  access.write(context, call, [op], (regionError, error, done) => {
    const result = done?.results[0];
    if (result?.type === 'adjusted') {
      respond({ error: '', unchanged: '', count: result.count, revision: String(done?.revision) });
    } else if (result?.type === 'not-adjusted') {
      respond({ error: '', unchanged: result.reason, count: 0, revision: NO_REVISION });
    } else {
      fail(regionError, error);
    }
  });
};

export const deleteRange: Handler<'BraidDeleteRange'> = ({ access }, request, call, respond, fail) => {
  const { context, startKey, endKey, keysMax } = request;
  const remove = (end: Uint8Array, deleted: DeletedPart | undefined): void =>
    access.deleteRange(context, call, { start: startKey, end }, (regionError, error, done) =>
      done === undefined
        ? fail(regionError, error)
        : respond({ error: '', written: true, revision: String(done.revision), previous: [], deleted }),
    );
  if (keysMax === 0) {
    remove(endKey, undefined);
    return;
  }
  access.read(context, call, { keys: [] }, fail, (region) => {
    firstPart(call.engine, { start: startKey, end: endKey }, keysMax, keepsOldValues(region)).then(
      ({ resumeKey, keys }) => remove(resumeKey ?? endKey, { resumeKey: resumeKey ?? EMPTY_BYTES, keys }),
      (failure: unknown) => fail(access.readFailure(failure), ''),
    );
  });
};

export function writeProblem(
  access: WireAccess,
  ops: readonly WireOp[],
  isCommit: boolean = false,
): string | undefined {
  if (ops.length > 1 && new Set(ops.map(({ key }) => toLatin1(key))).size < ops.length) {
    return 'two operations of the request have the same key';
  }
  let problem = ops.length === 0 ? 'the request has no operations' : undefined;
  for (const op of ops) {
    problem ??= access.keyProblem(op.key) ?? conditionProblem(op.condition);
    if (op.by !== undefined && (!isCommit || op.delete)) {
      problem ??= 'only a commit can add to a counter, and not in an operation that deletes it';
    }
    if (!op.delete) {
      problem ??=
        op.ttlMs !== 0 && op.expireAtMs !== 0
          ? 'an operation has both a time to live and an expiry time'
          : access.lifetimeProblem(op.ttlMs, op.expireAtMs);
    }
  }
  return problem;
}

export function conditionProblem(condition: Condition | undefined): string | undefined {
  if (condition === undefined) {
    return undefined;
  }
  const { is } = condition;
  if (is === undefined || (is.$case === 'absent' && !is.value)) {
    return 'a condition is empty';
  }
  if (is.$case === 'present') {
    return 'only a commit can check that a key has any value';
  }
  if (is.$case === 'revision' && is.value === NO_REVISION) {
    return 'a condition has the revision 0, which means that the value has no revision: compare the value instead';
  }
  return undefined;
}

function expectationOf({ is }: Condition): Expectation {
  switch (is?.$case) {
    case 'value':
      return { type: 'value', value: is.value };
    case 'revision':
      return { type: 'revision', revision: asRevision(BigInt(is.value)) };
    case 'present':
      return { type: 'present' };
    default:
      return { type: 'absent' };
  }
}

/** Returns all conditions, and then all operations. An addition that failed in the middle of a request could not be undone, so it has a check too. */
export function toCommands(conditions: readonly Check[], ops: readonly WireOp[]): WriteOp[] {
  const commands: WriteOp[] = [];
  for (const { key, condition } of conditions) {
    if (condition !== undefined) {
      commands.push({ type: 'check', key, expects: expectationOf(condition) });
    }
  }
  for (const { key, by } of ops) {
    if (by !== undefined) {
      commands.push({ type: 'check', key, expects: { type: 'counter', by } });
    }
  }
  for (const op of ops) {
    const { key, value, by, expireAtMs, ttlMs } = op;
    if (by !== undefined) {
      commands.push({ type: 'increment', key, by, expireAtMs, ttlMs });
    } else {
      commands.push(op.delete ? { type: 'delete', key } : { type: 'put', key, value, expireAtMs, ttlMs });
    }
  }
  return commands;
}
