/** Deletes old manifests and unused objects. No other task waits for this, and it needs no write to succeed, so it can free full storage. */
import { utf8 } from '../../base/bytes.ts';
import { listAll, type ObjectStore } from '../../objectstore/object-store.ts';
import { readBaseFiles } from './base.ts';
import { type ArchiveJob, isTemporary } from './job.ts';
import { isKeptForCopies, isManifestKept, manifestName } from './manifest-names.ts';
import type { LogPart, Manifest, ObjectRef } from './manifest.ts';
import { ignoringDamage, isDamage, readJson, readManifest } from './reader.ts';
import { type ArchiveWriter, DATA, writerOf } from './writer.ts';

const COLLECT_MS_MAX = 3_600_000;
const TRASH_MS_MAX = 86_400_000;
const REMOVALS_IN_FLIGHT = 8;

async function reportFailure(job: ArchiveJob, error: unknown): Promise<void> {
  if (job.signal.aborted || !(isTemporary(error) || isDamage(error))) {
    throw error;
  }
  await job.onEvent({ type: 'retrying', error });
}

export async function removeOldManifests(writer: ArchiveWriter, signal?: AbortSignal): Promise<void> {
  let previousMs = 0;
  for (const [number, knownMs] of writer.knownManifests) {
    signal?.throwIfAborted();
    // A manifest that cannot be read is of no use to a copy, and must not stop the removal of others.
    const timeMs =
      knownMs ?? (await readManifest(writer.store, number).catch(() => undefined))?.manifest.newest?.untilMs ?? 0;
    const { committed } = writer;
    if (isManifestKept(number, committed) || isKeptForCopies(timeMs, previousMs, committed.newest?.untilMs ?? 0)) {
      writer.knownManifests.set(number, timeMs);
      previousMs = timeMs;
    } else {
      await writer.store.remove(manifestName(number));
      writer.knownManifests.delete(number);
    }
  }
}

export async function pruneManifests(job: ArchiveJob): Promise<never> {
  const { writer, settings, signal } = job;
  for (;;) {
    const { number } = writer.committed;
    await removeOldManifests(writer, signal).catch(async (error: unknown) => {
      await reportFailure(job, error);
      await job.sleep(settings.pollMs);
    });
    await job.until(() => writer.committed.number !== number, Infinity);
  }
}

/** Returns the objects that no manifest will name again. */
async function unusedObjects(writer: ArchiveWriter): Promise<string[]> {
  const { store, knownObjects } = writer;
  const names = [...(await listAll(store, DATA)).map(({ name }) => name), ...knownObjects];
  const { liveManifests, committed } = writer;
  const used = new Set(writer.inFlight);
  const use = <T extends ObjectRef>(pick: (manifest: Manifest) => readonly T[]): T[] =>
    liveManifests.flatMap(pick).filter(({ name }) => used.size < used.add(name).size);
  use(({ segments, metadata }): ObjectRef[] => [...segments, ...metadata]);
  for (const index of use(({ indexes }) => indexes)) {
    (await readJson<LogPart[]>(store, index)).forEach(({ name }) => used.add(name));
  }
  for (const base of use(({ bases }) => bases)) {
    (await readBaseFiles(store, base)).forEach(({ file }) => used.add(file));
    const first =
      base.firstManifest === undefined
        ? undefined
        : await readManifest(store, base.firstManifest).catch(ignoringDamage);
    first?.manifest.segments
      .filter(({ lastSequence }) => lastSequence >= base.firstSequence)
      .forEach(({ name }) => used.add(name));
  }
  // The listing must have been of this archive.
  await writer.requireArchive();
  used.forEach((name) => knownObjects.add(name));
  // The id of a successor is above the number of the last manifest.
  return [...new Set(names)].filter((name) => !used.has(name) && (writerOf(name) ?? Infinity) <= committed.number);
}

/** Without a readable list, the next collection finds the objects again. */
export const readTrash = async (store: ObjectStore, trash: ObjectRef): Promise<string[]> => [
  ...((await readJson<string[]>(store, trash).catch(ignoringDamage)) ?? []),
  trash.name,
];

/** Fails only if the store refuses a whole group of objects. The next collection finds the others that it has refused. */
export async function removeObjects(store: ObjectStore, names: readonly string[], signal?: AbortSignal): Promise<void> {
  const removable = names.filter((name) => writerOf(name) !== undefined);
  for (let at = 0; at < removable.length; at += REMOVALS_IN_FLIGHT) {
    signal?.throwIfAborted();
    const removals = removable.slice(at, at + REMOVALS_IN_FLIGHT).map((name) => store.remove(name));
    if ((await Promise.allSettled(removals)).every(({ status }) => status === 'rejected')) {
      await removals[0];
    }
  }
}

/**
 * Lists the unused objects as trash, and deletes the trash when it is due. A restore may still read an object that the newest manifest
 * no longer names, so the trash stays for a day, or for the retention if that is shorter.
 */
export async function collectGarbage(job: ArchiveJob): Promise<never> {
  const { writer, settings, signal } = job;
  const { store } = writer;
  /** The trash while its list is not stored, as when the storage is full. */
  let unstored: { readonly names: readonly string[]; readonly dueMs: number } | undefined;
  const collect = async (nowMs: number): Promise<void> => {
    const trash = writer.draft.trash ?? unstored;
    if (trash !== undefined) {
      if (nowMs < trash.dueMs) {
        return;
      }
      const names = 'names' in trash ? trash.names : await readTrash(store, trash);
      await writer.requireArchive();
      await removeObjects(store, names, signal);
      names.forEach((name) => writer.knownObjects.delete(name));
      writer.update({ trash: null });
      unstored = undefined;
    }
    const [names, dueMs] = [await unusedObjects(writer), nowMs + Math.min(settings.keepMs, TRASH_MS_MAX)];
    if (names.length > 0) {
      unstored = { names, dueMs };
      const use = (ref: ObjectRef): void => writer.update({ trash: { ...ref, dueMs } });
      await writer.put('trash', utf8(JSON.stringify(names)), use, (once) => once());
      unstored = undefined;
    }
  };
  for (;;) {
    await collect((await job.now()).ms).catch((error: unknown) => reportFailure(job, error));
    await job.sleep(Math.min(COLLECT_MS_MAX, settings.keepMs / 2));
  }
}
