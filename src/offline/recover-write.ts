/** Executes a recovery plan. For each region it writes a durable backup of the records that it replaces, and then one synced batch. */
import { appendFile, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Engine } from '../env/engine.ts';
import { syncDirectory } from '../env/real/directories.ts';
import { formatRegion, TERMS_AHEAD } from '../meta/region.ts';
import { initialRaftState } from '../region/log/storage.ts';
import { raftStates } from '../storage/raft-log.ts';
import { applyStates, putRegion } from '../storage/region-records.ts';
import type { RegionPlan } from './recover-plan.ts';
import { dumpStates, lastPosition } from '../storage/store-content.ts';

/** The backup file in the store's directory. It has one JSON line per changed region, with the region's previous records. */
export const BACKUP_FILE = 'unsafe-recover.jsonl';

/** Appends a line and makes it durable. */
async function writeBackup(directory: string, line: object): Promise<void> {
  await appendFile(join(directory, BACKUP_FILE), `${JSON.stringify(line)}\n`, { mode: 0o600, flush: true });
  await syncDirectory(directory);
}

/** Returns the regions of the directory that earlier runs reduced to a single voter. */
export async function recoveredBefore(directory: string): Promise<ReadonlySet<number>> {
  let text: string;
  try {
    text = await readFile(join(directory, BACKUP_FILE), 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') {
      return new Set();
    }
    throw error;
  }
  return new Set(
    text.split('\n').flatMap((line) => {
      // A crash may have left a partial line. The region of such a line was not changed.
      const [, action, id] = /^\{"at":"[^"]*","action":"([a-z-]+)","regionId":(\d+),.*\}$/.exec(line) ?? [];
      return action === 'recover' ? [Number(id)] : [];
    }),
  );
}

/**
 * Writes the planned change durably. A crash before the batch leaves the region unchanged, and a second run then writes its backup
 * line again. A crash after the batch leaves the new state, which a second run treats as healthy.
 * @returns whether anything was changed
 */
export async function carryOut(
  engine: Engine,
  plan: RegionPlan,
  { at, reason }: { readonly at: Date; readonly reason: string | undefined },
): Promise<boolean> {
  const { action, facts, region, chosen, peer } = plan;
  const { local, apply } = facts;
  const isChange = action.type === 'recover' || (action.type === 'start-first' && action.commitsLog);
  if (!isChange || local === undefined || apply === undefined || peer === undefined) {
    return false;
  }
  const last = lastPosition(facts);
  // A region that a split has just created has no Raft state yet. It gets the initial state that the store would create.
  const isOwn = facts.raft?.peerId === peer.id && facts.raft.lastIndex > 0;
  const raft = isOwn && facts.raft !== undefined ? facts.raft : initialRaftState(peer.id, facts.raft);
  const batch = engine.createBatch();
  if (action.type === 'recover') {
    putRegion(batch, { ...local, region: action.after });
    const term = Math.max(raft.term, last.term) + TERMS_AHEAD;
    raftStates.put(batch, region.id, { ...raft, term, vote: 0 });
  } else {
    const { index, term } = action.commitsTo ?? last;
    raftStates.put(batch, region.id, { ...raft, commit: index });
    applyStates.put(batch, region.id, { ...apply, commitIndex: index, commitTerm: term });
  }
  await writeBackup(chosen.directory, {
    at: at.toISOString(),
    action: action.type,
    regionId: region.id,
    reason: reason ?? null,
    before: formatRegion(region),
    ...(action.type === 'recover'
      ? { after: formatRegion(action.after) }
      : { commits: (action.commitsTo ?? last).index }),
    records: await dumpStates(engine, region.id),
  });
  await engine.write(batch);
  return true;
}
