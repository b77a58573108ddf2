/** Every reason for which a leader refuses a step has a word of its own, is reported once, and changes nothing. */
import { describe, expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { peerId, storeId } from '../../src/base/ids.ts';
import type { Region, RegionEpoch } from '../../src/meta/region.ts';
import type { AdminRequestBody } from '../../src/region/messages.ts';
import { refusalOf } from '../../src/region/refusal.ts';
import { MsgType } from '../../src/raft/types.ts';
import { scenario, type Scenario } from './support/scenario.ts';

/** The word an operator would see. */
async function attempt({ cluster }: Scenario, region: number, body: AdminRequestBody): Promise<string> {
  const outcome = await cluster.run(cluster.admin(region, body));
  return outcome.type === 'ok' || outcome.type === 'no-leader' ? outcome.type : refusalOf(outcome).code;
}

/** Refused with this word, with the epoch as before, and the region still takes writes. */
async function expectRefused(
  s: Scenario,
  region: Region,
  body: AdminRequestBody,
  code: string,
  key: string | null = 'b',
): Promise<void> {
  const epoch = s.epoch(region);
  expect(await attempt(s, region.id, body)).toBe(code);
  expect(s.epoch(region)).toEqual(epoch);
  if (key !== null) {
    await s.put(key, code);
  }
}

describe('a merge is refused', () => {
  scenario(
    'with a region that does not touch it, with itself, and with peers that do not match',
    { stores: 4 },
    async (s) => {
      const { cluster } = s;
      await cluster.mustSplit('g');
      await cluster.mustSplit('p');
      await cluster.settle();
      const [first, middle, last] = ['a', 'h', 'z'].map((key) => cluster.regionOf(key) as Region) as [
        Region,
        Region,
        Region,
      ];
      await expectRefused(s, first, { type: 'merge', target: last }, 'NotNeighbours');
      await expectRefused(s, first, { type: 'merge', target: first }, 'MergeWithItself');
      const learner = { id: peerId(cluster.nextId()), storeId: storeId(4), role: 'learner' as const };
      await cluster.mustAdmin(middle.id, () => ({
        type: 'change-peer',
        changes: [{ type: 'add-learner', peer: learner }],
      }));
      await cluster.settle();
      await expectRefused(s, first, { type: 'merge', target: s.region(middle) }, 'PeersNotAligned');
    },
  );

  scenario('while a region is between two memberships', { stores: 4 }, async (s) => {
    const { left, right } = await s.twoRegions();
    const joint: Region = {
      ...right,
      peers: right.peers.map((peer, i) => (i === 2 ? { ...peer, role: 'demoting-voter' } : peer)),
    };
    await expectRefused(s, left, { type: 'merge', target: joint }, 'JointState');
  });

  scenario('when the target is older or newer here than planned, and when it is not here at all', {}, async (s) => {
    const { cluster } = s;
    const { left, right } = await s.twoRegions();
    const at = (epoch: Partial<RegionEpoch>): Region => ({ ...right, epoch: { ...right.epoch, ...epoch } });
    await expectRefused(s, left, { type: 'merge', target: at({ version: right.epoch.version + 1 }) }, 'TargetBehind');
    await expectRefused(s, left, { type: 'merge', target: at({ version: right.epoch.version - 1 }) }, 'TargetChanged');
    const unknown: Region = { ...right, id: (right.id + 5000) as Region['id'] };
    await expectRefused(s, left, { type: 'merge', target: unknown }, 'TargetNotHere');
    await cluster.mustMerge(left.id, right.id);
  });

  scenario('with a peer that was not heard for long', { config: { maxPeerDownMs: 3_000 } }, async (s) => {
    const { cluster } = s;
    const { left, right } = await s.twoRegions();
    const heal = cluster.isolate(3);
    await cluster.advance(4_000);
    await expectRefused(s, left, { type: 'merge', target: s.region(right) }, 'PeerDown');
    heal();
    await cluster.settle();
    await cluster.mustMerge(left.id, right.id);
  });

  scenario(
    'with a follower that lacks more bytes than one entry may carry',
    { config: { entrySizeMaxBytes: 4096, mergeMaxLogGap: 50 } },
    async (s) => {
      const { cluster } = s;
      const { left, right } = await s.twoRegions();
      const heal = cluster.isolate(3);
      for (let i = 0; i < 4; i++) {
        await s.put(`b${i}`, 'x'.repeat(1500));
      }
      await expectRefused(s, left, { type: 'merge', target: s.region(right) }, 'EntriesTooLarge');
      heal();
      await cluster.settle();
      await cluster.mustMerge(left.id, right.id);
    },
  );

  scenario(
    'with a follower that may not have committed the last change of the region',
    { config: { mergeMaxLogGap: 50 } },
    async (s) => {
      const { cluster } = s;
      const { right } = await s.twoRegions();
      const heal = cluster.isolate(3);
      const [left] = await cluster.mustSplit('p');
      const rightmost = cluster.regionOf('z') as Region;
      expect(rightmost.id).toBe(right.id);
      // Two regions share the border now; the one whose split the third store has not seen may not be a source yet.
      const outcome = await attempt(s, rightmost.id, { type: 'merge', target: s.region(left) });
      expect(['AdminInLogGap', 'PeerUnknown', 'PeerBehindSnapshot']).toContain(outcome);
      heal();
      await cluster.settle();
      await cluster.mustMerge(rightmost.id, left.id);
    },
  );

  scenario('while another change of the region is in its log, and while it is being merged itself', {}, async (s) => {
    const { cluster } = s;
    const { left, right } = await s.twoRegions();
    const stop = cluster.drop(
      (message) =>
        message.regionId === left.id && message.body.type === 'raft' && message.body.message.type === MsgType.AppResp,
    );
    const split = cluster.admin(left.id, { type: 'split', keys: [utf8('c')] });
    await cluster.advance(200);
    await expectRefused(s, left, { type: 'merge', target: s.region(right) }, 'CommandInFlight', null);
    stop();
    await cluster.run(split);
    await cluster.settle();
    const source = cluster.regionOf('d') as Region;
    cluster.failpoints.set('merge::before-commit', { type: 'pause' });
    await cluster.prepareMerge(source.id, right.id);
    await cluster.advance(200);
    await expectRefused(s, source, { type: 'merge', target: s.region(right) }, 'Merging', null);
    cluster.failpoints.delete('merge::before-commit');
  });
});

describe('a refused step', () => {
  scenario(
    'is reported once, with the word, the numbers and the epoch',
    { isExact: true, config: { mergeMaxLogGap: 5, pdHeartbeatMs: 60_000 } },
    async (s) => {
      const { cluster } = s;
      const { left, right } = await s.twoRegions();
      const heal = cluster.isolate(3);
      for (let i = 0; i < 10; i++) {
        await s.put(`b${i}`, 'x');
      }
      const reports: unknown[] = [];
      cluster.onRegionHeartbeat = (heartbeat) => {
        if (heartbeat.region.id === left.id) {
          reports.push(heartbeat.refusal);
        }
      };
      const leader = cluster.store(1);
      const step = {
        regionId: left.id,
        epoch: s.region(left).epoch,
        targetPeer: left.peers[0] as Region['peers'][number],
        step: { type: 'merge' as const, target: s.region(right) },
      };
      leader.onStep(step);
      // The leader first watches for half a second whether the replica advances.
      await cluster.advance(800);
      expect(reports).toEqual([
        expect.objectContaining({
          step: 'merge',
          code: 'LogGapTooLarge',
          outlook: 'passing',
          epoch: s.region(left).epoch,
          message: expect.stringMatching(
            /^peer \d+ of region \d+ on store \d+ is at \d+ \(committed \d+\) of \d+ and does not advance; at most 5 entries may be missing$/,
          ) as string,
        }),
      ]);
      leader.onStep({ ...step, step: { type: 'split', keys: [utf8('zz')] } });
      leader.onStep({
        ...step,
        step: { type: 'transfer-leader', peer: { ...step.targetPeer, id: peerId(999) }, candidates: [] },
      });
      await cluster.advance(300);
      expect(reports.at(-1)).toMatchObject({ step: 'transfer-leader', code: 'UnknownPeer', outlook: 'lasting' });
      heal();
      await cluster.settle();
    },
  );
});
