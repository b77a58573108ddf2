/** A region records only the ranges that are watched, and never lets a watch pass over a change that it did not record. */
import { expect } from 'vitest';
import { fromUtf8, prefixEnd, utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import type { HistoryAccess } from '../../src/changestream/history.ts';
import { RawWatch, type WatchStart } from '../../src/changestream/watch.ts';
import { nextOf } from '../support/raw-watch.ts';
import { scenario, type Scenario } from './support/scenario.ts';
import { accessOf } from './support/watching.ts';

const TERMS = { keepsPrevious: false, retentionMs: 600_000, forMs: 0 };
const prefix = (text: string) => ({ start: utf8(text), end: prefixEnd(utf8(text)) });

function watchers(s: Scenario) {
  const access = accessOf(s, 0, TERMS.retentionMs);
  const watch = async (text: string, start: WatchStart = { type: 'now' }) => {
    const made = new RawWatch({ access, range: prefix(text), start, keepsPrevious: false, signal: undefined });
    await s.cluster.run(made.ready);
    return made;
  };
  const nextKey = async (one: RawWatch) => fromUtf8((await s.cluster.run(nextOf(one)))?.change.key as Uint8Array);
  return { access, watch, nextKey };
}

/** The size of the changes that the region of a watched prefix holds, and the timestamp of its newest commit. */
async function standing(s: Scenario, access: HistoryAccess, text: string) {
  const range = prefix(text);
  const { ts } = await s.cluster.run(access.capture(range.start, { ...TERMS, range }));
  const { parts } = await s.cluster.run(access.parts(range.start, range));
  return { ts, bytes: parts.reduce((sum, { bytes }) => sum + bytes, 0) };
}

scenario('writes between watched prefixes are not recorded, also after a split, a merge and a crash', {}, async (s) => {
  const { access, watch, nextKey } = watchers(s);
  const watches = [await watch('b/'), await watch('x/')];
  const [low, high] = await s.cluster.mustSplit('m');
  await s.put('c/1', 'other');
  await s.mergeAway(s.region(low), s.region(high));
  const positions = watches.map((one) => one.moment.encode());
  watches.forEach((one) => one.close());
  s.stores().forEach((store) => s.cluster.crash(store, 'power-loss'));
  s.stores().forEach((store) => s.cluster.reboot(store));
  await s.put('n/1', 'other');
  expect((await standing(s, access, 'x/')).bytes).toBe(0);

  await s.put('b/1', 'watched');
  await s.put('x/1', 'watched');
  for (const [i, text] of ['b/', 'x/'].entries()) {
    const resumed = await watch(text, { type: 'position', position: positions[i] as string });
    expect(await nextKey(resumed)).toBe(`${text}1`);
    resumed.close();
  }
});

scenario('a range that is added later starts in the past only if it had no change', {}, async (s) => {
  const { access, watch, nextKey } = watchers(s);
  const { ts } = await standing(s, access, 'b/');
  await s.put('c/1', 'not recorded');
  await expect(watch('c/', { type: 'time', ts })).rejects.toMatchObject({ code: 'Gap' });
  const quiet = await watch('d/', { type: 'time', ts });
  await s.put('d/1', 'recorded');
  expect(await nextKey(quiet)).toBe('d/1');
  quiet.close();
});

scenario('a client that names no range gets all keys from then on, and none of the past', {}, async (s) => {
  const { access } = watchers(s);
  const before = await standing(s, access, 'b/');
  await s.put('c/1', 'not recorded');
  const { part, ts } = await s.cluster.run(access.capture(utf8('c/'), TERMS));
  await s.put('z/1', 'recorded');
  const read = (afterTs: bigint) =>
    s.cluster.run(access.page(part, { ts: afterTs, number: 2 ** 32 - 1 }, 0, { range: FULL_RANGE }));
  expect(await read(before.ts)).toEqual({ type: 'forgotten' });
  expect(await read(ts)).toMatchObject({ changes: [{ key: utf8('z/1') }] });
});

scenario('hundreds of ranges are all inherited by the parts of a split', { seedsMax: 1 }, async (s) => {
  const { access } = watchers(s);
  const ranges = Array.from({ length: 300 }, (_, i) => prefix(`t/${i}/`));
  await s.cluster.run(Promise.all(ranges.map((range) => access.capture(range.start, { ...TERMS, range }))));
  await s.cluster.mustSplit('t/1');
  const listed = await s.cluster.run(Promise.all(ranges.map((range) => access.parts(range.start, range))));
  const open = listed.map(({ parts }) => parts.find(({ endTs }) => endTs === undefined));
  expect(open.filter((part) => part !== undefined && part.forgottenTs === undefined)).toHaveLength(ranges.length);
});

scenario('the summary is still exact after ranges were added and all stores crashed', {}, async (s) => {
  const { access, watch, nextKey } = watchers(s);
  const { ts } = await standing(s, access, 'b/');
  await standing(s, access, 'e/');
  await s.put('c/1', 'not recorded');
  await standing(s, access, 'f/');
  s.stores().forEach((store) => s.cluster.crash(store, 'power-loss'));
  s.stores().forEach((store) => s.cluster.reboot(store));
  await expect(watch('c/', { type: 'time', ts })).rejects.toMatchObject({ code: 'Gap' });
  const quiet = await watch('d/', { type: 'time', ts });
  await s.put('d/1', 'recorded');
  expect(await nextKey(quiet)).toBe('d/1');
  quiet.close();
});
