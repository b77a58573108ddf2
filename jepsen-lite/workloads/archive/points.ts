/** Reads the content of every restore point for the checker, and restores one of them with the command. */
import { keyRangeOf, type RestorePoint } from '../../../src/backup/archive/manifest.ts';
import { findPoint } from '../../../src/backup/archive/points.ts';
import type { ArchiveReader } from '../../../src/backup/archive/reader.ts';
import { assemble } from '../../../src/backup/archive/restore.ts';
import { fromUtf8 } from '../../../src/base/bytes.ts';
import { isoTime } from '../../../src/base/iso-time.ts';
import { prefix } from '../../../src/client/kv/ranges.ts';
import { MemoryObjectStore } from '../../../test/support/memory-object-store.ts';
import type { RestoredEntry } from '../../checker/archive.ts';
import type { Stage } from '../../run/stage.ts';
import { RunFailure } from '../../run/verdict.ts';
import { demand, PATIENCE_MS } from '../../run/waiting.ts';
import { Command, type Storage } from './archiver.ts';
import type { ClusterTimes } from './cluster-times.ts';

/** The workloads whose keys are compared with the history. */
export const CHECKED_WORKLOADS: readonly string[] = ['archive', 'txn-bank'];
const COPY = '~restored/';
/** Whether a value that expires about the time of the restore is present is not judged. */
const EXPIRY_MARGIN_MS = 2000;

type Content = ReadonlyMap<string, { readonly value: string; readonly expireAtMs: number }>;

const isChecked = (key: string): boolean => CHECKED_WORKLOADS.some((name) => key.startsWith(`${name}/`));

export async function listPoints(archive: ArchiveReader): Promise<RestorePoint[]> {
  const points: RestorePoint[] = [];
  for await (const segment of archive.segments(({ lastPointMs }) => lastPointMs !== null)) {
    points.push(...(await archive.pointsIn(segment)));
  }
  return [...points, ...archive.manifest.points];
}

async function contentAt(archive: ArchiveReader, { untilMs }: RestorePoint): Promise<Content> {
  const found = await findPoint(archive, untilMs);
  if (found.point.untilMs !== untilMs) {
    throw new RunFailure('wrong-result', `the time ${isoTime(untilMs)} selects ${isoTime(found.point.untilMs)}`);
  }
  const workspace = { store: new MemoryObjectStore(), memoryBytes: Infinity };
  const source = await assemble(archive, found, keyRangeOf(archive.manifest.range), workspace, {});
  const content = new Map<string, { value: string; expireAtMs: number }>();
  for (const file of source.manifest.files) {
    for await (const block of source.blocks(file)) {
      block.forEach(({ key, value, expireAtMs }) => content.set(fromUtf8(key), { value: fromUtf8(value), expireAtMs }));
    }
  }
  return new Map([...content].filter(([key]) => isChecked(key)));
}

export async function notePoints(
  { record }: Stage,
  archive: ArchiveReader,
  points: readonly RestorePoint[],
  times: ClusterTimes,
): Promise<void> {
  const estimateNs = times.estimator();
  let previous: Content = new Map();
  for (const point of points) {
    const content = await contentAt(archive, point);
    const changes: Record<string, RestoredEntry | null> = {};
    for (const key of new Set([...previous.keys(), ...content.keys()])) {
      const [before, entry] = [previous.get(key), content.get(key)];
      if (entry === undefined) {
        changes[key] = null;
      } else if (entry.value !== before?.value || entry.expireAtMs !== before.expireAtMs) {
        changes[key] = {
          value: entry.value,
          expiresNs: entry.expireAtMs === 0 ? undefined : estimateNs(entry.expireAtMs),
        };
      }
    }
    const [fromNs, untilNs] = [times.beforeNs(point.fromMs), times.afterNs(point.untilMs)];
    record.note({ type: 'restore-point', name: isoTime(point.untilMs), fromNs, untilNs, changes });
    previous = content;
  }
}

/** Runs `braid restore` into another prefix of the cluster, which must then hold what the checker has seen of that point. */
export async function checkRestore(
  stage: Stage,
  storage: Storage,
  archive: ArchiveReader,
  point: RestorePoint,
): Promise<void> {
  const to = isoTime(point.untilMs);
  const startMs = Date.now();
  const restore = new Command(stage, 'restore', ['restore', ...storage.args, '--to', to, '--to-prefix', COPY]);
  restore.mayEnd = true;
  await restore.start();
  await demand('the restore to finish', () => !restore.isRunning);
  if (restore.lastEnd !== 0) {
    throw new RunFailure('crash', `the restore to ${to} exited with ${restore.lastEnd}:\n${restore.output}`);
  }
  const db = await stage.connect(PATIENCE_MS);
  const restored = new Map<string, string>();
  for await (const { key, value } of db.scan(prefix(COPY))) {
    restored.set(fromUtf8(key).substring(COPY.length), fromUtf8(value));
  }
  const endMs = Date.now();
  const content = await contentAt(archive, point);
  for (const key of new Set([...content.keys(), ...[...restored.keys()].filter(isChecked)])) {
    const { value, expireAtMs = 0 } = content.get(key) ?? {};
    const dueMs = expireAtMs === 0 ? Infinity : expireAtMs;
    const allowed = [
      ...(dueMs > startMs - EXPIRY_MARGIN_MS ? [value] : []),
      ...(dueMs < endMs + EXPIRY_MARGIN_MS ? [undefined] : []),
    ];
    if (!allowed.includes(restored.get(key))) {
      throw new RunFailure(
        'wrong-result',
        `the restore to ${to} has ${restored.get(key)} at ${key}, not ${allowed[0]}`,
      );
    }
  }
}
