/**
 * Installs staged snapshots. The batch that accepted the snapshot made the region `applying` and named the staging area
 * ({@link recordInstall}); from then on the range belongs to nobody else. Here the range is wiped, the chunks are copied
 * and a last batch makes the region `normal`. Before that batch a crash repeats everything from the staged chunks;
 * after it, the staging area is unnamed garbage that the next start removes.
 */
import { assert } from '../../base/assert.ts';
import type { RegionId } from '../../base/ids.ts';
import type { StagingRecord } from '../../codec/snapshot-record.ts';
import { storedRanges } from '../../engine/families.ts';
import type { Engine, WriteBatch } from '../../env/engine.ts';
import { regionsEqual, type Region } from '../../meta/region.ts';
import { installs, putNormal, regionStates, stagingRecords } from '../../storage/region-records.ts';
import type { StoreContext } from '../context.ts';
import type { StagedSnapshot } from '../messages.ts';
import { deleteInJob, writeBatch } from '../jobs/engine-steps.ts';
import type { JobQueue } from '../jobs/job-queue.ts';
import { loadStaged } from './staging-area.ts';

/** How long an installation held back by a failpoint waits before it looks again. */
const PAUSE_RETRY_MS = 10;

type InstallContext = Pick<StoreContext, 'config' | 'engine' | 'write' | 'abort' | 'log' | 'failpoints' | 'clock'>;

/** Adds the note that `staged` is being installed for the region; goes into the batch that makes it `applying`. */
export function recordInstall(batch: WriteBatch, region: Region, staged: StagedSnapshot): void {
  assert(regionsEqual(region, staged.region), 'the staged snapshot is of another descriptor', { region: region.id });
  installs.put(batch, region.id, { stagingId: staged.stagingId });
}

/** The staging area a region is being installed from; undefined if it is not being installed. */
export function stagingOf(engine: Engine, region: RegionId): number | undefined {
  return installs.read(engine, region)?.stagingId;
}

/** What a region in state `applying` is being installed from. */
export function stagedFor(engine: Engine, region: RegionId): StagedSnapshot | undefined {
  const stagingId = stagingOf(engine, region);
  if (stagingId === undefined) {
    return undefined;
  }
  const record = stagingRecords.read(engine, stagingId);
  return record && { stagingId, region: record.region, sizeBytes: record.sizeBytes, keys: record.keys };
}

async function waitWhilePaused(ctx: InstallContext, region: RegionId, queue: JobQueue): Promise<void> {
  while (ctx.failpoints.hit('snapshot::before-install', region)?.type === 'pause') {
    queue.checkpoint();
    await new Promise<void>((resolve) => ctx.clock.setTimer(PAUSE_RETRY_MS, resolve, 'install-paused'));
  }
}

/**
 * Installs the snapshot noted for the region. Returns what was installed, or undefined if the region is not `applying`
 * any more. Damaged staged chunks stop the store: the old data is gone already.
 * @param onProgress is called after each step, with the share of the snapshot that is installed
 */
export async function installRegion(
  ctx: InstallContext,
  region: RegionId,
  queue: JobQueue,
  onProgress: (share: number) => void = () => {},
): Promise<StagedSnapshot | undefined> {
  await waitWhilePaused(ctx, region, queue);
  const state = await regionStates.load(ctx.engine, region);
  const stagingId = stagingOf(ctx.engine, region);
  if (state?.state !== 'applying' || stagingId === undefined) {
    ctx.log.warn({ region, state: state?.state }, 'nothing to install');
    return undefined;
  }
  const record = stagingRecords.read(ctx.engine, stagingId);
  if (record === undefined) {
    return ctx.abort(`region ${region} is being installed from staging area ${stagingId}, which is not complete`);
  }
  if (!regionsEqual(record.region, state.region)) {
    return ctx.abort(`staging area ${stagingId} does not hold the snapshot that region ${region} accepted`);
  }
  const wipe = { isReplica: true, onWritten: () => onProgress(0) };
  ctx.failpoints.hit('install::before-wipe', region);
  await deleteInJob(ctx, storedRanges(state.region.range), queue, wipe);
  ctx.failpoints.hit('install::after-wipe', region);
  const keys = await copyChunks(ctx, stagingId, record, queue, onProgress);
  if (keys !== record.keys) {
    return ctx.abort(`staging area ${stagingId} holds ${keys} keys instead of ${record.keys}`);
  }
  const batch = ctx.engine.createBatch();
  putNormal(batch, state.region);
  installs.delete(batch, region);
  stagingRecords.delete(batch, stagingId);
  await writeBatch(ctx, batch);
  ctx.failpoints.hit('install::after-state', region);
  return { stagingId, region: state.region, sizeBytes: record.sizeBytes, keys: record.keys };
}

async function copyChunks(
  ctx: InstallContext,
  stagingId: number,
  record: StagingRecord,
  queue: JobQueue,
  onProgress: (share: number) => void,
): Promise<number> {
  let keys = 0;
  for (let sequence = 0; sequence < record.chunks; sequence++) {
    await queue.giveWay();
    const batches = await loadStaged(ctx.engine, [stagingId, sequence], record);
    if (batches === undefined) {
      return ctx.abort(`chunk ${sequence} of staging area ${stagingId} is missing`);
    }
    for (const batch of batches) {
      keys += batch.count;
      await writeBatch(ctx, batch);
    }
    onProgress((sequence + 1) / record.chunks);
    ctx.failpoints.hit('install::after-chunk', record.region.id);
  }
  return keys;
}
