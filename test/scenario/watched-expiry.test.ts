/** A recorded region removes an expired value within a second of virtual time, and reads no data to find it. */
import { expect, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import type { Region } from '../../src/meta/region.ts';
import { scenario, type Scenario } from './support/scenario.ts';

const WISH = { keepsPrevious: false, retentionMs: 600_000, untilMs: 0 };

const record = (s: Scenario, region: Region) => s.cluster.mustAdmin(region.id, () => ({ type: 'capture', wish: WISH }));

const leaderOf = (s: Scenario, key: string) => s.cluster.mustLeader((s.cluster.regionOf(key) as Region).id);

/** The stores of a scenario may be seconds apart, and the time of the leader decides. */
const nowMs = (s: Scenario, leader: number): number => s.cluster.store(leader).cluster.nowMs() as number;

async function putFor(s: Scenario, key: string, ttlMs: number): Promise<number> {
  const expireAtMs = nowMs(s, await leaderOf(s, key)) + ttlMs;
  await s.cluster.mustWrite({ type: 'put', key: utf8(key), value: utf8('v'), expireAtMs }, key);
  return expireAtMs;
}

async function expectRemovedOnTime(s: Scenario, key: string, expireAtMs: number): Promise<void> {
  const leader = await leaderOf(s, key);
  await s.cluster.until('the value is about to expire', () => nowMs(s, leader) >= expireAtMs - 300);
  expect(await s.cluster.keysOn(leader)).toContain(key);
  await s.cluster.until('a second has passed', () => nowMs(s, leader) >= expireAtMs + 1_000);
  expect(await s.cluster.keysOn(leader)).not.toContain(key);
}

scenario('a value expires on time without a scan of its region', {}, async (s) => {
  const { left } = await s.twoRegions();
  await s.fill('c', 50);
  await record(s, left);
  await s.cluster.advance(3_000);
  const scans = s.stores().map((store) => vi.spyOn(s.cluster.machine(store).engine!, 'scan'));
  const expireAtMs = await putFor(s, 'b1', 3_000);
  const leader = await leaderOf(s, 'b1');
  await s.cluster.until('a second has passed', () => nowMs(s, leader) >= expireAtMs + 1_000);
  expect(scans.flatMap((scan) => scan.mock.calls)).toEqual([]);
  expect(await s.cluster.keysOn(leader)).not.toContain('b1');
});

scenario('a value that was written before the recording began expires on time', {}, async (s) => {
  const { left } = await s.twoRegions();
  const expireAtMs = await putFor(s, 'b1', 5_000);
  await record(s, left);
  await expectRemovedOnTime(s, 'b1', expireAtMs);
});

scenario('a renewed value expires at its new time', {}, async (s) => {
  const { left } = await s.twoRegions();
  await record(s, left);
  await putFor(s, 'b1', 3_000);
  await expectRemovedOnTime(s, 'b1', await putFor(s, 'b1', 6_000));
});

scenario('values expire on time after a leader change, a split, a merge and a restart', {}, async (s) => {
  const { left, right } = await s.twoRegions();
  await record(s, left);
  const ends = new Map<string, number>();
  for (const [i, key] of ['b1', 'd1', 'x1', 'b2'].entries()) {
    ends.set(key, await putFor(s, key, 15_000 * (i + 1)));
  }
  const expectRemoved = (key: string) => expectRemovedOnTime(s, key, ends.get(key) as number);
  await s.lead(left, 3);
  await expectRemoved('b1');
  const [, middle] = await s.cluster.mustSplit('c');
  await expectRemoved('d1');
  await s.mergeAway(s.region(right), s.region(middle));
  await expectRemoved('x1');
  await s.restart(...s.stores());
  await s.put('b3', 'any write shows that the region has a leader');
  await expectRemoved('b2');
});

scenario('a replica that got its data from a snapshot removes values on time', { stores: 4 }, async (s) => {
  const { left } = await s.twoRegions();
  await record(s, left);
  const expireAtMs = await putFor(s, 'b1', 20_000);
  await s.addVoter(left, 4);
  await s.lead(left, 4);
  await expectRemovedOnTime(s, 'b1', expireAtMs);
});
