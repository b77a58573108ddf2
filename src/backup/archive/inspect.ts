/** Describes and verifies an archive without a cluster. */
import type { KeyRange } from '../../base/key-range.ts';
import { WrongKeyError } from '../../objectstore/encrypted.ts';
import { ObjectNotFoundError } from '../../objectstore/object-store.ts';
import { isFileProblem } from '../errors.ts';
import { inPhase, type RunOptions } from '../events.ts';
import { readRangeFile } from '../reader.ts';
import { type Damage, findDamage, type IntactSpan, intactSpans, presenceProbes, type Probes } from './damage.ts';
import { listManifests, manifestName, RECENT_MANIFESTS } from './manifest-names.ts';
import { type Hole, keyRangeOf } from './manifest.ts';
import { restorableSpans, type TimeSpan, withoutTimes } from './points.ts';
import { ArchiveReader, isDamage, readManifest, readObject } from './reader.ts';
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
  /** The times in which keys changed but no restore point was made. Both ends are exclusive. */
  readonly gaps: readonly TimeSpan[];
  readonly problems: readonly ArchiveProblem[];
}

export interface ArchiveProblem {
  readonly object: string;
  readonly message: string;
  /** The times that cannot be restored because of it. `untilMs` is exclusive, and Infinity if no later base exists. */
  readonly lost: TimeSpan | undefined;
}

export interface ArchiveVerification extends ArchiveStatus {
  readonly objects: number;
}

/** @param reading probes that read the content. What only they find is lost, because a restore chooses its manifest without them. */
async function inspect(archive: ArchiveReader, reading?: Probes): Promise<ArchiveStatus> {
  const { store, manifest, corruptManifests } = archive;
  const { gaps = [] } = manifest;
  const probes = {
    ...(await presenceProbes(store)),
    isDamage: (error: unknown): error is Error => isDamage(error) || reading?.isDamage(error) === true,
  };
  const absent = await findDamage(archive, probes);
  const unreadable = corruptManifests.map(
    (object): Damage => ({
      object,
      message: `${store.describe(object)} is corrupt, or encrypted with another key`,
      fromMs: (manifest.newest?.untilMs ?? 0) + 1,
      untilMs: Infinity,
    }),
  );
  const oldestMs = restorableSpans(manifest)[0]?.fromMs ?? Infinity;
  const present = await intactSpans(archive, absent, probes);
  const damage = new Map(absent.map((one) => [one.object, one]));
  const intact: IntactSpan[] = [];
  for (const source of new Set([archive, ...present.map((span) => span.archive)])) {
    const corrupt = reading === undefined ? [] : await findDamage(source, reading);
    corrupt.filter(({ object }) => !damage.has(object)).forEach((one) => damage.set(one.object, one));
    const spans = withoutTimes(
      present.filter((span) => span.archive === source),
      corrupt.filter(({ fromMs, untilMs }) => fromMs < untilMs),
    );
    intact.push(...spans.map((span) => ({ ...span, archive: source })));
  }
  const rescued = intact
    .filter((span) => span.archive !== archive)
    .map(({ fromMs, untilMs }) => ({ fromMs, untilMs: untilMs + 1 }));
  return {
    clusterId: manifest.clusterId,
    range: keyRangeOf(manifest.range),
    stream: manifest.stream,
    restorable: withoutTimes(
      intact.map(({ fromMs, untilMs }) => ({ fromMs, untilMs })),
      gaps.map(({ fromMs, untilMs }) => ({ fromMs: fromMs + 1, untilMs })),
    ),
    holes: manifest.holes,
    gaps,
    bases: manifest.bases.map(({ endMs, entries, fileBytes }) => ({ finishedMs: endMs, entries, bytes: fileBytes })),
    isStopped: manifest.isStopped,
    problems: [...unreadable, ...damage.values()].map(({ object, message, untilMs, ...times }) => {
      const fromMs =
        withoutTimes([{ fromMs: Math.max(times.fromMs, oldestMs), untilMs }], rescued)[0]?.fromMs ?? Infinity;
      return { object, message, lost: fromMs < untilMs ? { fromMs, untilMs } : undefined };
    }),
  };
}

/** Checks that the objects exist, and that the keys of an encrypted archive fit the start of each. */
export async function archiveStatus(location: ArchiveLocation): Promise<ArchiveStatus> {
  const archive = await ArchiveReader.open(await storeOf(location));
  const { store } = archive;
  const open = async (name: string): Promise<void> => {
    for await (const _ of store.read(name)) {
      break;
    }
  };
  const probes: Probes = { file: ({ file }) => open(file), object: ({ name }) => open(name), isDamage };
  return inspect(archive, 'reloadKeys' in store ? probes : undefined);
}

/** Reads every object that the newest manifest needs. */
export async function verifyArchive(location: ArchiveLocation, options: RunOptions = {}): Promise<ArchiveVerification> {
  const archive = await ArchiveReader.open(await storeOf(location));
  const { store, manifest } = archive;
  // Older manifests, which are tried after damage, name mostly the same objects.
  const reads = new Map<string, Promise<void>>();
  const once = (name: string, read: () => Promise<unknown>): Promise<void> => {
    const result = reads.get(name) ?? read().then(() => {});
    reads.set(name, result);
    return result;
  };
  return inPhase('verify', options, async (report) => {
    const recent = (await listManifests(store)).filter(
      (number) => number <= manifest.number && number > manifest.number - RECENT_MANIFESTS,
    );
    let objects = recent.length;
    const probes: Probes = {
      file: (file) => once(file.file, () => drain(readRangeFile(store, file))),
      object: (ref) => once(ref.name, () => readObject(store, ref)),
      isDamage: (error): error is Error => isFileProblem(error) || error instanceof WrongKeyError,
      onObject: () => report({ entries: ++objects }),
    };
    const problems: ArchiveProblem[] = [];
    for (const number of recent) {
      await readManifest(store, number).catch((error: unknown) => {
        if (!probes.isDamage(error)) {
          throw error;
        }
        // A running writer removes old manifests.
        if (!(error instanceof ObjectNotFoundError)) {
          problems.push({ object: manifestName(number), message: error.message, lost: undefined });
        }
      });
    }
    const status = await inspect(archive, probes);
    return { ...status, objects, problems: [...problems, ...status.problems] };
  });
}

async function drain(blocks: AsyncIterable<unknown>): Promise<void> {
  const iterator = blocks[Symbol.asyncIterator]();
  while ((await iterator.next()).done !== true);
}
