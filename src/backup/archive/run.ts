/**
 * Archives a cluster continuously; the file to read first.
 *
 * ```text
 * follower.ts     changes ─► segments, and marks ─► restore points ─┐
 * base.ts         a copy of all keys, once in a while ──────────────┤
 * metadata.ts     documents, users and task groups ─────────────────┼─► writer.ts: the next manifest
 * upkeep.ts       combining, retention and deletion ────────────────┘
 * supervision.ts  the stream, its pin, and the report to PD
 * ```
 *
 * A *chain* is a part of the log that lacks no change. A restore applies a chain to one of its bases: see `restore.ts`.
 */
import { onAbort } from '../../base/abort.ts';
import { AppError } from '../../base/app-error.ts';
import { prefixEnd, toHex } from '../../base/bytes.ts';
import { formatRange } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import { RawWatch } from '../../changestream/watch.ts';
import {
  ClusterMismatchError,
  GapError,
  InvalidArgumentError,
  RefusedError,
  UnsupportedError,
} from '../../client/core/errors.ts';
import { requireKnownOptions } from '../../client/core/options.ts';
import { historyAccess } from '../../client/watch/access.ts';
import { sleep } from '../../env/clock.ts';
import { archiveStreamName } from '../../meta/archive.ts';
import { TIMELINE_LEVEL, versionOfLevel } from '../../meta/feature-level.ts';
import { listAll, type ObjectStore } from '../../objectstore/index.ts';
import { openLocation } from '../../objectstore/location.ts';
import { type BackupClient, type Cluster, type ClusterOptions, openCluster, prefixBytes } from '../cluster.ts';
import { MANIFEST_FILE, ORIGIN_FILE } from '../format/names.ts';
import { takeBase } from './base.ts';
import { currentBases, Follower } from './follower.ts';
import { type ArchiveEvent, ArchiveJob, type ArchiveSettings, ChainBrokenError, isTemporary } from './job.ts';
import { CorruptArchiveError, firstManifest, hexRangeOf, keyRangeOf, type Manifest } from './manifest.ts';
import { pollMetadata } from './metadata.ts';
import { ArchiveReader, readNewestManifest } from './reader.ts';
import { checkTerms, report, requireStream } from './supervision.ts';
import { collectGarbage, compactLog, LOG_SHAPE, withinRetention } from './upkeep.ts';
import { ArchiveWriter } from './writer.ts';

const HOUR_MS = 3_600_000;
const RESTART_MS = 1_000;

export const ARCHIVE_DEFAULTS: ArchiveSettings = {
  keepMs: 7 * 24 * HOUR_MS,
  baseEveryMs: 24 * HOUR_MS,
  intervalMs: 2_000,
  bytesPerSecond: Infinity,
  idleMs: 60_000,
  pollMs: 10_000,
  batchBytes: 4 * MIB,
  log: LOG_SHAPE,
};

/** The path of a directory, an `s3://` URL, or an object store. */
export type ArchiveLocation = string | ObjectStore;

export const storeOf = async (location: ArchiveLocation): Promise<ObjectStore> =>
  typeof location === 'string' ? openLocation(location) : location;

export interface ArchiveOptions extends Omit<ClusterOptions, 'onEvent'> {
  /** Archives only the keys with this prefix. An existing archive keeps the keys that it began with. */
  readonly prefix?: string | Uint8Array | undefined;
  /** How far back the archive can restore. The default is 7 days. */
  readonly keepMs?: number | undefined;
  /** How often all keys are copied again. The default is one day. */
  readonly baseEveryMs?: number | undefined;
  /** The interval of restore points while keys change. The default is 2 s. */
  readonly intervalMs?: number | undefined;
  /** Limits the rate at which a base is read. */
  readonly bytesPerSecond?: number | undefined;
  readonly onEvent?: ((event: ArchiveEvent) => void | Promise<void>) | undefined;
}

const NUMBERS = ['keepMs', 'baseEveryMs', 'intervalMs', 'bytesPerSecond'] as const;

/**
 * Takes bases, follows the changes and prunes, until `signal` aborts. It waits through failures of the cluster and of the storage, and
 * continues an archive that another process has written.
 * @param defaults replaces the intervals and sizes that are no options
 * @throws AppError `ArchiveTakenOver` when another process writes to the archive
 */
export async function runArchive(
  client: BackupClient,
  location: ArchiveLocation,
  options: ArchiveOptions = {},
  defaults: ArchiveSettings = ARCHIVE_DEFAULTS,
): Promise<void> {
  requireKnownOptions('runArchive', options, [...NUMBERS, 'prefix', 'timeoutMs', 'concurrency', 'signal', 'onEvent']);
  const settings = { ...defaults };
  for (const name of NUMBERS) {
    settings[name] = options[name] ?? defaults[name];
    if (!(settings[name] > 0)) {
      throw new InvalidArgumentError(`${name} must be above 0, got ${settings[name]}`);
    }
  }
  const { signal, onEvent = (): void => {} } = options;
  const cluster = await openCluster(client, { ...options, onEvent: undefined });
  const writer = await openWriter(cluster, await storeOf(location), options);
  await onEvent({ type: 'started', isNew: writer.id === 1 });
  let hole: string | undefined;
  while (signal?.aborted !== true) {
    const failure = await follow({ cluster, writer, settings, onEvent }, hole, signal);
    hole =
      failure instanceof GapError
        ? 'the stores no longer had the changes'
        : failure instanceof ChainBrokenError
          ? failure.message
          : undefined;
    if (isTemporary(failure)) {
      await onEvent({ type: 'retrying', error: failure });
      await sleep(cluster.admin.clock, RESTART_MS, 'archive', signal).catch(() => {});
    } else if (hole === undefined && failure !== undefined) {
      throw failure as Error;
    }
  }
}

function requireSameCluster({ admin }: Cluster, store: ObjectStore, { clusterId }: Manifest): void {
  if (clusterId !== String(admin.clusterId)) {
    throw new ClusterMismatchError(
      `${store.describe()} is the archive of cluster ${clusterId}, not of cluster ${admin.clusterId}`,
      {
        hint: 'give each cluster a location of its own, also one that was restored from this archive',
      },
    );
  }
}

async function openWriter(cluster: Cluster, store: ObjectStore, { prefix }: ArchiveOptions): Promise<ArchiveWriter> {
  const { admin, featureLevel, limits } = cluster;
  const { rng } = admin.core.env;
  if (featureLevel < TIMELINE_LEVEL) {
    throw new UnsupportedError(
      `an archive needs braid ${versionOfLevel(TIMELINE_LEVEL)} or newer on every store and PD member`,
      {
        hint: 'finish the upgrade; see braid ctl status',
      },
    );
  }
  // A user is refused here, before anything is written.
  await admin.streams.list(limits);
  const start = prefixBytes(prefix ?? '');
  const range = hexRangeOf({ start, end: prefixEnd(start) });
  const newest = (await readNewestManifest(store))?.manifest;
  if (newest !== undefined) {
    requireSameCluster(cluster, store, newest);
  }
  if (newest !== undefined && prefix !== undefined && newest.range[0] !== range[0]) {
    throw new AppError(
      'Refused',
      `${store.describe()} is an archive of the keys ${formatRange(keyRangeOf(newest.range))}`,
      {
        hint: 'use another location for other keys',
      },
    );
  }
  if ((await listAll(store, MANIFEST_FILE)).length + (await listAll(store, ORIGIN_FILE)).length > 0) {
    throw new AppError('Refused', `${store.describe()} holds a backup`, {
      hint: 'give the archive a location of its own',
    });
  }
  const stream = archiveStreamName(toHex(Uint8Array.from({ length: 6 }, () => rng.below(256))));
  const first = firstManifest({ clusterId: String(admin.clusterId), featureLevel, range, stream });
  return ArchiveWriter.takeOver(store, rng.u32(), (manifest = first) => {
    // Another cluster may have begun to use the location meanwhile.
    requireSameCluster(cluster, store, manifest);
    return { ...manifest, featureLevel, isStopped: false };
  });
}

/** The changes after the newest point stay in the log, but no later point uses them. */
function withHole(manifest: Manifest, reason: string): Manifest {
  const { holes, newest, sequence, bases } = manifest;
  const isOpen = newest === null || holes.at(-1)?.untilMs === null;
  return {
    ...manifest,
    position: null,
    // The skipped number keeps the bases of the old chain out of the new one.
    sequence: sequence + 1,
    chainSequence: sequence + 2,
    bases: bases.filter(({ firstPointMs }) => firstPointMs !== null),
    holes: isOpen ? holes : [...holes, { fromMs: newest.untilMs, untilMs: null, reason }],
  };
}

/** Runs all tasks until one fails, and returns its failure. Returns undefined if the caller has stopped them. */
async function follow(
  parts: Pick<ArchiveJob, 'cluster' | 'writer' | 'settings' | 'onEvent'>,
  hole: string | undefined,
  signal: AbortSignal | undefined,
): Promise<unknown> {
  const stop = new AbortController();
  const forgetSignal = signal && onAbort(signal, () => stop.abort(signal.reason));
  const job = new ArchiveJob({ ...parts, signal: stop.signal });
  const { writer } = job;
  writer.attempt = (call) => job.persist(call);
  writer.inFlight.clear();
  const fail = (error: unknown): void => stop.abort(error);
  try {
    if (hole !== undefined) {
      writer.draft = withHole(writer.draft, hole);
      await writer.commit();
      await job.onEvent({ type: 'hole', reason: hole });
    }
    await Promise.all((await startTasks(job)).map((task) => task.catch(fail)));
  } catch (error) {
    fail(error);
  }
  forgetSignal?.();
  return signal?.aborted === true ? undefined : stop.signal.reason;
}

async function startTasks(job: ArchiveJob): Promise<Promise<unknown>[]> {
  const { cluster, writer, range, signal } = job;
  const { core } = cluster.admin;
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
  });
  await watch.ready;
  const follower = new Follower(job, watch, (await job.now()).ts);
  return [
    follower.receive(),
    follower.store(),
    follower.makePoints(),
    takeBases(job, follower),
    keepLog(job),
    supervise(job, follower),
  ];
}

async function takeBases(job: ArchiveJob, follower: Follower): Promise<never> {
  const { writer, settings, clock } = job;
  const nowMs = (): number => writer.committed.newest?.untilMs ?? 0;
  const isBaseDue = (): boolean => {
    const last = currentBases(writer.draft).at(-1);
    return (
      last === undefined ||
      (nowMs() >= last.endMs + settings.baseEveryMs && writer.draft.sequence >= last.firstSequence)
    );
  };
  // A base belongs to the position from which the watch has started.
  await job.until(() => follower.storedRevision !== undefined, Infinity);
  for (let collectMs = 0; ; ) {
    if (isBaseDue()) {
      await takeBase(job);
      follower.requestPoint();
    }
    if (clock.monoMs() >= collectMs) {
      collectMs = clock.monoMs() + Math.min(HOUR_MS, settings.keepMs / 2);
      // The archive must continue even if it can delete nothing.
      await collectGarbage(writer, nowMs(), settings.keepMs).catch((error: unknown) =>
        error instanceof CorruptArchiveError || isTemporary(error)
          ? job.onEvent({ type: 'retrying', error })
          : Promise.reject(error as Error),
      );
    }
    await job.until(isBaseDue, collectMs - clock.monoMs());
  }
}

async function keepLog(job: ArchiveJob): Promise<never> {
  const { writer, settings } = job;
  for (;;) {
    const { number, newest } = writer.committed;
    writer.draft = withinRetention(writer.draft, (newest?.untilMs ?? 0) - settings.keepMs);
    try {
      while (await compactLog(writer, settings.log));
    } catch (error) {
      throw error instanceof CorruptArchiveError ? new ChainBrokenError(error.message) : error;
    }
    await job.until(() => writer.committed.number !== number, Infinity);
  }
}

async function supervise(job: ArchiveJob, follower: Follower): Promise<never> {
  const { writer, settings } = job;
  const hasPoint = (): boolean => writer.committed.newest !== null && writer.committed.holes.at(-1)?.untilMs !== null;
  await job.until(() => follower.storedRevision !== undefined, Infinity);
  for (;;) {
    const hadPoint = hasPoint();
    await report(job, follower.storedRevision as bigint);
    await job.until(() => hasPoint() !== hadPoint, settings.pollMs);
    await requireStream(job);
    if (await pollMetadata(job)) {
      follower.requestPoint();
    }
  }
}

/** Ends an archive: a running writer stops, and the stores no longer keep changes for it. Its restore points remain. */
export async function stopArchive(
  client: BackupClient,
  location: ArchiveLocation,
  options: Pick<ClusterOptions, 'timeoutMs' | 'signal'> = {},
): Promise<void> {
  const cluster = await openCluster(client, options);
  const store = await storeOf(location);
  const { manifest } = await ArchiveReader.open(store);
  requireSameCluster(cluster, store, manifest);
  const { core, documents, streams } = cluster.admin;
  const ignoringAbsence = (error: unknown): void => {
    if (!(error instanceof RefusedError && error.reason.endsWith('NotFound'))) {
      throw error;
    }
  };
  // A caller without the right to drop the stream must not stop the writer.
  await documents.delete('Stream', manifest.stream, { ...cluster.limits, dryRun: true }).catch(ignoringAbsence);
  await ArchiveWriter.takeOver(store, core.env.rng.u32(), (newest = manifest) => ({ ...newest, isStopped: true }));
  await streams.drop(manifest.stream, cluster.limits).catch(ignoringAbsence);
}
