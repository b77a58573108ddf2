/** A leader keeps a request while the obstacle is likely to pass within milliseconds. */
import { expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import type { PeerMessage } from '../../src/codec/peer-message.ts';
import type { Region } from '../../src/meta/region.ts';
import { MsgType } from '../../src/raft/types.ts';
import { type Scenario, scenario } from './support/scenario.ts';

const isRaft = ({ body }: PeerMessage, type: number): boolean => body.type === 'raft' && body.message.type === type;

/** Makes store 2 the leader, which cannot commit until the returned function is called. */
async function electWithoutCommit(s: Scenario, region: Region): Promise<() => void> {
  const { release } = s.hold((m) => m.regionId === region.id && m.to.storeId === 2 && isRaft(m, MsgType.AppResp));
  s.askAdmin(1, region, { type: 'transfer-leader', peer: s.peerOn(region, 2) });
  await s.cluster.until('the new leader', () => s.status(2, region)?.role === 'leader');
  return release;
}

scenario('a transfer waits until its target knows the last membership change', { stores: 4 }, async (s) => {
  const { left } = await s.twoRegions();
  const late = s.hold((m) => m.regionId === left.id && m.to.storeId === 2);
  await s.addLearner(left, 4);
  const transfer = s.askAdmin(1, s.region(left), { type: 'transfer-leader', peer: s.peerOn(left, 2) });
  await s.cluster.advance(50);
  late.release();
  expect(await s.answer(transfer)).toBe('ok');
});

scenario('a merge waits until its store has applied the last change of the target', {}, async (s) => {
  const { left, right } = await s.twoRegions();
  await s.lead(left, 2);
  const late = s.hold((m) => m.regionId === left.id && m.to.storeId === 1);
  await s.cluster.mustSplit('c');
  const merge = s.askAdmin(1, right, { type: 'merge', target: s.region(left) });
  await s.cluster.advance(50);
  late.release();
  expect(await s.answer(merge)).toBe('ok');
});

scenario('a split waits for the first commit of a new leader, and is executed once', {}, async (s) => {
  const { left } = await s.twoRegions();
  const release = await electWithoutCommit(s, left);
  const splits = ['c', 'c'].map((key) => s.askAdmin(2, left, { type: 'split', keys: [utf8(key)] }));
  await s.cluster.advance(50);
  release();
  expect([await s.answer(splits[0]!), await s.answer(splits[1]!)]).toContain('ok');
  await s.cluster.settle();
  expect(s.epoch(left).version).toBe(left.epoch.version + 1);
});

scenario('a leader that never commits refuses a waiting split, which has no effect later', {}, async (s) => {
  const { left } = await s.twoRegions();
  await electWithoutCommit(s, left);
  const heal = s.cut(left, 2);
  expect(await s.answer(s.askAdmin(2, left, { type: 'split', keys: [utf8('c')] }))).not.toBe('ok');
  heal();
  await s.heal();
  await s.cluster.settle();
  expect(s.epoch(left)).toEqual(left.epoch);
});

scenario('a waiting merge polls a silent replica less and less often', { config: { mergeMaxLogGap: 2 } }, async (s) => {
  const { left, right } = await s.twoRegions();
  const polls = s.capture((m) => m.regionId === left.id && m.to.storeId === 2 && isRaft(m, MsgType.Heartbeat));
  s.cut(left, 3);
  for (let i = 0; i < 4; i++) {
    await s.put(`b${i}`, 'x');
  }
  const before = polls.length;
  expect(await s.attempt(left, { type: 'merge', target: right })).toBe('LogGapTooLarge');
  expect(polls.length - before).toBeLessThan(25);
});
