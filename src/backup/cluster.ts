/** The connection to a cluster as backups and restores use it, and the options that both share. */
import { utf8 } from '../base/bytes.ts';
import { withElements } from '../base/tuple-encoding.ts';
import type { AdminClient } from '../client/admin/admin.ts';
import { InvalidArgumentError, PermissionDeniedError } from '../client/core/errors.ts';
import { encodePartialKey, type Prefix } from '../client/kv/array-key.ts';
import { requireLimit } from '../client/kv/ranges.ts';
import type { CallOptions } from '../client/core/options.ts';
import type { RegionData } from '../client/kv/region-data.ts';
import { FLOOR_LEVEL } from '../meta/feature-level.ts';
import type { RunOptions } from './events.ts';
import { RetryBudget } from './retry-budget.ts';

export const CONCURRENCY_DEFAULT = 4;
export const CONCURRENCY_MAX = 64;
/** How long the cluster may make no progress before the work fails, unless the timeout is longer. */
const RETRY_BUDGET_MS = 60_000;

/** The result of `connect` or of `connectAdmin`. Keys are raw: the prefix and the codecs of a view do not apply. */
export type BackupClient = AdminClient | { admin(): AdminClient };

export type ClusterReader = Pick<RegionData, 'read'>;
export type ClusterWriter = Pick<RegionData, 'read' | 'write' | 'delete'>;

export interface ClusterOptions extends RunOptions {
  /** The timeout of each request, by default that of the client. The work as a whole has no deadline. */
  readonly timeoutMs?: number | undefined;
  /** The number of regions or files that are processed concurrently, from 1 to 64. The default is 4. */
  readonly concurrency?: number | undefined;
}

export const CLUSTER_OPTIONS: readonly string[] = ['timeoutMs', 'concurrency', 'signal', 'onEvent'];

export interface Cluster {
  readonly admin: AdminClient;
  readonly data: RegionData;
  /** The options of each call of `admin`. */
  readonly limits: CallOptions;
  readonly concurrency: number;
  readonly featureLevel: number;
  /** The client has the certificate of a user, who may read neither the status nor the documents. */
  readonly isUser: boolean;
  /** Returns a budget that counts from now. */
  newRetryBudget(): RetryBudget;
}

export async function openCluster(client: BackupClient, options: ClusterOptions): Promise<Cluster> {
  const { timeoutMs, signal, concurrency = CONCURRENCY_DEFAULT } = options;
  if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CONCURRENCY_MAX) {
    throw new InvalidArgumentError(
      `concurrency must be a whole number from 1 to ${CONCURRENCY_MAX}, got ${concurrency}`,
    );
  }
  const admin = 'admin' in client ? client.admin() : client;
  const limits = { ...(timeoutMs !== undefined && { timeoutMs }), ...(signal !== undefined && { signal }) };
  return {
    ...(await featureLevelOf(admin, limits)),
    admin,
    data: admin.regionData(limits),
    limits,
    concurrency,
    newRetryBudget: () => new RetryBudget(admin.clock, Math.max(RETRY_BUDGET_MS, timeoutMs ?? 0), signal),
  };
}

async function featureLevelOf(
  admin: AdminClient,
  limits: CallOptions,
): Promise<Pick<Cluster, 'featureLevel' | 'isUser'>> {
  try {
    return { featureLevel: (await admin.status(limits)).processes?.featureLevel ?? FLOOR_LEVEL, isUser: false };
  } catch (error) {
    if (error instanceof PermissionDeniedError) {
      return { featureLevel: FLOOR_LEVEL, isUser: true };
    }
    throw error;
  }
}

/** Returns the bytes of a prefix that selects keys. Without a prefix, all keys are selected. */
export const selectingPrefix = (prefix: Prefix | undefined): Uint8Array =>
  prefix === undefined ? utf8('') : requireLimit(prefixBytes(prefix), 'the prefix', 'for all keys, omit the prefix');

/** A string stands for its UTF-8 bytes. `endOfPrefix` gives the end of the keys that the result selects. */
export function prefixBytes(prefix: Prefix): Uint8Array {
  if (Array.isArray(prefix)) {
    return withElements(encodePartialKey(prefix), prefix);
  }
  if (typeof prefix !== 'string' && !ArrayBuffer.isView(prefix)) {
    throw new InvalidArgumentError('a prefix must be a string, a Uint8Array or an array');
  }
  return typeof prefix === 'string' ? utf8(prefix) : prefix;
}
