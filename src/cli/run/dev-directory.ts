/** The directory of `braid dev`: what it remembers of its cluster, settings, and which stores have data in it. */
import { existsSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AppError } from '../../base/app-error.ts';
import { formatBytes, KIB, MIB } from '../../base/units.ts';
import { configFile } from '../../server/config-sample.ts';

/** The first regions split at this size, so that a few megabytes already show how regions split, move and merge. */
export const REGION_INITIAL_BYTES: number = 1 * MIB;
export const SMALL_REGION_BYTES: number = 512 * KIB;
/** Below this a region is merged with its neighbour: an eighth of the size at which it is split. */
const MERGE_SIZE_PART = 8;
const MAX_REPLICAS = 3;

export interface DevRecord {
  readonly portBase: number;
  readonly pdMembers: number;
  readonly tls: boolean;
  /** Names of the stores as pods, in the order of their numbers; further ones are pod4, pod5 … */
  readonly podNames: readonly string[];
}

export class DevError extends AppError {
  constructor(message: string, hint: string) {
    super('Dev', message, { hint });
  }
}

export const recordPath = (dataDir: string): string => join(dataDir, 'dev.json');

export function readRecord(dataDir: string): DevRecord | undefined {
  if (!existsSync(recordPath(dataDir))) {
    return undefined;
  }
  try {
    const record = JSON.parse(readFileSync(recordPath(dataDir), 'utf8')) as Partial<DevRecord>;
    if (typeof record.portBase === 'number') {
      return {
        portBase: record.portBase,
        pdMembers: record.pdMembers ?? 1,
        podNames: record.podNames ?? [],
        tls: record.tls === true,
      };
    }
  } catch {
    // Reported below, with the way out.
  }
  throw new DevError(`${recordPath(dataDir)} is corrupt`, 'delete this file; the next start chooses the ports again');
}

/** Numbers of the stores whose data lies in the directory. */
export function storesIn(dataDir: string): number[] {
  return existsSync(dataDir)
    ? readdirSync(dataDir)
        .map((name) => /^store-(\d+)$/.exec(name)?.[1])
        .filter((n) => n !== undefined)
        .map(Number)
        .sort((a, b) => a - b)
    : [];
}

/**
 * Puts the directory of a store that was removed from the cluster out of the way of the next start. Nothing is deleted.
 * @returns where it is now; undefined if there is none
 */
export function setAside(dataDir: string, n: number): string | undefined {
  const from = join(dataDir, `store-${n}`);
  if (!existsSync(from)) {
    return undefined;
  }
  for (let i = 1; ; i++) {
    const to = join(dataDir, `removed-store-${n}${i === 1 ? '' : `.${i}`}`);
    if (!existsSync(to)) {
      renameSync(from, to);
      return to;
    }
  }
}

/** Settings are written once; a region size given later replaces them. Without one, the split size grows in phases. */
export function writeSettings(dataDir: string, given: number | undefined, stores: number): void {
  const storeFile = join(dataDir, 'store.toml');
  const pdFile = join(dataDir, 'pd.toml');
  if (given === undefined && existsSync(storeFile) && existsSync(pdFile)) {
    return;
  }
  const size = given ?? REGION_INITIAL_BYTES;
  if (size < 64 * KIB) {
    throw new DevError(`regions of ${formatBytes(size)} are too small`, 'give --region-size at least 64KiB');
  }
  const remark = '# Written by "braid dev". Your changes are kept unless you pass a region size on the command line.\n';
  writeFileSync(
    storeFile,
    remark +
      configFile('store', {
        'server.graceful-stop': 2_000,
        'storage.ballast-max': 4096 * KIB,
        'raftstore.pd-heartbeat': 2_000,
        'raftstore.store-heartbeat': 2_000,
        'raftstore.split-check': 1_000,
        ...(given === undefined
          ? { 'raftstore.region-initial-size': size }
          : { 'raftstore.region-max-size': size, 'raftstore.region-split-size': Math.floor(size / 2) }),
      }),
  );
  writeFileSync(
    pdFile,
    remark +
      configFile('pd', {
        'placement.max-replicas': Math.min(MAX_REPLICAS, stores),
        'placement.merge-source-size-max': Math.floor(size / MERGE_SIZE_PART),
        ...(given === undefined ? {} : { 'placement.region-max-size': size }),
      }),
  );
}
