/** Keeps an archive small: it combines segments, drops what is older than the retention, and deletes unused objects. */
import { utf8 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { listAll } from '../../objectstore/object-store.ts';
import { readBaseFiles } from './base.ts';
import { CorruptArchiveError, type LogPart, type Manifest, type ObjectRef } from './manifest.ts';
import { ArchiveReader, readJson, readObject } from './reader.ts';
import { type ArchiveWriter, DATA, writerOf } from './writer.ts';

export interface LogShape {
  /** A segment of this size is not combined with others. */
  readonly fullBytes: number;
  readonly segmentsCombined: number;
  readonly segmentsPerIndex: number;
}

export const LOG_SHAPE: LogShape = { fullBytes: 4 * MIB, segmentsCombined: 16, segmentsPerIndex: 128 };
const TRASH_MS_MAX = 86_400_000;
const REMOVALS_IN_FLIGHT = 8;

const spanning = (ref: ObjectRef, parts: readonly LogPart[]): LogPart => ({
  ...ref,
  firstSequence: parts[0]?.firstSequence ?? 0,
  lastSequence: parts.at(-1)?.lastSequence ?? 0,
  firstPointMs: parts.find(({ firstPointMs }) => firstPointMs !== null)?.firstPointMs ?? null,
  lastPointMs: parts.findLast(({ lastPointMs }) => lastPointMs !== null)?.lastPointMs ?? null,
  level: Math.max(...parts.map(({ level }) => level)) + 1,
});

/** Returns consecutive small segments that fill a segment together, or enough of one level. Each byte is thus rewritten only a few times. */
function segmentsToCombine(
  segments: readonly LogPart[],
  { fullBytes, segmentsCombined }: LogShape,
): readonly LogPart[] {
  let [small, bytes]: [LogPart[], number] = [[], 0];
  for (const segment of segments) {
    if (segment.bytes >= fullBytes || segment.isFinal === true) {
      [small, bytes] = [[], 0];
      continue;
    }
    small.push(segment);
    bytes += segment.bytes;
    const last = small.slice(-segmentsCombined);
    if (bytes >= fullBytes) {
      return small;
    }
    if (last.length === segmentsCombined && last.every(({ level }) => level === segment.level)) {
      return last;
    }
  }
  return [];
}

/**
 * Does one step of combining or indexing. Returns false if none was due. The retention must not be applied meanwhile.
 * @throws CorruptArchiveError
 */
export async function compactLog(writer: ArchiveWriter, shape: LogShape): Promise<boolean> {
  const { segments } = writer.draft;
  const combined = segmentsToCombine(segments, shape);
  const without = (parts: readonly LogPart[]): LogPart[] => writer.draft.segments.filter((one) => !parts.includes(one));
  if (combined.length > 0) {
    const contents: Uint8Array[] = [];
    for (const segment of combined) {
      const content = await writer
        .attempt(() => readObject(writer.store, segment))
        .catch((error: unknown) => {
          if (error instanceof CorruptArchiveError) {
            writer.update({
              segments: writer.draft.segments.map((one) => (one === segment ? { ...one, isFinal: true } : one)),
            });
          }
          throw error;
        });
      contents.push(content);
    }
    await writer.put('segment', Buffer.concat(contents), (ref) =>
      writer.update({
        segments: [...without(combined), spanning(ref, combined)].sort((a, b) => a.firstSequence - b.firstSequence),
      }),
    );
    return true;
  }
  if (segments.findLastIndex(({ bytes }) => bytes >= shape.fullBytes) < shape.segmentsPerIndex) {
    return false;
  }
  const indexed = segments.slice(0, shape.segmentsPerIndex);
  await writer.put('index', utf8(JSON.stringify(indexed)), (ref) =>
    writer.update({ indexes: [...writer.draft.indexes, spanning(ref, indexed)], segments: without(indexed) }),
  );
  return true;
}

/** Keeps the newest base that could be restored at the start of the retention, and everything after it. */
export function withinRetention(manifest: Manifest, oldestMs: number): Manifest {
  const at = manifest.bases.findLastIndex(({ firstPointMs }) => firstPointMs !== null && firstPointMs <= oldestMs);
  const oldest = manifest.bases[at];
  if (at <= 0 || oldest === undefined) {
    return manifest;
  }
  const firstMs = oldest.firstPointMs as number;
  const isNeeded = ({ lastSequence }: LogPart): boolean => lastSequence >= oldest.firstSequence;
  return {
    ...manifest,
    bases: manifest.bases.slice(at),
    indexes: manifest.indexes.filter(isNeeded),
    segments: manifest.segments.filter(isNeeded),
    holes: manifest.holes.filter(({ untilMs }) => untilMs === null || untilMs > firstMs),
    metadata: manifest.metadata.slice(
      Math.max(
        0,
        manifest.metadata.findLastIndex(({ afterMs }) => afterMs < firstMs),
      ),
    ),
  };
}

/** Returns the objects that no manifest will name again. No base may be in progress. */
async function unusedObjects(writer: ArchiveWriter): Promise<string[]> {
  const { store } = writer;
  const unused = new Set(
    (await listAll(store, DATA)).map(({ name }) => name).filter((name) => (writerOf(name) ?? Infinity) <= writer.id),
  );
  const { draft } = writer;
  writer.inFlight.forEach((name) => unused.delete(name));
  [...draft.indexes, ...draft.bases, ...draft.metadata].forEach(({ name }) => unused.delete(name));
  for await (const { name } of new ArchiveReader(store, draft).segments()) {
    unused.delete(name);
  }
  for (const base of draft.bases) {
    (await readBaseFiles(store, base)).forEach(({ file }) => unused.delete(file));
  }
  return [...unused];
}

/**
 * Lists the unused objects as trash, or deletes the trash when it is due. A restore may still read an object that the newest manifest
 * no longer names, so the trash stays for a day, or for the retention if that is shorter.
 */
export async function collectGarbage(writer: ArchiveWriter, nowMs: number, keepMs: number): Promise<void> {
  const { store, draft, committed } = writer;
  if (draft.trash === null) {
    const names = await unusedObjects(writer);
    const dueMs = nowMs + Math.min(keepMs, TRASH_MS_MAX);
    if (names.length > 0) {
      await writer.put('trash', utf8(JSON.stringify(names)), (ref) => writer.update({ trash: { ...ref, dueMs } }));
    }
  } else if (committed.trash?.name === draft.trash.name && nowMs >= draft.trash.dueMs) {
    // Without the list, the next collection finds the objects again.
    const names = await readJson<string[]>(store, draft.trash).catch((): string[] => []);
    const removable = [...names, draft.trash.name].filter((name) => writerOf(name) !== undefined);
    for (let at = 0; at < removable.length; at += REMOVALS_IN_FLIGHT) {
      await Promise.all(
        removable.slice(at, at + REMOVALS_IN_FLIGHT).map((name) => writer.attempt(() => store.remove(name))),
      );
    }
    writer.update({ trash: null });
  }
}
