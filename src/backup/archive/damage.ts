/** Finds the missing and corrupt objects of a manifest, and the times that can be restored without them. */
import { hasObject, listAll, mayHaveSize, type ObjectStore } from '../../objectstore/object-store.ts';
import type { RangeFile } from '../format/manifest.ts';
import { readBaseFiles } from './base.ts';
import { listManifests } from './manifest-names.ts';
import { CorruptArchiveError, type LogPart, type ObjectRef, type TimeSpan } from './manifest.ts';
import { restorableSpans, withoutTimes } from './points.ts';
import { ArchiveReader, ignoringDamage, isDamage, readJson, readManifest, readObject } from './reader.ts';
import { DATA } from './writer.ts';

/** The times are those that need the object. `untilMs` is exclusive, and Infinity if all future points need it. */
export interface Damage extends TimeSpan {
  readonly object: string;
  readonly message: string;
}

/** Tests the objects that name no others. Lists are always read. */
export interface Probes {
  file(file: RangeFile): Promise<unknown>;
  object(ref: ObjectRef & Pick<LogPart, 'isFinal'>): Promise<unknown>;
  isDamage(error: unknown): error is Error;
  onObject?(): void | Promise<void>;
}

/** Returns probes that test only whether objects exist, and their sizes if the store knows them. */
export async function presenceProbes(store: ObjectStore): Promise<Probes> {
  const listed = new Map((await listAll(store, DATA)).map((object) => [object.name, object]));
  const probe = async (name: string, bytes: number): Promise<void> => {
    const object = listed.get(name);
    if (object === undefined && !(await hasObject(store, name))) {
      throw new CorruptArchiveError(store.describe(name), 'missing');
    }
    if (object !== undefined && !mayHaveSize(object, bytes)) {
      throw new CorruptArchiveError(store.describe(name), 'corrupt');
    }
  };
  return {
    file: ({ file, fileBytes }) => probe(file, fileBytes),
    object: (ref) => (ref.isFinal === true ? readObject(store, ref) : probe(ref.name, ref.bytes)),
    isDamage,
  };
}

const firstOf = (times: readonly (number | null)[]): number => times.find((ms) => ms !== null) ?? Infinity;

export async function findDamage({ store, manifest }: ArchiveReader, probes: Probes): Promise<Damage[]> {
  const { bases, metadata } = manifest;
  const found: Damage[] = [];
  const check = async <T>(
    object: string,
    read: () => Promise<T>,
    fromMs: number,
    untilMs: number,
  ): Promise<T | undefined> => {
    await probes.onObject?.();
    try {
      return await read();
    } catch (error) {
      if (!probes.isDamage(error)) {
        throw error;
      }
      found.push({ object, message: error.message, fromMs, untilMs });
      return undefined;
    }
  };
  for (const [i, base] of bases.entries()) {
    const span = [
      base.firstPointMs ?? Infinity,
      firstOf(bases.slice(i + 1).map(({ firstPointMs }) => firstPointMs)),
    ] as const;
    for (const file of (await check(base.name, () => readBaseFiles(store, base), ...span)) ?? []) {
      await check(file.file, () => probes.file(file), ...span);
    }
  }
  // The users of every restore come from the newest version.
  for (const [i, ref] of metadata.entries()) {
    const next = metadata[i + 1];
    await check(
      ref.name,
      () => (next === undefined ? readObject(store, ref) : probes.object(ref)),
      next === undefined || i === 0 ? 0 : ref.afterMs + 1,
      (next?.afterMs ?? Infinity) + 1,
    );
  }
  /** A part of the log is needed from the first point in or after it, until the first base that begins after it. */
  const checkPart = <T>(
    parts: readonly LogPart[],
    i: number,
    laterMs: number,
    read: () => Promise<T>,
  ): Promise<T | undefined> => {
    const part = parts[i] as LogPart;
    const fromMs = part.firstPointMs ?? firstOf([...parts.slice(i).map(({ firstPointMs }) => firstPointMs), laterMs]);
    const laterBases = bases.filter(({ firstSequence }) => firstSequence > part.lastSequence);
    return check(part.name, read, fromMs, firstOf(laterBases.map(({ firstPointMs }) => firstPointMs)));
  };
  const top = [...manifest.indexes, ...manifest.segments];
  const lastMs = manifest.points[0]?.untilMs ?? Infinity;
  for (const [i, part] of top.entries()) {
    const isIndex = i < manifest.indexes.length;
    const segments = await checkPart(top, i, lastMs, () =>
      isIndex ? readJson<LogPart[]>(store, part) : probes.object(part).then(() => []),
    );
    const laterMs = firstOf([...top.slice(i + 1).map(({ firstPointMs }) => firstPointMs), lastMs]);
    for (const [j, segment] of (segments ?? []).entries()) {
      await checkPart(segments ?? [], j, laterMs, () => probes.object(segment));
    }
  }
  return found;
}

/** Times whose objects are intact, and the manifest from which they are restored. */
export interface IntactSpan extends TimeSpan {
  readonly archive: ArchiveReader;
}

/**
 * Returns the intact times, oldest first. If the newest point is lost, an older manifest may reach further than the newest: a
 * slow copy has the objects that existed at its start, but not those into which they were combined.
 */
export async function intactSpans(
  newest: ArchiveReader,
  damage: readonly Damage[],
  probes: Probes,
): Promise<IntactSpan[]> {
  const { store, manifest } = newest;
  const spansOf = (archive: ArchiveReader, lost: readonly TimeSpan[]): IntactSpan[] =>
    withoutTimes(
      restorableSpans(archive.manifest),
      lost.filter(({ fromMs, untilMs }) => fromMs < untilMs),
    ).map((span) => ({ ...span, archive }));
  const spans = spansOf(newest, damage);
  const lastMs = (): number => spans.at(-1)?.untilMs ?? 0;
  const numbers = lastMs() < (manifest.newest?.untilMs ?? 0) ? await listManifests(store) : [];
  // The newest users and revocations are used if they are intact.
  const access = manifest.metadata.slice(-1).filter(({ name }) => !damage.some((one) => one.object === name));
  // An older manifest does not know that a segment was found corrupt later.
  const object: Probes['object'] = (ref) =>
    probes.object(damage.some((one) => one.object === ref.name) ? { ...ref, isFinal: true } : ref);
  for (const number of numbers.filter((one) => one < manifest.number).toReversed()) {
    const older = (await readManifest(store, number).catch(ignoringDamage))?.manifest;
    if (older?.stream !== manifest.stream) {
      continue;
    }
    if ((older.newest?.untilMs ?? 0) <= lastMs()) {
      break;
    }
    const archive = new ArchiveReader(store, { ...older, metadata: [...older.metadata, ...access] });
    spans.push(
      ...spansOf(archive, [
        { fromMs: 0, untilMs: lastMs() + 1 },
        ...(await findDamage(archive, { ...probes, object })),
      ]),
    );
  }
  return spans;
}
