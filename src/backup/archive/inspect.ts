/** Describes and verifies an archive without a cluster. */
import type { KeyRange } from '../../base/key-range.ts';
import { WrongKeyError } from '../../objectstore/encrypted.ts';
import { ObjectNotFoundError, type ObjectStore, readWhole } from '../../objectstore/object-store.ts';
import { isFileProblem } from '../errors.ts';
import { inPhase, type RunOptions } from '../events.ts';
import { readRangeFile } from '../reader.ts';
import { readBaseFiles } from './base.ts';
import { CorruptArchiveError, decodeManifest, type Hole, keyRangeOf, type LogPart, type Manifest } from './manifest.ts';
import { restorableSpans, type TimeSpan } from './points.ts';
import { ArchiveReader, listManifests, MANIFEST_BYTES_MAX, manifestName, readJson, readObject } from './reader.ts';
import { type ArchiveLocation, storeOf } from './run.ts';

export interface ArchiveStatus {
  readonly clusterId: string;
  readonly range: KeyRange;
  readonly stream: string;
  /** The times that can be restored, oldest first. */
  readonly restorable: readonly TimeSpan[];
  readonly holes: readonly Hole[];
  readonly bases: readonly { readonly finishedMs: number; readonly entries: number; readonly bytes: number }[];
  readonly isStopped: boolean;
}

export interface ArchiveProblem {
  readonly object: string;
  readonly message: string;
  /** The times that cannot be restored because of it. `untilMs` is exclusive, and Infinity if no later base exists. */
  readonly lost: TimeSpan | undefined;
}

export interface ArchiveVerification extends ArchiveStatus {
  readonly objects: number;
  readonly problems: readonly ArchiveProblem[];
}

const statusOf = (manifest: Manifest): ArchiveStatus => ({
  clusterId: manifest.clusterId,
  range: keyRangeOf(manifest.range),
  stream: manifest.stream,
  restorable: restorableSpans(manifest),
  holes: manifest.holes,
  bases: manifest.bases.map(({ endMs, entries, fileBytes }) => ({ finishedMs: endMs, entries, bytes: fileBytes })),
  isStopped: manifest.isStopped,
});

export const archiveStatus = async (location: ArchiveLocation): Promise<ArchiveStatus> =>
  statusOf((await ArchiveReader.open(await storeOf(location))).manifest);

const firstOf = (times: readonly (number | null)[]): number => times.find((ms) => ms !== null) ?? Infinity;

/** Reads every object that the newest manifest needs. */
export async function verifyArchive(location: ArchiveLocation, options: RunOptions = {}): Promise<ArchiveVerification> {
  const { store, manifest } = await ArchiveReader.open(await storeOf(location));
  const { bases, metadata } = manifest;
  const oldestMs = restorableSpans(manifest)[0]?.fromMs ?? Infinity;
  const problems: ArchiveProblem[] = [];
  let objects = 0;
  await inPhase('verify', options, async (report) => {
    const check = async <T>(
      object: string,
      read: () => Promise<T>,
      fromMs: number,
      untilMs: number,
    ): Promise<T | undefined> => {
      await report({ entries: ++objects });
      try {
        return await read();
      } catch (error) {
        if (!isFileProblem(error) && !(error instanceof WrongKeyError)) {
          throw error;
        }
        const lost = { fromMs: Math.max(fromMs, oldestMs), untilMs };
        problems.push({ object, message: error.message, lost: lost.fromMs < lost.untilMs ? lost : undefined });
        return undefined;
      }
    };
    for (const number of await listManifests(store)) {
      const name = manifestName(number);
      const isLater = number > manifest.number;
      await check(
        name,
        () => checkManifest(store, name),
        isLater ? (manifest.newest?.untilMs ?? 0) + 1 : Infinity,
        Infinity,
      );
    }
    for (const [i, base] of bases.entries()) {
      const span = [
        base.firstPointMs ?? Infinity,
        firstOf(bases.slice(i + 1).map(({ firstPointMs }) => firstPointMs)),
      ] as const;
      for (const file of (await check(base.name, () => readBaseFiles(store, base), ...span)) ?? []) {
        await check(file.file, () => drain(readRangeFile(store, file)), ...span);
      }
    }
    // The users of every restore come from the newest version.
    for (const [i, ref] of metadata.entries()) {
      const next = metadata[i + 1];
      await check(
        ref.name,
        () => readObject(store, ref),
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
        isIndex ? readJson<LogPart[]>(store, part) : readObject(store, part).then(() => []),
      );
      const laterMs = firstOf([...top.slice(i + 1).map(({ firstPointMs }) => firstPointMs), lastMs]);
      for (const [j, segment] of (segments ?? []).entries()) {
        await checkPart(segments ?? [], j, laterMs, () => readObject(store, segment));
      }
    }
  });
  return { ...statusOf(manifest), objects, problems };
}

async function drain(blocks: AsyncIterable<unknown>): Promise<void> {
  const iterator = blocks[Symbol.asyncIterator]();
  while ((await iterator.next()).done !== true);
}

async function checkManifest(store: ObjectStore, name: string): Promise<void> {
  try {
    const bytes = await readWhole(store.read(name), MANIFEST_BYTES_MAX);
    if (bytes === undefined || decodeManifest(bytes, store.describe(name)) === undefined) {
      throw new CorruptArchiveError(store.describe(name), 'corrupt');
    }
  } catch (error) {
    // A running writer removes old manifests.
    if (!(error instanceof ObjectNotFoundError)) {
      throw error;
    }
  }
}
