/** Runs the tasks of one writer together. When one of them fails, all of them stop. */
import { onAbort } from '../../base/abort.ts';
import { RawWatch } from '../../changestream/watch.ts';
import { historyAccess } from '../../client/watch/access.ts';
import { isFileProblem } from '../errors.ts';
import { sha256Of } from '../format/sha256.ts';
import { audit, hasCurrentPoint } from './audit.ts';
import { takeBase } from './base.ts';
import { currentBases, Follower } from './follower.ts';
import { collectGarbage, pruneManifests } from './garbage.ts';
import { ArchiveJob, type JobParts } from './job.ts';
import type { Manifest } from './manifest.ts';
import { pollMetadata } from './metadata.ts';
import { checkTerms, report, requireStream } from './supervision.ts';
import { compactLog, withinRetention } from './upkeep.ts';

/** Service managers usually wait 30 s for a process to exit. */
const LAST_POINT_MS = 10_000;
/** A call for each entry would cost the stores more than its puts. A restore point ends the pause, and waits only for what it has collected. */
const READ_PAUSE_MS = 1_000;

/** Stops the tasks after the last restore point. */
class Finished extends Error {}

/** Stops the tasks when the time for the last restore point is over. */
class Overdue extends Error {}

/** The changes after the newest point stay in the log, but no later point uses them. */
function withHole(manifest: Manifest, reason: string): Manifest {
  const { holes, newest, sequence, bases } = manifest;
  const isOpen = newest === null || holes.at(-1)?.untilMs === null;
  return {
    ...manifest,
    position: null,
    pointPinMs: 0,
    witnesses: [],
    // The skipped number keeps the bases of the old chain out of the new one.
    sequence: sequence + 1,
    chainSequence: sequence + 2,
    bases: bases.filter(({ firstPointMs }) => firstPointMs !== null),
    holes: isOpen ? holes : [...holes, { fromMs: newest.untilMs, untilMs: null, reason }],
  };
}

/**
 * Runs all tasks until one fails, and returns its failure.
 * @param end asks for a last restore point. The result is undefined if that was stored.
 */
export async function follow(
  parts: JobParts,
  hole: string | undefined,
  end: AbortSignal | undefined,
): Promise<unknown> {
  const stop = new AbortController();
  const { signal } = stop;
  const limits = { ...parts.cluster.limits, signal };
  const cluster = { ...parts.cluster, limits, data: parts.cluster.admin.regionData(limits) };
  const job = new ArchiveJob({ ...parts, cluster, signal });
  const { writer } = job;
  writer.attempt = (call) => job.persist(call);
  writer.inFlight.clear();
  const fail = (error: unknown): void => stop.abort(error);
  job.isEnding = end?.aborted === true;
  const forgetEnd =
    end &&
    onAbort(end, () => {
      job.isEnding = true;
      job.wake();
    });
  if (hole !== undefined) {
    writer.draft = withHole(writer.draft, hole);
  }
  const ending = limitEnding(job).catch(fail);
  const tasks = runTasks(job, hole, fail);
  await ending;
  // A call of the storage may hang. If it completes later, it is as harmless as that of a writer that was paused.
  if (!(signal.reason instanceof Overdue)) {
    await tasks;
  }
  forgetEnd?.();
  return signal.reason instanceof Finished ? undefined : signal.reason;
}

async function runTasks(job: ArchiveJob, hole: string | undefined, fail: (error: unknown) => void): Promise<void> {
  // These begin first, because full storage keeps the others from starting.
  const early = [pruneManifests(job), collectGarbage(job)].map((task) => task.catch(fail));
  try {
    if (hole !== undefined) {
      await job.writer.commit();
      await job.onEvent({ type: 'hole', reason: hole });
    }
    await Promise.all((await startTasks(job)).map((task) => task.catch(fail)));
  } catch (error) {
    fail(error);
  }
  await Promise.all(early);
}

async function limitEnding(job: ArchiveJob): Promise<never> {
  await job.until(() => job.isEnding, Infinity);
  if (currentBases(job.writer.draft).length === 0) {
    throw new Error('the base is not complete');
  }
  await job.sleep(LAST_POINT_MS);
  throw new Overdue(`none could be made within ${LAST_POINT_MS / 1000} s`);
}

async function takeLastPoint(job: ArchiveJob, follower: Follower): Promise<never> {
  await job.until(() => job.isEnding, Infinity);
  await pollMetadata(job);
  await follower.catchUp();
  throw new Finished();
}

async function startTasks(job: ArchiveJob): Promise<Promise<unknown>[]> {
  const { cluster, writer, range, signal } = job;
  const { core } = cluster.admin;
  await reloadKeys(job);
  await requireStream(job);
  await checkTerms(job);
  await pollMetadata(job);
  const { position } = writer.draft;
  const start = position === null ? ({ type: 'now' } as const) : ({ type: 'position', position } as const);
  const watch = new RawWatch({
    access: historyAccess(core, core.options.timeoutMs),
    range,
    start,
    keepsPrevious: false,
    signal,
    pauseMs: Math.min(READ_PAUSE_MS, job.settings.intervalMs),
  });
  await watch.ready;
  const follower = new Follower(job, watch, (await job.now()).ts);
  return [
    follower.receive(),
    follower.store(),
    follower.makePoints(),
    takeBases(job, follower),
    keepLog(job),
    poll(job, follower),
    keepReporting(job, follower),
    audit(job),
    takeLastPoint(job, follower),
  ];
}

async function takeBases(job: ArchiveJob, follower: Follower): Promise<never> {
  const { writer, settings } = job;
  // This is `job.keyChanges` when the last base began. It also shows a key that was used and then withdrawn.
  let keyChangesAtBase = job.keyChanges;
  let wasKept = true;
  const hasNewKey = (): boolean => {
    const last = currentBases(writer.draft).at(-1);
    return (
      last !== undefined && job.keyId !== undefined && (last.keyId !== job.keyId || job.keyChanges !== keyChangesAtBase)
    );
  };
  const isBaseDue = (): boolean => {
    const last = currentBases(writer.draft).at(-1);
    const nowMs = writer.committed.newest?.untilMs ?? 0;
    return (
      last === undefined || (nowMs >= last.endMs + settings.baseEveryMs && writer.draft.sequence >= last.firstSequence)
    );
  };
  // A base belongs to the position from which the watch has started.
  await job.until(() => follower.storedRevision !== undefined, Infinity);
  for (;;) {
    // The segment that is being written would become the first one of the base, so it must have the same key.
    await job.until(() => !job.isEnding && (isBaseDue() || hasNewKey()) && !follower.mayWriteWithOldKey, Infinity);
    keyChangesAtBase = job.keyChanges;
    // Two bases in a row are never discarded, or frequent rotations would let none finish.
    wasKept = await takeBase(job, wasKept);
    follower.requestPoint();
  }
}

async function keepLog(job: ArchiveJob): Promise<never> {
  const { writer, settings } = job;
  for (;;) {
    const { number, newest } = writer.committed;
    writer.draft = withinRetention(writer.draft, (newest?.untilMs ?? 0) - settings.keepMs);
    while (await compactLog(writer, settings.log));
    await job.until(() => writer.committed.number !== number, Infinity);
  }
}

/** The old keys stay in use while the key file cannot be read. */
async function reloadKeys(job: ArchiveJob): Promise<void> {
  try {
    const publicKey = await job.writer.store.reloadKeys?.();
    const keyId = publicKey && sha256Of(publicKey);
    job.keyChanges += Number(keyId !== job.keyId);
    job.keyId = keyId;
    job.wake();
  } catch (error) {
    if (!isFileProblem(error)) {
      throw error;
    }
    await job.onEvent({ type: 'retrying', error });
  }
}

async function poll(job: ArchiveJob, follower: Follower): Promise<never> {
  for (;;) {
    await job.sleep(job.settings.pollMs);
    await reloadKeys(job);
    await job.persist(() => job.writer.requireArchive());
    await requireStream(job);
    if (await pollMetadata(job)) {
      follower.requestPoint();
    }
  }
}

/** This task never waits for the storage, whose failure it must report. */
async function keepReporting(job: ArchiveJob, follower: Follower): Promise<never> {
  const { writer, settings } = job;
  await job.until(() => follower.storedRevision !== undefined, Infinity);
  for (;;) {
    const [hadPoint, damage] = [hasCurrentPoint(writer.committed), job.damage];
    await report(job, follower.storedRevision as bigint);
    await job.until(() => hasCurrentPoint(writer.committed) !== hadPoint || job.damage !== damage, settings.pollMs);
  }
}
