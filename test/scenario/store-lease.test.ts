/** A hibernating leader serves reads on the promises of its followers, and stops before another replica can be elected. */
import { describe, expect } from 'vitest';
import { regionId } from '../../src/base/ids.ts';
import type { PeerMessage, PeerMessageBody } from '../../src/codec/peer-message.ts';
import { newMessage } from '../../src/raft/message.ts';
import { MsgType } from '../../src/raft/types.ts';
import { wouldAnswer } from '../sim/invariants/leases.ts';
import { type Scenario, type ScenarioOptions, scenario } from './support/scenario.ts';

const CONFIG = {
  hibernateFromRegions: 1,
  consistencyCheckMs: 0,
  splitCheckMs: 200,
  leaderLeaseMs: 800,
  abnormalLeaderMissingMs: 60_000,
  maxLeaderMissingMs: 120_000,
};
const OPTIONS: ScenarioOptions = { isExact: true, config: CONFIG };
const SOON_MS = 8_000;

const isRaft = (type: MsgType) => (m: PeerMessage) => m.body.type === 'raft' && m.body.message.type === type;
const isHibernating = (s: Scenario, store: number): boolean => s.status(store, 1)?.isAsleep === true;
const anotherLeads = (s: Scenario): boolean => [2, 3].some((store) => s.status(store, 1)?.role === 'leader');

/** Returns whether store 1 answers a read without waiting for a message. */
async function servesImmediately(s: Scenario): Promise<boolean> {
  const { answers } = s.askRead(1, s.regionAt('a'), 'a');
  await s.cluster.advance(0.1);
  return answers[0] === 'ok';
}

/** Store 1 leads, and the lease from its last Raft message has ended. */
async function hibernated(s: Scenario): Promise<void> {
  await s.cluster.until('all hibernate', () => s.memberStores(1).every((id) => isHibernating(s, id)), SOON_MS);
  await s.cluster.advance(1_500);
  expect(await servesImmediately(s)).toBe(true);
}

function deliver(s: Scenario, from: number, to: number, body: PeerMessageBody): void {
  const epoch = s.epoch(1);
  s.deliver({ regionId: regionId(1), from: s.peerOn(1, from), to: s.peerOn(1, to), epoch, range: undefined, body });
}

/** Store 3 asks store 2 for its pre-vote. */
async function isGranted(s: Scenario): Promise<boolean> {
  const { term, lastIndex } = s.status(2, 1)!;
  const answers = s.capture(isRaft(MsgType.PreVoteResp));
  const request = newMessage(MsgType.PreVote, s.peerOn(1, 2).id, s.peerOn(1, 3).id, term + 1);
  deliver(s, 3, 2, { type: 'raft', message: { ...request, index: lastIndex, logTerm: term } });
  await s.cluster.advance(10);
  return answers.some(({ body }) => body.type === 'raft' && !body.message.reject);
}

describe.each([0, 1])('a hibernating leader, with the fast path from %i regions', (deputyFromRegions) => {
  const options = { ...OPTIONS, config: { ...CONFIG, deputyFromRegions } };

  scenario('serves reads without a message and without waking, also between writes', options, async (s) => {
    await hibernated(s);
    const sent = s.capture((m) => m.body.type !== 'pulse' && !isRaft(MsgType.App)(m) && !isRaft(MsgType.AppResp)(m));
    for (let i = 0; i < 4; i++) {
      await s.put('a', String(i));
      await s.cluster.advance(1_200);
      expect(await servesImmediately(s)).toBe(true);
      expect(await s.cluster.mustGet('a')).toBe(String(i));
    }
    expect(sent).toEqual([]);
  });

  const FAULTS: Readonly<Record<string, (s: Scenario) => unknown>> = {
    'is cut off': (s) => s.cluster.isolate(1),
    'is not heard': (s) => s.cluster.drop(({ from }) => from.storeId === 1),
    'hears nothing': (s) => s.cluster.drop(({ to }) => to.storeId === 1),
    'is cut off, and has the slowest clock': (s) => {
      s.stores().forEach((store) => s.cluster.machine(store).clock.setRate(store === 1 ? 0.95 : 1.05));
      s.cluster.isolate(1);
    },
    'loses the messages of this region alone, and its followers wake': (s) => {
      s.cut(1, 1);
      deliver(s, 3, 2, { type: 'wake-up' });
      deliver(s, 2, 3, { type: 'wake-up' });
    },
  };
  for (const [name, inject] of Object.entries(FAULTS)) {
    scenario(`stops serving before its successor is elected when it ${name}`, options, async (s) => {
      await hibernated(s);
      await s.put('a', 'old');
      await s.cluster.advance(1_000);
      inject(s);
      expect(await servesImmediately(s)).toBe(true);
      await s.cluster.advance(CONFIG.leaderLeaseMs);
      expect(await servesImmediately(s)).toBe(false);
      await s.cluster.until('another leads', () => anotherLeads(s), SOON_MS);
    });
  }

  for (const pause of ['stall', 'suspend'] as const) {
    scenario(`serves nothing after a ${pause} in which it was replaced`, options, async (s) => {
      await hibernated(s);
      await s.put('a', 'old');
      s.cluster.isolate(1);
      s.cluster.machine(1).clock[pause](SOON_MS);
      await s.cluster.advance(SOON_MS + 1);
      expect(anotherLeads(s)).toBe(true);
      expect(await servesImmediately(s)).toBe(false);
    });
  }
});

describe('a follower that has promised', () => {
  scenario('refuses its vote after it wakes, however late the order to hibernate came', OPTIONS, async (s) => {
    const orders = s.hold(({ to, body }) => body.type === 'sleep' && to.storeId === 2);
    await s.cluster.until('the order', () => orders.held.length > 0, SOON_MS);
    await s.cluster.advance(600);
    orders.release();
    await hibernated(s);
    s.cut(1, 1);
    expect(await isGranted(s)).toBe(false);
    await s.cluster.advance(400);
    expect(await isGranted(s)).toBe(false);
  });

  scenario('refuses its vote after a restart', OPTIONS, async (s) => {
    await hibernated(s);
    s.cluster.isolate(1);
    await s.restart(2);
    expect(await isGranted(s)).toBe(false);
    expect(await servesImmediately(s)).toBe(true);
  });
});

describe('the lease of a hibernating leader', () => {
  for (const role of ['voter', 'learner'] as const) {
    scenario(
      `needs a majority of the voters, and one further ${role} makes none`,
      { ...OPTIONS, stores: 4 },
      async (s) => {
        await (role === 'voter' ? s.addVoter(1, 4) : s.addLearner(1, 4));
        if (role === 'learner') {
          await s.remove(1, 3);
        }
        await hibernated(s);
        // The other stores still hear the leader's store, and only their answers are lost.
        s.cluster.drop(({ from }) => from.storeId === 2 || from.storeId === 3);
        await s.cluster.advance(CONFIG.leaderLeaseMs);
        expect(await servesImmediately(s)).toBe(false);
      },
    );
  }

  scenario('does not return in a term in which it has asked another replica to take over', OPTIONS, async (s) => {
    await hibernated(s);
    const requests = s.hold(isRaft(MsgType.TimeoutNow));
    await s.answer(s.askAdmin(1, s.region(1), { type: 'transfer-leader', peer: s.peerOn(1, 2) }));
    await s.cluster.until('it hibernates again', () => isHibernating(s, 1), SOON_MS);
    await s.cluster.advance(1_000);
    expect(await servesImmediately(s)).toBe(false);
    requests.release();
    await s.cluster.until('the late request takes effect', () => anotherLeads(s), SOON_MS);
  });

  for (const change of ['split', 'membership change'] as const) {
    scenario(`ends while a ${change} is committed but not applied`, { ...OPTIONS, stores: 4 }, async (s) => {
      await hibernated(s);
      const region = s.region(1);
      const { lastIndex } = s.status(1, 1)!;
      const point = change === 'split' ? 'apply::before-split' : 'apply::before-change-peer';
      const resumes = [1, 2, 3].map((store) => s.pause(store, point, 1));
      // The followers keep their promises if they hear nothing but entries.
      s.cluster.drop(isRaft(MsgType.Heartbeat));
      s.askAdmin(
        1,
        region,
        change === 'split'
          ? { type: 'split', keys: [Uint8Array.of(109)] }
          : { type: 'change-peer', changes: [{ type: 'add-learner', peer: s.newPeer(4) }] },
      );
      await s.cluster.advance(CONFIG.leaderLeaseMs + 100);
      expect(s.status(1, 1)).toMatchObject({ lastIndex: lastIndex + 1, appliedIndex: lastIndex });
      expect(isHibernating(s, 2)).toBe(true);
      expect(wouldAnswer(s.cluster.store(1).inspect().replicas.get(region.id)!.fsm.replica)).toBe(false);
      s.cluster.healNetwork();
      const orders = s.capture(({ body }) => body.type === 'sleep');
      await s.cluster.advance(3_000);
      expect(s.status(1, 1)).toMatchObject({ role: 'leader', appliedIndex: lastIndex });
      expect(orders).toEqual([]);
      resumes.forEach((resume) => resume());
    });
  }

  scenario('ends with a merge, and the target serves the range', OPTIONS, async (s) => {
    const { left, right } = await s.twoRegions();
    await hibernated(s);
    const release = await s.prepareHeld(left, right);
    await s.cluster.advance(3_000);
    expect(await s.answer(s.askRead(1, s.region(left), 'a'))).not.toBe('ok');
    release();
    await s.cluster.until('the merge is complete', () => s.stores().every((store) => !s.holds(store, left)), SOON_MS);
    await s.put('a', 'merged');
  });

  scenario('is replaced by a quorum round if the other stores are of an earlier release', OPTIONS, async (s) => {
    for (const store of s.stores().map((id) => s.cluster.store(id))) {
      const receive = store.receive.bind(store);
      store.receive = ({ body, ...rest }) =>
        receive({ ...rest, body: body.type === 'pulse' ? { ...body, sentAtMs: 0, support: undefined } : body });
    }
    await s.cluster.until('it hibernates', () => isHibernating(s, 1), SOON_MS);
    await s.cluster.advance(1_500);
    const heartbeats = s.capture(isRaft(MsgType.Heartbeat));
    expect(await s.answer(s.askRead(1, s.region(1), 'a'))).toBe('ok');
    expect(heartbeats).not.toEqual([]);
  });

  scenario(
    'does not hide a hot region from the split by load',
    { ...OPTIONS, config: { ...CONFIG, loadSplitQps: 50, loadSplitDetectMs: 1_000 } },
    async (s) => {
      await s.cluster.advance(5_000);
      await hibernated(s);
      for (let i = 0; i < 600 && s.cluster.store(1).regionCount() === 1; i++) {
        await s.cluster.mustGet(`k${i % 40}`);
        await s.cluster.advance(5);
      }
      expect(s.cluster.store(1).regionCount()).toBeGreaterThan(1);
    },
  );
});
