/** Deputies take plain writes in the place of replicas, and nobody outside a store can tell. */
import { describe, expect, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import type { Engine } from '../../src/env/engine.ts';
import { MsgType } from '../../src/raft/types.ts';
import { startConsistencyCheck } from '../../src/region/consistency/compare.ts';
import type { Replica } from '../../src/region/replica.ts';
import { type Scenario, scenario } from './support/scenario.ts';
import { accessOf } from './support/watching.ts';

/** No periodic work calls the replicas within a script. */
const QUIET = { deputyFromRegions: 1, consistencyCheckMs: 0, maintenanceTickMs: 5_000, pdHeartbeatMs: 5_000 };
const AWAKE = { levelAtMs: 0, isExact: true, seedsMax: 4, config: QUIET };

const fastPathOn = (s: Scenario, store: number) => s.cluster.store(store).mailboxes.replicas.get(regionId(1))?.fastPath;
const allUseFastPath = (s: Scenario) => [1, 2, 3].every((store) => fastPathOn(s, store) !== undefined);

async function writeFor(s: Scenario, ms: number) {
  for (let passed = 0; passed < ms; passed += 30) {
    await s.put('w', String(passed));
    await s.cluster.advance(30);
  }
}

async function deputized(s: Scenario) {
  await s.cluster.advance(1_200);
  await writeFor(s, 400);
  expect(allUseFastPath(s)).toBe(true);
}

/** Their cores hear of the time that has passed. */
async function callFollowers(s: Scenario) {
  [2, 3].forEach((store) => s.cluster.store(store).mailboxes.wake(regionId(1)));
  await s.cluster.advance(10);
}

describe('deputies', () => {
  scenario('take the writes, whose entries stand for heartbeats', AWAKE, async (s) => {
    await deputized(s);
    const before = s.cluster.hits.get('peer::before-write')?.times;
    const others = s.capture(
      ({ body }) => body.type === 'raft' && body.message.type !== MsgType.App && body.message.type !== MsgType.AppResp,
    );
    const { lastIndex = 0, term } = s.status(1, 1) ?? {};
    await writeFor(s, 1_500);
    expect(s.cluster.hits.get('peer::before-write')?.times).toBe(before);
    expect(others).toEqual([]);
    expect(s.status(1, 1)).toMatchObject({ term, commitIndex: lastIndex + 50, lastIndex: lastIndex + 50 });
    await s.cluster.advance(1_000);
    expect(others).not.toEqual([]);
    expect(await Promise.all([1, 2, 3].map((store) => s.cluster.valueOn(store, 'w')))).toEqual([
      '1470',
      '1470',
      '1470',
    ]);
  });

  scenario(
    'are not there when they are switched off',
    { ...AWAKE, config: { ...QUIET, deputyFromRegions: 0 } },
    async (s) => {
      await writeFor(s, 1_500);
      expect([1, 2, 3].map((store) => fastPathOn(s, store))).toEqual([undefined, undefined, undefined]);
    },
  );

  scenario('are not ended by a late notice that a write of the peer FSM is durable', AWAKE, async (s) => {
    await deputized(s);
    const paths = [1, 2, 3].map((store) => fastPathOn(s, store));
    for (const [i, path] of paths.entries()) {
      const notice = { type: 'persisted', peerId: path?.peer.id ?? 0, readyNumber: 1 } as const;
      s.cluster.store(i + 1).mailboxes.toReplica(regionId(1), notice);
    }
    await writeFor(s, 60);
    expect(paths.map((path) => path?.isOver)).toEqual([false, false, false]);
  });

  scenario('take the writes while a consistency check hashes the region', AWAKE, async (s) => {
    await deputized(s);
    let release = () => {};
    const released = new Promise<void>((resolve) => {
      release = resolve;
    });
    const scans = [1, 2, 3].map((store) => {
      const engine = s.cluster.machine(store).engine as Engine;
      const scan = engine.scan.bind(engine);
      return vi.spyOn(engine, 'scan').mockImplementation((options) => released.then(() => scan(options)));
    });
    const leader = s.cluster.store(1).mailboxes;
    leader.recall(leader.replicas.get(regionId(1)));
    expect(startConsistencyCheck(leader.replicaOf(regionId(1)) as Replica)).toBe(true);
    await writeFor(s, 600);
    expect(scans.map(({ mock }) => mock.calls.length > 0)).toEqual([true, true, true]);
    expect(allUseFastPath(s)).toBe(true);
    expect(s.status(1, 1)?.check).toBeUndefined();
    release();
    await writeFor(s, 300);
    expect(s.status(1, 1)?.check).toMatchObject({ result: 'consistent', silent: [] });
  });

  scenario('show a write that was answered, although it is not on the disk', AWAKE, async (s) => {
    await deputized(s);
    const path = fastPathOn(s, 1);
    await s.put('b', 'fresh');
    expect(await s.cluster.valueOn(1, 'b')).toBeUndefined();
    expect(await s.cluster.mustGet('b')).toBe('fresh');
    expect(fastPathOn(s, 1)).toBe(path);
  });

  scenario('leave a condition to the replica, which sees what they have not written yet', AWAKE, async (s) => {
    await deputized(s);
    await s.put('b', 'one');
    const swap = { key: utf8('b'), expected: utf8('one'), value: utf8('two'), expireAtMs: 0, deletes: false, nowMs: 0 };
    expect(await s.cluster.mustWrite({ type: 'compare-and-swap', ...swap }, 'b')).toMatchObject({ swapped: true });
    s.expectRow('b', 'two');
    expect(fastPathOn(s, 1)).toBeUndefined();
  });

  scenario('hand over at any moment of a write, which is answered once', AWAKE, async (s) => {
    await deputized(s);
    const met = new Set<string>();
    for (let step = 0; step < 40; step++) {
      await writeFor(s, 240);
      const tickets = [s.askWrite(1, s.region(1), 'b', String(step)), s.askRead(1, s.region(1), 'w')];
      await s.cluster.advance(step * 0.2);
      for (const store of [1, 2, 3]) {
        const path = fastPathOn(s, store);
        if (path !== undefined) {
          const isUnwritten = !path.pipeline.isDurable;
          const state = path.raft.stored < path.raft.last ? 'unstored' : isUnwritten ? 'unwritten' : 'stored';
          met.add(`${path.raft.isLeader ? 'leader' : 'follower'} ${state}`);
        }
        s.cluster.store(store).mailboxes.wake(regionId(1));
      }
      expect(await Promise.all(tickets.map((ticket) => s.answer(ticket)))).toEqual(['ok', 'ok']);
      s.expectRow('b', String(step));
    }
    expect([...met]).toEqual(
      expect.arrayContaining(['leader unstored', 'leader unwritten', 'follower unstored', 'follower unwritten']),
    );
  });

  scenario('call the leader when a follower has lost an entry', AWAKE, async (s) => {
    await deputized(s);
    const heal = s.cluster.drop(({ to }) => to.storeId === 3);
    await s.put('b', 'lost');
    await s.cluster.advance(20);
    heal();
    await writeFor(s, 900);
    expect(await s.cluster.valueOn(3, 'b')).toBe('lost');
    expect(allUseFastPath(s)).toBe(true);
  });

  scenario('do not keep a leader in office that is cut off, however much it is asked to write', AWAKE, async (s) => {
    await deputized(s);
    s.cluster.isolate(1);
    const region = s.region(1);
    const tickets = [];
    for (let i = 0; i < 25; i++) {
      tickets.push(s.askWrite(1, region, 'x', String(i)));
      await s.cluster.advance(100);
    }
    expect(s.status(1, 1)?.role).not.toBe('leader');
    expect(tickets.flatMap(({ answers }) => answers)).not.toContain('ok');
  });

  scenario('keep the promise of a follower, which counts from the last entry', AWAKE, async (s) => {
    const { electionTicks, tickMs } = s.cluster.config;
    await s.cluster.advance(1_200);
    const heal = s.cluster.drop(({ body }) => body.type === 'raft' && body.message.type === MsgType.Heartbeat);
    await s.cluster.advance((electionTicks - 3) * tickMs);
    await callFollowers(s);
    await writeFor(s, 300);
    expect(allUseFastPath(s)).toBe(true);
    heal();
    s.cluster.isolate(1);
    const asked = s.capture(({ body }) => body.type === 'raft' && body.message.type === MsgType.PreVote);
    await s.cluster.advance((electionTicks - 2) * tickMs);
    await callFollowers(s);
    expect([2, 3].map((store) => s.status(store, 1)?.role)).toEqual(['follower', 'follower']);
    expect(asked).toEqual([]);
    await s.cluster.until('another leads', () => s.cluster.leaderStore(1) !== 1, 5_000);
  });

  scenario('leave writes for the region as it was to the replica, which refuses them', AWAKE, async (s) => {
    const old = s.region(1);
    await s.cluster.mustSplit('m');
    for (const [region, key, answer] of [
      [old, 'x', 'epoch-not-match'],
      [s.region(1), 'b', 'key-not-in-region'],
    ] as const) {
      await deputized(s);
      expect(await s.answer(s.askWrite(1, region, key, '1'))).toBe(answer);
    }
  });

  scenario(
    'answer no read when the lease has run out',
    { ...AWAKE, config: { ...QUIET, hibernateFromRegions: 1, leaderLeaseMs: 200, abnormalLeaderMissingMs: 4_000 } },
    async (s) => {
      await s.cluster.advance(2_000);
      await s.put('b', '1');
      await s.cluster.until('it naps', () => s.status(1, 1)?.isAsleep === true);
      await s.put('b', '2');
      await s.cluster.advance(50);
      s.cluster.isolate(1);
      await s.cluster.advance(200);
      expect(fastPathOn(s, 1)).toBeDefined();
      const { answers } = s.askRead(1, s.region(1), 'b');
      await s.cluster.advance(100);
      expect(answers).toEqual([]);
    },
  );

  scenario('answer whoever waits when the disk of their store fails, and write nothing more', AWAKE, async (s) => {
    await deputized(s);
    await s.put('b', 'answered');
    const { engine } = fastPathOn(s, 1)!.ctx;
    const tickets = [s.askRead(1, s.region(1), 'b'), s.askWrite(1, s.region(1), 'x', '1')];
    await s.cluster.until('the read waits', () => fastPathOn(s, 1)?.reads.length === 1);
    const write = vi.spyOn(engine, 'write');
    s.cluster.store(1).abandon('refused by a failpoint');
    expect(tickets.map(({ answers }) => answers)).toEqual([['maintenance'], ['undetermined-result']]);
    await s.cluster.advance(100);
    expect(write).not.toHaveBeenCalled();
    s.cluster.crash(1);
  });

  scenario('let a hot region merge, although a crowd keeps their writes back', AWAKE, async (s) => {
    const crowd = [...'bcdefghijklmnopq'];
    for (const key of [...crowd, 'v']) {
      await s.cluster.mustSplit(key);
    }
    await s.cluster.advance(1_200);
    const write = (key: string, step: number) => {
      const region = s.regionAt(key);
      s.expectRow(key, String(step));
      return s.askWrite(s.cluster.leaderStore(region.id)!, region, key, String(step));
    };
    const tickets = [];
    const gaps = [];
    for (let step = 0; step < 200; step++) {
      tickets.push(write('w', step), ...crowd.filter((_, i) => (i + step) % 4 === 0).map((key) => write(key, step)));
      await s.cluster.advance(4);
      const [last = 0, ...applied] = [
        s.status(1, 1)?.lastIndex,
        ...[1, 2, 3].map((store) => s.status(store, 1)?.appliedIndex ?? 0),
      ];
      gaps.push(last - Math.min(...applied));
    }
    expect(allUseFastPath(s)).toBe(true);
    expect(Math.max(...gaps)).toBeLessThanOrEqual(2 * s.cluster.config.mergeMaxLogGap);
    const merge = s.cluster.admin(1, { type: 'merge', target: s.regionAt('q') });
    expect(await s.cluster.run(merge)).toMatchObject({ type: 'ok' });
    await s.cluster.until('the merge', () => s.cluster.regionOf('w')?.id === s.cluster.regionOf('q')?.id);
    expect(new Set(tickets.flatMap(({ answers }) => answers))).toEqual(new Set(['ok']));
  });

  scenario('come back behind a comparison of the replicas', AWAKE, async (s) => {
    await deputized(s);
    await s.cluster.mustAdmin(1, () => ({ type: 'compute-hash' }));
    await writeFor(s, 900);
    expect(s.status(1, 1)?.check?.result).toBe('consistent');
    expect(allUseFastPath(s)).toBe(true);
  });
});

describe('a recorded put on a cold disk', () => {
  for (const isHandedOver of [false, true]) {
    scenario(`waits for its records, ${isHandedOver ? 'also after' : 'without'} a hand-over`, AWAKE, async (s) => {
      const terms = { keepsPrevious: false, retentionMs: 600_000, forMs: 0 };
      await s.cluster.run(accessOf(s, 0, terms.retentionMs).capture(utf8('b'), terms));
      await deputized(s);
      const paths = [1, 2, 3].map((store) => fastPathOn(s, store));
      const reads: { need: string; end: () => void }[] = [];
      const engines = [1, 2, 3].map((store) => s.cluster.machine(store).engine as Engine);
      for (const engine of engines) {
        engine.isCold = () => true;
        engine.isCached = (key) => key.at(-1) === utf8('w')[0];
        engine.readAhead = ([first]) => new Promise((end) => void reads.push({ need: String(first?.need), end }));
      }
      const executed = () => paths.map((path) => path?.pipeline.applyState.appliedIndex);
      const before = executed()[0] as number;
      const tickets = [];
      for (const key of ['b', 'c']) {
        tickets.push(s.askWrite(1, s.region(1), key, 'cold'));
        await s.cluster.advance(20);
      }
      // The followers do not know yet that the second entry is committed.
      expect(reads.map(({ need }) => need)).toEqual(Array.from({ length: 6 }, () => 'expiry'));
      reads.splice(3).forEach(({ end }) => end());
      await s.cluster.advance(5);
      expect(executed()).toEqual([before, before, before]);
      if (isHandedOver) {
        [1, 2, 3].forEach((store) => s.cluster.store(store).mailboxes.wake(regionId(1)));
        await s.cluster.advance(5);
        engines.forEach((engine) => (engine.isCold = () => false));
      }
      reads.splice(0).forEach(({ end }) => end());
      await s.cluster.advance(5);
      if (!isHandedOver) {
        expect(executed()).toEqual([before + 2, before + 1, before + 1]);
      }
      expect(paths.map((path) => path?.isOver)).toEqual(paths.map(() => isHandedOver));
      engines.forEach((engine) => (engine.isCold = () => false));
      expect(await Promise.all(tickets.map((ticket) => s.answer(ticket)))).toEqual(['ok', 'ok']);
      ['b', 'c'].forEach((key) => s.expectRow(key, 'cold'));
    });
  }
});
