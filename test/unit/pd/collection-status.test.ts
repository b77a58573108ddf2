import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import { blockersOf, collectionProblems, type CollectionStatus } from '../../../src/pd/gc/status.ts';

const MINUTE_MS = 60_000;
const ago = (minutes: number) => tsAt((100 - minutes) * MINUTE_MS);
const walk = { safePoint: ago(10), atTs: ago(0) };
const skipping = { ...walk, skipped: { key: utf8('m'), reason: 'it is paused' } };
const held = (minutes: number) => [{ serviceId: 'export', safePoint: ago(minutes), expiresAtSeconds: Infinity }];

test.each<[string, Partial<CollectionStatus>, string[], RegExp[]]>([
  ['a young snapshot', { services: held(9) }, [], []],
  ['a snapshot beyond the history', { services: held(11) }, ['service'], []],
  ['a forgotten service', { services: held(21) }, ['service'], [/^SafePointStuck .*"export" .* 21m/]],
  ['a service without versioned regions', { services: held(21), versionedRegions: 0 }, [], []],
  ['one skipped region', { lastWalk: skipping }, ['region'], []],
  [
    'a region that stays away',
    { lastWalk: skipping, incompleteMs: 11 * MINUTE_MS },
    ['region'],
    [/^SafePointStuck .*"m": it is paused/],
  ],
  ['walks that never end', { incompleteMs: 11 * MINUTE_MS }, ['region'], [/^SafePointStuck no walk/]],
  ['a young lock', { lastWalk: { ...walk, oldestLock: { key: utf8('k'), startTs: ago(1) } } }, [], []],
  [
    'an old lock',
    { lastWalk: { ...walk, oldestLock: { key: utf8('k'), startTs: ago(2) } } },
    [],
    [/^OldLock .*"k".* 2m/],
  ],
])('%s', (_, change, causes, problems) => {
  const status = {
    nowTs: ago(0),
    jumps: [],
    historyMs: 10 * MINUTE_MS,
    safePoint: ago(10),
    outcomeSafePoint: ago(10),
    services: [],
    versionedRegions: 1,
    lastWalk: walk,
    incompleteMs: 0,
    ...change,
  };
  expect(blockersOf(status).map(({ cause }) => cause)).toEqual(causes);
  expect(collectionProblems(status).map(({ code, message }) => `${code} ${message}`)).toEqual(
    problems.map((text) => expect.stringMatching(text) as unknown),
  );
});
