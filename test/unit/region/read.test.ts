/** Reads of a peer whose Raft core knows more than the peer does. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { peerId, regionId } from '../../../src/base/ids.ts';
import { dropped, OK, type StepResult } from '../../../src/raft/ready.ts';
import type { ReadRequest, ReadOutcome } from '../../../src/region/messages.ts';
import type { Replica } from '../../../src/region/replica.ts';
import { onReadState, repeatReadIndex, sendReadIndex, serveReads } from '../../../src/region/read/read.ts';
import { Report } from '../../../src/region/report/state.ts';
import { type PendingRead, Reads } from '../../../src/region/read/state.ts';

const REGION = regionId(2);

/** A peer that takes itself for the leader, with one read that the lease could not serve. */
function peerWithRead(answer: StepResult): { replica: Replica; answers: ReadOutcome[]; reads: Reads } {
  const answers: ReadOutcome[] = [];
  const reads = new Reads(7);
  const request: ReadRequest = {
    header: { regionId: REGION, epoch: { confVer: 1, version: 1 }, peerId: peerId(3), term: 0, deadlineMonoMs: 60_000 },
    keys: [utf8('k')],
    replicaRead: false,
    respond: (result) => answers.push(result),
  };
  reads.fresh = [request];
  const replica = {
    regionId: REGION,
    isLeader: true,
    lead: 3,
    reads,
    node: { term: 5, readIndex: () => answer },
    ctx: { clock: { monoMs: () => 100 }, leaseClock: { nowMs: () => 100 }, liveness: { leaseLength: { ms: 250 } } },
  } as unknown as Replica;
  return { replica, answers, reads };
}

describe('a read that needs a read index', () => {
  test('waits for the confirmation when the core took the question', () => {
    const { replica, answers, reads } = peerWithRead(OK);
    sendReadIndex(replica);
    expect(answers).toEqual([]);
    expect(reads.pending).toMatchObject([{ question: 7, term: 5, sentAtMs: 100, index: 0 }]);
  });

  test('is refused at once when the core has just lost the leadership', () => {
    const { replica, answers, reads } = peerWithRead(dropped('no-leader'));
    sendReadIndex(replica);
    expect(answers).toMatchObject([{ type: 'refused', error: { type: 'not-leader', regionId: REGION } }]);
    expect(reads.pending).toEqual([]);
  });

  test('is refused at once when too many reads wait in the core', () => {
    const { replica, answers, reads } = peerWithRead(dropped('too-many-reads'));
    sendReadIndex(replica);
    expect(answers).toMatchObject([{ type: 'refused', error: { type: 'read-index-not-ready' } }]);
    expect(reads.pending).toEqual([]);
  });
});

describe('a follower whose question or answer was lost', () => {
  function follower(): { replica: Replica; asked: number[]; clock: { nowMs: number }; reads: Reads } {
    const clock = { nowMs: 100 };
    const asked: number[] = [];
    const { replica, reads } = peerWithRead(OK);
    Object.assign(replica, {
      isLeader: false,
      node: {
        term: 5,
        readIndex: (context: Uint8Array) => {
          asked.push(new DataView(context.buffer, context.byteOffset, context.byteLength).getFloat64(0));
          return OK;
        },
      },
      ctx: {
        clock: { monoMs: () => clock.nowMs },
        leaseClock: { nowMs: () => clock.nowMs },
        config: { heartbeatTicks: 2, tickMs: 100 },
      },
    });
    return { replica, asked, clock, reads };
  }

  test('asks again with the same id, not too often, until it is answered', () => {
    const { replica, asked, clock, reads } = follower();
    sendReadIndex(replica);
    clock.nowMs += 399;
    repeatReadIndex(replica);
    expect(asked).toEqual([7]);
    clock.nowMs += 1;
    repeatReadIndex(replica);
    repeatReadIndex(replica);
    expect(asked).toEqual([7, 7]);
    clock.nowMs += 400;
    repeatReadIndex(replica);
    expect(asked).toEqual([7, 7, 7]);
    const context = new Uint8Array(8);
    new DataView(context.buffer).setFloat64(0, 7);
    onReadState(replica, context, 40);
    onReadState(replica, context, 50);
    expect(reads.pending).toMatchObject([{ question: 7, index: 40 }]);
    clock.nowMs += 4000;
    repeatReadIndex(replica);
    expect(asked).toHaveLength(3);
  });

  test('asks nobody without a leader or in another term', () => {
    const { replica, asked, clock } = follower();
    sendReadIndex(replica);
    clock.nowMs += 1000;
    Object.assign(replica, { lead: 0 });
    repeatReadIndex(replica);
    Object.assign(replica, { lead: 3, node: { ...replica.node, term: 6 } });
    repeatReadIndex(replica);
    expect(asked).toEqual([7]);
  });
});

describe('a confirmed read', () => {
  const served = (isActive: boolean): ReadOutcome[] => {
    const { replica, answers, reads } = peerWithRead(OK);
    sendReadIndex(replica);
    (reads.pending[0] as PendingRead).index = 40;
    Object.assign(replica, {
      isActive,
      isMerging: false,
      snapshots: { installing: { type: 'none' } },
      appliedIndex: 41,
      region: { id: REGION, epoch: { confVer: 1, version: 1 } },
      report: new Report(),
      load: { noteKey: () => undefined },
    });
    serveReads(replica);
    return answers;
  };

  test('is served when its index is applied', () => {
    expect(served(true)).toMatchObject([{ type: 'ok' }]);
  });

  test('is not served by a replica that was removed: its range is being given up', () => {
    expect(served(false)).toEqual([]);
  });
});
