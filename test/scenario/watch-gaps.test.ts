/** A watch that was stopped for longer than the retention has a gap only if one of its own keys has changed. */
import { expect } from 'vitest';
import { fromUtf8, prefixEnd, utf8 } from '../../src/base/bytes.ts';
import type { HistoryAccess } from '../../src/changestream/history.ts';
import { partitionReader } from '../../src/changestream/partitions.ts';
import type { PartitionStart } from '../../src/changestream/source.ts';
import { RawWatch, type WatchStart } from '../../src/changestream/watch.ts';
import { nextOf } from '../support/raw-watch.ts';
import { scenario, type Scenario } from './support/scenario.ts';
import { accessOf, RETENTION_MS } from './support/watching.ts';

const OPTIONS = { config: { maintenanceTickMs: 100 } };
const WATCHED = { start: utf8('c/'), end: prefixEnd(utf8('c/')) };

const watchOf = (access: HistoryAccess, start: WatchStart): RawWatch =>
  new RawWatch({ access, range: WATCHED, start, keepsPrevious: false, signal: undefined });

/** Returns the position of the only change that a watcher sees before it stops. */
async function positionAfterOneChange(s: Scenario, access: HistoryAccess): Promise<string> {
  const watch = watchOf(access, { type: 'now' });
  await s.cluster.run(watch.ready);
  await s.put('c/1', 'seen');
  await s.cluster.run(nextOf(watch));
  watch.close();
  return watch.moment.encode();
}

/** Writes other keys of the region for several retention periods. */
async function keepBusy(s: Scenario): Promise<void> {
  for (let i = 0; i < 6; i++) {
    await s.put(`${i % 2 === 0 ? 'b' : 'd'}/${i}`, 'other');
    await s.cluster.advance(RETENTION_MS);
  }
}

/** Resumes, writes `c/new`, and returns the first key that arrives, or the code of the error. */
async function firstAfter(s: Scenario, access: HistoryAccess, position: string): Promise<string> {
  const watch = watchOf(access, { type: 'position', position });
  const first = watch.ready
    .then(() => nextOf(watch))
    .then(
      (next) => fromUtf8(next?.change.key as Uint8Array),
      (error: { code: string }) => error.code,
    );
  await s.cluster.run(watch.ready);
  await s.put('c/new', 'new');
  const found = await s.cluster.run(first);
  watch.close();
  return found;
}

const isRecorded = (s: Scenario): boolean =>
  s.stores().some((store) => s.cluster.store(store).regionOfKey(WATCHED.start)?.capture !== undefined);

scenario('a quiet prefix resumes after the history of its busy region was cut', OPTIONS, async (s) => {
  const access = accessOf(s, 0);
  const position = await positionAfterOneChange(s, access);
  await keepBusy(s);
  expect(await firstAfter(s, access, position)).toBe('c/new');
});

scenario('a quiet prefix resumes after splits, a merge and the end of the recording', OPTIONS, async (s) => {
  const position = await positionAfterOneChange(s, accessOf(s, 1_000));
  await s.cluster.mustSplit('c/5');
  await keepBusy(s);
  await s.cluster.until('the recording ends', () => !isRecorded(s));
  const [low, high] = await s.cluster.mustSplit('c');
  await keepBusy(s);
  await s.mergeAway(s.region(low), s.region(high));
  await keepBusy(s);
  expect(await firstAfter(s, accessOf(s, 0), position)).toBe('c/new');
});

const restartAll = (s: Scenario): void => {
  s.stores().forEach((store) => s.cluster.crash(store, 'power-loss'));
  s.stores().forEach((store) => s.cluster.reboot(store));
};

for (const [written, expected] of [
  ['b/late', 'c/new'],
  ['c/late', 'Gap'],
] as const) {
  scenario(
    `after a crash of all stores, an unrecorded write of ${written} leads to ${expected}`,
    OPTIONS,
    async (s) => {
      const position = await positionAfterOneChange(s, accessOf(s, 1_000));
      await s.cluster.until('the recording ends', () => !isRecorded(s));
      await s.put(written, 'unrecorded');
      await keepBusy(s);
      restartAll(s);
      await keepBusy(s);
      expect(await firstAfter(s, accessOf(s, 0), position)).toBe(expected);
    },
  );
}

scenario(
  'a quiet prefix resumes under a leader that got the region in a snapshot',
  { ...OPTIONS, stores: 4 },
  async (s) => {
    const { left } = await s.twoRegions();
    const position = await positionAfterOneChange(s, accessOf(s, 1_000));
    await s.cluster.until('the recording ends', () => !isRecorded(s));
    await keepBusy(s);
    await s.addVoter(left, 4);
    await s.lead(left, 4);
    expect(await firstAfter(s, accessOf(s, 0), position)).toBe('c/new');
  },
);

for (const [written, skipsNothing] of [
  ['b/1', true],
  ['c/1', false],
] as const) {
  scenario(`a group may pass a dropped partition with a write of ${written}: ${skipsNothing}`, OPTIONS, async (s) => {
    const reader = partitionReader(accessOf(s, 0));
    const stream = { name: 'quiet', range: WATCHED, values: 'new', retentionMs: RETENTION_MS } as const;
    const [{ partition, after }] = (await s.cluster.run(reader.roots(stream, { type: 'now' }))) as [PartitionStart];
    await s.put(written, 'dropped');
    await s.cluster.mustSplit('c/5');
    await keepBusy(s);
    expect(await s.cluster.run(reader.read(stream, partition, after, { waitMs: 0 }))).toEqual({ type: 'gap' });
    const roots = (await s.cluster.run(reader.roots(stream, { type: 'earliest' }))) as PartitionStart[];
    expect(await s.cluster.run(reader.skipsNothing(stream, partition, after, roots))).toBe(skipsNothing);
  });
}

scenario('a key that came and went while nothing was recorded is a gap', OPTIONS, async (s) => {
  const position = await positionAfterOneChange(s, accessOf(s, 1_000));
  await s.cluster.until('the recording ends', () => !isRecorded(s));
  await s.put('c/2', 'lost');
  await s.cluster.mustDelete('c/2');
  s.expectRow('c/2', undefined);
  expect(await firstAfter(s, accessOf(s, 0), position)).toBe('Gap');
});

scenario('a change that was written before the cluster went down outlasts the downtime', OPTIONS, async (s) => {
  const wish = { keepsPrevious: false, retentionMs: 30_000, untilMs: 1 };
  const access = accessOf(s, 1_000);
  const position = await positionAfterOneChange(s, access);
  await s.cluster.mustAdmin(s.region(1).id, () => ({ type: 'capture', wish }));
  await s.put('c/2', 'unread');
  s.stores().forEach((store) => s.cluster.crash(store, 'power-loss'));
  await s.cluster.advance(3_600_000);
  s.stores().forEach((store) => s.cluster.reboot(store));
  await s.cluster.advance(15_000);
  expect(await firstAfter(s, access, position)).toBe('c/2');
});

scenario(
  'a partition of a quiet stream is read past the changes of other keys, which are not sent',
  OPTIONS,
  async (s) => {
    const access = accessOf(s, 0);
    const sent: string[] = [];
    const reader = partitionReader({
      ...access,
      page: async (...args) => {
        const page = await access.page(...args);
        sent.push(...(page.type === 'changes' ? page.changes.map(({ key }) => fromUtf8(key)) : []));
        return page;
      },
    });
    const stream = { name: 'quiet', range: WATCHED, values: 'new', retentionMs: RETENTION_MS } as const;
    const [{ partition, after }] = (await s.cluster.run(reader.roots(stream, { type: 'now' }))) as [PartitionStart];
    await keepBusy(s);
    await s.put('c/1', 'wanted');
    await s.put('d/1', 'other');
    const page = await s.cluster.run(reader.read(stream, partition, after, { waitMs: 0 }));
    expect(page).toMatchObject({ type: 'changes', changes: [{ key: utf8('c/1') }] });
    expect(sent).toEqual(['c/1']);
  },
);
