/** Log entries of regions as people and tools read them: what each one does, without the values it writes. */
import { formatRange } from '../../base/key-range.ts';
import { formatEpoch, formatRegion, type RegionEpoch } from '../../meta/region.ts';
import { commandOf } from '../../offline/entry-command.ts';
import {
  type AdminCommand,
  type Entry,
  EntryType,
  type Expectation,
  EXPIRY_MS_MAX,
  keysOfCommand,
  type RaftCommand,
  RecordError,
  type WriteOp,
} from '../../offline/formats.ts';
import { type KeyFormat, boundsObject, formatCount, formatEnd, formatKey, formatStart } from '../text-form.ts';

/** Operations of one entry that a table shows; documents have all of them. */
const OPS_SHOWN_MAX = 4;

export interface EntryView {
  readonly index: number;
  readonly term: number;
  /** `no-op`, `write`, the name of an admin command, or `unreadable`. */
  readonly type: string;
  readonly epoch: RegionEpoch | undefined;
  readonly sizeBytes: number;
  readonly text: string;
  /** What documents say beyond that. */
  readonly details: Readonly<Record<string, unknown>>;
}

const moment = (atMs: number): string => new Date(Math.min(atMs, EXPIRY_MS_MAX)).toISOString();

const EXPECTS: Readonly<Record<Expectation['type'], string>> = {
  absent: 'is absent',
  present: 'has a value',
  counter: 'can be incremented',
  value: 'has a given value',
  revision: 'has a given revision',
};

function opText(op: WriteOp, format: KeyFormat): string {
  switch (op.type) {
    case 'put':
      return `put ${formatKey(op.key, format)} (${formatCount(op.value.length)} bytes${op.expireAtMs === 0 ? '' : `, until ${moment(op.expireAtMs)}`})`;
    case 'delete':
      return `delete ${formatKey(op.key, format)}`;
    case 'delete-range':
      return `delete range ${formatStart(op.range.start, format)} to ${formatEnd(op.range.end, format)}`;
    case 'compare-and-swap':
      return `compare and ${op.deletes ? 'delete' : 'swap'} ${formatKey(op.key, format)}`;
    case 'increment':
      return `increment ${formatKey(op.key, format)} by ${op.by}`;
    case 'touch':
    case 'expire':
      return `${op.type} ${formatKey(op.key, format)}`;
    case 'check':
      return `if ${formatKey(op.key, format)} ${EXPECTS[op.expects.type]}`;
    case 'txn': {
      const { command } = op;
      const keys = keysOfCommand(command).map((key) => formatKey(key, format));
      return `${command.type} ${keys.join(' ')}${'startTs' in command ? ` for transaction ${command.startTs}` : ''}`;
    }
  }
}

function opObject(op: WriteOp, format: KeyFormat): object {
  switch (op.type) {
    case 'put':
      return {
        type: op.type,
        key: formatKey(op.key, format),
        valueBytes: op.value.length,
        ...(op.expireAtMs === 0 ? {} : { expireAt: moment(op.expireAtMs) }),
      };
    case 'delete-range':
      return { type: op.type, ...boundsObject(op.range, format) };
    case 'compare-and-swap':
      return {
        type: op.type,
        key: formatKey(op.key, format),
        expectsAbsent: op.expected === undefined,
        valueBytes: op.value.length,
        deletes: op.deletes,
      };
    case 'check':
      return { type: op.type, key: formatKey(op.key, format), expects: op.expects.type };
    case 'txn':
      return {
        type: op.command.type,
        keys: keysOfCommand(op.command).map((key) => formatKey(key, format)),
        ...('startTs' in op.command && { startTs: String(op.command.startTs) }),
      };
    case 'increment':
      return { type: op.type, key: formatKey(op.key, format), by: op.by };
    case 'touch':
    case 'delete':
    case 'expire':
      return { type: op.type, key: formatKey(op.key, format) };
  }
}

function adminText(command: AdminCommand, format: KeyFormat): string {
  switch (command.type) {
    case 'batch-split':
      return `split off ${command.children.map((child) => `region ${child.newRegionId} up to ${formatKey(child.splitKey, format)}`).join(', ')}`;
    case 'prepare-merge':
      return `prepare the merge into ${formatRegion(command.target)}, from entry ${command.minIndex} on`;
    case 'commit-merge':
      return `absorb ${formatRegion(command.source)} as of its entry ${command.commit}, with ${command.entries.length} of its entries`;
    case 'rollback-merge':
      return `roll back the merge of entry ${command.commit}`;
    case 'compact-log':
      return `compact the log up to ${command.index} (term ${command.term})`;
    case 'compute-hash':
      return 'hash the data';
    case 'verify-hash':
      return `compare with the hash ${Buffer.from(command.hash).toString('hex')} of entry ${command.index}`;
    case 'change-peer':
      return command.changes
        .map(({ type, peer }) => `${type} peer ${peer.id} on store ${peer.storeId} as ${peer.role}`)
        .join(', ');
    case 'set-maintenance':
      return `make the region ${command.maintenance.mode}`;
    case 'set-versioning':
      return `${command.change.type.replace('-', ' ')} versioning`;
    case 'set-safe-points':
      return `raise the safe point to ${command.safePoints.safePoint}`;
    case 'set-capture':
      return `record changes for ${command.wish.retentionMs} ms`;
    case 'drop-history':
      return `drop ${command.dropped.length} parts of the history, truncate ${command.shortened.length}`;
  }
}

function adminObject(command: AdminCommand, format: KeyFormat): Readonly<Record<string, unknown>> {
  switch (command.type) {
    case 'batch-split':
      return {
        children: command.children.map((child) => ({
          regionId: child.newRegionId,
          splitKey: formatKey(child.splitKey, format),
          peerIds: child.newPeerIds,
        })),
      };
    case 'prepare-merge':
      return {
        targetId: command.target.id,
        targetRange: formatRange(command.target.range),
        minIndex: command.minIndex,
      };
    case 'commit-merge':
      return {
        sourceId: command.source.id,
        sourceRange: formatRange(command.source.range),
        commit: command.commit,
        entries: command.entries.length,
      };
    case 'rollback-merge':
      return { commit: command.commit };
    case 'compact-log':
      return { compactIndex: command.index, compactTerm: command.term };
    case 'compute-hash':
      return {};
    case 'verify-hash':
      return { hashIndex: command.index, hash: Buffer.from(command.hash).toString('hex') };
    case 'change-peer':
      return {
        changes: command.changes.map(({ type, peer }) => ({
          type,
          peerId: peer.id,
          storeId: peer.storeId,
          role: peer.role,
        })),
      };
    case 'set-maintenance': {
      const { mode, version, by, reason } = command.maintenance;
      return { mode, version, by, reason };
    }
    case 'set-versioning':
      return { change: command.change.type };
    case 'set-safe-points': {
      const { safePoint, outcomeSafePoint } = command.safePoints;
      return { safePoint: String(safePoint), outcomeSafePoint: String(outcomeSafePoint) };
    }
    case 'set-capture':
      return { ...command.wish };
    case 'drop-history':
      return { ends: command.ends, dropped: command.dropped.length, shortened: command.shortened.length };
  }
}

export function viewEntry(entry: Entry, format: KeyFormat): EntryView {
  const base = { index: entry.index, term: entry.term, sizeBytes: entry.data.length };
  let command: RaftCommand | undefined;
  try {
    command = commandOf(entry);
  } catch (error) {
    if (!(error instanceof RecordError)) {
      throw error;
    }
    return { ...base, type: 'unreadable', epoch: undefined, text: error.message, details: {} };
  }
  if (command === undefined) {
    const isNoop = entry.type === EntryType.Normal;
    return {
      ...base,
      type: isNoop ? 'no-op' : 'leave-joint',
      epoch: undefined,
      text: isNoop ? 'a leader began its term' : 'leave the joint configuration',
      details: {},
    };
  }
  const { epoch } = command;
  if (command.type === 'admin') {
    return {
      ...base,
      type: command.command.type,
      epoch,
      text: adminText(command.command, format),
      details: adminObject(command.command, format),
    };
  }
  const { ops } = command;
  const shown = ops.slice(0, OPS_SHOWN_MAX).map((op) => opText(op, format));
  const more = ops.length - shown.length;
  return {
    ...base,
    type: 'write',
    epoch,
    text: `${shown.join(', ')}${more > 0 ? `, and ${formatCount(more)} more` : ''}`,
    details: { operations: ops.map((op) => opObject(op, format)) },
  };
}

export const epochText = (epoch: RegionEpoch | undefined): string => (epoch === undefined ? '' : formatEpoch(epoch));
