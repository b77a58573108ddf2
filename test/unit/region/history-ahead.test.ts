import { expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { encodeBlock } from '../../../src/codec/change-block.ts';
import { changeRest } from '../../../src/codec/change-record.ts';
import { historyKey } from '../../../src/engine/keyspace.ts';
import type { Engine } from '../../../src/env/engine.ts';
import { readRecent } from '../../../src/region/changes/read.ts';
import { changesIn } from '../../../src/storage/history.ts';

const EMPTY = { getSync: () => undefined } as unknown as Engine;

test.each([
  { newestTs: 9n, page: { type: 'page', changes: [], throughTs: 9n, bytesRead: 0 } },
  { newestTs: 10n, page: { type: 'forgotten' } },
])('a missing part that opens at 10 is $page.type for a replica at $newestTs', ({ newestTs, page }) => {
  const part = { start: new Uint8Array(), openTs: 10n };
  expect(readRecent(EMPTY, { changesOf: () => [], newestTs }, part, { ts: 10n, number: 0 }, FULL_RANGE)).toEqual(page);
});

test('a change is read once although a block that was written ahead repeats it', () => {
  const part = { start: new Uint8Array(), openTs: 10n };
  const block = (...times: bigint[]) => {
    const key = Uint8Array.of(1);
    const changes = times.map((ts) => ({ ts, number: 0, change: { type: 'delete-range', start: key, end: key } }));
    return [
      historyKey(part.start, part.openTs, changeRest(times.at(-1)!, 0)),
      encodeBlock(changes as never, 0),
    ] as const;
  };
  const read = changesIn([block(11n, 12n), block(11n, 12n, 13n), block(14n)], { ts: 11n, number: 0 });
  expect(Array.from(read, ({ ts }) => ts)).toEqual([12n, 13n, 14n]);
});
