/**
 * Creates a backup of a running cluster.
 *
 *   open or resume the output ─► copy a snapshot of the entries ─► save documents and task groups ─► write the manifest
 */
import { compareBytes, endOfPrefix } from '../../base/bytes.ts';
import { compareEnds, FULL_RANGE, type KeyRange, rangeCovers } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import { VERSION } from '../../base/version.ts';
import { InvalidArgumentError } from '../../client/core/errors.ts';
import { requireKnownOptions } from '../../client/core/options.ts';
import type { Prefix } from '../../client/kv/array-key.ts';
import { type ObjectStore, openLocation } from '../../objectstore/index.ts';
import {
  type BackupClient,
  CLUSTER_OPTIONS,
  type Cluster,
  type ClusterOptions,
  openCluster,
  prefixBytes,
  selectingPrefix,
} from '../cluster.ts';
import type { BackupOrigin, Manifest, RangeFile } from '../format/manifest.ts';
import { saveDocuments, saveGroups } from '../metadata.ts';
import type { BackupOutput } from '../output.ts';
import { Repository } from '../repository.ts';
import { TarOutput } from '../tar/tar-output.ts';
import { SnapshotCopy } from './copy.ts';
import { withRevisionMax } from './snapshot-reader.ts';

/** Below this rate, a store would consider the reader dead. */
export const BYTES_PER_SECOND_MIN: number = 64 * KIB;

export interface TarTarget {
  /** Receives the bytes of a tar archive in order. The next call waits for the promise of this one. */
  readonly tar: (bytes: Uint8Array) => Promise<void>;
}

/** The path of a directory, an object store, or a receiver of a tar archive. */
export type BackupTarget = string | ObjectStore | TarTarget;

export interface BackupOptions extends ClusterOptions {
  /** Saves only the keys with one of these prefixes. Without the option, all keys are saved. */
  readonly prefixes?: readonly Prefix[] | undefined;
  /** Whether documents, users, settings and task groups are saved. The default is true, unless the client is a user. */
  readonly documents?: boolean | undefined;
  /** Limits the read rate. It must be at least 64 KiB. */
  readonly bytesPerSecond?: number | undefined;
}

const OPTIONS: readonly string[] = [...CLUSTER_OPTIONS, 'prefixes', 'documents', 'bytesPerSecond'];

/**
 * Creates a backup as of one timestamp, and returns its manifest. After a failure, the same call resumes it within ten minutes, and
 * otherwise starts it again. The client's other snapshots and transactions are not affected.
 * @throws BackupError if the target holds anything but an unfinished backup of the same cluster and keys
 */
export async function createBackup(
  client: BackupClient,
  target: BackupTarget,
  options: BackupOptions = {},
): Promise<Manifest> {
  requireKnownOptions('createBackup', options, OPTIONS);
  if (!((options.bytesPerSecond ?? Infinity) >= BYTES_PER_SECOND_MIN)) {
    throw new InvalidArgumentError(
      `bytesPerSecond must be at least ${BYTES_PER_SECOND_MIN}, got ${options.bytesPerSecond}`,
    );
  }
  const ranges = options.prefixes === undefined ? [FULL_RANGE] : rangesOf(options.prefixes);
  const cluster = await openCluster(client, options);
  const { admin, featureLevel } = cluster;
  const origin: BackupOrigin = {
    clusterId: String(admin.clusterId),
    braidVersion: VERSION,
    featureLevel,
    startedAtMs: Math.floor(admin.clock.wallMs()),
    ranges,
  };
  const isTar = typeof target !== 'string' && 'tar' in target;
  await using output = isTar
    ? new TarOutput(origin, target.tar)
    : await Repository.open(typeof target === 'string' ? await openLocation(target) : target, origin, admin.clock);
  const { bytesPerSecond = Infinity, signal, onEvent } = options;
  const retryBudget = cluster.newRetryBudget();
  await using copy = new SnapshotCopy({
    cluster,
    output,
    newOrigin: origin,
    retryBudget,
    bytesPerSecond,
    signal,
    onEvent,
  });
  try {
    return await finishBackup(cluster, output, await copy.run(), options.documents !== false && !cluster.isUser);
  } catch (error) {
    const isResumable = await copy.leaveAfter(error);
    if (!isTar) {
      await onEvent?.({ type: 'unfinished', isResumable });
    }
    throw error;
  }
}

async function finishBackup(
  cluster: Cluster,
  output: BackupOutput,
  copied: readonly RangeFile[],
  hasDocuments: boolean,
): Promise<Manifest> {
  const { origin } = output;
  // Only the restore of task groups uses `revisionMax`, which costs a request for each region.
  const files = hasDocuments
    ? await withRevisionMax(copied, cluster.data, origin.ranges, cluster.newRetryBudget())
    : copied;
  const documents = hasDocuments ? await saveDocuments(cluster, output, origin.ranges) : undefined;
  // The positions are read after the entries, so that a group that keeps up has passed the revisions of the files.
  const groups = hasDocuments ? await saveGroups(cluster, output, origin.ranges) : undefined;
  const finishedAtMs = Math.floor(cluster.admin.clock.wallMs());
  const manifest: Manifest = { ...origin, finishedAtMs, files, documents, groups };
  await output.finish(manifest);
  return manifest;
}

/** Returns the ranges of the prefixes in key order, without those that another one contains. */
function rangesOf(prefixes: readonly Prefix[]): readonly KeyRange[] {
  if (!Array.isArray(prefixes) || prefixes.length === 0) {
    throw new InvalidArgumentError('prefixes must be an array with at least one prefix', {
      hint: 'for all keys, omit prefixes',
    });
  }
  const sorted = prefixes
    .map(prefixBytes)
    .map((start) => ({ start: selectingPrefix(start), end: endOfPrefix(start) }))
    .sort((a, b) => compareBytes(a.start, b.start) || compareEnds(b.end, a.end));
  return sorted.filter((range, i) => !sorted.slice(0, i).some((earlier) => rangeCovers(earlier, range)));
}
