/** What regions record of their changes stays whole whatever becomes of the regions. */
import { describe, expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { storeId } from '../../src/base/ids.ts';
import { LAST_TS, type Closing } from '../../src/codec/change-record.ts';
import { historyRange } from '../../src/engine/keyspace.ts';
import type { Engine } from '../../src/env/engine.ts';
import type { HistoryPart } from '../../src/meta/capture.ts';
import type { Region } from '../../src/meta/region.ts';
import { openPart } from '../../src/region/changes/boundary.ts';
import { forgottenUpTo, listParts, openings } from '../../src/storage/history.ts';
import { readHistory } from '../../src/region/changes/read.ts';
import { scenario, type Scenario } from './support/scenario.ts';

const WISH = { keepsPrevious: false, retentionMs: 60_000, untilMs: 0 };

async function record(s: Scenario, region: Region): Promise<HistoryPart> {
  await s.cluster.mustAdmin(region.id, () => ({ type: 'capture', wish: WISH }));
  await s.cluster.until('every replica records', () =>
    s.memberStores(region).every((store) => s.record(store, region)?.region.capture !== undefined),
  );
  return openPart(s.record(1, region)?.region as Region) as HistoryPart;
}

/** Everything a part holds on a store, and how it ends. */
async function read(
  s: Scenario,
  store: number,
  part: HistoryPart,
): Promise<{ readonly changes: readonly string[]; readonly closing: Closing | undefined }> {
  const { engine } = s.cluster.machine(store);
  const page = await s.cluster.run(
    readHistory(engine as never, { changesOf: () => [], newestTs: LAST_TS }, part, { ts: part.openTs, number: 0 }),
  );
  if (page.type !== 'page') {
    throw new Error(`the part was forgotten on store ${store}`);
  }
  const changes = page.changes.map(({ change }) =>
    change.type === 'delete-range'
      ? 'range'
      : `${Buffer.from(change.key)}${change.type === 'put' ? `=${Buffer.from(change.value)}` : ' gone'}`,
  );
  return { changes, closing: page.closing };
}

const everywhere = async (s: Scenario, part: HistoryPart): Promise<readonly string[]> => {
  const [first, ...others] = await Promise.all(s.stores().map((store) => read(s, store, part)));
  for (const other of others) {
    expect(other).toEqual(first);
  }
  return first?.changes ?? [];
};

describe('the history of a region', () => {
  scenario('is the same on every replica, and costs nothing before somebody wants it', {}, async (s) => {
    const { left } = await s.twoRegions();
    await s.put('b', 'before');
    const part = await record(s, left);
    await s.put('b', 'one');
    await s.put('c', 'two');
    await s.cluster.mustDelete('c');
    await s.cluster.mustDelete('never there');
    await s.cluster.settle();
    expect(await everywhere(s, part)).toEqual(['b=one', 'c=two', 'c gone']);
    s.expectRow('c', undefined);
  });

  scenario('goes on in parts that name each other through a split and a merge', {}, async (s) => {
    const { left } = await s.twoRegions();
    const whole = await record(s, left);
    await s.put('b', '1');
    const [low, high] = await s.cluster.mustSplit('c');
    await s.put('b', '2');
    await s.put('d', '3');
    await s.cluster.settle();
    const { changes, closing } = await read(s, 2, whole);
    expect(changes).toEqual(['b=1']);
    expect(closing?.children.map(({ start }) => Buffer.from(start).toString())).toEqual(['', 'c']);
    await s.mergeAway(s.region(low), s.region(high));
    await s.put('b', '4');
    await s.cluster.settle();
    const [first, second] = (closing as Closing).children as readonly [HistoryPart, HistoryPart];
    expect(await everywhere(s, first)).toEqual(['b=2']);
    expect(await everywhere(s, second)).toEqual(['d=3']);
    const end = await read(s, 1, first);
    expect(end.closing?.parents).toEqual((await read(s, 1, second)).closing?.parents);
    expect(end.closing?.parents).toHaveLength(2);
    expect(await everywhere(s, end.closing?.children[0] as HistoryPart)).toEqual(['b=4']);
  });

  scenario('comes with the snapshot of a new replica and goes with an old one', { stores: 4 }, async (s) => {
    const { left } = await s.twoRegions();
    const part = await record(s, left);
    await s.put('b', 'kept');
    await s.addVoter(left, 4);
    await s.cluster.settle();
    expect((await read(s, 4, part)).changes).toEqual(['b=kept']);
    await s.remove(left, 2);
    const { engine } = s.cluster.machine(2);
    await s.cluster.until('the old replica has cleaned up', () => openings.read(engine as never, part) === undefined);
    expect(await s.cluster.run(listParts(engine as never, s.region(left).range))).toEqual([]);
  });

  scenario('survives a restart of all stores', {}, async (s) => {
    const { left } = await s.twoRegions();
    const part = await record(s, left);
    await s.put('b', 'one');
    await s.restart(...s.stores());
    await s.put('b', 'two');
    await s.cluster.settle();
    expect(await everywhere(s, part)).toEqual(['b=one', 'b=two']);
  });

  scenario('is shortened between commits, never within one', { config: { maintenanceTickMs: 100 } }, async (s) => {
    const { left } = await s.twoRegions();
    const wish = { ...WISH, retentionMs: 400 };
    const [region] = await s.cluster.mustAdmin(left.id, () => ({ type: 'capture', wish }));
    const part = openPart(region as Region) as HistoryPart;
    const ops = ['b', 'c', 'd'].map(
      (key) => ({ type: 'put', key: utf8(key), value: utf8('1'), expireAtMs: 0 }) as const,
    );
    expect((await s.cluster.run(s.cluster.writeOnce(ops, 'b'))).type).toBe('ok');
    const { engine } = s.cluster.machine(1);
    await s.cluster.until('the commit is forgotten', () => forgottenUpTo.read(engine as never, part) !== undefined);
    await s.cluster.advance(1_000);
    const ts = forgottenUpTo.read(engine as never, part) as bigint;
    const tail = { changesOf: () => [], newestTs: LAST_TS };
    const behind = (number: number, of: bigint = ts) =>
      s.cluster.run(readHistory(engine as never, tail, part, { ts: of, number }));
    // Whoever had read the first change of the commit gets the others.
    expect(await behind(0)).toMatchObject({ type: 'page', changes: [{ number: 1 }, { number: 2 }] });
    expect(await behind(2 ** 32 - 1)).toMatchObject({ type: 'page', changes: [] });
    expect(await behind(0, ts - 1n)).toEqual({ type: 'forgotten', upToTs: ts });
  });

  scenario('has no later change up to what readers were told, whoever leads then', {}, async (s) => {
    const { cluster } = s;
    const { left } = await s.twoRegions();
    const tellTs = () => cluster.store(cluster.leaderStore(left.id) as number).historyTail(left.id)?.newestTs as bigint;
    const part = await record(s, left);
    const firstTs = tellTs();
    await cluster.advance(20_000);
    // Whoever watches a quiet region hears that time goes on.
    await cluster.mustAdmin(left.id, () => ({ type: 'capture', wish: WISH }));
    const told = tellTs();
    expect(told - firstTs).toBeGreaterThan(15_000n << 18n);
    // No store hears the time any more.
    for (const store of s.stores()) {
      cluster.pdDeaf.add(storeId(store));
    }
    await s.restart(...s.stores());
    await expect(s.put('b', 'late')).rejects.toThrow('does not know the cluster time');
    cluster.pdDeaf.clear();
    await cluster.advance(2_000);
    await s.put('b', 'late');
    await cluster.settle();
    const { engine } = cluster.machine(1);
    const tail = { changesOf: () => [], newestTs: LAST_TS };
    expect(
      await cluster.run(readHistory(engine as never, tail, part, { ts: told, number: 2 ** 32 - 1 })),
    ).toMatchObject({
      changes: [{ change: { value: utf8('late') } }],
    });
  });

  scenario('wakes those who wait for changes when the region is merged away', {}, async (s) => {
    const { left, right } = await s.twoRegions();
    await record(s, left);
    await s.cluster.settle();
    const woken = new Set<number>();
    for (const store of s.stores()) {
      const wait = (): void => {
        woken.delete(store);
        if (s.record(store, left)?.state === 'tombstone') {
          woken.add(store);
        } else {
          s.cluster.store(store).awaitChange(left.id, wait);
        }
      };
      wait();
    }
    await s.mergeAway(left, right);
    await s.cluster.until('all have heard of it', () => woken.size === s.stores().length, 5_000);
  });
});

scenario(
  'a change that holds two of the largest values travels with a snapshot',
  { stores: 4, seedsMax: 1, config: { entrySizeMaxBytes: 300_000, snapshotChunkBytes: 4_096 } },
  async (s) => {
    const { left } = await s.twoRegions();
    await s.cluster.mustAdmin(left.id, () => ({ type: 'capture', wish: { ...WISH, keepsPrevious: true } }));
    await s.put('b', 'x'.repeat(299_999));
    await s.put('b', 'y'.repeat(299_999));
    await s.addLearner(left, 4);
    await s.cluster.until('the new replica has its data', () => s.status(4, left)?.state === 'normal', 10_000);
  },
);

scenario(
  'what was forgotten leaves the disk although the store died before it was deleted',
  { seedsMax: 2, config: { maintenanceTickMs: 100, cleanBatchKeys: 1 } },
  async (s) => {
    const { cluster } = s;
    const { left } = await s.twoRegions();
    const wish = { ...WISH, retentionMs: 2_000 };
    const [region] = await cluster.mustAdmin(left.id, () => ({ type: 'capture', wish }));
    const part = openPart(region as Region) as HistoryPart;
    for (let i = 0; i < 10; i++) {
      await s.put('b', String(i));
    }
    await cluster.mustSplit('c');
    const engineOf = (store: number) => cluster.machine(store).engine as Engine;
    const records = async (store: number): Promise<number> =>
      (await cluster.run(engineOf(store).scan({ range: historyRange(left.range), limit: 100 }))).entries.length;
    await cluster.until('the parent is dropped', () => openings.read(engineOf(2), part) === undefined);
    cluster.crash(2, 'power-loss');
    cluster.reboot(2);
    await cluster.advance(5_000);
    // Only the openings of the two children are to stay.
    expect([await records(1), (await records(2)) > 2]).toEqual([2, true]);
    await cluster.advance(30_000);
    expect(await records(2)).toBe(2);
  },
);

scenario(
  'a leader whose apply stands still proposes to forget only once',
  { seedsMax: 2, config: { maintenanceTickMs: 100, consistencyCheckMs: 0 } },
  async (s) => {
    const { cluster } = s;
    const { left } = await s.twoRegions();
    await cluster.mustAdmin(left.id, () => ({ type: 'capture', wish: { ...WISH, retentionMs: 400 } }));
    cluster.failpoints.set('apply::before-drop-history', { type: 'pause' });
    await s.put('b', 'old');
    await cluster.advance(10_000);
    const { lastIndex = 0, appliedIndex = 0 } = s.status(cluster.leaderStore(left.id) as number, left) ?? {};
    expect(lastIndex - appliedIndex).toBe(1);
    cluster.failpoints.clear();
  },
);
