/** Creates the task groups of a backup, and decides what each delivers next. */
import { fromHex } from '../../base/bytes.ts';
import { FULL_RANGE, intersectRanges, rangesEqual, rangesOverlap } from '../../base/key-range.ts';
import type { StreamInfo } from '../../changestream/index.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import { PermissionDeniedError, RefusedError } from '../../client/core/errors.ts';
import type { CallOptions } from '../../client/core/options.ts';
import type { RegionData } from '../../client/kv/region-data.ts';
import { lowWatermark } from '../../meta/partition-record.ts';
import type { RestoredStart } from '../../taskgroup/saved.ts';
import type { BackedUpGroup } from '../format/groups-file.ts';
import type { Manifest, RangeFile } from '../format/manifest.ts';

export interface GroupOutcome {
  readonly name: string;
  /** `kept`: the cluster has the group. `skipped`: it lacks the stream. `refused` makes the restore a partial one. */
  readonly outcome: 'restored' | 'kept' | 'skipped' | 'refused';
  /** Null unless it is restored with a position. */
  readonly start: RestoredStart | null;
  readonly remark: string;
}

const REMARKS: Readonly<Record<RestoredStart, string>> = {
  position: 'it resumes at its saved position',
  now: 'it had delivered everything in the backup, so it continues with the changes after the restore',
  initial: 'the changes after its position are not available, so it delivers a reset and every entry, then new changes',
};

export interface GroupRestore {
  readonly admin: AdminClient;
  readonly limits: CallOptions;
  readonly manifest: Manifest;
  /** The sinks have seen changes that came after the restored state. */
  readonly isPointInTime: boolean;
  /** The cluster was empty and the keys keep their names, so it holds nothing that the backup lacks. */
  readonly isExactCopy: boolean;
  readonly isDryRun: boolean;
  /** A dry run has not created the streams that the real run will. */
  readonly willGetStreams: boolean;
}

export async function isClusterEmpty(data: RegionData): Promise<boolean> {
  for await (const part of data.parts(FULL_RANGE, { keysOnly: true })) {
    for await (const entries of part) {
      if (entries.length > 0) {
        return false;
      }
    }
  }
  return true;
}

/** Whether the sink had acknowledged every change that the files of the backup contain. */
function hadDeliveredAll({ partitions, range }: BackedUpGroup, files: readonly RangeFile[]): boolean {
  return Object.values(partitions).every(({ state, start, end, progress }) => {
    const keys = intersectRanges({ start: fromHex(start) as Uint8Array, end: fromHex(end) as Uint8Array }, range);
    if (state === 'FINISHED' || keys === undefined) {
      return true;
    }
    const watermark = BigInt(progress.watermark);
    const isAhead = (file: RangeFile): boolean =>
      (file.revisionMax ?? file.revision) > watermark && rangesOverlap(file.range, keys);
    return state === 'OPEN' && progress.scanFrom === undefined && !files.some(isAhead);
  });
}

/** Call it after the entries are written: a group would otherwise deliver each of them as a new change. */
export async function restoreGroups(groups: readonly BackedUpGroup[], run: GroupRestore): Promise<GroupOutcome[]> {
  const outcomes: GroupOutcome[] = [];
  for (const group of groups) {
    const outcome = await restoreGroup(group, run).catch((error: unknown): Omit<GroupOutcome, 'name'> => {
      if (error instanceof RefusedError || error instanceof PermissionDeniedError) {
        return { outcome: 'refused', start: null, remark: error.message };
      }
      throw error;
    });
    outcomes.push({ name: group.name, ...outcome });
  }
  return outcomes;
}

async function restoreGroup(group: BackedUpGroup, run: GroupRestore): Promise<Omit<GroupOutcome, 'name'>> {
  const { admin, limits, isDryRun } = run;
  const kept = { outcome: 'kept', start: null, remark: 'the cluster has this group, which is unchanged' } as const;
  const existing = await admin.groups.get(group.name, limits).catch((error: unknown) => {
    if (error instanceof RefusedError && error.reason === 'GroupNotFound') {
      return undefined;
    }
    throw error;
  });
  // An interrupted restore can leave a group that has its settings but no positions yet.
  const isUnfinished = existing?.partitions === 0 && JSON.stringify(existing.config) === JSON.stringify(group.config);
  if (existing !== undefined && !isUnfinished) {
    return kept;
  }
  const stream = await admin.streams.source().stream(group.stream);
  if (stream === undefined ? !run.willGetStreams : !rangesEqual(stream.range, group.range)) {
    const lack = stream === undefined ? 'does not exist in the cluster' : 'has other keys in the cluster';
    return { outcome: 'skipped', start: null, remark: `its stream ${group.stream} ${lack}` };
  }
  const start = await startOf(group, stream, run);
  if (!isDryRun && !(await admin.groups.restore(group, start ?? 'now', limits))) {
    return kept;
  }
  return {
    outcome: 'restored',
    start,
    remark: start === null ? 'its first task decides where it starts' : REMARKS[start],
  };
}

async function startOf(
  group: BackedUpGroup,
  stream: StreamInfo | undefined,
  { admin, manifest, isPointInTime, isExactCopy }: GroupRestore,
): Promise<RestoredStart | null> {
  const ts = lowWatermark(Object.values(group.partitions));
  if (ts === undefined) {
    return null;
  }
  if (isPointInTime) {
    return 'initial';
  }
  // A position means nothing in the history of another cluster.
  if (String(admin.clusterId) !== manifest.clusterId) {
    // A key index may have been saved earlier than the keys that it lists. An initial scan completes it.
    const hasIndex = (group.config.keyIndex ?? '') !== '';
    return isExactCopy && !hasIndex && hadDeliveredAll(group, manifest.files) ? 'now' : 'initial';
  }
  const isRetained =
    stream !== undefined && (await admin.streams.source().roots(stream, { type: 'time', ts })) !== 'gap';
  return isRetained ? 'position' : 'initial';
}
