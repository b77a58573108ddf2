/** Keeps an archive small: it combines segments, and drops what is older than the retention. */
import { utf8 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import type { LogPart, Manifest, ObjectRef } from './manifest.ts';
import { ignoringDamage, readObject } from './reader.ts';
import type { ArchiveWriter } from './writer.ts';

export interface LogShape {
  /** A segment of this size is not combined with others. */
  readonly fullBytes: number;
  readonly segmentsCombined: number;
  readonly segmentsPerIndex: number;
}

export const LOG_SHAPE: LogShape = { fullBytes: 4 * MIB, segmentsCombined: 16, segmentsPerIndex: 128 };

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
 * A segment that cannot be read is marked as final, and the audit then reads it again.
 */
export async function compactLog(writer: ArchiveWriter, shape: LogShape): Promise<boolean> {
  const { segments } = writer.draft;
  const combined = segmentsToCombine(segments, shape);
  const without = (parts: readonly LogPart[]): LogPart[] => writer.draft.segments.filter((one) => !parts.includes(one));
  if (combined.length > 0) {
    const contents: Uint8Array[] = [];
    for (const segment of combined) {
      const content = await writer.attempt(() => readObject(writer.store, segment).catch(ignoringDamage));
      if (content === undefined) {
        await writer.attempt(() => writer.requireArchive());
        writer.update({
          segments: writer.draft.segments.map((one) => (one === segment ? { ...one, isFinal: true } : one)),
        });
        return true;
      }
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
  const at = manifest.bases.findLastIndex(
    ({ firstPointMs, uncountedMs = 0 }) => firstPointMs !== null && firstPointMs + uncountedMs <= oldestMs,
  );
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
    gaps: (manifest.gaps ?? []).filter(({ untilMs }) => untilMs > firstMs),
    metadata: manifest.metadata.slice(
      Math.max(
        0,
        manifest.metadata.findLastIndex(({ afterMs }) => afterMs < firstMs),
      ),
    ),
  };
}
