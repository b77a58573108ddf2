/** Moments of the fast path and of hibernating followers that random seeds seldom reach. */
import { describe, expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import type { PeerMessage } from '../../src/codec/peer-message.ts';
import { newMessage } from '../../src/raft/message.ts';
import { MsgType } from '../../src/raft/types.ts';
import type { WriteOutcome } from '../../src/region/messages.ts';
import { type Scenario, scenario, type ScenarioOptions } from './support/scenario.ts';

/** No periodic work ends the fast path within a script. */
const QUIET = { deputyFromRegions: 1, consistencyCheckMs: 0, maintenanceTickMs: 60_000, pdHeartbeatMs: 60_000 };
const FAST: ScenarioOptions = { isExact: true, config: QUIET };

const fastPathOn = (s: Scenario, store: number) => s.cluster.store(store).mailboxes.replicas.get(regionId(1))?.fastPath;
const isRaft = (type: number) => (m: PeerMessage) => m.body.type === 'raft' && m.body.message.type === type;
const isAck = isRaft(MsgType.AppResp);

/** Writes until all stores are on the fast path. The next heartbeat is at least one tick away then. */
async function onFastPath(s: Scenario): Promise<void> {
  await s.cluster.advance(1_200);
  for (let i = 0; i < 14; i++) {
    await s.cluster.advance(30);
    await s.put('w', String(i));
  }
  await s.cluster.advance(5);
  expect(s.stores().filter((store) => fastPathOn(s, store) === undefined)).toEqual([]);
}

/** A write that the script lets fail or succeed late, to a key that nobody checks. */
const write = (s: Scenario, value: string = '1') => s.askWrite(1, s.region(1), 'x', value);

describe('the fast path of a leader', () => {
  scenario(
    'counts its lease from the entry, not from the late answer',
    { ...FAST, config: { ...QUIET, leaderLeaseMs: 200 } },
    async (s) => {
      await onFastPath(s);
      const acks = s.hold(isAck);
      const put = write(s);
      await s.cluster.advance(70);
      acks.release();
      await s.cluster.advance(5);
      expect([put.answers, fastPathOn(s, 1) !== undefined]).toEqual([['ok'], true]);
      s.cluster.isolate(1);
      await s.cluster.advance(130);
      const { answers } = s.askRead(1, s.region(1), 'a');
      await s.cluster.advance(50);
      expect(answers).toEqual([]);
    },
  );

  for (const [who, roles, answering] of [
    ['a learner', ['voter', 'voter', 'voter', 'learner'], 4],
    ['one of three other voters', ['voter', 'voter', 'voter', 'voter'], 2],
  ] as const) {
    const firstPeers = roles.map((role, i) => [i + 1, role] as const);
    scenario(`commits nothing with the answer of ${who}`, { ...FAST, stores: 4, firstPeers }, async (s) => {
      await onFastPath(s);
      const acks = s.hold((m) => isAck(m) && m.from.storeId !== answering);
      const put = write(s);
      await s.cluster.advance(60);
      expect([put.answers, fastPathOn(s, 1) !== undefined]).toEqual([[], true]);
      acks.release();
      expect(await s.answer(put)).toBe('ok');
    });
  }

  scenario('does not count its own log before that is durable', FAST, async (s) => {
    await onFastPath(s);
    s.cluster.machine(1).disk.setBehavior({ writeDelayMs: [80, 80], earlyVisibleChance: 0 });
    const acks = s.hold((m) => isAck(m) && m.from.storeId === 3);
    const { committed } = fastPathOn(s, 1)!.raft;
    write(s);
    await s.cluster.advance(40);
    expect(fastPathOn(s, 1)?.raft).toMatchObject({ committed, last: committed + 1 });
    acks.release();
  });

  for (const [what, change] of [
    ['of an earlier term', (term: number) => ({ term: term - 1 })],
    ['that refuses the entry', () => ({ reject: true })],
  ] as const) {
    scenario(`commits nothing with an answer ${what}`, FAST, async (s) => {
      await onFastPath(s);
      const acks = s.hold(isAck);
      const put = write(s);
      await s.cluster.until('both have answered', () => acks.held.length === 2);
      const [ack] = acks.held as [PeerMessage];
      if (ack.body.type === 'raft') {
        const { message } = ack.body;
        s.deliver({ ...ack, body: { type: 'raft', message: { ...message, ...change(message.term) } } });
      }
      await s.cluster.advance(30);
      expect(put.answers).toEqual([]);
      acks.release();
      expect(await s.answer(put)).toBe('ok');
    });
  }

  scenario('proposes no write whose deadline passes in the moment of its arrival', FAST, async (s) => {
    await onFastPath(s);
    const { id, epoch } = s.region(1);
    const deadlineMonoMs = s.cluster.machine(1).clock.monoMs();
    const outcome = new Promise<WriteOutcome>((respond) =>
      s.cluster.store(1).write({
        header: { regionId: id, epoch, peerId: s.peerOn(1, 1).id, term: 0, deadlineMonoMs },
        ops: [{ type: 'put', key: utf8('late'), value: utf8('1'), expireAtMs: 0 }],
        respond,
      }),
    );
    expect((await s.cluster.run(outcome)).type).toBe('refused');
    s.expectRow('late', undefined);
  });

  scenario(
    'shows the second of two answered writes while the first is on its way to the database',
    {
      ...FAST,
      storage: { limits: {}, cacheBytes: 100_000, delays: { log: [0, 0], database: [0, 0] } },
      config: { ...QUIET, maintenanceTickMs: 4_000 },
    },
    async (s) => {
      await s.cluster.advance(4_000);
      await onFastPath(s);
      await s.cluster.advance(25);
      s.cluster.machine(1).storage!.delays.database = [40, 40];
      await s.put('k', 'first');
      await s.cluster.until('it is being written', () => fastPathOn(s, 1)?.pipeline.isWriting === true);
      await s.put('k', 'second');
      expect(fastPathOn(s, 1)?.pipeline.unwritten).toHaveLength(2);
      const read = s.cluster.readAt(1, s.region(1), s.peerOn(1, 1).id, 'k', false, true);
      expect(await s.cluster.run(read)).toEqual({ value: 'second' });
    },
  );

  scenario('does not begin while the leadership is handed over', FAST, async (s) => {
    await onFastPath(s);
    const order = s.hold(isRaft(MsgType.TimeoutNow));
    expect(await s.attempt(1, { type: 'transfer-leader', peer: s.peerOn(1, 2) })).toBe('ok');
    await s.cluster.advance(150);
    const { lastIndex } = s.status(1, 1)!;
    write(s);
    await s.cluster.advance(20);
    expect([order.held.length > 0, s.status(1, 1)?.lastIndex]).toEqual([true, lastIndex]);
    order.release();
    await s.cluster.until('store 2 leads', () => s.cluster.leaderStore(1) === 2, 500);
  });
});

describe('the fast path of a follower', () => {
  scenario('executes a committed entry only when its own log has it', FAST, async (s) => {
    await onFastPath(s);
    const { stored } = fastPathOn(s, 3)!.raft;
    s.cluster.machine(3).disk.setBehavior({ writeDelayMs: [80, 80], earlyVisibleChance: 0 });
    await s.put('b', '1');
    await s.put('b', '2');
    await s.cluster.advance(5);
    expect(fastPathOn(s, 3)).toMatchObject({
      raft: { stored, committed: stored + 1 },
      pipeline: { applyState: { appliedIndex: stored } },
    });
  });

  scenario('takes over a newer term before it stores the entries of that term', FAST, async (s) => {
    await onFastPath(s);
    const entries = s.hold((m) => isRaft(MsgType.App)(m) && m.to.storeId === 3);
    await s.put('b', '1');
    await s.cluster.until('the entry is there', () => entries.held.length > 0);
    const { term } = fastPathOn(s, 3)!.raft;
    // As if the same leader had been elected again.
    const [app] = entries.held as [PeerMessage];
    if (app.body.type === 'raft') {
      s.deliver({ ...app, body: { type: 'raft', message: { ...app.body.message, term: term + 1 } } });
    }
    await s.cluster.advance(10);
    expect(s.status(3, 1)?.term).toBe(term + 1);
    entries.release();
  });
});

const SLEEP_MS_MAX = 60_000;
const hibernating = (hasFastPath: boolean): ScenarioOptions => ({
  isExact: true,
  config: {
    deputyFromRegions: Number(hasFastPath),
    hibernateFromRegions: 1,
    consistencyCheckMs: 0,
    splitCheckMs: 200,
    abnormalLeaderMissingMs: SLEEP_MS_MAX,
    maxLeaderMissingMs: 2 * SLEEP_MS_MAX,
  },
});

const isAsleep = (s: Scenario, store: number): boolean => s.status(store, 1)?.isAsleep === true;
const allAsleep = (s: Scenario) =>
  s.cluster.until('all hibernate', () => s.stores().every((store) => isAsleep(s, store)), 10_000);

/** Store 1 leads, and the region stays hibernated through writes. */
async function napping(s: Scenario): Promise<void> {
  await s.heal();
  await s.lead(1, 1);
  await allAsleep(s);
  await s.cluster.advance(3_000);
  await s.put('b', 'wakes');
  await allAsleep(s);
}

describe.each([false, true])('hibernating followers, with the fast path: %s', (hasFastPath) => {
  const options = hibernating(hasFastPath);

  for (const renewal of ['write', 'read'] as const) {
    scenario(
      `help nobody within the lease of a ${renewal}, however long the store heartbeats were missing`,
      options,
      async (s) => {
        const { electionTicks, tickMs, leaderLeaseMs } = s.cluster.config;
        for (let silentTicks = 1; silentTicks < electionTicks; silentTicks += 2) {
          await napping(s);
          await s.cluster.advance(electionTicks * tickMs);
          s.cluster.drop(({ from, body }) => from.storeId === 1 && body.type === 'pulse');
          await s.cluster.advance(silentTicks * tickMs);
          // Only a read that asks a quorum renews the lease.
          s.cluster.bias = { fires: (name) => name === 'bias::skip-lease' };
          const untilMs = s.cluster.scheduler.nowMs + leaderLeaseMs;
          await (renewal === 'write' ? s.put('c', String(silentTicks)) : s.cluster.mustGet('a'));
          // A quorum has the message by now, and in a moment the other follower has it, too.
          await s.cluster.advance(5);
          // The order to hibernate again still gets through.
          s.cluster.drop(({ from, to, body }) => (from.storeId === 1 || to.storeId === 1) && body.type !== 'sleep');
          const asked = s.capture(isRaft(MsgType.PreVote));
          await s.cluster.advance(untilMs - s.cluster.scheduler.nowMs);
          expect(asked, `after ${silentTicks} ticks`).toEqual([]);
          await s.cluster.until('another leads', () => s.cluster.leaderStore(1) !== 1, 8_000);
        }
      },
    );
  }

  scenario('refuse their vote to a rival while the lease of a write lasts', options, async (s) => {
    const { electionTicks, tickMs, leaderLeaseMs } = s.cluster.config;
    await napping(s);
    await s.cluster.advance(2 * electionTicks * tickMs);
    await s.put('c', '1');
    await s.cluster.advance(10);
    const { term, lastIndex } = s.status(2, 1)!;
    const answers = s.capture(isRaft(MsgType.PreVoteResp));
    s.cluster.isolate(1);
    await s.cluster.advance(leaderLeaseMs - tickMs);
    expect(isAsleep(s, 2)).toBe(true);
    const [from, to] = [s.peerOn(1, 3), s.peerOn(1, 2)];
    const message = { ...newMessage(MsgType.PreVote, to.id, from.id, term + 1), index: lastIndex, logTerm: term };
    s.deliver({
      regionId: regionId(1),
      from,
      to,
      epoch: s.epoch(1),
      range: undefined,
      body: { type: 'raft', message },
    });
    await s.cluster.advance(10);
    expect(answers.filter(({ body }) => body.type === 'raft' && !body.message.reject)).toEqual([]);
  });
});

describe('a late order to hibernate', () => {
  async function heldOrder(s: Scenario): Promise<PeerMessage> {
    await allAsleep(s);
    await s.cluster.advance(1_000);
    const { held } = s.hold(({ to, body }) => body.type === 'sleep' && to.storeId === 2);
    await s.put('b', '1');
    await s.cluster.until('the order', () => held.length > 0, 5_000);
    return held[0] as PeerMessage;
  }

  scenario('is refused after a newer entry', hibernating(false), async (s) => {
    const order = await heldOrder(s);
    await s.put('b', '2');
    await s.cluster.settle();
    s.deliver(order);
    await s.cluster.advance(1);
    expect(isAsleep(s, 2)).toBe(false);
  });

  scenario('is refused after the store of the leader has restarted', hibernating(false), async (s) => {
    const order = await heldOrder(s);
    await s.cluster.until(
      'it has applied all',
      () => s.status(2, 1)?.appliedIndex === s.status(1, 1)?.lastIndex,
      8_000,
    );
    s.cluster.drop(({ body }) => body.type === 'raft');
    await s.restart(1);
    const pulses = s.capture(({ from, to, body }) => body.type === 'pulse' && from.storeId === 1 && to.storeId === 2);
    await s.cluster.until('the new process is heard', () => pulses.length > 0, 900);
    s.deliver(order);
    await s.cluster.advance(1);
    expect(isAsleep(s, 2)).toBe(false);
  });
});
