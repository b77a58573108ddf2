/**
 * Recovers a PD whose majority is permanently lost: one surviving member becomes a single-member Raft group.
 *
 * It is unknown what the lost members committed after the last message that reached the survivor, and whether they exposed it to
 * clients or stores. Therefore every entry in the log counts as committed, even if it was never known to be, and all values that
 * must not repeat jump ahead: ids, timestamps and document versions. Everything is written in one batch, so a crash leaves either
 * the unchanged member or the new Raft group. (The idea is that of tikv/pd's pd-recover and etcd's forced new cluster.)
 */
import { AppError } from '../../base/app-error.ts';
import type { Engine, WriteBatch } from '../../env/engine.ts';
import { decodeConfChangeV2 } from '../../raft/conf-change.ts';
import { type Entry, EntryType } from '../../raft/types.ts';
import type { PdCommand, PdState } from '../state/pd-state.ts';
import { applyCommand } from '../state/state-log.ts';
import { inspectDisk, loadGroup } from './group-disk.ts';
import {
  APPLIED_KEY,
  decodeGroupEntry,
  encodeApplied,
  encodeHardState,
  logKey,
  MEMBERS_KEY,
  RAFT_KEY,
  writeRegions,
} from './group-record.ts';
import {
  type Member,
  type Membership,
  encodeMembership,
  findMember,
  foundingMembership,
  updatedMembership,
} from './membership.ts';

/** The amount by which document versions jump, so that no client holds a version that will be assigned again. */
export const RECOVERY_VERSIONS_AHEAD = 1_000_000;

/** PD cannot be recovered from this directory. */
export class RecoveryRefusedError extends AppError {
  constructor(message: string, hint: string) {
    super('Refused', message, { hint });
  }
}

export interface RecoveryOptions {
  /** The current Unix time, in milliseconds. */
  readonly wallMs: number;
  readonly idsAhead: number;
  readonly timeAheadMs: number;
  /** Whether to only report what would change. */
  readonly isDryRun: boolean;
}

/** The changes that a recovery made, or would make in a dry run. */
export interface Recovery {
  readonly clusterId: bigint;
  readonly survivor: Member;
  /** Members that can never come back. */
  readonly lost: readonly Member[];
  /** The number of log entries that were not known to be committed and now count as committed. */
  readonly unconfirmedEntries: number;
  /** All ids given out from now on are larger. */
  readonly ids: { readonly before: number; readonly after: number };
  /** All timestamps given out from now on are later; Unix time, ms. */
  readonly timeMs: { readonly before: number; readonly after: number };
  readonly documentVersion: { readonly before: number; readonly after: number };
}

/**
 * Turns a member into a single-member Raft group. The engine stays open.
 * @throws RecoveryRefusedError, EngineOpenError, RecordError
 */
export async function recoverGroup(engine: Engine, options: RecoveryOptions): Promise<Recovery> {
  const content = await inspectDisk(engine);
  if (content.type === 'empty') {
    throw new RecoveryRefusedError(
      'the directory is empty',
      'give the directory of a surviving member; if there is none, use --from-stores with a new directory',
    );
  }
  if (content.type === 'ungrouped') {
    throw new RecoveryRefusedError('this member has always been the only one', 'start it as usual');
  }
  const saved = await loadGroup(engine);
  const before = saved.membership;
  const survivor = findMember(before, content.ident.memberId);
  if (before.members.length === 0) {
    throw new RecoveryRefusedError(
      'this member was still joining and has no state yet',
      'recover from another surviving member',
    );
  }
  if (survivor === undefined) {
    throw new RecoveryRefusedError(
      `the member ${content.ident.name} was removed from its cluster`,
      'recover from a member that belongs to it',
    );
  }
  if (saved.state.meta === undefined) {
    throw new RecoveryRefusedError(
      'the cluster was never created',
      'remove the directory and create the cluster again',
    );
  }
  const batch = engine.createBatch();
  const { state } = saved;
  const idsBefore = state.idLimit;
  const replayed = replay(batch, state, before, saved.entries, saved.applied.index);
  const membership: Membership = {
    ...foundingMembership(findMember(replayed, survivor.id) ?? survivor),
    lastId: replayed.lastId,
    version: replayed.version + 1,
  };
  const lost = before.members.filter(({ id }) => id !== survivor.id);
  if (lost.length === 0) {
    throw new RecoveryRefusedError(
      'this is the only member, so there is no lost member to remove',
      'start it as usual',
    );
  }
  const ids = { before: idsBefore, after: Math.max(state.idLimit, ...state.stores.keys()) + options.idsAhead };
  const timeMs = {
    before: state.tsoSavedMs,
    after: Math.max(state.tsoSavedMs, Math.floor(options.wallMs)) + options.timeAheadMs,
  };
  const documentVersion = {
    before: state.resourceVersion,
    after: state.resourceVersion + RECOVERY_VERSIONS_AHEAD,
  };
  const jumps: readonly PdCommand[] = [
    { type: 'extend-ids', expected: state.idLimit, limit: ids.after },
    { type: 'extend-tso', savedMs: timeMs.after },
    {
      type: 'change-resources',
      change: { baseVersion: documentVersion.before, version: documentVersion.after, puts: [], deletes: [] },
    },
  ];
  for (const command of jumps) {
    applyCommand(state, command, batch);
  }
  const last = saved.entries.at(-1) ?? saved.truncated;
  const position = last.index > saved.applied.index ? { index: last.index, term: last.term } : saved.applied;
  for (const entry of saved.entries) {
    batch.del(logKey(entry.index));
  }
  batch.put(MEMBERS_KEY, encodeMembership(membership));
  batch.put(APPLIED_KEY, encodeApplied({ applied: position, truncated: position }));
  batch.put(
    RAFT_KEY,
    encodeHardState({
      // A vote in the old Raft group is invalid in the new one, which starts with a later term.
      term: Math.max(saved.hardState.term, position.term) + 1,
      vote: 0,
      commit: position.index,
    }),
  );
  if (!options.isDryRun) {
    await engine.write(batch);
  }
  const known = Math.max(saved.hardState.commit, saved.applied.index);
  return {
    clusterId: content.clusterId,
    survivor,
    lost,
    unconfirmedEntries: saved.entries.filter(({ index }) => index > known).length,
    ids,
    timeMs,
    documentVersion,
  };
}

/** Applies the log entries after the applied position. The caller decides which members remain. */
function replay(
  batch: WriteBatch,
  state: PdState,
  before: Membership,
  entries: readonly Entry[],
  applied: number,
): Membership {
  let membership = before;
  for (const entry of entries) {
    if (entry.index <= applied || entry.data.length === 0) {
      continue;
    }
    if (entry.type !== EntryType.Normal) {
      const given = decodeConfChangeV2(entry.data).changes.map(({ nodeId }) => nodeId);
      // Member ids are never reused, not even those of a change that may not have been committed.
      membership = { ...membership, lastId: Math.max(membership.lastId, ...given) };
      continue;
    }
    const { term, command } = decodeGroupEntry(entry.data);
    if (term !== entry.term) {
      continue;
    }
    switch (command.type) {
      case 'command':
        applyCommand(state, command.command, batch);
        break;
      case 'regions':
        writeRegions(command.changes, batch);
        break;
      case 'member':
        membership = updatedMembership(membership, command.member);
        break;
      case 'priority':
        membership = updatedMembership(membership, { id: command.id, leaderPriority: command.leaderPriority });
        break;
    }
  }
  return membership;
}
