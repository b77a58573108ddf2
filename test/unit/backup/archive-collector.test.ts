/** What the archive's collector deletes, and when. */
import { expect, test } from 'vitest';
import {
  collectGarbage,
  pruneManifests,
  removeObjects,
  removeOldManifests,
} from '../../../src/backup/archive/garbage.ts';
import type { ArchiveEvent, ArchiveJob } from '../../../src/backup/archive/job.ts';
import { manifestName } from '../../../src/backup/archive/manifest-names.ts';
import { firstManifest, type ObjectRef } from '../../../src/backup/archive/manifest.ts';
import { ArchiveWriter, DATA } from '../../../src/backup/archive/writer.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import { UnavailableError } from '../../../src/client/core/errors.ts';
import { drainMicrotasks } from '../../support/manual-clock.ts';
import { MemoryObjectStore } from '../../support/memory-object-store.ts';
import { numbered, stub } from '../../support/stubs.ts';

const HOUR_MS = 3_600_000;

async function archive(keepMs: number = 1_000) {
  const store = new MemoryObjectStore();
  const writer = await ArchiveWriter.takeOver(store, 7, () =>
    firstManifest({ clusterId: '1', featureLevel: 11, range: ['', ''], stream: 's' }),
  );
  const [events, sleeps]: [ArchiveEvent[], number[]] = [[], []];
  const add = async (content: unknown = []): Promise<ObjectRef> => {
    const refs: ObjectRef[] = [];
    await writer.put('log', utf8(JSON.stringify(content)), (ref) => refs.push(ref));
    return refs[0] as ObjectRef;
  };
  /** Runs one collection at each of these times. */
  const collect = async (...times: number[]): Promise<void> => {
    const end = new Error('the last collection has ended');
    const job = stub<ArchiveJob>({
      writer,
      settings: { keepMs },
      signal: new AbortController().signal,
      onEvent: (event: ArchiveEvent) => events.push(event),
      now: () => (times.length === 0 ? Promise.reject(end) : { ms: times.shift() }),
      sleep: (ms: number) => sleeps.push(ms),
    });
    await collectGarbage(job).catch((error: Error) => (error === end ? undefined : Promise.reject(error)));
  };
  const names = (): string[] => [...store.objects.keys()].filter((name) => name.startsWith(DATA));
  return { store, writer, events, sleeps, add, collect, names };
}

test('objects that are being uploaded stay, as do those of a successor and foreign ones', async () => {
  const { store, writer, add, collect, names } = await archive();
  await Promise.all(numbered(3, () => writer.write('base', utf8('part'))));
  ['data/2-9-1.log', 'data/notes.txt'].forEach((name) => store.objects.set(name, utf8('')));
  const kept = names();
  await Promise.all(numbered(17, () => add()));
  await collect(0, 1_000);
  expect(names()).toEqual(kept);
  expect(writer.draft.trash).toBeNull();
});

test('objects stay while the draft, the last manifest, an index or the first manifest of a base names them', async () => {
  const { store, writer, add, collect, names } = await archive();
  const early = await add();
  writer.update(
    stub({
      segments: [
        { ...early, lastSequence: 4 },
        { ...(await add()), lastSequence: 5 },
      ],
    }),
  );
  await writer.commit();
  const index = async (): Promise<ObjectRef> => add([await add(), await add()]);
  writer.update(
    stub({
      segments: [await add()],
      metadata: [await add(), await add()],
      indexes: [await index(), await index()],
      bases: [await add(), { ...(await add()), firstManifest: 2, firstSequence: 5 }],
    }),
  );
  await writer.commit();
  writer.update(stub({ segments: [await add()] }));
  const kept = names().filter((name) => name !== early.name);
  writer.knownObjects.clear();
  const reads: string[] = [];
  store.before = ({ type, name }) => void (type === 'read' && name.startsWith(DATA) && reads.push(name));
  await collect(0);
  expect(reads, 'each index and base is read once').toHaveLength(4);
  await collect(1_000);
  expect(names()).toEqual(kept);
  expect(writer.knownObjects).toEqual(new Set(kept));
});

test.each([
  [1_000, 1_000, 500],
  [48 * HOUR_MS, 24 * HOUR_MS, HOUR_MS],
])('with a retention of %i ms, trash stays for %i ms', async (keepMs, dueMs, periodMs) => {
  const { add, collect, names, sleeps } = await archive(keepMs);
  const { name } = await add();
  await collect(50, 49 + dueMs);
  expect(names()).toContain(name);
  await collect(50 + dueMs);
  expect([names(), sleeps]).toEqual([[], [periodMs, periodMs, periodMs]]);
});

test('full storage is freed, although the list of the trash cannot be stored', async () => {
  const { store, add, collect, names, events } = await archive();
  const { name } = await add();
  const removed: string[] = [];
  store.before = ({ type }) => (type === 'create' ? Promise.reject(new UnavailableError('full')) : undefined);
  store.after = (call) => void removed.push(call.name);
  await collect(0, 1_000, 2_000);
  expect([names(), removed, events]).toMatchObject([[], [name], [{ type: 'retrying' }]]);
});

test('a corrupt list of trash is replaced, a corrupt index stops the collection, and an unknown error ends the task', async () => {
  const { store, writer, add, collect, names, events } = await archive();
  await add();
  await collect(0);
  store.objects.set(writer.draft.trash?.name ?? '', utf8('?'));
  await collect(1_000, 2_000);
  expect(names()).toEqual([]);
  writer.update(stub({ indexes: [{ ...(await add([await add()])), sha256: '' }] }));
  await collect(3_000, 4_000);
  expect([names().length, events.length]).toEqual([2, 2]);
  store.before = () => Promise.reject(new Error('unknown'));
  await expect(collect(5_000)).rejects.toThrow('unknown');
});

test.each([[[]], [[0]]])('nothing is listed or deleted once the archive has disappeared (%#)', async (earlier) => {
  const { store, writer, add, collect, names } = await archive();
  await add();
  await collect(...earlier);
  const kept = names();
  store.objects.delete(manifestName(1));
  await collect(1_000, 2_000);
  expect([names(), writer.inFlight.size]).toEqual([kept, 0]);
});

test.each([
  [7, 7, false],
  [8, 9, true],
])('if %i of the second eight removals fail, %i objects stay', async (failures, count, isFailure) => {
  const all = numbered(17, (i) => `data/1-${i}.log`);
  const store = new MemoryObjectStore([...all, 'foreign'].map((name) => [name, utf8('')]));
  store.before = ({ name }) =>
    all.slice(8, 8 + failures).includes(name) ? Promise.reject(new Error('refused')) : undefined;
  await expect(removeObjects(store, all, AbortSignal.abort())).rejects.toThrow('aborted');
  expect(
    await removeObjects(store, ['foreign', ...all]).then(
      () => false,
      () => true,
    ),
  ).toBe(isFailure);
  expect(store.objects.size).toBe(count + 1);
});

test.each([true, false])(
  'old manifests are thinned out, apart from the first of each period (times known: %s)',
  async (isKnown) => {
    const { store, writer } = await archive();
    for (let number = 2; number <= 15; number++) {
      writer.update(stub({ newest: { untilMs: 2_000 * number } }));
      await writer.commit();
      writer.knownManifests.set(number, isKnown ? 2_000 * number : undefined);
    }
    await expect(removeOldManifests(writer, AbortSignal.abort())).rejects.toThrow('aborted');
    await removeOldManifests(writer);
    const kept = [4, 5, ...numbered(8, (i) => 8 + i)];
    expect([...store.objects.keys()]).toEqual(kept.map(manifestName));
    expect([...writer.knownManifests]).toEqual(kept.map((number) => [number, 2_000 * number]));
  },
);

test('the removal of manifests waits after a failure, and then for the next manifest', async () => {
  const { store, writer } = await archive();
  for (let i = 0; i < 8; i++) {
    await writer.commit();
  }
  store.before = ({ type }) => (type === 'remove' ? Promise.reject(new UnavailableError('down')) : undefined);
  const steps: unknown[] = [];
  const slowly = (step: string) => async (): Promise<void> => {
    steps.push(step);
    await drainMicrotasks();
    steps.push('done');
  };
  const until = async (isNew: () => boolean): Promise<never> => {
    steps.push(isNew());
    await writer.commit();
    steps.push(isNew());
    throw new Error('stopped');
  };
  const job = stub<ArchiveJob>({
    writer,
    until,
    settings: {},
    signal: new AbortController().signal,
    onEvent: slowly('report'),
    sleep: slowly('sleep'),
  });
  await expect(pruneManifests(job)).rejects.toThrow('stopped');
  expect(steps).toEqual(['report', 'done', 'sleep', 'done', false, true]);
});
