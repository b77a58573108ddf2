import { expect, test, vi } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { encodeDataValue } from '../../../src/codec/data-value.ts';
import { dataKey, userKeyOf } from '../../../src/engine/keyspace.ts';
import { NO_MAINTENANCE } from '../../../src/meta/maintenance.ts';
import type { Region } from '../../../src/meta/region.ts';
import { asRevision } from '../../../src/meta/revision.ts';
import { ExpiryQueue } from '../../../src/region/changes/expiry-queue.ts';
import { WatchedExpiry } from '../../../src/store/jobs/watched-expiry.ts';
import { sketchRegion, StoreHarness } from '../../support/store-harness.ts';

const CAPTURE = { openTs: 1n, keepsPrevious: false, retentionMs: 1, untilMs: 0 };
const REGION: Region = { ...sketchRegion({ id: 1 }), capture: CAPTURE };
const START_MS = 1_000_000;

/** Runs the job over values that expire after the given times. A removal deletes its values if `commits` says so. */
async function start(ttls: Record<string, number>, { bytesMax = 1e6, commits = (): boolean => true } = {}) {
  const s = await StoreHarness.open();
  s.own(REGION);
  s.ctx.cluster.observe({ timeMs: START_MS, featureLevel: 2 });
  const batch = s.engine.createBatch();
  for (const [key, ttlMs] of Object.entries(ttls)) {
    batch.put(dataKey(utf8(key)), encodeDataValue(utf8('v'), START_MS + ttlMs, asRevision(1n)));
  }
  await s.wait(s.engine.write(batch));
  const queue = new ExpiryQueue((key) => s.meta.regionOfKey(key), bytesMax);
  Object.assign(s.meta, { expiries: queue });
  const state = { isLeader: true };
  /** How late each value was removed. */
  const lateMs = new Map<string, number>();
  const job = new WatchedExpiry(s.ctx, {
    isLeader: () => state.isLeader,
    onExpired: (_, expired, done) => {
      if (!commits()) {
        done?.(false);
        return;
      }
      const removal = s.engine.createBatch();
      for (const { key, expireAtMs } of expired) {
        lateMs.set(fromUtf8(key), (s.ctx.cluster.nowMs() as number) - expireAtMs);
        removal.del(dataKey(key));
      }
      void s.engine.write(removal).then(() => done?.(true));
    },
  });
  queue.scan(REGION);
  job.start();
  const until = (ms: number) => s.run(() => (s.ctx.cluster.nowMs() as number) >= START_MS + ms);
  return { s, job, queue, state, lateMs, until };
}

test('values beyond the size of the queue are found again before they expire', async () => {
  const ttls = Object.fromEntries(Array.from({ length: 12 }, (_, i) => [`k${(i * 5) % 12}`, 10_000 * (i + 1)]));
  const { s, job, queue, lateMs, until } = await start(ttls, { bytesMax: 1_400 });
  const scans = vi.spyOn(s.ctx.engine, 'scan');
  await until(1_000);
  expect(queue.size).toBe(4);
  await s.run(() => lateMs.size === 12 && queue.size === 0);
  expect(Math.max(...lateMs.values())).toBeLessThanOrEqual(100);
  expect(scans.mock.calls.length).toBeLessThan(8);
  await s.wait(job.stop());
});

test('a watched range is read before the rest of its region, and only until the region has been read', async () => {
  const others = Object.fromEntries(Array.from({ length: 5_000 }, (_, i) => [`k${i}`, 900_000]));
  const { s, job, queue, lateMs, until } = await start({ ...others, watched: 1 }, { bytesMax: 1e7 });
  const scans = vi.spyOn(s.ctx.engine, 'scan');
  const range = { start: utf8('w'), end: utf8('x') };
  queue.noteWatched(REGION, range);
  queue.noteWatched(REGION, range);
  await until(5_000);
  expect([...lateMs.keys()]).toEqual(['watched']);
  const starts = scans.mock.calls.map(([options]) => fromUtf8(userKeyOf(options.range.start)).slice(0, 1));
  expect(starts).toEqual(['w', '', 'k', 'k', 'k', 'k']);
  queue.noteWatched(REGION, { start: utf8('a'), end: utf8('b') });
  expect(queue.watchedRanges).toEqual([]);
  await s.wait(job.stop());
});

test('the scan of a large region lets that of a small one go first, and then continues', async () => {
  const { s, job, queue, lateMs } = await start({ a: 1, y: 1 });
  const small: Region = { ...sketchRegion({ id: 2, start: 'z' }), capture: CAPTURE };
  s.meta.regions.set(small.id, small);
  const scan = s.ctx.engine.scan.bind(s.ctx.engine);
  const starts: string[] = [];
  // The large region seems to have 200 further pages.
  vi.spyOn(s.ctx.engine, 'scan').mockImplementation(async (options) => {
    if (starts.push(fromUtf8(userKeyOf(options.range.start)).slice(0, 1)) === 2) {
      queue.scan(small);
    }
    const filler = [dataKey(utf8(`k${1000 + starts.length}`)), encodeDataValue(utf8('v'), 0)] as const;
    return starts.length === 1 || starts.length > 200 || starts.at(-1) === 'z'
      ? scan({ ...options, limit: 1 })
      : { entries: [filler], more: true };
  });
  await s.run(() => lateMs.size === 2);
  expect(starts.indexOf('z')).toBe(128);
  await s.wait(job.stop());
});

test('a removal that fails is proposed again', async () => {
  let tries = 0;
  const { s, job, lateMs } = await start({ a: 1_000 }, { commits: () => ++tries > 2 });
  await s.run(() => lateMs.size === 1);
  expect(lateMs.get('a')).toBeLessThanOrEqual(300);
  await s.wait(job.stop());
});

test.each([5_000, 45_000])('a follower that becomes the leader after %i ms removes what has expired', async (ms) => {
  const { s, job, state, lateMs, until } = await start({ a: 1_000 });
  state.isLeader = false;
  await until(ms);
  expect(lateMs.size).toBe(0);
  state.isLeader = true;
  await s.run(() => lateMs.size === 1);
  expect(lateMs.get('a')).toBeLessThanOrEqual(ms - 1_000 + 300);
  await s.wait(job.stop());
});

test('a follower forgets an entry whose value was deleted by range', async () => {
  const { s, job, queue, state } = await start({});
  state.isLeader = false;
  queue.add({ key: utf8('gone'), expireAtMs: START_MS + 1 });
  await s.run(() => queue.size === 0 && queue.scans.size === 0);
  expect((s.ctx.cluster.nowMs() as number) - START_MS).toBeLessThan(31_000);
  await s.wait(job.stop());
});

test('a paused region keeps its expired values until it serves again', async () => {
  const { s, job, lateMs, until } = await start({ a: 1_000 });
  await until(500);
  s.meta.regions.set(REGION.id, { ...REGION, maintenance: { ...NO_MAINTENANCE, mode: 'paused' } });
  await until(5_000);
  expect(lateMs.size).toBe(0);
  s.meta.regions.set(REGION.id, REGION);
  await s.run(() => lateMs.size === 1);
  expect(lateMs.get('a')).toBeLessThanOrEqual(4_400);
  await s.wait(job.stop());
});

test('entries that stay in the queue do not hide those after them', () => {
  const queue = new ExpiryQueue(() => REGION);
  for (const [i, key] of ['e', 'd', 'c', 'b', 'a'].entries()) {
    queue.add({ key: utf8(key), expireAtMs: 10 * (i + 1) });
  }
  const next = () => queue.nextDue(40, 3).map(({ key }) => fromUtf8(key));
  expect([next(), next(), next()]).toEqual([['e', 'd', 'c'], ['b'], ['e', 'd', 'c']]);
});
