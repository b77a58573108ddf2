/**
 * Restores an archive to a point in time. It builds the content of that point as a backup in a temporary store, and restores that.
 * Everything that the point needs has therefore been read and checked before anything is written.
 *
 * ```text
 * log ─► cut.ts ─► fold.ts: the last change of each key ─┐
 * base ──────────────────────────────────────────────────┴─► range files ─► ../restore
 * ```
 */
import { AppError } from '../../base/app-error.ts';
import { compareBytes, endOfPrefix } from '../../base/bytes.ts';
import { isoTime } from '../../base/iso-time.ts';
import {
  formatRange,
  intersectRanges,
  isBeforeEnd,
  type KeyRange,
  rangeContains,
  rangesOverlap,
} from '../../base/key-range.ts';
import { MIB } from '../../base/units.ts';
import { VERSION } from '../../base/version.ts';
import { InvalidArgumentError } from '../../client/core/errors.ts';
import { temporaryDirectory } from '../../objectstore/directory.ts';
import type { ObjectStore } from '../../objectstore/index.ts';
import { type BackupClient, openCluster, prefixBytes } from '../cluster.ts';
import { isFileProblem } from '../errors.ts';
import { inPhase, type RunOptions } from '../events.ts';
import type { BackupEntry } from '../format/entry-block.ts';
import { countEntries, type RangeFile } from '../format/manifest.ts';
import { rangeFileName } from '../format/names.ts';
import { writeRangeFiles } from '../format/range-files.ts';
import { readRangeFile } from '../reader.ts';
import type { RestoreSource } from '../restore/job.ts';
import type { RestoreOptions, RestoreResult } from '../restore/options.ts';
import { checkRestoreOptions, restoreFrom } from '../restore/restore.ts';
import { readBaseFiles } from './base.ts';
import { Cut, keysOf } from './cut.ts';
import { findDamage, intactSpans, presenceProbes } from './damage.ts';
import { Deletions } from './deletions.ts';
import { type ChangeCursor, Fold, FOLD_BYTES } from './fold.ts';
import { checkOmissions } from './gaps.ts';
import { type Base, keyRangeOf, type RestorePoint } from './manifest.ts';
import { metadataAt } from './metadata.ts';
import { findPoint, type TimeSpan } from './points.ts';
import { ArchiveReader, isDamage } from './reader.ts';
import { type ArchiveLocation, storeOf } from './run.ts';
import { type ArchivedChange, isLater } from './segment.ts';

const FILE_BYTES: number = 32 * MIB;
const BLOCK_ENTRIES = 1_024;
const BLOCK_BYTES: number = MIB;

export interface ArchiveRestoreOptions extends RestoreOptions {
  /** A time of the cluster's clock, as a date or in Unix milliseconds. No write that began after it is restored. */
  readonly to: Date | number | 'latest';
  /** Range deletions that the restore point of this time lacks are left out. All other changes through `to` are restored. */
  readonly undeleteSince?: Date | number | undefined;
  /** Accepts an older point if `to` is in a gap, or if objects that it needs are missing. */
  readonly allowOlder?: boolean | undefined;
}

export interface ArchiveRestoreResult extends RestoreResult {
  /** Writes that were acknowledged before `fromMs` are present, and those that began after `untilMs` are absent. */
  readonly point: TimeSpan;
  /** With `undeleteSince`: the deletions of single keys since then, which stay in effect. A transaction deletes a range key by key. */
  readonly deletionsKept?: number;
  /** What the point lacks of the requested state. */
  readonly warnings: readonly string[];
}

/** Where a restore keeps what does not fit into memory. */
export interface Workspace {
  readonly store: ObjectStore;
  readonly memoryBytes: number;
}

/**
 * Restores the newest restore point before a time. After a failure, the same call with the `untilMs` of that point resumes the restore.
 * @param workspace by default a directory in `TMPDIR`, which needs space for the compressed entries
 * @throws AppError `NotRestorable` if the time is outside the archive or in a hole or gap; nothing has been written then
 */
export async function restoreArchive(
  client: BackupClient,
  location: ArchiveLocation,
  { to, undeleteSince, allowOlder = false, ...options }: ArchiveRestoreOptions,
  workspace?: Workspace,
): Promise<ArchiveRestoreResult> {
  checkRestoreOptions('restoreArchive', options, ['to', 'undeleteSince', 'allowOlder']);
  const time = to === 'latest' ? to : Number(to?.valueOf());
  if (typeof time === 'number' && !Number.isFinite(time)) {
    throw new InvalidArgumentError(`to must be a date, Unix milliseconds or "latest", got ${String(to)}`);
  }
  const sinceMs = undeleteSince === undefined ? undefined : Number(undeleteSince?.valueOf());
  if (sinceMs !== undefined && !Number.isFinite(sinceMs)) {
    throw new InvalidArgumentError(`undeleteSince must be a date or Unix milliseconds, got ${String(undeleteSince)}`);
  }
  const newest = await ArchiveReader.open(await storeOf(location));
  const { archive, usedTime, warnings, explain } = await avoidingDamage(newest, time, allowOlder);
  const chosen = await findPoint(archive, usedTime).catch(explain);
  const found = sinceMs === undefined ? chosen : await undeleting(archive, chosen.point, sinceMs);
  const range = selectedRange(archive, options);
  const point = { fromMs: found.point.fromMs, untilMs: found.point.untilMs };
  const omission = await checkOmissions(archive, found.point, { time: usedTime, range, allowOlder });
  warnings.push(...(omission === undefined ? [] : [omission]));
  const cluster = await openCluster(client, options);
  await options.onEvent?.({ type: 'point-chosen', ...point, warnings });
  await using temporary = workspace === undefined ? await temporaryDirectory('braid-restore-') : undefined;
  const source = await assemble(
    archive,
    found,
    range,
    workspace ?? { store: temporary as ObjectStore, memoryBytes: FOLD_BYTES },
    options,
  ).catch(explain);
  return {
    ...(await restoreFrom(cluster, source, options)),
    point,
    warnings,
    ...(sinceMs !== undefined && { deletionsKept: source.deletionsKept }),
  };
}

interface Choice {
  readonly archive: ArchiveReader;
  readonly usedTime: number | 'latest';
  readonly warnings: string[];
  /** Throws the error. For a missing object, it adds the last intact point. */
  readonly explain: (error: unknown) => Promise<never>;
}

/** Chooses the manifest that can restore a time. A time with lost objects is still tried, because a prefix may not need them. */
async function avoidingDamage(newest: ArchiveReader, time: number | 'latest', allowOlder: boolean): Promise<Choice> {
  const { store, manifest, corruptManifests } = newest;
  const timeMs = time === 'latest' ? (manifest.newest?.untilMs ?? 0) : time;
  const probes = {
    ...(await presenceProbes(store)),
    isDamage: (error: unknown): error is Error => isDamage(error) || isFileProblem(error),
  };
  const damage = await findDamage(newest, probes);
  const loss = damage.find(({ fromMs, untilMs }) => timeMs >= fromMs && timeMs < untilMs);
  const span = loss && (await intactSpans(newest, damage, probes)).findLast(({ fromMs }) => fromMs <= timeMs);
  const warnings = corruptManifests.map(
    (name) =>
      `${store.describe(name)} is corrupt or encrypted with another key, so the newest restore points may be absent`,
  );
  if (warnings[0] !== undefined && time === 'latest' && !allowOlder) {
    const hint = 'supply the newest key, or use another copy; the option allowOlder takes the last readable point';
    throw new AppError('NotRestorable', warnings[0], { hint });
  }
  const explain = async (error: unknown): Promise<never> => {
    if (span === undefined || span.untilMs >= timeMs || !isFileProblem(error)) {
      throw error;
    }
    const { point } = await findPoint(span.archive, span.untilMs);
    const hint = `restore to ${isoTime(point.untilMs)}, the last point whose objects exist; the option allowOlder does that`;
    throw new AppError(error.code, error.message, { hint, cause: error });
  };
  if (span === undefined || (span.untilMs < timeMs && !allowOlder)) {
    return { archive: newest, usedTime: time, warnings, explain };
  }
  if (span.untilMs < timeMs) {
    warnings.push(`an older point is restored, because ${loss?.message}`);
  }
  if (span.archive.manifest.metadata.at(-1)?.digest !== manifest.metadata.at(-1)?.digest) {
    const lost = 'the newest users and revocations are lost';
    if (!allowOlder) {
      const hint = 'the option allowOlder uses older ones; then repeat every recent revocation';
      throw new AppError('NotRestorable', `${lost}, so a revoked certificate could work again`, { hint });
    }
    warnings.push(`${lost}, so older ones are used`);
  }
  return { archive: span.archive, usedTime: Math.min(timeMs, span.untilMs), warnings, explain };
}

/** What a restore is built from. */
interface Ingredients {
  readonly point: RestorePoint;
  readonly base: Base;
  /** Only the range deletions that this point contains are applied. Default: `point`. */
  readonly deletionsUntil?: RestorePoint;
}

/** Uses the base of the earlier point, because a later base may already lack the deleted keys. */
async function undeleting(archive: ArchiveReader, point: RestorePoint, sinceMs: number): Promise<Ingredients> {
  const { point: earlier, base } = await findPoint(archive, sinceMs);
  if (earlier.untilMs > point.untilMs) {
    throw new InvalidArgumentError(`${isoTime(sinceMs)} is after the restore point, ${isoTime(point.untilMs)}`, {
      hint: 'undelete since an earlier time, or restore to a later one',
    });
  }
  const hole = archive.manifest.holes.find(({ fromMs }) => fromMs >= earlier.untilMs && fromMs < point.untilMs);
  if (hole !== undefined) {
    throw new AppError('NotRestorable', `the archive has a hole after ${isoTime(sinceMs)}, because ${hole.reason}`, {
      hint: `restore to ${isoTime(hole.fromMs)}`,
    });
  }
  return { point, base, deletionsUntil: earlier };
}

function selectedRange({ manifest, store }: ArchiveReader, { prefix = '' }: RestoreOptions): KeyRange {
  const [start, archived] = [prefixBytes(prefix), keyRangeOf(manifest.range)];
  const range = intersectRanges(archived, { start, end: endOfPrefix(start) });
  if (range === undefined) {
    throw new AppError('NotRestorable', `${store.describe()} holds only the keys ${formatRange(archived)}`, {
      hint: 'choose a prefix within them',
    });
  }
  return range;
}

/** Builds the content of a restore point within a range. */
export async function assemble(
  archive: ArchiveReader,
  { point, base, deletionsUntil }: Ingredients,
  range: KeyRange,
  { store, memoryBytes }: Workspace,
  options: RunOptions,
): Promise<RestoreSource & { readonly deletionsKept: number }> {
  const { clusterId, featureLevel } = archive.manifest;
  const metadata = await metadataAt(archive, point);
  const baseFiles = (await readBaseFiles(archive.store, base)).filter((file) => rangesOverlap(file.range, range));
  const [fold, deletions, cut] = [new Fold(store, memoryBytes), new Deletions(), new Cut(point)];
  const earlierCut = deletionsUntil && new Cut(deletionsUntil);
  let deletionsKept = 0;
  await inPhase('replay', options, async (report) => {
    let entries = 0;
    for await (const { changes, sequence } of archive.batches(base.firstSequence, point.sequence)) {
      const kept = changes.filter((change) => cut.keeps(change) && concerns(change, range));
      const earlier =
        earlierCut === undefined ? kept : changes.filter((one) => earlierCut.keeps(one) && concerns(one, range));
      earlier.filter(({ type }) => type === 'delete-range').forEach((deletion) => deletions.add(deletion));
      deletionsKept += countDeletes(kept) - countDeletes(earlier);
      await fold.add(kept.filter(({ type }) => type !== 'delete-range'));
      entries += changes.length;
      const done = (sequence + 1 - base.firstSequence) / (point.sequence + 1 - base.firstSequence);
      await report({ entries, totalEntries: Math.round(entries / done) });
    }
  });
  const changes = await fold.finish();
  const files: RangeFile[] = [];
  let number = 0;
  const writeRange = async (content: AsyncIterable<Uint8Array>): Promise<string> => {
    const name = rangeFileName(++number);
    await store.create(name, content);
    return name;
  };
  await inPhase('assemble', options, async (report) => {
    const totalEntries = countEntries(baseFiles);
    let entries = 0;
    for (const file of baseFiles) {
      const part = intersectRanges(file.range, range) as KeyRange;
      const blocks = mergeChanges(readRangeFile(archive.store, file), part, changes, deletions);
      const head = { clusterId, regionId: file.regionId, readAtMs: point.untilMs, revision: undefined };
      files.push(...(await writeRangeFiles({ fileBytesTarget: FILE_BYTES, writeRange }, head, part, blocks)));
      entries += file.entries;
      await report({ entries, totalEntries });
    }
  });
  const times = { startedAtMs: point.untilMs, finishedAtMs: point.untilMs };
  return {
    manifest: {
      clusterId,
      braidVersion: VERSION,
      featureLevel,
      ...times,
      ranges: [range],
      files,
      documents: undefined,
    },
    isPointInTime: true,
    deletionsKept,
    blocks: (file) => readRangeFile(store, file),
    documents: () => Promise.resolve(metadata.documents),
    groups: () => Promise.resolve(metadata.groups),
  };
}

const countDeletes = (changes: readonly ArchivedChange[]): number =>
  changes.filter(({ type }) => type === 'delete').length;

export const concerns = (change: ArchivedChange, range: KeyRange): boolean =>
  change.type === 'delete-range' ? rangesOverlap(keysOf(change), range) : rangeContains(range, change.key);

/**
 * Yields the entries of a range in blocks that are not empty. The log begins before the base, so a key's last change in it is never
 * older than its entry in the base. Expired values stay, because the restore judges them.
 */
async function* mergeChanges(
  base: AsyncIterable<readonly BackupEntry[]>,
  range: KeyRange,
  changes: ChangeCursor,
  deletions: Deletions,
): AsyncGenerator<readonly BackupEntry[], void, undefined> {
  let block: BackupEntry[] = [];
  let bytes = 0;
  const add = (entry: BackupEntry): void => {
    block.push(entry);
    bytes += entry.key.length + entry.value.length;
  };
  const take = (): BackupEntry[][] => {
    const blocks = block.length > 0 ? [block] : [];
    [block, bytes] = [[], 0];
    return blocks;
  };
  /** Applies the changes through a key, or else through the end of the range. Returns whether the key itself has one. */
  async function* applyThrough(key: Uint8Array | undefined): AsyncGenerator<BackupEntry[], boolean, undefined> {
    for (let change = changes.current; change !== undefined; change = changes.current) {
      const order = key === undefined ? (isBeforeEnd(change.key, range.end) ? -1 : 1) : compareBytes(change.key, key);
      if (order > 0) {
        break;
      }
      const deletion = deletions.lastOf(change.key);
      if (change.type === 'put' && (deletion === undefined || isLater(change, deletion))) {
        add(change);
      }
      await changes.advance();
      if (block.length >= BLOCK_ENTRIES || bytes >= BLOCK_BYTES) {
        yield* take();
      }
      if (order === 0) {
        return true;
      }
    }
    return false;
  }
  for await (const entries of base) {
    for (const entry of entries.filter(({ key }) => rangeContains(range, key))) {
      const hasChanges = changes.current !== undefined && compareBytes(changes.current.key, entry.key) <= 0;
      if (!(hasChanges && (yield* applyThrough(entry.key))) && deletions.lastOf(entry.key) === undefined) {
        add(entry);
      }
    }
    yield* take();
  }
  yield* applyThrough(undefined);
  yield* take();
}
