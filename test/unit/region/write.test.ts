/** Writes of a replica whose Raft core knows more than the replica does. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { peerId, regionId, storeId } from '../../../src/base/ids.ts';
import type { Peer } from '../../../src/meta/region.ts';
import type { DropReason, ProposeResult } from '../../../src/raft/ready.ts';
import type { WriteOutcome } from '../../../src/region/messages.ts';
import { Proposals } from '../../../src/region/proposal-queue.ts';
import { WriteMemories } from '../../../src/region/conflicts/memories.ts';
import type { Replica } from '../../../src/region/replica.ts';
import { proposeBatch } from '../../../src/region/write/propose.ts';
import { Writes } from '../../../src/region/write/state.ts';

const REGION = regionId(2);
const EPOCH = { confVer: 1, version: 1 };
const SELF: Peer = { id: peerId(3), storeId: storeId(1), role: 'voter' };
const OTHER: Peer = { id: peerId(4), storeId: storeId(2), role: 'voter' };

/** What the client of a collected write hears when the core answers its proposal with `result`. */
function answerTo(result: ProposeResult, leader: Peer | undefined): WriteOutcome | undefined {
  const answers: WriteOutcome[] = [];
  const writes = new Writes();
  writes.version = EPOCH.version;
  writes.collected = [
    {
      header: { regionId: REGION, epoch: EPOCH, peerId: SELF.id, term: 0, deadlineMonoMs: 60_000 },
      ops: [{ type: 'put', key: utf8('k'), value: utf8('v'), expireAtMs: 0 }],
      respond: (outcome) => answers.push(outcome),
    },
  ];
  proposeBatch({
    regionId: REGION,
    region: { id: REGION, epoch: EPOCH },
    peer: SELF,
    isLeader: true,
    leaderPeer: () => leader,
    writes,
    proposals: new Proposals(),
    node: { term: 1, proposeQuietly: () => result },
    ctx: { leaseClock: { nowMs: () => 100 }, cluster: { nowMs: () => 100 }, memories: new WriteMemories(1) },
  } as unknown as Replica);
  return answers[0];
}

describe('a write that the core does not take', () => {
  test.each<DropReason>(['no-leader', 'not-leader', 'removed', 'transferring'])(
    'is refused in the words by which clients look for the leader: %s',
    (reason) => {
      const error = { type: 'not-leader', regionId: REGION };
      const dropped = { type: 'dropped', reason } as const;
      expect(answerTo(dropped, OTHER)).toEqual({ type: 'refused', error: { ...error, leader: OTHER } });
      // The replica still takes itself for the leader.
      expect(answerTo(dropped, SELF)).toEqual({ type: 'refused', error: { ...error, leader: undefined } });
    },
  );

  test('is to be repeated later when too much waits already', () => {
    const answer = answerTo({ type: 'dropped', reason: 'uncommitted-limit' }, SELF);
    expect(answer).toMatchObject({ type: 'refused', error: { type: 'server-is-busy' } });
  });

  test('has an unknown outcome when it went to another leader', () => {
    const answer = answerTo({ type: 'forwarded', reason: 'follower', to: OTHER.id }, OTHER);
    expect(answer).toMatchObject({ type: 'refused', error: { type: 'undetermined-result' } });
  });
});
