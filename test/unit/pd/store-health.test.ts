/** The real probes of stores and PD's real scheduling, joined by a network on virtual time. */
import { expect, test } from 'vitest';
import { createRng } from '../../../src/env/rng.ts';
import { findProblems } from '../../../src/pd/cluster/statistics.ts';
import { storesToProbe } from '../../../src/pd/cluster/store-health.ts';
import { checkLeaderTarget, checkPeerTarget } from '../../../src/pd/schedule/filter/store-filter.ts';
import { defaultRule, type PlacementRule } from '../../../src/pd/schedule/placement/rule.ts';
import { StoreProbes } from '../../../src/store/store-probes.ts';
import { S, World } from './world.ts';

const STEP_MS = 20;
const REGIONS = 30;

class Site {
  readonly world: World;
  readonly #ids: readonly number[];
  readonly #probes = new Map<number, StoreProbes>();
  readonly #tickedMs = new Map<number, number>();
  #inFlight: { readonly to: number; readonly atMs: number; readonly deliver: () => void }[] = [];
  #starts = 0;
  /** Infinity loses the message. PD is store 0. */
  delayMs: (from: number, to: number) => number = () => 0;
  isRunning: (store: number, nowMs: number) => boolean = () => true;
  cpuShare = 0.02;
  /** The codes of all problems that PD has reported about a store. */
  readonly seen = new Set<string>();

  /** The regions are on the first three stores. */
  constructor(stores = 3) {
    this.#ids = Array.from({ length: stores }, (_, i) => i + 1);
    this.world = new World({ warmupMaxMs: 0 }, []);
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
    const probes = new StoreProbes({
      clock: { monoMs: () => time.nowMs, cpuMs: () => time.nowMs * this.cpuShare },
      rng: createRng(id),
      incarnation: ++this.#starts,
      send: (stores, body) => {
        for (const to of stores) {
          const atMs = time.nowMs + this.delayMs(id, to);
          if (atMs < Infinity) {
            this.#inFlight.push({ to, atMs, deliver: () => this.#probes.get(to)?.hear(id, body) });
          }
        }
      },
    });
    this.#probes.set(id, probes);
  }

  run(seconds: number): void {
    const { world } = this;
    for (const endMs = world.time.nowMs + seconds * 1000; world.time.nowMs < endMs; ) {
      const nowMs = (world.time.nowMs += STEP_MS);
      for (const [id, probes] of [...this.#probes].filter(([one]) => this.isRunning(one, nowMs))) {
        const due = this.#inFlight.filter(({ to, atMs }) => to === id && atMs <= nowMs);
        this.#inFlight = this.#inFlight.filter((one) => !due.includes(one));
        due.forEach(({ deliver }) => deliver());
        const beforeMs = this.#tickedMs.get(id) ?? 0;
        if (nowMs - beforeMs < 100) {
          continue;
        }
        this.#tickedMs.set(id, nowMs);
        probes.tick(nowMs);
        const period = (ms: number): number => Math.floor((ms + id * 1300) / 5000);
        if (period(nowMs) !== period(beforeMs) && this.delayMs(id, 0) < Infinity) {
          world.beat(id, { health: probes.report() });
          probes.watch(storesToProbe(this.cluster, S(id), nowMs));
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
  ['is starved of CPU', { isRunning: starved(1) }, /often late by \d+ ms, compared with \d+ ms .* 2% of a CPU core/],
  ['has slow connections', { delayMs: far(1) }, /round trip to it takes at least 4\d\d ms, compared with \d+ ms/],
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

test('an unreachable store is reported and gets nothing, even if it has no replica yet', () => {
  const site = new Site(4);
  site.delayMs = (_, to) => (to === 4 ? Infinity : 0);
  site.restart(4);
  site.run(19);
  expect([...site.seen]).toEqual(['StoreUnreachable 4']);
  expect(checkPeerTarget(site.cluster, S(4), site.world.time.nowMs)?.message).toContain('3 of 3 other stores');
  site.delayMs = () => 0;
  site.run(6);
  expect(checkPeerTarget(site.cluster, S(4), site.world.time.nowMs)).toBeUndefined();
});

const rule = (role: PlacementRule['role'], count: number, zones: string[]): PlacementRule => ({
  ...defaultRule(count),
  id: role === 'voter' ? 'default' : role,
  role,
  constraints: [{ key: 'zone', op: 'in', values: zones }],
});

test('rules may put leaders on a distant store, which still loses them when it is starved', () => {
  const site = new Site();
  site.cluster.setRules([rule('leader', 1, ['z1']), rule('voter', 2, ['z2', 'z3'])]);
  site.delayMs = far(1);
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
  [
    'a distant store has only followers by rule',
    (site) => {
      site.cluster.setRules([rule('follower', 1, ['z1']), rule('voter', 2, ['z2', 'z3'])]);
      site.delayMs = far(1);
    },
  ],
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

test('a store that is too starved to report to PD is still named as slow', () => {
  const site = new Site();
  site.isRunning = starved(1);
  site.delayMs = (from, to) => (from === 1 && to === 0 ? Infinity : 0);
  site.run(30);
  expect(site.problems().map(({ code }) => code)).toEqual(['StoreSlow', 'StoreDisconnected']);
});

test('restarts do not count against a store', () => {
  const site = new Site();
  for (const id of [1, 1, 2, 3, 1]) {
    site.cut(id, 12);
    site.restart(id);
    site.run(5.2);
    expect(site.cluster.health.of(S(id))).toBeUndefined();
  }
  expect([...site.seen].filter((code) => !code.startsWith('StoreDisconnected'))).toEqual([]);
});

test('fewer than half of the stores are avoided', () => {
  const site = new Site();
  for (const id of [1, 2, 1, 2]) {
    site.cut(id, 4);
    site.run(6);
  }
  expect(site.problems().map(({ code }) => code)).toEqual(['StoreFlapping', 'StoreFlapping']);
  expect([1, 2, 3].filter((id) => site.leaders(id) === 0)).toEqual([1]);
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
