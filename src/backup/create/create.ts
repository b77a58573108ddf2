/**
 * Creates a backup of a running cluster.
 *
 *   hold the history ─► open or resume the output ─► copy the entries ─► save documents and task groups ─► write the manifest
 */
import { compareBytes, prefixEnd, startsWith } from '../../base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import { VERSION } from '../../base/version.ts';
import { InvalidArgumentError, UnsupportedError } from '../../client/core/errors.ts';
import { requireKnownOptions } from '../../client/core/options.ts';
import { UPGRADE_HINT } from '../../client/txn/calls.ts';
import { TASK_GROUP_LEVEL, TRANSACTION_LEVEL } from '../../meta/feature-level.ts';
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
import type { BackupOrigin, Manifest } from '../format/manifest.ts';
import { saveDocuments, saveGroups } from '../metadata.ts';
import type { BackupOutput } from '../output.ts';
import { Repository } from '../repository.ts';
import { TarOutput } from '../tar/tar-output.ts';
import { copyConsistently } from './consistency.ts';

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
  readonly prefixes?: readonly (string | Uint8Array)[] | undefined;
  /** Whether documents, users, settings and task groups are saved. The default is true, unless the client is a user. */
  readonly documents?: boolean | undefined;
  /** Reads all regions as of one timestamp, even if no transaction uses them. */
  readonly consistent?: boolean | undefined;
  /** Limits the read rate. It must be at least 64 KiB. */
  readonly bytesPerSecond?: number | undefined;
}

const OPTIONS: readonly string[] = [...CLUSTER_OPTIONS, 'prefixes', 'documents', 'consistent', 'bytesPerSecond'];

/**
 * Creates a backup and returns its manifest. After a failure, the same call resumes it, unless it is a tar archive or is as of one
 * timestamp. The client's other snapshots and transactions are not affected.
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
  const { admin, data, featureLevel } = cluster;
  const hasTransactions = featureLevel >= TRANSACTION_LEVEL;
  if (options.consistent === true && !hasTransactions) {
    throw new UnsupportedError(
      `a consistent backup needs feature level ${TRANSACTION_LEVEL}, but the cluster has level ${featureLevel}`,
      { hint: UPGRADE_HINT },
    );
  }
  // While the history is held, a region that a transaction has used stays versioned, so the check after the copy notices it.
  const hold = hasTransactions ? await data.holdHistory() : undefined;
  try {
    const origin: BackupOrigin = {
      clusterId: String(admin.clusterId),
      braidVersion: VERSION,
      featureLevel,
      startedAtMs: Math.floor(admin.clock.wallMs()),
      ranges,
      startedTs: hold?.ts,
    };
    if (typeof target !== 'string' && 'tar' in target) {
      await using archive = new TarOutput(origin, target.tar);
      return await writeBackup(cluster, archive, origin, options);
    }
    const store = typeof target === 'string' ? await openLocation(target) : target;
    await using repository = await Repository.open(store, origin, admin.clock);
    try {
      return await writeBackup(cluster, repository, origin, options);
    } catch (error) {
      const isResumable = repository.origin.consistentAt === undefined;
      if (isResumable && hold !== undefined) {
        // The next run must be able to tell that no transaction has used the keys meanwhile.
        data.leaveHistory();
      }
      await options.onEvent?.({ type: 'unfinished', isResumable });
      throw error;
    }
  } finally {
    await hold?.close();
  }
}

async function writeBackup(
  cluster: Cluster,
  output: BackupOutput,
  newOrigin: BackupOrigin,
  options: BackupOptions,
): Promise<Manifest> {
  const hasDocuments = options.documents !== false && !cluster.isUser;
  const files = await copyConsistently({
    cluster,
    output,
    newOrigin,
    retryBudget: cluster.newRetryBudget(),
    bytesPerSecond: options.bytesPerSecond ?? Infinity,
    isSnapshotRequested: options.consistent === true,
    needsRevisionMax: hasDocuments,
    signal: options.signal,
    onEvent: options.onEvent,
  });
  const { origin } = output;
  const documents = hasDocuments ? await saveDocuments(cluster, output) : undefined;
  // The positions are read after the entries, so that a group that keeps up has passed the revisions of the files.
  const groups =
    hasDocuments && origin.featureLevel >= TASK_GROUP_LEVEL ? await saveGroups(cluster, output) : undefined;
  const manifest: Manifest = {
    ...origin,
    finishedAtMs: Math.floor(cluster.admin.clock.wallMs()),
    files,
    documents,
    groups,
  };
  await output.finish(manifest);
  return manifest;
}

/** Returns the ranges of the prefixes in key order, without those that another one contains. */
function rangesOf(prefixes: readonly (string | Uint8Array)[]): readonly KeyRange[] {
  if (!Array.isArray(prefixes) || prefixes.length === 0) {
    throw new InvalidArgumentError('prefixes must be an array with at least one prefix', {
      hint: 'for all keys, omit prefixes',
    });
  }
  const sorted = prefixes.map(prefixBytes).map(selectingPrefix).sort(compareBytes);
  const outermost = sorted.filter((prefix, i) => !sorted.slice(0, i).some((shorter) => startsWith(prefix, shorter)));
  return outermost.map((start) => ({ start, end: prefixEnd(start) }));
}
