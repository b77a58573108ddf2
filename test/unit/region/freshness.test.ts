import { expect, test } from 'vitest';
import { findStaleRead } from '../../../jepsen-lite/checker/staleness.ts';
import type { Region } from '../../../src/meta/region.ts';
import { LeaseClock } from '../../../src/raft/lease.ts';
import { ageMs } from '../../../src/region/freshness/age.ts';
import {
  addRenewal,
  applyRenewals,
  clearFreshness,
  type Freshness,
  freshnessOfPart,
  mergeFreshness,
} from '../../../src/region/freshness/freshness.ts';
import { LockAges } from '../../../src/store/lock-ages.ts';

const replicaAsOf = (asOfMs: number) => ({
  region: { epoch: { version: 5, confVer: 1 } } as Region,
  freshness: { asOfMs, readAtMs: 0, renewals: [] } as Freshness | undefined,
});

test.each([
  ['its index is applied', 10, 5, 900],
  ['its index is not applied', 11, 5, 100],
  ['the region has changed since', 10, 4, 100],
  ['the replica has yet to reach its version', 10, 6, 100],
])('a renewal counts only at its index and in its version: %s', (_, index, version, asOfMs) => {
  const replica = replicaAsOf(100);
  addRenewal(replica, { askedAtMs: 900, index, version });
  applyRenewals(replica, 10);
  expect(replica.freshness?.asOfMs).toBe(asOfMs);
});

test('a replica that always lags keeps few renewals, and still reaches the oldest', () => {
  const replica = replicaAsOf(0);
  for (let n = 1; n <= 100; n++) {
    addRenewal(replica, { askedAtMs: n, index: n, version: 5 });
  }
  expect(replica.freshness?.renewals).toHaveLength(8);
  applyRenewals(replica, 3);
  expect(replica.freshness?.asOfMs).toBe(3);
});

test('a part of a split inherits the freshness without the renewals, and a snapshot clears it', () => {
  const replica = replicaAsOf(100);
  addRenewal(replica, { askedAtMs: 900, index: 1, version: 5 });
  expect(freshnessOfPart(replica)).toMatchObject({ asOfMs: 100, renewals: [] });
  clearFreshness(replica);
  expect(replica.freshness).toMatchObject({ asOfMs: -Infinity });
});

test.each([
  [50, 50],
  [200, 100],
  [undefined, -Infinity],
])('a merge takes the older freshness: a source as of %s', (sourceMs, asOfMs) => {
  const target = replicaAsOf(100);
  mergeFreshness(target, sourceMs === undefined ? undefined : replicaAsOf(sourceMs).freshness);
  expect(target.freshness?.asOfMs).toBe(asOfMs);
});

test('an age allows for a slow clock', () => {
  const clock = new LeaseClock({ monoMs: () => 1_080, wallMs: () => 0 });
  expect([ageMs(1_000, clock), ageMs(-Infinity, clock)]).toEqual([90, Infinity]);
});

test.each([
  [-5_000, 0],
  [999, 999],
  [1_000, Infinity],
])('after the wall clock has gained %i ms, an earlier time is %d ms old', (gainMs, elapsedMs) => {
  let wallMs = 0;
  const clock = new LeaseClock({ monoMs: () => 500, wallMs: () => wallMs });
  for (let round = 0; round < 2; round++) {
    const beforeMs = clock.nowMs();
    wallMs += gainMs;
    expect([clock.elapsedMs(beforeMs), clock.elapsedMs(clock.nowMs())]).toEqual([elapsedMs, 0]);
  }
});

test('a lock is dated by the newest timestamp below its start', async () => {
  let ts = 0n;
  const ages = new LockAges({ timestamps: () => Promise.resolve((ts += 10n)) });
  await ages.sample(1_000);
  await ages.sample(2_000);
  expect([5n, 15n, 25n].map((startTs) => ages.momentBefore(startTs))).toEqual([-Infinity, 1_000, 2_000]);
});

test.each([
  ['old', 500, true],
  ['old', 700, false],
  [null, 700, true],
  ['new', 0, false],
  ['unacknowledged', 0, false],
  ['invented', Infinity, true],
])('the checker judges a read of %s with a bound of %d ms', (value, maxStaleMs, isStale) => {
  const writes = [
    { value: 'unacknowledged', callNs: 0, returnNs: Infinity },
    { value: 'old', callNs: 100e6, returnNs: 200e6 },
    { value: 'new', callNs: 300e6, returnNs: 400e6 },
  ];
  const problem = findStaleRead([{ key: 'k', value, callNs: 1_000e6, maxStaleMs, by: 'a client' }], () => writes);
  expect(problem !== undefined).toBe(isStale);
});
