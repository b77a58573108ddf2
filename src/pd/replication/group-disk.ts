/**
 * Operations on the whole database of one PD member: founding a Raft group, upgrading from an older version, joining, loading, and
 * creating and installing snapshots. Each operation is either one atomic batch or read-only.
 */
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { RecordError, decodeRecord, encodeRecord, fieldArray, fieldBytes } from '../../codec/record.ts';
import { type Engine, EngineOpenError } from '../../env/engine.ts';
import { decodeEntry, encodeEntry } from '../../codec/raft-records.ts';
import type { Region } from '../../meta/region.ts';
import type { Entry, HardState, Snapshot } from '../../raft/types.ts';
import type { PdState } from '../state/pd-state.ts';
import { checkRegions, loadRegions, loadState, readEntries } from '../state/state-log.ts';
import {
  APPLIED_KEY,
  type GroupIdent,
  IDENT_KEY,
  LOG_KEYS,
  logKey,
  type LogPosition,
  MEMBERS_KEY,
  ORIGINAL_KEY,
  RAFT_KEY,
  STATE_KEYS,
  decodeApplied,
  decodeHardState,
  decodeIdent,
  encodeApplied,
  encodeHardState,
  encodeIdent,
} from './group-record.ts';
import type { SavedGroup } from './group-fsm.ts';
import {
  EMPTY_MEMBERSHIP,
  type Member,
  type Membership,
  decodeMembership,
  encodeMembership,
  foundingMembership,
} from './membership.ts';

/** The maximum size of a snapshot, which is sent in one piece. */
export const SNAPSHOT_BYTES_MAX: number = 512 * 1024 * 1024;
const SNAPSHOT_VERSION = 1;

/** A Raft group starts as if a snapshot had been installed at this position, so no member can request earlier entries. */
const FOUNDING_POSITION: LogPosition = Object.freeze({ index: 1, term: 1 });
const NO_POSITION: LogPosition = Object.freeze({ index: 0, term: 0 });

export type DiskContent =
  | { readonly type: 'empty' }
  /** Written by a version without PD replication; it belongs to the only member of its cluster. */
  | { readonly type: 'ungrouped'; readonly clusterId: bigint }
  /** `clusterId` is 0 until the first log entry of a new cluster has set it. */
  | { readonly type: 'member'; readonly ident: GroupIdent; readonly clusterId: bigint };

/** @throws EngineOpenError if the database does not belong to PD, RecordError */
export async function inspectDisk(engine: Engine): Promise<DiskContent> {
  const saved = await engine.get(IDENT_KEY);
  const state = await loadState(engine);
  await checkRegions(engine);
  const clusterId = state.meta?.clusterId ?? 0n;
  if (saved !== undefined) {
    const ident = decodeIdent(saved);
    return { type: 'member', ident, clusterId: clusterId === 0n ? ident.clusterId : clusterId };
  }
  return state.meta === undefined ? { type: 'empty' } : { type: 'ungrouped', clusterId };
}

/** Initializes the directory as a single-member Raft group. Any existing content becomes the initial state. */
export async function foundGroup(engine: Engine, member: Member, clusterId: bigint): Promise<GroupIdent> {
  const ident: GroupIdent = { memberId: member.id, name: member.name, clusterId };
  const batch = engine.createBatch();
  batch.put(IDENT_KEY, encodeIdent(ident));
  batch.put(MEMBERS_KEY, encodeMembership(foundingMembership(member)));
  batch.put(RAFT_KEY, encodeHardState({ term: FOUNDING_POSITION.term, vote: 0, commit: FOUNDING_POSITION.index }));
  batch.put(APPLIED_KEY, encodeApplied({ applied: FOUNDING_POSITION, truncated: FOUNDING_POSITION }));
  await engine.write(batch);
  return ident;
}

/** Initializes an empty directory for a member that has been admitted. The leader will send it the whole state. */
export async function joinGroup(engine: Engine, ident: GroupIdent): Promise<void> {
  const batch = engine.createBatch();
  batch.put(IDENT_KEY, encodeIdent(ident));
  batch.put(RAFT_KEY, encodeHardState({ term: 0, vote: 0, commit: 0 }));
  batch.put(APPLIED_KEY, encodeApplied({ applied: NO_POSITION, truncated: NO_POSITION }));
  await engine.write(batch);
}

export async function renameMember(engine: Engine, ident: GroupIdent): Promise<void> {
  const batch = engine.createBatch();
  batch.put(IDENT_KEY, encodeIdent(ident));
  await engine.write(batch);
}

export async function loadOriginalAddress(engine: Engine): Promise<string | undefined> {
  const saved = await engine.get(ORIGINAL_KEY);
  return saved === undefined ? undefined : fromUtf8(saved);
}

export async function saveOriginalAddress(engine: Engine, address: string): Promise<void> {
  const batch = engine.createBatch();
  batch.put(ORIGINAL_KEY, utf8(address));
  await engine.write(batch);
}

/** Loads the state from which a restarting member continues. @throws EngineOpenError, RecordError */
export async function loadGroup(engine: Engine): Promise<SavedGroup> {
  const [raft, applied, members] = await engine.getMany([RAFT_KEY, APPLIED_KEY, MEMBERS_KEY]);
  if (raft === undefined || applied === undefined) {
    throw new EngineOpenError(
      'the data directory of PD is incomplete',
      'restore the whole directory, or remove the member and rejoin it with an empty directory',
    );
  }
  const state = await loadState(engine);
  const position = decodeApplied(applied);
  const entries = await readEntries(engine, LOG_KEYS, ([, value]) => decodeEntry(value));
  return {
    hardState: decodeHardState(raft),
    membership: members === undefined ? EMPTY_MEMBERSHIP : decodeMembership(members),
    applied: position.applied,
    truncated: position.truncated,
    entries,
    state,
  };
}

/** Region descriptors as of the last batch that was written; some may be outdated or overlap. */
export const loadGroupRegions = (engine: Engine): Promise<readonly Region[]> => loadRegions(engine);

// ------------------------------------------------------------------------------------------------------- snapshots

/**
 * Creates a snapshot of the whole replicated state at the applied position of the database. The applied position, membership and
 * state are written in the same batches, so they are consistent within one engine snapshot.
 */
export async function makeSnapshot(engine: Engine): Promise<Snapshot | undefined> {
  const view = engine.snapshot();
  try {
    const [applied, members] = await engine.getMany([APPLIED_KEY, MEMBERS_KEY], view);
    if (applied === undefined || members === undefined) {
      return undefined;
    }
    const { index, term } = decodeApplied(applied).applied;
    const { confState } = decodeMembership(members);
    const pairs = await readEntries(engine, STATE_KEYS, (pair) => pair, view);
    const data = encodeRecord(SNAPSHOT_VERSION, [pairs.flat()]);
    return data.length > SNAPSHOT_BYTES_MAX ? undefined : { data, metadata: { index, term, confState } };
  } finally {
    view.close();
  }
}

/** Replaces everything with a snapshot in one batch, so a crash leaves either the old state or the new one. */
export async function installSnapshot(
  engine: Engine,
  {
    snapshot,
    hardState,
    entries,
  }: { readonly snapshot: Snapshot; readonly hardState: HardState; readonly entries: readonly Entry[] },
): Promise<{ readonly state: PdState; readonly membership: Membership }> {
  const { index, term } = snapshot.metadata;
  const { fields } = decodeRecord(snapshot.data, 'snapshot of PD', SNAPSHOT_VERSION, 1);
  const pairs = fieldArray(fields[0], 'snapshot').map((part) => fieldBytes(part, 'a part of a snapshot'));
  if (pairs.length % 2 !== 0) {
    throw new RecordError('a snapshot of PD has a key without a value');
  }
  const old = [
    ...(await readEntries(engine, STATE_KEYS, ([key]) => key)),
    ...(await readEntries(engine, LOG_KEYS, ([key]) => key)),
  ];
  const batch = engine.createBatch();
  for (const key of old) {
    batch.del(key);
  }
  for (let i = 0; i < pairs.length; i += 2) {
    batch.put(pairs[i] as Uint8Array, pairs[i + 1] as Uint8Array);
  }
  const position = { index, term };
  batch.put(RAFT_KEY, encodeHardState(hardState));
  batch.put(APPLIED_KEY, encodeApplied({ applied: position, truncated: position }));
  for (const entry of entries) {
    batch.put(logKey(entry.index), encodeEntry(entry));
  }
  await engine.write(batch);
  const members = await engine.get(MEMBERS_KEY);
  const state = await loadState(engine);
  await checkRegions(engine);
  return { state, membership: members === undefined ? EMPTY_MEMBERSHIP : decodeMembership(members) };
}
