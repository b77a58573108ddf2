/** A write wakes only the readers of its keys. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { EMPTY_BYTES, keyAfter, prefixEnd, utf8 } from '../../../src/base/bytes.ts';
import { regionId } from '../../../src/base/ids.ts';
import { type KeyRange, rangeContains } from '../../../src/base/key-range.ts';
import type { Change } from '../../../src/codec/change-record.ts';
import { Feeds, type Wakeup } from '../../../src/region/changes/feeds.ts';
import { RangeIndex } from '../../../src/region/changes/range-index.ts';

const REGION = regionId(1);
const prefix = (text: string): KeyRange => ({ start: utf8(text), end: prefixEnd(utf8(text)) });
const deletion = (key: string): Change => ({ type: 'delete', key: utf8(key), previous: undefined, cause: 'client' });

function waiting(...prefixes: readonly string[]) {
  const feeds = new Feeds();
  const woken = new Map<string, Wakeup>();
  const ends = prefixes.map((text) =>
    feeds.wait(REGION, (wakeup) => woken.set(text, wakeup), { range: prefix(text), sinceTs: 10n }),
  );
  const commit = (sinceTs: bigint, throughTs: bigint, change: Change): void => {
    feeds.publish(REGION, { sinceTs, throughTs, changes: [{ ts: throughTs, number: 0, change }] });
  };
  return { feeds, woken, ends, commit };
}

test('the other readers sleep through a write, and their position moves past it', () => {
  const { woken, ends, commit, feeds } = waiting('config/', 'photo/', 'user/');
  commit(10n, 11n, deletion('photo/1'));
  expect([...woken]).toMatchObject([['photo/', { quietTs: 10n, throughTs: 11n, changes: [{ ts: 11n }] }]]);
  commit(11n, 12n, { type: 'delete-range', start: utf8('t'), end: EMPTY_BYTES });
  expect([...woken.keys()]).toEqual(['photo/', 'user/']);
  expect(ends.map((end) => end())).toEqual([12n, 0n, 0n]);
  expect(feeds.isAwaited(REGION)).toBe(false);
});

test('a lasting wait gets every commit, and is not moved past one that it has not been given yet', () => {
  const feeds = new Feeds();
  const wakeups: Wakeup[] = [];
  const interest = { range: prefix(''), sinceTs: 10n, isLasting: true };
  feeds.wait(REGION, ({ throughTs }) => throughTs === 12n && feeds.wake(REGION), interest);
  feeds.wait(REGION, (wakeup) => wakeups.push(wakeup), interest);
  for (const ts of [11n, 12n]) {
    feeds.publish(REGION, { sinceTs: ts - 1n, throughTs: ts, changes: [{ ts, number: 0, change: deletion('a') }] });
  }
  expect(wakeups.map(({ quietTs, changes }) => [quietTs, changes.length])).toEqual([
    [10n, 1],
    [0n, 0],
    [11n, 1],
  ]);
});

test('no reader is moved past commits that the feed has not seen', () => {
  const { woken, commit } = waiting('config/');
  commit(15n, 16n, deletion('photo/1'));
  expect(woken.get('config/')).toEqual({ quietTs: 10n, throughTs: 10n, changes: [] });
});

test('the index finds exactly the ranges that contain a key', async () => {
  const key = fc
    .uint8Array({ min: 254, maxLength: 3 })
    .chain((bytes) => fc.constantFrom(bytes, Uint8Array.of(0, ...bytes)));
  const range = fc.oneof(
    fc.record({ start: key, end: key }),
    key.map((start) => ({ start, end: prefixEnd(start) })),
    key.map((start) => ({ start, end: keyAfter(start) })),
  );
  const property = fc.property(fc.array(range, { minLength: 10 }), key, (ranges, asked) => {
    const index = new RangeIndex<{ range: KeyRange }>();
    const [removed, ...items] = ranges.map((one) => ({ range: one })) as [{ range: KeyRange }];
    [removed, ...items].forEach((item) => index.add(item));
    index.delete(removed);
    const all: readonly { range: KeyRange }[] = items;
    expect(new Set(index.containing(asked))).toEqual(new Set(all.filter((item) => rangeContains(item.range, asked))));
  });
  await fc.assert(property, { seed: 8, numRuns: 200 });
});
