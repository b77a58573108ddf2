/** A leader that is cut off answers what waits on it, although no entry will ever tell it what became of its own. */
import { expect } from 'vitest';
import { assert } from '../../src/base/assert.ts';
import { utf8 } from '../../src/base/bytes.ts';
import { DEFAULT_RAFTSTORE_CONFIG } from '../../src/region/config.ts';
import { prewrite } from '../support/txn-requests.ts';
import { scenario } from './support/scenario.ts';
import { Transactions } from './support/transactions.ts';

const { electionTicks, heartbeatTicks, tickMs } = DEFAULT_RAFTSTORE_CONFIG;
/** Two election timeouts, and the tick that notices their end. */
const SENT_AWAY_MS = (2 * electionTicks + 1) * tickMs;

scenario('a write proposed before the lead was lost is answered soon, with an unknown outcome', {}, async (s) => {
  const { cluster } = s;
  await cluster.settle();
  const region = s.region(1);
  const heal = cluster.isolate(1);
  const write = s.askWrite(1, region, 'b', 'perhaps');
  await cluster.advance(500);
  expect(write.answers).toEqual([]);
  await cluster.advance(4_000);
  expect(write.answers).toEqual(['undetermined-result']);
  heal();
  await cluster.settle();
});

scenario('so are changes of the region itself, which the next leader may still carry out', { stores: 4 }, async (s) => {
  const { cluster } = s;
  await cluster.mustSplit('k');
  await cluster.settle();
  const [left, right] = [cluster.regionOf('a'), cluster.regionOf('z')];
  assert(left !== undefined && right !== undefined, 'two regions');
  await s.lead(left, 1);
  await s.lead(right, 1);
  await cluster.settle();
  // The entries reach the followers, whose answers are lost.
  const mute = cluster.drop((m) => m.to.storeId === 1);
  const learner = s.newPeer(4);
  const change = s.askAdmin(1, s.region(left), {
    type: 'change-peer',
    changes: [{ type: 'add-learner', peer: learner }],
  });
  const split = s.askAdmin(1, s.region(right), { type: 'split', keys: [utf8('p')] });
  await cluster.advance(4_500);
  expect([change.answers, split.answers]).toEqual([['undetermined-result'], ['undetermined-result']]);
  mute();
  await cluster.until('both are carried out', () => {
    const members = cluster.region(left.id)?.peers ?? [];
    return members.some(({ id }) => id === learner.id) && cluster.regionOf('k')?.id !== cluster.regionOf('z')?.id;
  });
  await cluster.settle();
});

scenario('a merge that was proposed before the lead was lost has an unknown outcome, too', {}, async (s) => {
  const { cluster } = s;
  const { left, right } = await s.twoRegions();
  const heal = cluster.isolate(1);
  const merge = s.askAdmin(1, left, { type: 'merge', target: right });
  await cluster.advance(4_500);
  expect(merge.answers).toEqual(['undetermined-result']);
  heal();
  await cluster.settle();
});

const REGIONS = {
  awake: { hibernateFromRegions: 0, deputyFromRegions: 0 },
  'on the fast path': { hibernateFromRegions: 0, deputyFromRegions: 1 },
  hibernating: {
    hibernateFromRegions: 1,
    deputyFromRegions: 1,
    consistencyCheckMs: 0,
    abnormalLeaderMissingMs: 60_000,
    maxLeaderMissingMs: 120_000,
  },
};

for (const [state, config] of Object.entries(REGIONS)) {
  const options = { isExact: true, stores: 4, config };
  scenario(
    `no call waits longer than two election timeouts at a store that hears no peer: ${state}`,
    options,
    async (s) => {
      const { cluster } = s;
      await s.addLearner(1, 4);
      // Store 1 leads, store 2 follows, and store 4 has the learner.
      for (const [store, call] of [
        [1, 'read'],
        [1, 'write'],
        [2, 'read'],
        [4, 'read'],
      ] as const) {
        await s.lead(s.region(1), 1);
        await cluster.advance(3_000 + s.rng.below(1_000));
        const region = s.region(1);
        expect(await s.answer(s.askWrite(1, region, 'b', 'before'))).toBe('ok');
        expect(s.status(1, 1)?.isAsleep).toBe(state === 'hibernating');
        const heal = cluster.drop((m) => m.to.storeId === store);
        const tickets = [];
        for (let tick = 0; tick < 5 * electionTicks; tick++) {
          tickets.push(
            call === 'read' ? s.askRead(store, region, 'a', store !== 1) : s.askWrite(store, region, 'b', 'v'),
          );
          await cluster.advance(tickMs);
          expect(tickets.at(-SENT_AWAY_MS / tickMs)?.answers, `${call} at store ${store}, tick ${tick}`).not.toEqual(
            [],
          );
        }
        expect(tickets.at(-SENT_AWAY_MS / tickMs)?.answers).toEqual(['not-leader']);
        heal();
        await cluster.advance(SENT_AWAY_MS);
        await cluster.settle();
      }
    },
  );
}

scenario(
  'the silence before a hibernating leader wakes counts towards the two election timeouts',
  { isExact: true, config: REGIONS.hibernating },
  async (s) => {
    const { cluster } = s;
    // The leader's own quorum check comes at another time in each round.
    for (let round = 0; round < 5; round++) {
      await s.lead(s.region(1), 1);
      await cluster.advance(3_000 + s.rng.below(1_000));
      expect(s.status(1, 1)?.isAsleep).toBe(true);
      const heal = cluster.drop((m) => m.to.storeId === 1);
      await cluster.advance(electionTicks * tickMs);
      const write = s.askWrite(1, s.region(1), 'b', 'v');
      // A leader is given its ticks when a heartbeat is due.
      await cluster.advance(SENT_AWAY_MS + (heartbeatTicks - electionTicks) * tickMs);
      expect(write.answers).toHaveLength(1);
      heal();
      await cluster.advance(SENT_AWAY_MS);
      await cluster.settle();
    }
  },
);

scenario('a slow follower that hears its leader serves a read until its deadline', { isExact: true }, async (s) => {
  await s.cluster.settle();
  const heal = s.cluster.drop((m) => m.from.storeId === 2);
  const read = s.askRead(2, s.region(1), 'a', true);
  await s.cluster.advance(SENT_AWAY_MS + electionTicks * tickMs);
  heal();
  expect(await s.answer(read)).toBe('ok');
});

scenario(
  'a leader that hears no peer refuses a commit, and the reads that wait for it',
  { isExact: true },
  async (s) => {
    const txn = new Transactions(s);
    await txn.enable('a');
    const { cluster } = s;
    cluster.isolate(cluster.leaderStore(s.region(1).id)!);
    const answers: string[] = [];
    for (const call of [
      txn.ask('b', prewrite(txn.ts(), { b: 'v' }, { isOnePhase: true })),
      txn.ask('b', { type: 'get', keys: [utf8('b')], ts: txn.ts() }),
    ]) {
      void call.then(({ type }) => answers.push(type));
    }
    // The read is admitted again after the commit, and then waits one tick for a new leader.
    await cluster.advance(SENT_AWAY_MS + tickMs);
    expect(answers).toEqual(['refused', 'refused']);
  },
);
