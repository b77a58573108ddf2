import { expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import type { Engine } from '../../../src/env/engine.ts';
import { readRecent } from '../../../src/region/changes/read.ts';

const EMPTY = { getSync: () => undefined } as unknown as Engine;

test.each([
  { newestTs: 9n, page: { type: 'page', changes: [], throughTs: 9n, bytesRead: 0 } },
  { newestTs: 10n, page: { type: 'forgotten' } },
])('a missing part that opens at 10 is $page.type for a replica at $newestTs', ({ newestTs, page }) => {
  const part = { start: new Uint8Array(), openTs: 10n };
  expect(readRecent(EMPTY, { changesOf: () => [], newestTs }, part, { ts: 10n, number: 0 }, FULL_RANGE)).toEqual(page);
});
