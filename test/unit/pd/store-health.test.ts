/** The real reports of stores and PD's real scheduling, joined by a network on virtual time. */
import { assert, describe, expect, test } from 'vitest';
import { LatencyHistogram } from '../../../src/base/histogram.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import type { StoreHeartbeat } from '../../../src/meta/heartbeat.ts';
import { findProblems, regionTotals } from '../../../src/pd/cluster/statistics.ts';
import { LeaderRank, rankIn } from '../../../src/meta/store-health.ts';
import { leaderTargets, storesToProbe } from '../../../src/pd/cluster/health-orders.ts';
import { checkLeaderTarget, checkPeerTarget } from '../../../src/pd/schedule/filter/store-filter.ts';
import { defaultRule, type PlacementRule } from '../../../src/pd/schedule/placement/rule.ts';
import { repairHint } from '../../../src/pd/schedule/wait-reasons.ts';
import { planStorePause } from '../../../src/pd/stores/store-pause.ts';
import { ClusterView } from '../../../src/region/cluster-view.ts';
import { DEFAULT_RAFTSTORE_CONFIG as config } from '../../../src/region/config.ts';
import type { StoreContext } from '../../../src/region/context.ts';
import { StoreLiveness } from '../../../src/region/hibernation/liveness.ts';
import { LeaderFitness } from '../../../src/store/leader-fitness.ts';
import { R, S, World } from './world.ts';

const STEP_MS = 20;
const REGIONS = 30;

class Site {
  readonly world: World;
  readonly #ids: readonly number[];
  readonly #stores = new Map<number, { readonly fitness: LeaderFitness; readonly liveness: StoreLiveness }>();
  readonly #tickedMs = new Map<number, number>();
  #inFlight: { readonly to: number; readonly atMs: number; readonly deliver: () => void }[] = [];
  #starts = 0;
  /** Infinity loses the message. PD is store 0. */
  delayMs: (from: number, to: number) => number = () => 0;
  isRunning: (store: number, nowMs: number) => boolean = () => true;
  cpuShare = 0.02;
  /** Each store syncs all the time. */
  syncMs: (store: number, nowMs: number) => number = () => 2;
  readonly warnings: string[] = [];
  readonly pd: { unansweredSinceMs?: number } = {};
  hasLeaders = false;
  stats: Partial<StoreHeartbeat> = {};
  /** The codes of all problems that PD has reported about a store. */
  readonly seen = new Set<string>();

  /** The regions are on the first three stores. */
  constructor(stores = 3) {
    this.#ids = Array.from({ length: stores }, (_, i) => i + 1);
    this.world = new World({ warmupMaxMs: 0, storeDownMs: 60_000 }, []);
    for (const id of this.#ids) {
      this.world.addStore(id, [{ key: 'zone', value: `z${id}` }]);
      this.restart(id);
    }
    const key = (i: number): string => (i % REGIONS === 0 ? '' : `k${100 + i}`);
    for (let i = 0; i < REGIONS; i++) {
      this.world.region({
        id: i + 1,
        start: key(i),
        end: key(i + 1),
        on: [0, 1, 2].map((n) => String(1 + ((i + n) % 3))),
      });
    }
    this.world.placement.switches.set('balance-region', false);
    this.world.placement.switches.set('merge-checker', false);
    this.run(10);
  }

  get cluster() {
    return this.world.placement.cluster;
  }

  restart(id: number): void {
    const { time } = this.world;
    this.#inFlight = this.#inFlight.filter(({ to }) => to !== id);
    const clock = { monoMs: () => time.nowMs, cpuMs: () => time.nowMs * this.cpuShare };
    const leaseClock = { nowMs: clock.monoMs };
    const liveness = new StoreLiveness({
      storeId: id,
      incarnation: ++this.#starts,
      config,
      leaseClock,
      regions: () => REGIONS,
      send: ({ to: { storeId: to }, body }) => {
        const atMs = time.nowMs + this.delayMs(id, to);
        if (atMs < Infinity) {
          this.#inFlight.push({ to, atMs, deliver: () => this.#stores.get(to)?.fitness.hear(S(id), body) });
        }
      },
    });
    const syncs = new LatencyHistogram();
    let beganMs = time.nowMs;
    const sync = () => {
      if (time.nowMs - beganMs >= this.syncMs(id, beganMs)) {
        // A stall of the process delays the completion.
        syncs.observe(Math.max(this.syncMs(id, beganMs), time.nowMs - beganMs - config.tickMs));
        beganMs = time.nowMs;
      }
      return { syncs, pendingMs: time.nowMs - beganMs };
    };
    const engine = Object.defineProperty({}, 'writes', { get: sync });
    const log = { ...SILENT_LOGGER, warn: (_: unknown, message: string) => this.warnings.push(message) };
    const idle = { pd: this.pd, transport: { flush: () => undefined }, engine, log, cluster: new ClusterView(clock) };
    const ctx = { ...idle, clock, leaseClock, config, liveness } as unknown as StoreContext;
    this.#stores.set(id, {
      liveness,
      fitness: new LeaderFitness(ctx, { replicas: () => [], transfer: () => this.hasLeaders }),
    });
  }

  run(seconds: number): void {
    const { world } = this;
    for (const endMs = world.time.nowMs + seconds * 1000; world.time.nowMs < endMs;) {
      const nowMs = (world.time.nowMs += STEP_MS);
      for (const [id, { fitness, liveness }] of [...this.#stores].filter(([one]) => this.isRunning(one, nowMs))) {
        const due = this.#inFlight.filter(({ to, atMs }) => to === id && atMs <= nowMs);
        this.#inFlight = this.#inFlight.filter((one) => !due.includes(one));
        due.forEach(({ deliver }) => deliver());
        const beforeMs = this.#tickedMs.get(id) ?? 0;
        if (nowMs - beforeMs < 100) {
          continue;
        }
        this.#tickedMs.set(id, nowMs);
        liveness.tick();
        fitness.tick(nowMs);
        const period = (ms: number): number => Math.floor((ms + id * 1300) / 5000);
        if (period(nowMs) !== period(beforeMs) && this.delayMs(id, 0) < Infinity) {
          world.beat(id, { health: fitness.report(), ...this.stats });
          fitness.links.watch(storesToProbe(this.cluster, S(id), nowMs));
          this.problems().forEach(({ code, storeId }) => this.seen.add(`${code} ${storeId}`));
        }
      }
      if (nowMs % 500 === 0) {
        world.placement.coordinator.patrolRound();
        world.placement.coordinator.schedulerRound();
        world.settle();
      }
    }
  }

  cut(store: number, seconds: number): void {
    this.delayMs = (from, to) => (from === store || to === store ? Infinity : 0);
    this.run(seconds);
    this.delayMs = () => 0;
  }

  /** The other voters elect leaders. */
  loseLeaders(store: number): void {
    for (const truth of this.world.regions.values()) {
      if (truth.leader.storeId === store) {
        truth.leader = truth.region.peers.filter(({ storeId }) => storeId !== store)[truth.region.id % 2]!;
        truth.term++;
        this.world.report(truth.region.id);
      }
    }
  }

  fitness(store: number): LeaderFitness {
    return this.#stores.get(store)!.fitness;
  }

  leaders(store: number): number {
    return this.cluster.tree.ofStore(S(store)).leaders.size;
  }

  problems() {
    return findProblems(this.cluster, this.world.time.nowMs).filter(({ storeId }) => storeId !== undefined);
  }
}

const far =
  (...stores: number[]): Site['delayMs'] =>
  (from, to) =>
    stores.includes(from) || stores.includes(to) ? 200 : 0;
const starved =
  (...stores: number[]): Site['isRunning'] =>
  (id, nowMs) =>
    !stores.includes(id) || (nowMs + id * 140) % 400 < 40;

describe('a lost majority', () => {
  /** Returns the first second in which PD reports a region without a quorum. */
  const reportedAfter = (site: Site, seconds: number): number | undefined =>
    Array.from({ length: seconds }, (_, i) => i + 1).find(() => {
      site.run(1);
      return findProblems(site.cluster, site.world.time.nowMs).some(({ code }) => code === 'RegionWithoutQuorum');
    });

  test.each([0, 1, 2, 3, 4])('is reported within 8 s, and ends with the outage (phase %i)', (phaseSeconds) => {
    const site = new Site();
    site.run(phaseSeconds);
    site.isRunning = (id) => id === 1;
    expect(reportedAfter(site, 19)).toBeLessThanOrEqual(8);
    site.isRunning = () => true;
    expect(reportedAfter(site, 10)).toBeUndefined();
  });

  const cut =
    (isCut: (a: number, b: number) => boolean): Site['delayMs'] =>
    (from, to) =>
      isCut(from, to) || isCut(to, from) ? Infinity : 0;

  test.each<[string, Partial<Site>]>([
    ['one store is frozen', { isRunning: (id) => id !== 1 }],
    ['two stores cannot reach PD', { delayMs: cut((a, b) => a === 0 && b > 1) }],
    ['no store can reach PD', { delayMs: cut((a) => a === 0) }],
    ['one store reaches only PD', { delayMs: cut((a, b) => a === 1 && b > 1) }],
  ])('is not reported early while %s', (_, fault) => {
    const site = Object.assign(new Site(), fault);
    expect(reportedAfter(site, 14)).toBeUndefined();
    expect(regionTotals(site.cluster, site.world.time.nowMs).withDownPeers).toBe(0);
  });

  test('is not reported early while one of the remaining stores still hears the others', () => {
    const site = new Site(5);
    site.delayMs = cut((a, b) => (a === 2 || a === 3) && (b === 0 || b === 4));
    expect(reportedAfter(site, 14)).toBeUndefined();
  });
});

test('complaints count only as far as the store has reported after them', () => {
  const site = new Site();
  const complain = (seconds: number): string[] => {
    site.cluster.noteComplaint(site.cluster.store(S(1))!, 'client', site.world.time.nowMs);
    site.run(seconds);
    return site.problems().map(({ code }) => code);
  };
  site.run(1);
  expect([complain(13), complain(0.1), complain(6)]).toEqual([[], [], ['StoreUnreachable']]);
});

test('a flapping store gets no leaders, and waits longer after each relapse', () => {
  const site = new Site();
  for (let outage = 1; outage <= 3; outage++) {
    site.cut(1, 5.5);
    site.loseLeaders(1);
    site.cut(1, 0.5);
    site.run(16);
    expect(site.leaders(1)).toBe(0);
    expect([...site.seen]).toEqual(outage === 1 ? [] : ['StoreFlapping 1']);
  }
  expect(site.problems()[0]?.message).toMatch(/^store 1 at .* lost it at least 3 times/);
  site.world.restart();
  site.run(5);
  site.world.regions.forEach((_, id) => site.world.report(id));
  site.run(55);
  expect(site.leaders(1)).toBe(0);
  site.run(60);
  expect(site.leaders(1)).toBeGreaterThan(5);
  expect(site.problems()).toEqual([]);
});

test.each([
  ['is starved of CPU', { isRunning: starved(1) }, /stood still without using the CPU/],
  ['has slow connections', { delayMs: far(1) }, /round trips to it have taken \d{3} ms longer/],
])('a store that %s loses its leaders until it has recovered, and longer after a relapse', (_, fault, evidence) => {
  const site = new Site();
  for (const probationSeconds of [20, 40]) {
    Object.assign(site, fault).run(25);
    expect(site.leaders(1)).toBe(0);
    expect(site.problems()[0]?.message).toMatch(evidence);
    expect(checkLeaderTarget(site.cluster, S(1), site.world.time.nowMs)).toBeUndefined();
    Object.assign(site, { isRunning: starved(), delayMs: far() }).run(probationSeconds - 5);
    expect(site.leaders(1)).toBe(0);
    site.run(12);
    expect(site.problems()).toEqual([]);
    site.run(60);
    expect(site.leaders(1)).toBeGreaterThan(5);
  }
  expect([...site.seen]).toEqual(['StoreSlow 1']);
});

test('a delay near the limit is confirmed each time it returns, until the store has been healthy for 15 minutes', () => {
  const site = new Site();
  // Each delay begins one second later between two heartbeats.
  const isJudgedSlowBy = (seconds: number): boolean => {
    site.run(1);
    Object.assign(site, { delayMs: far(1) }).run(seconds);
    Object.assign(site, { delayMs: far() }).run(15 - (seconds % 5));
    const isSlow = site.problems().length > 0;
    for (let waits = 0; waits < 130 && site.problems().length > 0; waits++) {
      site.run(5);
    }
    return isSlow;
  };
  const judgeEachPhase = (seconds: number): boolean[] => Array.from({ length: 5 }, () => isJudgedSlowBy(seconds));
  expect(judgeEachPhase(10)).toEqual([false, false, false, true, true]);
  expect(judgeEachPhase(10)).not.toContain(false);
  // A single late report is no relapse.
  expect(judgeEachPhase(3)).not.toContain(true);
  site.run(900);
  expect(isJudgedSlowBy(10)).toBe(false);
});

test.each([
  ['sheds after two long stalls in a row, and reports that once', [1], [400, 800], 1],
  ['sheds although its ticks become rare', [1], [400, 3_600], 1],
  ['does not shed after one stall', [1], [2_000], 0],
  ['does not shed if all stores stall', [1, 2, 3], [400, 800, 1_200], 0],
])('a store %s', (_, stalled, runsAtMs, expected) => {
  // Heartbeats are not sent in every tick.
  for (const phaseSeconds of [0, 0.1]) {
    const site = new Site();
    site.run(phaseSeconds);
    const fromMs = site.world.time.nowMs;
    let reports = 0;
    stalled.forEach((id) => (site.fitness(id).onShedding = () => void reports++));
    site.isRunning = (id, nowMs) =>
      !stalled.includes(id) || runsAtMs.includes(nowMs - fromMs) || nowMs - fromMs > Math.max(...runsAtMs);
    site.run(5);
    expect(reports).toBe(expected);
  }
});

test('a starved store stays slow when the others starve too', () => {
  const site = new Site();
  Object.assign(site, { isRunning: starved(1) }).run(25);
  Object.assign(site, { isRunning: starved(1, 2, 3) }).run(45);
  expect(site.problems()).toMatchObject([{ code: 'StoreSlow', storeId: 1 }]);
  expect(site.leaders(1)).toBe(0);
});

test('an unreachable store is reported and gets nothing, even if it has no replica yet', () => {
  const site = new Site(4);
  site.delayMs = (_, to) => (to === 4 ? Infinity : 0);
  site.restart(4);
  site.run(19);
  expect([...site.seen]).toEqual(['StoreUnreachable 4']);
  expect(checkPeerTarget(site.cluster, S(4), site.world.time.nowMs)?.message).toContain(
    'cannot be reached by stores 1, 2, 3',
  );
  site.delayMs = () => 0;
  site.run(6);
  expect(checkPeerTarget(site.cluster, S(4), site.world.time.nowMs)).toBeUndefined();
});

function withBlockedPort(stores: number): Site {
  const site = new Site(stores);
  site.delayMs = (_, to) => (to === 3 ? Infinity : 0);
  site.run(20);
  site.loseLeaders(3);
  return site;
}

const pauseOf = ({ cluster, world }: Site, store: number) =>
  planStorePause({ cluster, clock: world.time }, S(store), { forMs: 0, actor: 'ada', reason: '', force: false });

const hintOf = ({ cluster, world }: Site): string =>
  repairHint(world.placement, cluster.tree.get(R(1))!, world.time.nowMs, S(3));

test('a store cannot be paused while the majority would need an unreachable one', () => {
  const site = withBlockedPort(3);
  expect(pauseOf(site, 2)).toMatchObject({ refusal: { code: 'WouldLoseQuorum' } });
  expect(hintOf(site)).toMatch(/^check the firewall.* of store 3; no other store can take its replica$/);
  site.delayMs = () => 0;
  site.run(6);
  expect(pauseOf(site, 2).type).toBe('ok');
});

test('a store that stays unreachable loses its replicas after store-down, and is up again when it is reached', () => {
  const site = withBlockedPort(4);
  const state = () => [site.cluster.liveness(S(3), site.world.time.nowMs), site.cluster.tree.ofStore(S(3)).peers.size];
  site.run(40);
  expect(state()).toEqual(['disconnected', REGIONS]);
  expect(hintOf(site)).toMatch(/^check the firewall.*; its replica is replaced if this lasts for 1 ?m/);
  site.run(60);
  expect(state()).toEqual(['down', 0]);
  site.delayMs = () => 0;
  site.run(6);
  expect(state()).toEqual(['up', 0]);
});

test('an unreachable store that is paused keeps its replicas, and no replacement is promised', () => {
  const site = withBlockedPort(4);
  const pause = pauseOf(site, 3);
  assert(pause.type === 'ok');
  site.cluster.applyStoreRecord(pause.value, site.world.time.nowMs);
  site.run(70);
  expect(site.cluster.tree.ofStore(S(3)).peers.size).toBe(REGIONS);
  expect(hintOf(site)).toContain('store 3 is paused, so its replica is not replaced');
});

const rule = (role: PlacementRule['role'], count: number, zones: string[]): PlacementRule => ({
  ...defaultRule(count),
  id: role === 'voter' ? 'default' : role,
  role,
  constraints: [{ key: 'zone', op: 'in', values: zones }],
});

test('segments with the same policy share their ranks', () => {
  const { cluster, world } = new Site();
  const regions = [...world.regions.values()].map(({ region }) => region);
  cluster.setRules(
    regions.map(({ range }, i) => ({ ...rule('voter', 1, [`z${1 + (i % 2)}`]), id: `r${i}`, range, override: true })),
  );
  const targets = leaderTargets(cluster, S(1));
  expect(targets.segments.flatMap(({ ranks }) => ranks)).toHaveLength(2 * 3);
  expect(regions.map((region) => rankIn(targets, region, 1))).toEqual(
    regions.map((_, i) => (i % 2 === 0 ? LeaderRank.preferred : LeaderRank.forbidden)),
  );
});

test('rules may put leaders on a distant store, which still loses them when it is starved', () => {
  const site = new Site();
  site.cluster.setRules([rule('leader', 1, ['z1']), rule('voter', 2, ['z2', 'z3'])]);
  site.delayMs = far(1);
  site.restart(1);
  site.run(60);
  expect([site.leaders(1), site.seen.size]).toEqual([REGIONS, 0]);
  site.isRunning = starved(1);
  site.run(30);
  expect(site.leaders(1)).toBe(0);
});

test.each<[string, (site: Site) => void]>([
  ['all stores are starved', (site) => Object.assign(site, { isRunning: starved(1, 2, 3) })],
  ['all stores are far apart', (site) => Object.assign(site, { delayMs: far(1, 2, 3) })],
  ['one store is busy', (site) => Object.assign(site, { isRunning: starved(1), cpuShare: 0.8 })],
  [
    'a store stalls once',
    (site) => Object.assign(site, { isRunning: (id: number, ms: number) => id !== 1 || ms < 12_000 || ms > 18_000 }),
  ],
  [
    'the whole machine stalls repeatedly',
    (site) => Object.assign(site, { isRunning: (_: number, ms: number) => ms % 10_000 < 6000 }),
  ],
  ['each store is cut off once', (site) => [1, 2, 3].forEach((id) => (site.cut(id, 6), site.run(3)))],
  ['a store has always been distant', (site) => Object.assign(site, { delayMs: far(1) }).restart(1)],
  ['all disks are slow', (site) => (site.syncMs = (id) => 600 + 200 * id)],
  ['two of three disks are slow', (site) => (site.syncMs = (id) => (id === 3 ? 2 : 1_000))],
  ['all disks slow down and recover together', (site) => (site.syncMs = (_, ms) => (ms % 19_000 < 11_000 ? 1_000 : 2))],
  [
    'a disk is slow for three seconds at a time',
    (site) => (site.syncMs = (id, ms) => (id === 1 && ms % 5_000 < 3_000 ? 500 : 2)),
  ],
  ['snapshots fill a line', (site) => Object.assign(site, { delayMs: far(1), stats: { receivingSnapshots: 1 } })],
])('no store is blamed if %s', (_, happen) => {
  const site = new Site();
  happen(site);
  site.run(60);
  expect([...site.seen]).toEqual([]);
});

test('a burst of outages costs no longer probation than two', () => {
  const site = new Site();
  for (let i = 0; i < 8; i++) {
    site.cut(1, 4);
    site.run(2);
  }
  expect(site.problems()).toMatchObject([{ code: 'StoreFlapping', storeId: 1 }]);
  site.run(45);
  expect(site.problems()).toEqual([]);
});

test('a transfer that balancing has begun is canceled when its target turns out to be slow', () => {
  const site = new Site();
  const { world } = site;
  site.delayMs = far(1);
  // No store executes a step, so the transfers keep running.
  world.settle = () => undefined;
  site.loseLeaders(1);
  const toSlowStore = () => world.placement.controller.running().filter(({ brief }) => brief.endsWith('store 1'));
  site.run(10);
  expect(toSlowStore()).not.toEqual([]);
  site.run(15);
  expect(toSlowStore()).toEqual([]);
  expect(world.placement.controller.history().map(({ status }) => status)).toContain('canceled');
});

test('a store that is too starved to report to PD has one state', () => {
  const site = new Site();
  site.isRunning = starved(1);
  site.delayMs = (from, to) => (from === 1 && to === 0 ? Infinity : 0);
  site.run(30);
  expect(site.problems().map(({ code }) => code)).toEqual(['StoreDisconnected']);
});

test('orderly restarts do not count against a store', () => {
  const site = new Site();
  for (const id of [1, 1, 2, 3, 1]) {
    site.world.beat(id, { ...site.cluster.store(S(id))?.stats, isStopping: true });
    site.cut(id, 12);
    site.restart(id);
    site.run(5.2);
    expect(site.cluster.health.get(S(id))?.state).toBe('healthy');
  }
  expect([...site.seen].filter((code) => !code.startsWith('StoreDisconnected'))).toEqual([]);
});

test('leaders do not move from one flapping store to another', () => {
  const site = new Site();
  for (const id of [1, 2, 1, 2]) {
    site.cut(id, 4);
    site.run(6);
  }
  expect(site.problems().map(({ code }) => code)).toEqual(['StoreFlapping', 'StoreFlapping']);
  expect([1, 2, 3].filter((id) => site.leaders(id) === 0)).toEqual([1, 2]);
});

test('a crash loop is reported until the store has run for as long as the crashes took', () => {
  const site = new Site();
  for (let crash = 1; crash <= 3; crash++) {
    expect([...site.seen]).toEqual([]);
    site.restart(1);
    site.run(15);
  }
  expect(site.problems()).toMatchObject([{ code: 'StoreFlapping', message: expect.stringContaining('crash loop') }]);
  expect(site.leaders(1)).toBe(0);
  site.run(25);
  expect(site.problems()).toEqual([]);
});

test.each<[string[], (from: number, to: number) => boolean]>([
  [['store 1 .* cannot connect to stores 2, 3'], (from) => from === 1],
  [['store 1 .* cannot be reached by stores 2, 3'], (_, to) => to === 1],
  [['store 1 .* no connection to or from stores 2, 3'], (from, to) => from === 1 || to === 1],
  [['store 1 .* cannot connect to store 2', 'store 2 .* reached by store 1'], (from, to) => from === 1 && to === 2],
])('broken links are reported with their direction: %s', (messages, isCut) => {
  const site = new Site();
  site.delayMs = (from, to) => (to !== 0 && isCut(from, to) ? Infinity : 0);
  site.run(35);
  expect(site.problems().map(({ message }) => message)).toEqual(
    messages.map((one): unknown => expect.stringMatching(one)),
  );
  site.delayMs = () => 0;
  site.run(6);
  expect(site.problems()).toEqual([]);
});

test('in a large cluster, each store probes a bounded number of stores, which probe it in return', () => {
  const ids = Array.from({ length: 40 }, (_, i) => S(i + 1));
  const { cluster } = new World({}, ids).placement;
  for (const id of ids) {
    const probed = storesToProbe(cluster, id, 0);
    expect(probed).toHaveLength(16);
    expect(probed.filter((other) => !storesToProbe(cluster, other, 0).includes(id))).toEqual([]);
  }
});

test('a store that is throttled for three seconds now and then is not reported', () => {
  const site = new Site();
  site.isRunning = (store, nowMs) => store !== 1 || nowMs % 15_000 >= 3_000 || nowMs % 600 >= 240;
  site.run(60);
  expect([site.cluster.health.get(S(1))?.state, [...site.seen]]).toEqual(['shedding', []]);
});

test.each([0, 1.3, 2.6, 3.9])('a store whose syncs take 1 s loses its leaders within 15 s (phase %d s)', (phase) => {
  const site = new Site();
  site.run(phase);
  site.syncMs = (id) => (id === 1 ? 1_000 : 2);
  for (const seconds of [15, 40]) {
    site.run(seconds);
    expect(site.leaders(1)).toBe(0);
    expect(site.problems()).toMatchObject([{ code: 'StoreSlow', storeId: 1, hint: 'check the disk of store 1' }]);
  }
  site.syncMs = () => 2;
  site.run(30);
  expect(site.problems()).toEqual([]);
});

test('two slow disks among five are both reported', () => {
  const site = new Site(5);
  site.syncMs = (id) => (id <= 2 ? 1_000 : 2);
  site.run(15);
  expect(site.problems()).toMatchObject([1, 2].map((storeId) => ({ code: 'StoreSlow', storeId })));
  expect([site.leaders(1), site.leaders(2)]).toEqual([0, 0]);
});

test('a store logs why its leaders leave, but not at every tick', () => {
  const site = new Site();
  site.hasLeaders = true;
  site.pd.unansweredSinceMs = 0;
  site.fitness(1).hear(S(2), { type: 'pd-reach', reachesPd: true });
  site.fitness(2).noteEviction(undefined);
  site.run(1);
  site.fitness(1).noteEviction('is flapping');
  expect(site.warnings).toEqual([
    'the store cannot reach PD, and transfers its leaders',
    'the store is impaired according to PD, and transfers its leaders',
  ]);
});
