/** Stored and replicated records of the raftstore: domain form <-> bytes. Golden-byte tests pin every version. */
import { assert } from '../base/assert.ts';
import { peerId, regionId, storeId } from '../base/ids.ts';
import type { PeerChange } from '../meta/heartbeat.ts';
import type { Capture, CaptureWish, HistoryPart } from '../meta/capture.ts';
import { afterDrainOf, type Maintenance, type MaintenanceLock, type MaintenanceMode } from '../meta/maintenance.ts';
import type { Peer, PeerRole, Region, RegionEpoch } from '../meta/region.ts';
import { asRevision, NO_REVISION } from '../meta/revision.ts';
import type { Entry, EntryType } from '../raft/types.ts';
import { packRange, unpackRange } from './change-record.ts';
import type { AdminCommand, Expectation, RaftCommand, SplitChild, LoggedOp, OldValue, WriteStamp } from './command.ts';
import { toExpirySeconds } from './data-value.ts';
import { decodePlainPuts, encodePlainPuts, KIND_WRITE, OP_PUT, VERSION, VERSION_TS } from './put-records.ts';
import {
  RecordError,
  decodeRecord,
  encodeRecord,
  fieldArray,
  fieldBytes,
  fieldInt,
  fieldText,
  fieldTs,
} from './record.ts';
import type {
  ApplyState,
  Fence,
  CleanTask,
  MergeState,
  PeerState,
  RaftLocalState,
  Redirect,
  RegionLocalState,
  StoreIdent,
} from './store-record.ts';
import {
  fieldOneOf as oneOf,
  packTxnCommand,
  packReader,
  unpackReader,
  packVersioning,
  unpackFloor,
  unpackTxnCommand,
  unpackVersioning,
} from './txn-command-record.ts';
import type { SafePoints } from '../meta/versioning.ts';

export { encodeApplyState, encodeEntry, encodeRaftLocalState } from './put-records.ts';

/** Of descriptors of regions that are recorded, or that somebody has rested, drained, reloaded or taken away. */
const VERSION_STATES = 3;
/** The format of the descriptors of versioned regions, and that of their writes. */
const VERSION_VERSIONED_REGION = 4;
const VERSION_VERSIONED_WRITE = 3;

const ROLES: readonly PeerRole[] = ['voter', 'learner', 'incoming-voter', 'demoting-voter'];
const PEER_STATES: readonly PeerState[] = ['normal', 'applying', 'merging', 'tombstone'];
const CHANGE_TYPES: readonly PeerChange['type'][] = ['add-voter', 'remove', 'add-learner'];

// ------------------------------------------------------------------------------------------------ region parts

const packPeer = (peer: Peer): unknown[] => [peer.id, peer.storeId, ROLES.indexOf(peer.role)];

function unpackPeer(value: unknown): Peer {
  const f = fieldArray(value, 'peer');
  return {
    id: peerId(fieldInt(f[0], 'peer id')),
    storeId: storeId(fieldInt(f[1], 'store id')),
    role: oneOf(ROLES, f[2], 'peer role'),
  };
}

const MODES: readonly MaintenanceMode[] = ['available', 'draining', 'paused', 'unavailable'];

function packMaintenance(value: Maintenance): unknown[] {
  const { lock } = value;
  return [
    MODES.indexOf(value.mode),
    value.version,
    value.changeId,
    value.reason,
    value.by,
    value.sinceMs,
    value.resumeAtMs,
    value.isDraining,
    value.keysAtStart,
    lock === undefined ? null : [lock.holder, lock.kind === 'reload', lock.returnsTo === 'paused', lock.storeId],
    ...(value.afterDrain === undefined ? [] : [value.afterDrain]),
  ];
}

function unpackLock(value: unknown): MaintenanceLock | undefined {
  if (value === null || value === undefined) {
    return undefined;
  }
  const f = fieldArray(value, 'lock');
  return {
    holder: fieldText(f[0], 'holder'),
    kind: f[1] === true ? 'reload' : 'operator',
    returnsTo: f[2] === true ? 'paused' : 'resume',
    storeId: fieldInt(f[3], 'store id'),
  };
}

function unpackMaintenance(value: unknown): Maintenance {
  const f = fieldArray(value, 'maintenance');
  return {
    mode: oneOf(MODES, f[0], 'mode'),
    version: fieldInt(f[1], 'version of the mode'),
    changeId: fieldText(f[2], 'change'),
    reason: fieldText(f[3], 'reason'),
    by: fieldText(f[4], 'who'),
    sinceMs: fieldInt(f[5], 'time'),
    resumeAtMs: fieldInt(f[6], 'time'),
    isDraining: f[7] === true,
    keysAtStart: fieldInt(f[8], 'keys'),
    lock: unpackLock(f[9]),
    ...afterDrainOf(f[10]),
  };
}

/** Other programs may have appended something else there. */
const hasFields = (value: unknown, count: number): boolean => Array.isArray(value) && value.length >= count;
const MAINTENANCE_FIELDS = 10;
const CAPTURE_FIELDS = 4;
const VERSIONING_FIELDS = 3;

/** @param next a further field, which came with the same feature level as `usesBlocks` */
function packWish(
  { keepsPrevious, retentionMs, untilMs, usesBlocks, keepsCommitTs, watchedUntilMs }: CaptureWish,
  next: unknown,
): unknown[] {
  const fields = [keepsPrevious, retentionMs, untilMs];
  if (keepsCommitTs) {
    return [
      ...fields,
      usesBlocks === true,
      next ?? null,
      true,
      ...(watchedUntilMs === undefined ? [] : [watchedUntilMs]),
    ];
  }
  if (next !== undefined) {
    return [...fields, usesBlocks === true, next];
  }
  return usesBlocks ? [...fields, true] : fields;
}

const unpackWish = ([
  keepsPrevious,
  retentionMs,
  untilMs,
  usesBlocks,
  ,
  keepsCommitTs,
  watchedUntilMs,
]: readonly unknown[]): CaptureWish => ({
  keepsPrevious: keepsPrevious === true,
  retentionMs: fieldInt(retentionMs, 'retention'),
  untilMs: fieldInt(untilMs, 'time'),
  ...(usesBlocks === true && { usesBlocks }),
  ...(keepsCommitTs === true && { keepsCommitTs }),
  ...(typeof watchedUntilMs === 'number' && { watchedUntilMs }),
});

const packCapture = (capture: Capture): unknown[] => [capture.openTs, ...packWish(capture, capture.rangeRecords)];

function unpackCapture(value: unknown): Capture {
  const f = fieldArray(value, 'capture');
  return {
    openTs: fieldTs(f[0], 'opening'),
    ...unpackWish(f.slice(1)),
    ...((f[5] ?? null) !== null && { rangeRecords: fieldInt(f[5], 'range records') }),
  };
}

/** Most regions have none of these states, so the list ends with the last one that is set. */
function packStates({ maintenance, capture, versioning }: Region): unknown[] {
  const states = [
    maintenance === undefined ? null : packMaintenance(maintenance),
    capture === undefined ? null : packCapture(capture),
    versioning === undefined ? null : packVersioning(versioning),
  ];
  return states.slice(0, states.findLastIndex(Boolean) + 1);
}

const packRegion = (region: Region): unknown[] => [
  region.id,
  region.range.start,
  region.range.end,
  region.epoch.confVer,
  region.epoch.version,
  region.peers.map(packPeer),
  ...packStates(region),
];

function unpackEpoch(confVer: unknown, version: unknown): RegionEpoch {
  return { confVer: fieldInt(confVer, 'confVer'), version: fieldInt(version, 'version') };
}

function unpackRegion(value: unknown): Region {
  const f = fieldArray(value, 'region');
  return {
    id: regionId(fieldInt(f[0], 'region id')),
    range: { start: fieldBytes(f[1], 'start key'), end: fieldBytes(f[2], 'end key') },
    epoch: unpackEpoch(f[3], f[4]),
    peers: fieldArray(f[5], 'peers').map(unpackPeer),
    ...(hasFields(f[6], MAINTENANCE_FIELDS) ? { maintenance: unpackMaintenance(f[6]) } : {}),
    ...(hasFields(f[7], CAPTURE_FIELDS) ? { capture: unpackCapture(f[7]) } : {}),
    ...(hasFields(f[8], VERSIONING_FIELDS) ? { versioning: unpackVersioning(f[8]) } : {}),
  };
}

/** A program that does not know one of these states must not serve the region as if it had none. */
function versionOf({ maintenance, capture, versioning }: Region, otherwise: number): number {
  if (versioning !== undefined) {
    return VERSION_VERSIONED_REGION;
  }
  return maintenance === undefined && capture === undefined ? otherwise : VERSION_STATES;
}

/** Deterministic: equal regions give equal bytes. */
export const encodeRegion = (region: Region): Uint8Array =>
  encodeRecord(versionOf(region, VERSION), packRegion(region));

export function decodeRegion(bytes: Uint8Array): Region {
  return unpackRegion(decodeRecord(bytes, 'region', VERSION_VERSIONED_REGION, 6).fields);
}

// ------------------------------------------------------------------------------------------------ local records

function packMergeState({ minIndex, target, commit, maxRevision }: MergeState): unknown[] {
  const fields = [minIndex, packRegion(target), commit];
  return maxRevision === NO_REVISION ? fields : [...fields, maxRevision];
}

function unpackMergeState(value: unknown): MergeState {
  const f = fieldArray(value, 'merge state');
  return {
    minIndex: fieldInt(f[0], 'min index'),
    target: unpackRegion(f[1]),
    commit: fieldInt(f[2], 'commit'),
    maxRevision: asRevision(fieldTs(f[3], 'commit timestamp')),
  };
}

/** Deterministic: replicas with equal state write equal bytes (the consistency check hashes them). */
export function encodeRegionLocalState(state: RegionLocalState): Uint8Array {
  const { mergeState } = state;
  const version = mergeState === undefined || mergeState.maxRevision === NO_REVISION ? VERSION : VERSION_TS;
  return encodeRecord(versionOf(state.region, version), [
    PEER_STATES.indexOf(state.state),
    packRegion(state.region),
    mergeState === undefined ? null : packMergeState(mergeState),
  ]);
}

export function decodeRegionLocalState(bytes: Uint8Array): RegionLocalState {
  const { fields } = decodeRecord(bytes, 'region state', VERSION_VERSIONED_REGION, 3);
  return {
    state: oneOf(PEER_STATES, fields[0], 'peer state'),
    region: unpackRegion(fields[1]),
    mergeState: fields[2] === null ? undefined : unpackMergeState(fields[2]),
  };
}

export function decodeApplyState(bytes: Uint8Array): ApplyState {
  const { fields: f } = decodeRecord(bytes, 'apply state', VERSION_TS, 6);
  return {
    appliedIndex: fieldInt(f[0], 'applied index'),
    appliedTerm: fieldInt(f[1], 'applied term'),
    commitIndex: fieldInt(f[2], 'commit index'),
    commitTerm: fieldInt(f[3], 'commit term'),
    truncatedIndex: fieldInt(f[4], 'truncated index'),
    truncatedTerm: fieldInt(f[5], 'truncated term'),
    maxRevision: asRevision(fieldTs(f[6], 'commit timestamp')),
  };
}

export function encodeRedirect(redirect: Redirect): Uint8Array {
  switch (redirect.type) {
    case 'range':
      return encodeRecord(VERSION, [
        0,
        redirect.version,
        redirect.range.start,
        redirect.range.end,
        redirect.newRegionId,
      ]);
    case 'removed':
      return encodeRecord(VERSION, [1, packRegion(redirect.region), redirect.leader?.id ?? 0]);
    case 'noticed':
      return encodeRecord(VERSION, [2, redirect.wallMs, 0]);
  }
}

export function decodeRedirect(bytes: Uint8Array): Redirect {
  const { fields: f } = decodeRecord(bytes, 'redirect', VERSION, 3);
  const type = fieldInt(f[0], 'type');
  if (type === 2) {
    return { type: 'noticed', wallMs: fieldInt(f[1], 'time') };
  }
  if (type === 0) {
    return {
      type: 'range',
      version: fieldInt(f[1], 'version'),
      range: { start: fieldBytes(f[2], 'start key'), end: fieldBytes(f[3], 'end key') },
      newRegionId: regionId(fieldInt(f[4], 'region id')),
    };
  }
  const region = unpackRegion(f[1]);
  const leader = fieldInt(f[2], 'leader');
  return { type: 'removed', region, leader: region.peers.find((peer) => peer.id === leader) };
}

const FENCE_REASONS: readonly Fence['reason'][] = ['divergent', 'unclear'];

export const encodeFence = (fence: Fence): Uint8Array =>
  encodeRecord(VERSION, [fence.peerId, fence.index, FENCE_REASONS.indexOf(fence.reason), fence.wallMs]);

export function decodeFence(bytes: Uint8Array): Fence {
  const { fields: f } = decodeRecord(bytes, 'fence', VERSION, 4);
  return {
    peerId: fieldInt(f[0], 'peer id'),
    index: fieldInt(f[1], 'index'),
    reason: FENCE_REASONS[fieldInt(f[2], 'reason')] ?? 'unclear',
    wallMs: fieldInt(f[3], 'time'),
  };
}

export function decodeRaftLocalState(bytes: Uint8Array): RaftLocalState {
  const { fields: f } = decodeRecord(bytes, 'raft state', VERSION, 5);
  return {
    peerId: fieldInt(f[0], 'peer id'),
    term: fieldInt(f[1], 'term'),
    vote: fieldInt(f[2], 'vote'),
    commit: fieldInt(f[3], 'commit'),
    lastIndex: fieldInt(f[4], 'last index'),
  };
}

export const encodeStoreIdent = (ident: StoreIdent): Uint8Array =>
  encodeRecord(VERSION, [ident.clusterId.toString(), ident.storeId]);

export function decodeStoreIdent(bytes: Uint8Array): StoreIdent {
  const { fields: f } = decodeRecord(bytes, 'store identity', VERSION, 2);
  if (typeof f[0] !== 'string' || !/^\d+$/.test(f[0])) {
    throw new RecordError('store identity has no cluster id');
  }
  return { clusterId: BigInt(f[0]), storeId: fieldInt(f[1], 'store id') };
}

/** How often a store has started. */
export const encodeStarts = (starts: number): Uint8Array => encodeRecord(VERSION, [starts]);

export const decodeStarts = (bytes: Uint8Array): number =>
  fieldInt(decodeRecord(bytes, 'start counter', VERSION, 1).fields[0], 'start counter');

export const encodeCleanTask = (task: CleanTask): Uint8Array =>
  encodeRecord(VERSION, [task.range.start, task.range.end]);

export function decodeCleanTask(bytes: Uint8Array): CleanTask {
  const { fields: f } = decodeRecord(bytes, 'clean task', VERSION, 2);
  return { range: { start: fieldBytes(f[0], 'start key'), end: fieldBytes(f[1], 'end key') } };
}

// ------------------------------------------------------------------------------------------------ log entries

const packEntry = (entry: Entry): unknown[] => [entry.type, entry.term, entry.index, entry.data];

function unpackEntry(value: unknown): Entry {
  const f = fieldArray(value, 'entry');
  const type = fieldInt(f[0], 'entry type');
  if (type > 2) {
    throw new RecordError(`entry has the unknown type ${type}`);
  }
  return {
    type: type as EntryType,
    term: fieldInt(f[1], 'entry term'),
    index: fieldInt(f[2], 'entry index'),
    data: fieldBytes(f[3], 'entry data'),
  };
}

export const decodeEntry = (bytes: Uint8Array): Entry =>
  unpackEntry(decodeRecord(bytes, 'log entry', VERSION, 4).fields);

// ------------------------------------------------------------------------------------------------ commands

const OP_DELETE = 1;
const OP_DELETE_RANGE = 2;
const OP_CAS = 3;
const OP_EXPIRE = 4;
const OP_CHECK = 5;
const OP_TXN = 6;
const OP_INCREMENT = 7;
const OP_TOUCH = 8;

/** Times are whole seconds in format 1, rounded so that nothing ends early, and milliseconds in format 2. */
interface TimeUnit {
  readonly expiry: (ms: number) => number;
  readonly now: (ms: number) => number;
  readonly inMs: number;
}

const sameMs = (ms: number): number => ms;
const SECONDS: TimeUnit = { expiry: toExpirySeconds, now: (ms) => Math.floor(ms / 1000), inMs: 1000 };
const MILLISECONDS: TimeUnit = { expiry: sameMs, now: sameMs, inMs: 1 };

const packOld = (old: OldValue): number | null => (old === 'absent' ? null : old);
const unpackOld = (field: unknown): OldValue => (field === null ? 'absent' : fieldInt(field, 'old expiry'));

function packOp(op: LoggedOp, unit: TimeUnit): unknown[] {
  switch (op.type) {
    case 'put':
      if (op.old !== undefined) {
        return [OP_PUT, op.key, op.value, unit.expiry(op.expireAtMs), packOld(op.old)];
      }
      return op.expireAtMs === 0 ? [OP_PUT, op.key, op.value] : [OP_PUT, op.key, op.value, unit.expiry(op.expireAtMs)];
    case 'delete':
      return op.old === undefined ? [OP_DELETE, op.key] : [OP_DELETE, op.key, packOld(op.old)];
    case 'delete-range':
      return [OP_DELETE_RANGE, op.range.start, op.range.end];
    case 'compare-and-swap': {
      const { key, expected, value, deletes } = op;
      return [OP_CAS, key, expected ?? null, value, unit.expiry(op.expireAtMs), deletes, unit.now(op.nowMs)];
    }
    case 'expire':
      // Rounded down: a value of that expiry has ended as well.
      return [OP_EXPIRE, op.key, unit.now(op.expireAtMs)];
    case 'check':
      assert(unit === MILLISECONDS, 'an entry of format 1 has no checks');
      return [OP_CHECK, op.key, ...packExpectation(op.expects), op.nowMs];
    case 'increment':
      return [OP_INCREMENT, op.key, op.expireAtMs, op.nowMs, Math.abs(op.by), op.by < 0];
    case 'touch':
      return [OP_TOUCH, op.key, op.expireAtMs, op.nowMs];
    case 'txn':
      return op.timeMs === undefined
        ? [OP_TXN, packTxnCommand(op.command)]
        : [OP_TXN, packTxnCommand(op.command), op.timeMs];
  }
}

const EXPECTS_ABSENT = 0;
const EXPECTS_VALUE = 1;
const EXPECTS_REVISION = 2;
const EXPECTS_PRESENT = 3;
const EXPECTS_COUNTER = 4;

function packExpectation(expects: Expectation): [number, unknown] {
  switch (expects.type) {
    case 'absent':
      return [EXPECTS_ABSENT, null];
    case 'value':
      return [EXPECTS_VALUE, expects.value];
    case 'revision':
      return [EXPECTS_REVISION, expects.revision];
    case 'present':
      return [EXPECTS_PRESENT, null];
    case 'counter':
      return [EXPECTS_COUNTER, [Math.abs(expects.by), expects.by < 0]];
  }
}

function unpackExpectation(type: unknown, value: unknown): Expectation {
  switch (type) {
    case EXPECTS_ABSENT:
      return { type: 'absent' };
    case EXPECTS_VALUE:
      return { type: 'value', value: fieldBytes(value, 'expected value') };
    case EXPECTS_REVISION:
      return { type: 'revision', revision: asRevision(fieldTs(value, 'expected revision')) };
    case EXPECTS_PRESENT:
      return { type: 'present' };
    case EXPECTS_COUNTER: {
      const [amount, isNegative] = fieldArray(value, 'expected counter');
      return { type: 'counter', by: fieldInt(amount, 'increment') * (isNegative === true ? -1 : 1) };
    }
    default:
      throw new RecordError(`unknown condition ${String(type)}`);
  }
}

function unpackOp(value: unknown, unit: TimeUnit): LoggedOp {
  const f = fieldArray(value, 'operation');
  if (f[0] === OP_TXN) {
    const command = unpackTxnCommand(f[1]);
    return f[2] === undefined ? { type: 'txn', command } : { type: 'txn', command, timeMs: fieldInt(f[2], 'time') };
  }
  const key = fieldBytes(f[1], 'key');
  switch (f[0]) {
    case OP_PUT: {
      const bytes = fieldBytes(f[2], 'value');
      const expireAtMs = f[3] === undefined ? 0 : fieldInt(f[3], 'expiry') * unit.inMs;
      return f[4] === undefined
        ? { type: 'put', key, value: bytes, expireAtMs }
        : { type: 'put', key, value: bytes, expireAtMs, old: unpackOld(f[4]) };
    }
    case OP_DELETE:
      return f[2] === undefined ? { type: 'delete', key } : { type: 'delete', key, old: unpackOld(f[2]) };
    case OP_DELETE_RANGE:
      return { type: 'delete-range', range: { start: key, end: fieldBytes(f[2], 'end key') } };
    case OP_CAS:
      return {
        type: 'compare-and-swap',
        key,
        expected: f[2] === null ? undefined : fieldBytes(f[2], 'expected value'),
        value: fieldBytes(f[3], 'value'),
        expireAtMs: fieldInt(f[4], 'expiry') * unit.inMs,
        deletes: f[5] === true,
        nowMs: fieldInt(f[6], 'time') * unit.inMs,
      };
    case OP_EXPIRE:
      return { type: 'expire', key, expireAtMs: fieldInt(f[2], 'expiry') * unit.inMs };
    case OP_CHECK:
      return { type: 'check', key, expects: unpackExpectation(f[2], f[3]), nowMs: fieldInt(f[4], 'time') };
    case OP_INCREMENT: {
      const by = fieldInt(f[4], 'increment') * (f[5] === true ? -1 : 1);
      return { type: 'increment', key, expireAtMs: fieldInt(f[2], 'expiry'), nowMs: fieldInt(f[3], 'time'), by };
    }
    case OP_TOUCH:
      return { type: 'touch', key, expireAtMs: fieldInt(f[2], 'expiry'), nowMs: fieldInt(f[3], 'time') };
    default:
      throw new RecordError(`unknown operation ${String(f[0])}`);
  }
}

const packChange = (change: PeerChange): unknown[] => [CHANGE_TYPES.indexOf(change.type), packPeer(change.peer)];

function unpackChange(value: unknown): PeerChange {
  const f = fieldArray(value, 'peer change');
  return { type: oneOf(CHANGE_TYPES, f[0], 'change type'), peer: unpackPeer(f[1]) };
}

const packChild = (child: SplitChild): unknown[] => [child.splitKey, child.newRegionId, child.newPeerIds];

function unpackChild(value: unknown): SplitChild {
  const f = fieldArray(value, 'split child');
  return {
    splitKey: fieldBytes(f[0], 'split key'),
    newRegionId: fieldInt(f[1], 'new region id'),
    newPeerIds: fieldArray(f[2], 'new peer ids').map((id) => fieldInt(id, 'new peer id')),
  };
}

const ADMIN_SPLIT = 1;
const ADMIN_PREPARE_MERGE = 2;
const ADMIN_COMMIT_MERGE = 3;
const ADMIN_ROLLBACK_MERGE = 4;
const ADMIN_COMPACT_LOG = 5;
const ADMIN_COMPUTE_HASH = 6;
const ADMIN_VERIFY_HASH = 7;
const ADMIN_CHANGE_PEER = 8;
const ADMIN_SET_MAINTENANCE = 9;
const ADMIN_SET_CAPTURE = 10;
const ADMIN_DROP_HISTORY = 11;
const ADMIN_SET_VERSIONING = 12;
const ADMIN_SET_SAFE_POINTS = 13;

const VERSIONING_CHANGES = ['start', 'wind-down', 'stop'] as const;

const packSafePoints = ({ safePoint, outcomeSafePoint }: SafePoints): unknown[] => [safePoint, outcomeSafePoint];

const unpackSafePoints = (first: unknown, second: unknown): SafePoints => ({
  safePoint: fieldTs(first, 'safe point'),
  outcomeSafePoint: fieldTs(second, 'outcome safe point'),
});

function packAdmin(command: AdminCommand): unknown[] {
  switch (command.type) {
    case 'batch-split':
      return [ADMIN_SPLIT, command.children.map(packChild)];
    case 'prepare-merge':
      return [ADMIN_PREPARE_MERGE, command.minIndex, packRegion(command.target)];
    case 'commit-merge': {
      const { source, commit, entries, sourceMaxRevision } = command;
      const fields = [ADMIN_COMMIT_MERGE, packRegion(source), commit, entries.map(packEntry)];
      return sourceMaxRevision === NO_REVISION ? fields : [...fields, sourceMaxRevision];
    }
    case 'rollback-merge':
      return [ADMIN_ROLLBACK_MERGE, command.commit];
    case 'compact-log':
      return [ADMIN_COMPACT_LOG, command.index, command.term];
    case 'compute-hash':
      return [ADMIN_COMPUTE_HASH];
    case 'verify-hash':
      return [ADMIN_VERIFY_HASH, command.index, command.hash];
    case 'change-peer':
      return [ADMIN_CHANGE_PEER, command.changes.map(packChange)];
    case 'set-maintenance':
      return [ADMIN_SET_MAINTENANCE, packMaintenance(command.maintenance)];
    case 'set-versioning': {
      const { change } = command;
      const fields =
        change.type === 'start'
          ? [change.sinceTs, ...packSafePoints(change.safePoints), ...packReader(change.onlyFor)]
          : [];
      if (change.type === 'start' && change.floorTs !== undefined) {
        fields.push(...(change.onlyFor === undefined ? [null] : []), change.floorTs);
      }
      return [ADMIN_SET_VERSIONING, VERSIONING_CHANGES.indexOf(change.type), ...fields];
    }
    case 'set-safe-points':
      return [
        ADMIN_SET_SAFE_POINTS,
        ...packSafePoints(command.safePoints),
        ...(command.isQuick === true ? [true] : []),
      ];
    case 'set-capture':
      return [ADMIN_SET_CAPTURE, ...packWish(command.wish, command.range && packRange(command.range))];
    case 'drop-history':
      return [
        ADMIN_DROP_HISTORY,
        command.ends,
        command.dropped.map(({ start, openTs }) => [start, openTs]),
        command.shortened.map(({ start, openTs, upToTs }) => [start, openTs, upToTs]),
      ];
  }
}

function unpackPartName(value: unknown): Pick<HistoryPart, 'start' | 'openTs'> {
  const f = fieldArray(value, 'part of the history');
  return { start: fieldBytes(f[0], 'start key'), openTs: fieldTs(f[1], 'opening') };
}

function unpackAdmin(value: unknown): AdminCommand {
  const f = fieldArray(value, 'admin command');
  switch (f[0]) {
    case ADMIN_SPLIT:
      return { type: 'batch-split', children: fieldArray(f[1], 'children').map(unpackChild) };
    case ADMIN_PREPARE_MERGE:
      return { type: 'prepare-merge', minIndex: fieldInt(f[1], 'min index'), target: unpackRegion(f[2]) };
    case ADMIN_COMMIT_MERGE:
      return {
        type: 'commit-merge',
        source: unpackRegion(f[1]),
        commit: fieldInt(f[2], 'commit'),
        entries: fieldArray(f[3], 'entries').map(unpackEntry),
        sourceMaxRevision: asRevision(fieldTs(f[4], 'commit timestamp')),
      };
    case ADMIN_ROLLBACK_MERGE:
      return { type: 'rollback-merge', commit: fieldInt(f[1], 'commit') };
    case ADMIN_COMPACT_LOG:
      return { type: 'compact-log', index: fieldInt(f[1], 'index'), term: fieldInt(f[2], 'term') };
    case ADMIN_COMPUTE_HASH:
      return { type: 'compute-hash' };
    case ADMIN_VERIFY_HASH:
      return { type: 'verify-hash', index: fieldInt(f[1], 'index'), hash: fieldBytes(f[2], 'hash') };
    case ADMIN_CHANGE_PEER:
      return { type: 'change-peer', changes: fieldArray(f[1], 'changes').map(unpackChange) };
    case ADMIN_SET_MAINTENANCE:
      return { type: 'set-maintenance', maintenance: unpackMaintenance(f[1]) };
    case ADMIN_SET_VERSIONING: {
      const type = oneOf(VERSIONING_CHANGES, f[1], 'change of versioning');
      return {
        type: 'set-versioning',
        change:
          type === 'start'
            ? {
                type,
                sinceTs: fieldTs(f[2], 'timestamp'),
                safePoints: unpackSafePoints(f[3], f[4]),
                ...unpackReader(f[5]),
                ...unpackFloor(f[6]),
              }
            : { type },
      };
    }
    case ADMIN_SET_SAFE_POINTS:
      return {
        type: 'set-safe-points',
        safePoints: unpackSafePoints(f[1], f[2]),
        ...(f[3] === true && { isQuick: true }),
      };
    case ADMIN_SET_CAPTURE:
      return {
        type: 'set-capture',
        wish: unpackWish(f.slice(1)),
        ...((f[5] ?? null) !== null && { range: unpackRange(f[5]) }),
      };
    case ADMIN_DROP_HISTORY:
      return {
        type: 'drop-history',
        ends: f[1] === true,
        dropped: fieldArray(f[2], 'parts').map(unpackPartName),
        shortened: fieldArray(f[3], 'parts').map((part) => ({
          ...unpackPartName(part),
          upToTs: fieldTs(fieldArray(part, 'part')[2], 'end'),
        })),
      };
    default:
      throw new RecordError(`unknown admin command ${String(f[0])}`);
  }
}

const KIND_ADMIN = 1;
/** Behind one byte each for the length of the record and its version. */
const KIND_AT = 2;

export function encodeRaftCommand(command: RaftCommand): Uint8Array {
  const { epoch, stamp } = command;
  const version = stamp === undefined ? VERSION : VERSION_TS;
  if (command.type === 'admin') {
    assert(stamp !== undefined || !needsStamp(command.command), 'a merge of a stamped source is stamped itself');
    const fields = [KIND_ADMIN, epoch.confVer, epoch.version, packAdmin(command.command)];
    return encodeRecord(version, stamp === undefined ? fields : [...fields, stamp.nowMs]);
  }
  const plain = encodePlainPuts(command);
  if (plain !== undefined) {
    return plain;
  }
  const unit = stamp === undefined ? SECONDS : MILLISECONDS;
  const fields: unknown[] = [KIND_WRITE, epoch.confVer, epoch.version, command.ops.map((op) => packOp(op, unit))];
  if (command.stamp?.timestamps !== undefined) {
    const {
      nowMs,
      timestamps,
      dropsOldValues = false,
      ids = null,
      defersOutcomes = false,
      unreadThroughTs = null,
      commits,
    } = command.stamp;
    // The optional fields end with the last one that is set.
    const last = [dropsOldValues, ids, defersOutcomes, unreadThroughTs, commits];
    last.length = last.findLastIndex(Boolean) + 1;
    return encodeRecord(VERSION_VERSIONED_WRITE, fields.concat([nowMs, packRequests(command.stamp), timestamps], last));
  }
  if (command.stamp === undefined) {
    return encodeRecord(version, fields);
  }
  const { nowMs, ids, commits, commitTimestamps } = command.stamp;
  const optional = [ids, commits, commitTimestamps].filter(Boolean);
  return encodeRecord(version, [...fields, nowMs, packRequests(command.stamp), ...optional]);
}

/** Whether the command cannot be said in format 1. */
const needsStamp = (command: AdminCommand): boolean =>
  command.type === 'commit-merge' && command.sourceMaxRevision !== NO_REVISION;

/** Most entries under little load hold one request. */
const packRequests = ({ requests }: WriteStamp): readonly number[] | null => (requests.length === 1 ? null : requests);

function unpackRequests(value: unknown, ops: number): readonly number[] {
  if (value === null) {
    return [ops];
  }
  const requests = fieldArray(value, 'requests').map((count) => fieldInt(count, 'operations of a request'));
  if (requests.reduce((sum, count) => sum + count, 0) !== ops) {
    throw new RecordError(`a command has ${ops} operations, and its requests have others`);
  }
  return requests;
}

function unpackIds(value: unknown, requests: number): Pick<WriteStamp, 'ids'> {
  if (!Array.isArray(value)) {
    return {};
  }
  if (value.length !== requests) {
    throw new RecordError(`a command has ${requests} requests and ${value.length} ids`);
  }
  return { ids: value.map((id) => fieldInt(id, 'id of a write')) };
}

type Writable<T> = { -readonly [Field in keyof T]: T[Field] };

function unpackStamp(version: number, f: readonly unknown[], ops: number): WriteStamp {
  const requests = unpackRequests(f[5], ops);
  const ids = unpackIds(version < VERSION_VERSIONED_WRITE ? f[6] : f[8], requests.length);
  const stamp: Writable<WriteStamp> = { nowMs: fieldInt(f[4], 'time'), requests, ...ids };
  const commits = version < VERSION_VERSIONED_WRITE ? f[7] : f[11];
  if (Array.isArray(commits)) {
    stamp.commits = commits.map((position) => fieldInt(position, 'position of a commit'));
  }
  if (version < VERSION_VERSIONED_WRITE) {
    if (Array.isArray(f[8])) {
      if (f[8].length !== stamp.commits?.length) {
        throw new RecordError(`a command has ${stamp.commits?.length ?? 0} commits and ${f[8].length} timestamps`);
      }
      stamp.commitTimestamps = f[8].map((ts) => fieldTs(ts, 'timestamp'));
    }
    return stamp;
  }
  const timestamps = fieldArray(f[6], 'timestamps').map((ts) => fieldTs(ts, 'timestamp'));
  if (timestamps.length !== stamp.requests.length) {
    throw new RecordError(`a command has ${stamp.requests.length} requests and ${timestamps.length} timestamps`);
  }
  if (f[7] === true) {
    stamp.dropsOldValues = true;
  }
  if (f[9] === true) {
    stamp.defersOutcomes = true;
  }
  if ((f[10] ?? null) !== null) {
    stamp.unreadThroughTs = fieldTs(f[10], 'timestamp');
  }
  stamp.timestamps = timestamps;
  return stamp;
}

/**
 * @param writesAsViews keys and values of a write share the memory of `bytes`: for whoever copies them into a batch at once
 * @throws RecordError for bytes that are not a command this program knows.
 */
export function decodeRaftCommand(bytes: Uint8Array, writesAsViews: boolean = false): RaftCommand {
  const asViews = writesAsViews && bytes[KIND_AT] === KIND_WRITE;
  const plain = asViews ? decodePlainPuts(bytes) : undefined;
  if (plain !== undefined) {
    return plain;
  }
  const { version, fields: f } = decodeRecord(bytes, 'command', VERSION_VERSIONED_WRITE, 4, asViews);
  const epoch = unpackEpoch(f[1], f[2]);
  const isStamped = version >= VERSION_TS;
  switch (f[0]) {
    case KIND_WRITE: {
      const unit = isStamped ? MILLISECONDS : SECONDS;
      const ops = fieldArray(f[3], 'operations').map((op) => unpackOp(op, unit));
      if (version < VERSION_VERSIONED_WRITE && ops.some(({ type }) => type === 'txn')) {
        throw new RecordError(`a command of format ${version} cannot belong to a transaction`);
      }
      return isStamped
        ? { type: 'write', epoch, ops, stamp: unpackStamp(version, f, ops.length) }
        : { type: 'write', epoch, ops };
    }
    case KIND_ADMIN: {
      const command = unpackAdmin(f[3]);
      return isStamped
        ? { type: 'admin', epoch, command, stamp: { nowMs: fieldInt(f[4], 'time') } }
        : { type: 'admin', epoch, command };
    }
    default:
      throw new RecordError(`unknown command kind ${String(f[0])}`);
  }
}

export function isCompactLog(bytes: Uint8Array): boolean {
  const decoded = bytes[KIND_AT] === KIND_ADMIN ? decodeRaftCommand(bytes) : undefined;
  return decoded?.type === 'admin' && decoded.command.type === 'compact-log';
}
