/** Idle regions sleep, and whatever needs them wakes them long before they would wake by themselves. */
import { describe, expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import type { RegionStatus } from '../../src/store/region-status.ts';
import { MsgType } from '../../src/raft/types.ts';
import { type Scenario, scenario } from './support/scenario.ts';

const SLEEP_MS_MAX = 60_000;
const SLEEPY = {
  levelAtMs: 0,
  seedsMax: 5,
  config: {
    hibernateFromRegions: 1,
    consistencyCheckMs: 0,
    splitCheckMs: 200,
    abnormalLeaderMissingMs: SLEEP_MS_MAX,
    maxLeaderMissingMs: 2 * SLEEP_MS_MAX,
  },
};
/** With so few ticks to choose from, many regions time out in each. */
const CROWD = {
  ...SLEEPY,
  seedsMax: 1,
  config: { ...SLEEPY.config, electionTicks: 4, heartbeatTicks: 1, leaderLeaseMs: 20 },
};
const SOON_MS = 8_000;

const asleep = (s: Scenario, stores = [1, 2, 3]) =>
  s.cluster.until(
    `stores ${stores.join(', ')} sleep`,
    () => stores.flatMap((store) => s.cluster.store(store).status()).every(({ isAsleep }) => isAsleep),
    SOON_MS,
  );
const leads = (s: Scenario, store: number) => s.status(store, 1)?.role === 'leader';

describe('sleeping regions', () => {
  scenario('send nothing, and serve again under the same leader', SLEEPY, async (s) => {
    await s.cluster.mustSplit('m');
    await asleep(s);
    const term = s.status(1, 1)?.term;
    const sent = s.capture(({ body }) => body.type === 'raft');
    await s.cluster.advance(10_000);
    expect(sent).toEqual([]);
    await s.cluster.advance(SLEEP_MS_MAX);
    await s.put('z', '3');
    await asleep(s);
    expect(await s.answer(s.askRead(2, s.regionAt('z'), 'z', true))).toBe('ok');
    expect(s.status(1, 1)).toMatchObject({ term, role: 'leader' });
  });

  scenario('elect a leader when its store dies, sleep without it, and teach it when it is back', SLEEPY, async (s) => {
    await asleep(s);
    s.cluster.crash(1);
    await s.cluster.until('another leads', () => leads(s, 2) || leads(s, 3), SOON_MS);
    await s.put('b', '1');
    await asleep(s, [2, 3]);
    await s.restart(1);
    await asleep(s);
    expect(await s.cluster.valueOn(1, 'b')).toBe('1');
  });

  scenario('notice a restart of the leader that took no time', SLEEPY, async (s) => {
    await asleep(s);
    s.cluster.drop(({ from, body }) => from.storeId === 1 && body.type === 'raft');
    s.cluster.crash(1);
    await s.restart(1);
    await s.cluster.until('another leads', () => leads(s, 2) || leads(s, 3), SOON_MS);
  });

  scenario('lose a leader that is cut off, which shows nothing old', SLEEPY, async (s) => {
    await asleep(s);
    s.cluster.isolate(1);
    await s.cluster.until('another leads', () => !leads(s, 1) && (leads(s, 2) || leads(s, 3)), SOON_MS);
    await s.put('a', 'new');
    expect(await s.answer(s.askRead(1, s.region(1), 'a'))).not.toBe('ok');
  });

  scenario('wake for a follower that was away, although it says nothing', SLEEPY, async (s) => {
    await asleep(s);
    const heal = s.cluster.isolate(3);
    await s.put('b', '1');
    await s.cluster.until('the leader misses an answer', () => s.status(1, 1)?.isAsleep === false, SOON_MS);
    await asleep(s, [1, 2]);
    s.cluster.drop(({ from, range }) => from.storeId === 3 && range !== undefined);
    heal();
    await s.cluster.until('it has all', () => s.status(3, 1)?.appliedIndex === s.status(1, 1)?.lastIndex, SOON_MS);
    await asleep(s);
    expect(await s.cluster.valueOn(3, 'b')).toBe('1');
  });

  scenario('stay awake for a follower that lacks entries', SLEEPY, async (s) => {
    await asleep(s);
    const heal = s.cut(1, 3);
    await s.put('b', '1');
    await s.cluster.advance(5_000);
    heal();
    await s.cluster.until('it has all', () => s.status(3, 1)?.appliedIndex === s.status(1, 1)?.lastIndex, SOON_MS);
  });

  scenario(
    'cost one heartbeat a sleep, and a report now and then',
    { ...SLEEPY, config: { ...SLEEPY.config, pdHeartbeatMs: 10_000 } },
    async (s) => {
      await s.cluster.advance(25_000);
      const sent = s.capture(({ to, body }) => to.storeId === 2 && body.type !== 'pulse');
      let reports = 0;
      s.cluster.onRegionHeartbeat = () => reports++;
      await s.cluster.advance(2 * SLEEP_MS_MAX);
      const sleeps = sent.filter(({ body }) => body.type === 'sleep').length;
      expect(sleeps).toBeGreaterThanOrEqual(2);
      // A check of the quorum just behind a heartbeat asks for another one.
      expect(sent.length - sleeps).toBeLessThanOrEqual(sleeps + 1);
      expect(reports).toBeGreaterThanOrEqual(2);
      expect(reports).toBeLessThanOrEqual(4);
    },
  );

  scenario('wake and elect in turns, and all come to rest', CROWD, async (s) => {
    const keys = Array.from({ length: 79 }, (_, i) => utf8(`k${100 + i}`));
    await s.cluster.mustAdmin(1, () => ({ type: 'split', keys }));
    await s.cluster.advance(1_000);
    const firstOnes = async (store: number, stirs: (status: RegionStatus) => boolean): Promise<number> => {
      const count = (): number => s.cluster.store(store).status().filter(stirs).length;
      await s.cluster.until('some stir', () => count() > 0, SOON_MS);
      return count();
    };
    s.cluster.crash(1);
    s.cluster.crash(2);
    expect(await firstOnes(3, ({ isAsleep }) => !isAsleep)).toBeLessThan(50);
    await s.restart(1);
    expect(await firstOnes(1, ({ role }) => role !== 'follower')).toBeLessThanOrEqual(16);
    await s.restart(2);
    await s.cluster.advance(3_000);
    await asleep(s);
  });

  scenario('do not keep the last write from those who wait for changes at a follower', SLEEPY, async (s) => {
    await s.cluster.advance(5_000);
    s.cluster.store(2).awaitChange(s.region(1).id, () => {});
    await s.put('b', '1');
    await s.cluster.advance(s.cluster.config.electionTicks * s.cluster.config.tickMs);
    expect(s.status(2, 1)?.appliedIndex).toBe(s.status(1, 1)?.lastIndex);
  });

  scenario('send those who wait for changes away from a leader that is cut off', SLEEPY, async (s) => {
    await asleep(s);
    let isWoken = false;
    s.cluster.store(1).awaitChange(s.region(1).id, () => {
      isWoken = true;
    });
    s.cluster.isolate(1);
    await s.cluster.until('the reader looks again', () => isWoken, SOON_MS);
  });

  scenario('hand the lead over at once, and merge', SLEEPY, async (s) => {
    const [left, right] = await s.cluster.mustSplit('m');
    await asleep(s);
    await s.cluster.advance(5_000);
    s.cluster.store(1).transferAllLeaders();
    await s.cluster.until('it leads nothing', () => s.cluster.store(1).leaderCount() === 0, 1_000);
    await asleep(s);
    await s.cluster.mustMerge(left.id, right.id);
    await asleep(s);
  });
});

describe('regions that nap behind a write', () => {
  async function napping(s: Scenario) {
    await asleep(s);
    await s.cluster.advance(3_000);
    await s.put('b', 'last');
    await asleep(s);
    expect(await s.cluster.valueOn(2, 'b')).not.toBe('last');
  }

  scenario(
    'send no heartbeats between writes, and all apply the last one soon',
    { ...SLEEPY, isExact: true },
    async (s) => {
      await napping(s);
      const sent = s.capture(({ body }) => body.type === 'raft' && body.message.type === MsgType.Heartbeat);
      for (let i = 0; i < 3; i++) {
        await s.put('c', String(i));
        await asleep(s);
        await s.cluster.advance(200);
      }
      expect(sent).toEqual([]);
      await s.cluster.until('it has all', () => s.status(3, 1)?.appliedIndex === s.status(1, 1)?.lastIndex, SOON_MS);
    },
  );

  scenario(
    'sleep on through further writes, which cost an entry and its answer',
    { ...SLEEPY, isExact: true },
    async (s) => {
      await napping(s);
      await s.cluster.until('all have the last write', () => {
        const { node } = s.cluster.store(1).inspect().replicas.values().next().value!.fsm.replica;
        return node.matchedByAll === node.lastIndex;
      });
      const sent = s.capture(({ from, to, body }) => (from.storeId === 2 || to.storeId === 2) && body.type !== 'pulse');
      for (let i = 0; i < 3; i++) {
        await s.put('c', String(i));
        expect([1, 2, 3].map((store) => s.status(store, 1)?.isAsleep)).toEqual([true, true, true]);
        await s.cluster.advance(300);
      }
      const kinds = sent.map(({ body }) => (body.type === 'raft' ? body.message.type : body.type));
      expect(kinds).toEqual([1, 2, 3].flatMap(() => [MsgType.App, MsgType.AppResp]));
    },
  );

  scenario(
    'wake when a write does not reach a follower, long before the nap ends',
    { ...SLEEPY, isExact: true },
    async (s) => {
      await napping(s);
      const heal = s.cluster.drop(({ to, body }) => to.storeId === 3 && body.type === 'raft');
      await s.put('c', '1');
      heal();
      const { heartbeatTicks, tickMs } = s.cluster.config;
      const hasAll = () => s.status(3, 1)?.lastIndex === s.status(1, 1)?.lastIndex;
      await s.cluster.until('it has all', hasAll, 3 * heartbeatTicks * tickMs);
    },
  );

  scenario(
    'keep the promise that a write gives, although the pulses ended before it',
    { ...SLEEPY, isExact: true },
    async (s) => {
      const { electionTicks, tickMs } = s.cluster.config;
      await napping(s);
      await s.cluster.advance(electionTicks * tickMs);
      s.cluster.drop(({ from, body }) => from.storeId === 1 && body.type === 'pulse');
      await s.cluster.advance((electionTicks - 4) * tickMs);
      await s.put('c', '1');
      // A quorum has the entry by now, and in a moment the other follower has it, too.
      await s.cluster.advance(5);
      s.cluster.isolate(1);
      await s.cluster.advance((electionTicks - 2) * tickMs);
      expect([2, 3].map((store) => s.status(store, 1))).toMatchObject([
        { role: 'follower', isAsleep: false },
        { role: 'follower', isAsleep: false },
      ]);
    },
  );

  scenario(
    'are measured and cut their logs, although they are never idle',
    {
      ...SLEEPY,
      isExact: true,
      config: { ...SLEEPY.config, logGcThreshold: 30, regionSplitSizeBytes: 80_000, regionMaxSizeBytes: 100_000 },
    },
    async (s) => {
      await napping(s);
      const putSlowly = async (times: number, value: string) => {
        for (let i = 0; i < times; i++) {
          await s.put(`c${i}`, value);
          await s.cluster.advance(400);
        }
      };
      await putSlowly(40, 'v');
      expect(s.status(3, 1)?.firstIndex).toBeGreaterThan(30);
      await putSlowly(40, 'v'.repeat(4000));
      expect(s.cluster.store(1).status().length).toBeGreaterThan(1);
    },
  );

  scenario(
    'all report, although writes come before their turns',
    { ...SLEEPY, seedsMax: 1, isExact: true, config: { ...SLEEPY.config, pdHeartbeatMs: 1000 } },
    async (s) => {
      const keys = Array.from({ length: 60 }, (_, i) => `k${100 + i}`);
      const { cluster } = s;
      await cluster.mustAdmin(1, () => ({ type: 'split', keys: keys.map(utf8) }));
      await cluster.advance(5_000);
      const putAll = () =>
        cluster.run(
          Promise.all(
            keys.map((key) =>
              cluster.writeOnce([{ type: 'put', key: utf8(key), value: utf8('v'), expireAtMs: 0 }], key),
            ),
          ),
        );
      const reported = new Set<number>();
      let reports = 0;
      cluster.onRegionHeartbeat = ({ region }) => {
        reported.add(region.id);
        reports++;
      };
      for (let round = 0; round < 4; round++) {
        await putAll();
        await asleep(s);
        const before = reports;
        await cluster.until('the first turns', () => reports > before, SOON_MS);
      }
      expect(keys.filter((key) => !reported.has(s.regionAt(key).id))).toEqual([]);
    },
  );

  scenario(
    'report little traffic seldom among many regions, and much at once; none is left out',
    { ...SLEEPY, isExact: true, config: { ...SLEEPY.config, pdHeartbeatMs: 1000, sparseReportsFromRegions: 2 } },
    async (s) => {
      const { cluster } = s;
      await cluster.mustSplit('m');
      await cluster.advance(5_000);
      await s.put('z', 'v');
      await cluster.advance(5_000);
      const { id } = s.regionAt('z');
      const told: number[] = [];
      cluster.onRegionHeartbeat = ({ region, keysWritten }) => region.id === id && told.push(keysWritten);
      for (let i = 0; i < 40; i++) {
        await s.put('z', 'v');
        await cluster.advance(400);
      }
      expect(told.length).toBeGreaterThanOrEqual(3);
      expect(told.length).toBeLessThanOrEqual(8);
      await cluster.advance(5_000);
      expect(told.reduce((sum, keys) => sum + keys)).toBe(40);

      const seen = told.length;
      await cluster.until('a report', () => told.length > seen, SOON_MS);
      await s.put('z', 'v'.repeat(70_000));
      await s.put('z', 'v');
      await cluster.until('the report of much', () => (told.at(-1) ?? 0) > 0, 1_500);
    },
  );

  scenario('show it to whoever reads at a follower', { ...SLEEPY, isExact: true }, async (s) => {
    await napping(s);
    expect(await s.answer(s.askRead(2, s.region(1), 'b', true))).toBe('ok');
    expect(await s.cluster.valueOn(2, 'b')).toBe('last');
  });

  scenario('keep it when the leader dies', { ...SLEEPY, isExact: true }, async (s) => {
    await napping(s);
    s.cluster.crash(1);
    await s.cluster.until('another leads', () => leads(s, 2) || leads(s, 3), SOON_MS);
    await asleep(s, [2, 3]);
    expect(await s.cluster.valueOn(2, 'b')).toBe('last');
  });
});
