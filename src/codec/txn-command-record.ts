/** The form of transactional commands in the Raft log, and of a region's versioning state in its descriptor. */
import type { Assertion } from '../meta/txn.ts';
import type { Versioning, VersionReader } from '../meta/versioning.ts';
import { fieldArray, fieldBytes, fieldInt, fieldKeys, fieldTs, RecordError } from './record.ts';
import { GUARD_TYPES, type Mutation, type MutationOp, type TxnCommand } from './txn-command.ts';

/** The position in each of these lists is what is stored, so items may only be appended. */
const TYPES: readonly TxnCommand['type'][] = [
  'prewrite',
  'commit',
  'rollback',
  'resolve',
  'check-status',
  'check-secondaries',
  'heartbeat',
  'cleanup',
  'forget-keys',
  'pessimistic-lock',
  'pessimistic-rollback',
];
const OPS: readonly MutationOp[] = ['put', 'delete', 'lock', 'insert', 'check-not-exists'];
const ASSERTIONS: readonly Assertion[] = ['none', 'exists', 'not-exists'];

export function fieldOneOf<T>(list: readonly T[], value: unknown, what: string): T {
  const found = list[fieldInt(value, what)];
  if (found === undefined) {
    throw new RecordError(`${what} has the unknown value ${String(value)}`);
  }
  return found;
}

function packMutation({ op, key, value, ttlMs, expireAtMs, assertion, guard, added }: Mutation): unknown[] {
  const fields: unknown[] = [OPS.indexOf(op), key, value, ttlMs, ASSERTIONS.indexOf(assertion)];
  if ((guard ?? expireAtMs ?? added) === undefined) {
    return fields;
  }
  const optional = [guard && GUARD_TYPES.indexOf(guard.type), guard?.forUpdateTs, expireAtMs, added];
  const used = optional.slice(0, optional.findLastIndex((field) => field !== undefined) + 1);
  return fields.concat(used.map((field) => field ?? null));
}

function fieldAmount(value: unknown): number {
  const amount = typeof value === 'bigint' ? Number(value) : value;
  return typeof amount === 'number' && amount < 0 ? -fieldInt(-amount, 'amount') : fieldInt(amount, 'amount');
}

function unpackMutation(value: unknown): Mutation {
  const f = fieldArray(value, 'mutation');
  const mutation = {
    op: fieldOneOf(OPS, f[0], 'mutation'),
    key: fieldBytes(f[1], 'key'),
    value: fieldBytes(f[2], 'value'),
    ttlMs: fieldInt(f[3], 'time to live'),
    assertion: fieldOneOf(ASSERTIONS, f[4], 'assertion'),
    ...(f[7] !== undefined && f[7] !== null && { expireAtMs: fieldInt(f[7], 'expiry') }),
    ...(f[8] !== undefined && { added: fieldAmount(f[8]) }),
  };
  return f[5] === undefined || f[5] === null
    ? mutation
    : {
        ...mutation,
        guard: { type: fieldOneOf(GUARD_TYPES, f[5], 'guard'), forUpdateTs: fieldTs(f[6], 'timestamp of the lock') },
      };
}

export function packTxnCommand(c: TxnCommand): unknown[] {
  const type = TYPES.indexOf(c.type);
  switch (c.type) {
    case 'prewrite': {
      const fields = [
        type,
        c.startTs,
        c.primary,
        c.mutations.map(packMutation),
        c.lockTtlMs,
        c.txnSize,
        c.minCommitTs,
        c.isOnePhase,
        c.isAsync,
        c.secondaries,
        c.maxCommitTs,
        c.reads,
      ];
      return c.forUpdateTs === undefined ? fields : [...fields, c.forUpdateTs];
    }
    case 'pessimistic-lock':
      return [
        type,
        c.startTs,
        c.keys,
        c.forUpdateTs,
        c.primary,
        c.absentKeys,
        c.lockTtlMs,
        c.minCommitTs,
        c.returnsValues,
        c.skipsAbsent,
        c.isForced,
      ];
    case 'pessimistic-rollback':
      return [type, c.startTs, c.keys, c.forUpdateTs];
    case 'commit':
    case 'resolve':
      return [type, c.startTs, c.keys, c.commitTs];
    case 'rollback':
    case 'check-secondaries':
      return [type, c.startTs, c.keys];
    case 'check-status':
      return [
        type,
        c.startTs,
        c.primary,
        c.callerStartTs,
        c.currentTs,
        c.rollsBackIfAbsent,
        c.forcesSyncCommit,
        c.verifiesPrimary,
        ...(c.isForPessimisticLock ? [true] : []),
      ];
    case 'heartbeat':
      return [type, c.startTs, c.primary, c.ttlMs];
    case 'cleanup':
      return [type, c.startTs, c.primary, c.currentTs];
    case 'forget-keys':
      return [type, 0n, c.keys];
  }
}

/** @throws RecordError */
export function unpackTxnCommand(value: unknown): TxnCommand {
  const f = fieldArray(value, 'transactional command');
  const type = fieldOneOf(TYPES, f[0], 'transactional command');
  const startTs = fieldTs(f[1], 'start timestamp');
  switch (type) {
    case 'prewrite': {
      const prewrite = {
        type,
        startTs,
        primary: fieldBytes(f[2], 'primary'),
        mutations: fieldArray(f[3], 'mutations').map(unpackMutation),
        lockTtlMs: fieldInt(f[4], 'time to live'),
        txnSize: fieldInt(f[5], 'transaction size'),
        minCommitTs: fieldTs(f[6], 'least commit timestamp'),
        isOnePhase: f[7] === true,
        isAsync: f[8] === true,
        secondaries: fieldKeys(f[9]),
        maxCommitTs: fieldTs(f[10], 'largest commit timestamp'),
        reads: fieldKeys(f[11]),
      };
      return f[12] === undefined ? prewrite : { ...prewrite, forUpdateTs: fieldTs(f[12], 'timestamp of the locks') };
    }
    case 'pessimistic-lock':
      return {
        type,
        startTs,
        keys: fieldKeys(f[2]),
        forUpdateTs: fieldTs(f[3], 'timestamp of the locks'),
        primary: fieldBytes(f[4], 'primary'),
        absentKeys: fieldKeys(f[5]),
        lockTtlMs: fieldInt(f[6], 'time to live'),
        minCommitTs: fieldTs(f[7], 'least commit timestamp'),
        returnsValues: f[8] === true,
        skipsAbsent: f[9] === true,
        isForced: f[10] === true,
      };
    case 'pessimistic-rollback':
      return { type, startTs, keys: fieldKeys(f[2]), forUpdateTs: fieldTs(f[3], 'timestamp of the locks') };
    case 'commit':
    case 'resolve':
      return { type, startTs, keys: fieldKeys(f[2]), commitTs: fieldTs(f[3], 'commit timestamp') };
    case 'rollback':
    case 'check-secondaries':
      return { type, startTs, keys: fieldKeys(f[2]) };
    case 'check-status':
      return {
        type,
        startTs,
        primary: fieldBytes(f[2], 'primary'),
        callerStartTs: fieldTs(f[3], 'timestamp of the caller'),
        currentTs: fieldTs(f[4], 'current timestamp'),
        rollsBackIfAbsent: f[5] === true,
        forcesSyncCommit: f[6] === true,
        verifiesPrimary: f[7] === true,
        ...(f[8] === true && { isForPessimisticLock: true }),
      };
    case 'heartbeat':
      return { type, startTs, primary: fieldBytes(f[2], 'primary'), ttlMs: fieldInt(f[3], 'time to live') };
    case 'cleanup':
      return { type, startTs, primary: fieldBytes(f[2], 'primary'), currentTs: fieldTs(f[3], 'current timestamp') };
    case 'forget-keys':
      return { type, keys: fieldKeys(f[2]) };
  }
}

/** The reader is an optional last field. */
export const packReader = (reader: VersionReader | undefined): unknown[] =>
  reader === undefined ? [] : [[reader.type === 'backup', reader.id]];

/** @throws RecordError */
export function unpackReader(value: unknown): Pick<Versioning, 'onlyFor'> {
  if (value === undefined || value === null) {
    return {};
  }
  const [isBackup, id] = fieldArray(value, 'reader');
  return { onlyFor: { type: isBackup === true ? 'backup' : 'snapshot', id: fieldTs(id, 'reader') } };
}

/** @throws RecordError */
export const unpackFloor = (value: unknown): { readonly floorTs?: bigint } =>
  value === undefined ? {} : { floorTs: fieldTs(value, 'timestamp') };

export const packVersioning = ({ segments, safePoint, outcomeSafePoint, onlyFor }: Versioning): unknown[] => [
  segments.map(({ start, sinceTs, floorTs }) => (floorTs === undefined ? [start, sinceTs] : [start, sinceTs, floorTs])),
  safePoint,
  outcomeSafePoint,
  ...packReader(onlyFor),
];

/** @throws RecordError */
export function unpackVersioning(value: unknown): Versioning {
  const f = fieldArray(value, 'versioning');
  return {
    segments: fieldArray(f[0], 'segments').map((segment) => {
      const [start, sinceTs, floorTs] = fieldArray(segment, 'segment');
      return { start: fieldBytes(start, 'start key'), sinceTs: fieldTs(sinceTs, 'timestamp'), ...unpackFloor(floorTs) };
    }),
    safePoint: fieldTs(f[1], 'safe point'),
    outcomeSafePoint: fieldTs(f[2], 'outcome safe point'),
    ...unpackReader(f[3]),
  };
}
