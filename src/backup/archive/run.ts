/**
 * Archives a cluster continuously; the file to read first.
 *
 * ```text
 * follower.ts     changes ─► segments, barriers ─► restore points ──┐
 * base.ts         a copy of all keys, once in a while ──────────────┤
 * metadata.ts     documents, users and task groups ─────────────────┼─► writer.ts: the next manifest
 * upkeep.ts       combining and retention ──────────────────────────┘
 * garbage.ts      deletion
 * audit.ts        the check that the objects still exist
 * supervision.ts  the stream, its pin, and the report to PD
 * ```
 *
 * `tasks.ts` runs these together.
 * A *chain* is a part of the log that lacks no change. A restore applies a chain to one of its bases: see `restore.ts`.
 */
import { AppError } from '../../base/app-error.ts';
import { endOfPrefix, toHex } from '../../base/bytes.ts';
import { formatRange } from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import {
  ClusterMismatchError,
  GapError,
  InvalidArgumentError,
  PermissionDeniedError,
  RefusedError,
} from '../../client/core/errors.ts';
import { requireKnownOptions } from '../../client/core/options.ts';
import type { Prefix } from '../../client/kv/array-key.ts';
import { sleep } from '../../env/clock.ts';
import { archiveStreamName } from '../../meta/archive.ts';
import { listAll, type ObjectStore, ObjectWriteError } from '../../objectstore/index.ts';
import { openLocation } from '../../objectstore/location.ts';
import { type BackupClient, type Cluster, type ClusterOptions, openCluster, selectingPrefix } from '../cluster.ts';
import { MANIFEST_FILE, ORIGIN_FILE } from '../format/names.ts';
import { reportDamage } from './audit.ts';
import { readTrash, removeObjects } from './garbage.ts';
import {
  type ArchiveEvent,
  type ArchiveSettings,
  ChainBrokenError,
  type Findings,
  isTemporary,
  type JobParts,
} from './job.ts';
import { firstManifest, hexRangeOf, keyRangeOf, type Manifest, STORED_SETTINGS } from './manifest.ts';
import { ArchiveReader, readNewestManifest } from './reader.ts';
import { follow } from './tasks.ts';
import { LOG_SHAPE } from './upkeep.ts';
import { ArchiveReplacedError, ArchiveStoppedError, ArchiveWriter, DATA } from './writer.ts';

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

/** The archive stores the durations and the rate that it is given, and uses them when a later call omits them. */
export interface ArchiveOptions extends Omit<ClusterOptions, 'onEvent'> {
  /** Archives only the keys with this prefix. An existing archive keeps the keys that it began with. */
  readonly prefix?: Prefix | undefined;
  /** How far back the archive can restore. The default is 7 days. */
  readonly keepMs?: number | undefined;
  /** How often all keys are copied again. The default is one day. */
  readonly baseEveryMs?: number | undefined;
  /** The interval of restore points while keys change. The default is 2 s. */
  readonly intervalMs?: number | undefined;
  /** Limits the rate at which a base is read. */
  readonly bytesPerSecond?: number | undefined;
  /** For a process that is restarted automatically: it waits while the archive is stopped, and fails if S3 keeps refusing its credentials. */
  readonly supervised?: boolean | undefined;
  readonly onEvent?: ((event: ArchiveEvent) => void | Promise<void>) | undefined;
}

/**
 * Takes bases, follows the changes and prunes, until `signal` aborts. It waits through failures of the cluster and of the storage, and
 * continues an archive that another process has written. After the abort, it tries for ten seconds to make a last restore point.
 * @param defaults replaces the intervals and sizes that are no options
 * @throws AppError `ArchiveTakenOver` when another process writes to the archive
 */
export async function runArchive(
  client: BackupClient,
  location: ArchiveLocation,
  options: ArchiveOptions = {},
  defaults: ArchiveSettings = ARCHIVE_DEFAULTS,
): Promise<void> {
  requireKnownOptions('runArchive', options, [
    ...STORED_SETTINGS,
    'prefix',
    'supervised',
    'timeoutMs',
    'concurrency',
    'signal',
    'onEvent',
  ]);
  for (const name of STORED_SETTINGS) {
    if (!((options[name] ?? defaults[name]) > 0)) {
      throw new InvalidArgumentError(`${name} must be above 0, got ${options[name] ?? defaults[name]}`);
    }
  }
  const { signal, supervised: isSupervised = false, onEvent = (): void => {} } = options;
  const cluster = await openCluster(client, { ...options, onEvent: undefined });
  const store = await storeOf(location);
  const findings: Findings = { objects: new Set() };
  let replaced: { readonly stream: string; readonly message: string } | undefined;
  let writer: ArchiveWriter | undefined;
  let isWaiting = false;
  do {
    try {
      writer = await openWriter(cluster, store, options, { defaults, resumes: !isSupervised && writer === undefined });
      const settings = { ...settingsOf(writer.draft, defaults), isSupervised };
      const parts = { cluster, writer, settings, findings, onEvent };
      await announce(parts, options);
      if (replaced?.stream === writer.draft.stream) {
        await reportDamage(parts, replaced.message);
      } else if (replaced !== undefined) {
        // The stream belongs to the archive in the mount point, which is hidden now. If it stays, PD reports it as stale.
        await dropStream(cluster, replaced.stream);
      }
      [replaced, isWaiting] = [undefined, false];
      await followChains(parts, signal);
    } catch (error) {
      if (error instanceof ArchiveReplacedError && writer !== undefined) {
        replaced = { stream: writer.draft.stream, message: error.message };
      } else if (error instanceof ArchiveStoppedError && isSupervised) {
        if (!isWaiting) {
          await onEvent({
            type: 'warning',
            message: 'the archive is stopped; waiting until a plain "braid archive run" resumes it',
          });
        }
        isWaiting = true;
      } else if (isTemporary(error) && writer !== undefined) {
        await onEvent({ type: 'retrying', error });
      } else if (!(isWaiting && signal?.aborted === true)) {
        throw error;
      }
      await sleep(cluster.admin.clock, isWaiting ? defaults.idleMs : RESTART_MS, 'archive', signal).catch(() => {});
    }
  } while (signal?.aborted !== true);
}

const dropStream = ({ admin, limits }: Cluster, name: string): Promise<boolean> =>
  admin.streams.drop(name, limits).then(
    () => true,
    () => false,
  );

/** Returns the streams of the archives that have reported this location to PD. */
const streamsAt = async ({ admin, limits }: Cluster, store: ObjectStore): Promise<string[]> =>
  (await admin.streams.list(limits)).flatMap(({ name, archive }) =>
    archive?.location === store.describe() ? name : [],
  );

/** Tells an archive without manifests from a mount point, in which an interrupted write may have left a single object. */
async function hasEarlierObjects(store: ObjectStore): Promise<boolean> {
  const objects = await listAll(store, DATA);
  return ['.files', '.metadata'].every((extension) => objects.some(({ name }) => name.endsWith(extension)));
}

async function announce({ cluster, writer, settings, onEvent }: JobParts, { keepMs }: ArchiveOptions): Promise<void> {
  const [isNew, location] = [writer.id === 1, writer.store.describe()];
  const earlier = isNew ? await streamsAt(cluster, writer.store) : [];
  await onEvent({ type: 'started', isNew });
  // Two machines may have an archive at the same path, and then the objects do not tell which stream is theirs.
  const isAbandoned = earlier.length === 1 && (await hasEarlierObjects(writer.store));
  for (const name of earlier) {
    const isDropped = isAbandoned && (await dropStream(cluster, name));
    const message = isDropped
      ? `the earlier archive in ${location} has no manifests and cannot be restored, so its stream ${name} was dropped`
      : `${location} has held another archive; mount that again, or else run "braid stream drop ${name}"`;
    await onEvent({ type: 'warning', message });
  }
  if (settings.keepMs === Infinity && keepMs === undefined) {
    await onEvent({
      type: 'warning',
      message: 'the archive keeps every restore point until "braid archive run --keep" sets a retention',
    });
  }
}

/** Starts the tasks again after a temporary failure, and with a new chain after changes were lost. */
async function followChains(parts: JobParts, end: AbortSignal | undefined): Promise<void> {
  for (let hole: string | undefined; ;) {
    const failure = await follow(parts, hole, end);
    if (failure === undefined) {
      return;
    }
    if (end?.aborted === true) {
      const message = `the last writes may be in no restore point: ${(failure as Error).message}`;
      return (await wasStopped(parts.writer, failure)) ? undefined : parts.onEvent({ type: 'warning', message });
    }
    hole =
      failure instanceof GapError
        ? 'the stores no longer had the changes'
        : failure instanceof ChainBrokenError
          ? failure.message
          : undefined;
    if (isTemporary(failure)) {
      await parts.onEvent({ type: 'retrying', error: failure });
      await sleep(parts.cluster.admin.clock, RESTART_MS, 'archive', end).catch(() => {});
    } else if (hole === undefined) {
      throw failure as Error;
    }
  }
}

/** Whether `stopArchive` in another process has caused the failure. It takes the last point itself, and then drops the stream. */
async function wasStopped(writer: ArchiveWriter, failure: unknown): Promise<boolean> {
  if (writer.draft.isStopped) {
    return false;
  }
  if (failure instanceof ChainBrokenError || failure instanceof GapError) {
    const newest = await readNewestManifest(writer.store).catch(() => undefined);
    return newest?.manifest.isStopped === true;
  }
  return failure instanceof ArchiveStoppedError;
}

const settingsOf = ({ settings = {} }: Manifest, defaults: ArchiveSettings): ArchiveSettings => ({
  ...defaults,
  ...Object.fromEntries(Object.entries(settings).map(([name, value]) => [name, value ?? Infinity])),
});

/** Version 0.11.0 stored no settings. If its archive reaches further back than the default allows, the retention is unknown. */
function withSettings(manifest: Manifest, options: ArchiveOptions, defaults: ArchiveSettings): Manifest {
  const { bases, newest } = manifest;
  const isLong = (bases[1]?.firstPointMs ?? Infinity) < (newest?.untilMs ?? 0) - defaults.keepMs - defaults.idleMs;
  const settings = { ...(manifest.settings ?? (isLong ? { keepMs: null } : {})) };
  for (const name of STORED_SETTINGS) {
    const value = options[name];
    if (typeof value === 'number') {
      settings[name] = value;
    }
  }
  return { ...manifest, settings };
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

async function openWriter(
  cluster: Cluster,
  store: ObjectStore,
  options: ArchiveOptions,
  { defaults, resumes }: { readonly defaults: ArchiveSettings; readonly resumes: boolean },
): Promise<ArchiveWriter> {
  const { prefix } = options;
  const { admin, featureLevel, limits } = cluster;
  const { rng } = admin.core.env;
  if (cluster.isUser) {
    throw new PermissionDeniedError('a user cannot run an archive', {
      hint: 'use a certificate with the role admin; the role write is enough once the stream of the archive exists',
    });
  }
  const start = selectingPrefix(prefix);
  const range = hexRangeOf({ start, end: endOfPrefix(start) });
  const newest = (await readNewestManifest(store))?.manifest;
  if (newest !== undefined) {
    requireSameCluster(cluster, store, newest);
  }
  if (newest !== undefined && prefix !== undefined && newest.range.join() !== range.join()) {
    throw new AppError(
      'Refused',
      `${store.describe()} is an archive of the keys ${formatRange(keyRangeOf(newest.range))}`,
      {
        hint: 'use another location for other keys, or omit the prefix to continue with these',
      },
    );
  }
  if ((await listAll(store, MANIFEST_FILE)).length + (await listAll(store, ORIGIN_FILE)).length > 0) {
    throw new AppError('Refused', `${store.describe()} holds a backup`, {
      hint: 'give the archive a location of its own',
    });
  }
  const [known] = newest === undefined ? await streamsAt(cluster, store) : [];
  if (known !== undefined && !(await hasEarlierObjects(store))) {
    throw new AppError('Refused', `the cluster has an archive in ${store.describe()}, but that location holds none`, {
      retry: 'backoff',
      hint: `mount it first; to give up that archive and begin a new one, run "braid stream drop ${known}"`,
    });
  }
  const stream = archiveStreamName(toHex(Uint8Array.from({ length: 6 }, () => rng.below(256))));
  const first = firstManifest({ clusterId: String(admin.clusterId), featureLevel, range, stream });
  const takeOver = (): Promise<ArchiveWriter> =>
    ArchiveWriter.takeOver(store, rng.u32(), (manifest = first) => {
      // Another cluster may have begun to use the location meanwhile.
      requireSameCluster(cluster, store, manifest);
      if (manifest.isStopped && !resumes) {
        throw new ArchiveStoppedError(store);
      }
      return { ...withSettings(manifest, options, defaults), featureLevel, isStopped: false };
    });
  return takeOver().catch(async (error: unknown) => {
    const trash = newest?.trash ?? null;
    if (!(error instanceof ObjectWriteError) || trash === null || admin.clock.wallMs() < trash.dueMs) {
      throw error;
    }
    // The storage may be full.
    await removeObjects(store, await readTrash(store, trash), limits.signal);
    return takeOver();
  });
}

/** Ends an archive after a last restore point: a running writer stops, and the stores no longer keep changes for it. Its restore points remain. */
export async function stopArchive(
  client: BackupClient,
  location: ArchiveLocation,
  { onEvent = (): void => {}, ...options }: Pick<ArchiveOptions, 'timeoutMs' | 'signal' | 'onEvent'> = {},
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
  const writer = await ArchiveWriter.takeOver(store, core.env.rng.u32(), (newest = manifest) => ({
    ...newest,
    isStopped: true,
  }));
  if (!manifest.isStopped) {
    const settings = { ...settingsOf(manifest, ARCHIVE_DEFAULTS), keepMs: Infinity };
    await followChains({ cluster, writer, settings, findings: { objects: new Set() }, onEvent }, AbortSignal.abort());
  }
  await streams.drop(manifest.stream, cluster.limits).catch(ignoringAbsence);
}
