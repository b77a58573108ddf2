/** The heartbeats between stores, the promises that they carry, and the timeouts that depend on the number of regions. */
import { expect, test } from 'vitest';
import type { StoreLivenessBody } from '../../../src/codec/peer-message.ts';
import { createRng } from '../../../src/env/rng.ts';
import { DEFAULT_RAFTSTORE_CONFIG as config } from '../../../src/region/config.ts';
import type { StoreContext } from '../../../src/region/context.ts';
import { StoreLiveness } from '../../../src/region/hibernation/liveness.ts';
import { replicateTimeout } from '../../../src/region/hibernation/timeouts.ts';
import { forSeeds, seedsOf } from '../../support/replay.ts';

const livenessOf = (regions: () => number) =>
  new StoreLiveness({ storeId: 1, incarnation: 1, config, leaseClock: { nowMs: () => 0 }, regions, send: () => {} });

test.each([
  [0, 60],
  [2000, 60],
  [10_000, 300],
  [1_000_000, 600],
])('with %i regions hibernation lasts %i seconds at most', (regions, seconds) => {
  expect(livenessOf(() => regions).hibernationTicksMax * config.tickMs).toBe(1000 * seconds);
});

test.each([
  [1, 200],
  [250, 200],
  [251, 400],
  [10_000, 1000],
])('with %i regions a hibernating leader waits %i ms for its followers', (size, ms) => {
  expect(replicateTimeout({ config, meta: { regions: { size } } } as StoreContext) * config.tickMs).toBe(ms);
});

test('heartbeats are asked for until the longest hibernation is over, also if regions have gone since', () => {
  let regions = 10_000;
  const liveness = livenessOf(() => regions);
  const longest = liveness.hibernationTicksMax;
  liveness.need(2);
  regions = 100;
  liveness.need(2);
  const lastHeartbeat = Array.from({ length: 2 * longest }, () => liveness.tick()).lastIndexOf(true) + 1;
  expect(lastHeartbeat).toBe(longest);
});

const [LEADER, FOLLOWER] = [1, 2];
const REGIONS = [1, 2, 3];

/** Two stores and the heartbeats that they have sent. The clock of a store starts at 0 with each incarnation. */
class Pair {
  readonly sent: { readonly to: number; readonly body: StoreLivenessBody }[] = [];
  readonly #stores: Map<number, StoreLiveness> = new Map();
  #incarnations = 0;

  constructor() {
    this.restart(LEADER);
    this.restart(FOLLOWER);
  }

  store(id: number): StoreLiveness {
    return this.#stores.get(id) as StoreLiveness;
  }

  restart(id: number): void {
    const store: StoreLiveness = new StoreLiveness({
      storeId: id,
      incarnation: ++this.#incarnations,
      config,
      leaseClock: { nowMs: () => store.now * config.tickMs },
      regions: () => REGIONS.length,
      send: ({ to, body }) => body.type === 'pulse' && this.sent.push({ to: to.storeId, body }),
    });
    store.need(LEADER + FOLLOWER - id);
    this.#stores.set(id, store);
  }

  tick(): void {
    this.#stores.forEach((store) => store.tick());
  }

  deliver({ to, body }: Pair['sent'][number]): void {
    this.store(to).hear(LEADER + FOLLOWER - to, body);
  }
}

test('a leader relies only on promises that were kept after its heartbeat arrived, whatever is lost, late or restarted', () =>
  forSeeds(seedsOf(30), (seed) => {
    const rng = createRng(seed);
    const pair = new Pair();
    const terms = new Map<number, number>();
    /** `leader's incarnation/region/term` → the newest heartbeat that the follower's store had when it kept the promise. */
    const keptAfter = new Map<string, number>();
    let heard: StoreLivenessBody | undefined;
    let relied = 0;
    for (let step = 0; step < 500; step++) {
      const draw = rng.float();
      if (draw < 0.02) {
        pair.restart(LEADER);
      } else if (draw < 0.04) {
        pair.restart(FOLLOWER);
        terms.clear();
        heard = undefined;
      } else if (draw < 0.3) {
        const region = rng.pick(REGIONS);
        const term = rng.below(3);
        terms.set(region, term);
        pair.store(FOLLOWER).givenTo(LEADER).set(region, term);
      }
      pair.tick();
      for (const [region, term] of terms) {
        const key = `${heard?.life}/${region}/${term}`;
        keptAfter.set(key, Math.max(keptAfter.get(key) ?? -1, heard?.sentAtMs ?? -1));
      }
      for (let i = 0; i < 2 && pair.sent.length > 0; i++) {
        const message = rng.pick(pair.sent.slice(rng.chance(0.2) ? -20 : -3));
        pair.deliver(message);
        heard = message.to === FOLLOWER ? message.body : heard;
        const leader = pair.store(LEADER);
        for (const [region, term] of REGIONS.flatMap((id) => [[id, 1] as const, [id, 2] as const])) {
          const fromMs = leader.receivedFrom(FOLLOWER)?.confirmedAtMs(region, term);
          if (fromMs !== undefined) {
            relied++;
            const keptMs = keptAfter.get(`${leader.incarnation}/${region}/${term}`) ?? -1;
            expect(fromMs, `step ${step}, region ${region}, term ${term}`).toBeLessThanOrEqual(keptMs);
          }
        }
      }
    }
    expect(relied).toBeGreaterThan(100);
  }));

function exchange(pair: Pair, ticks: number): void {
  for (let i = 0; i < ticks; i++) {
    pair.tick();
    pair.sent.splice(0).forEach((message) => pair.deliver(message));
  }
}

test('a change is sent until it is acknowledged, and not to a silent store', () => {
  const pair = new Pair();
  const nextSupport = () => {
    pair.tick();
    pair.tick();
    return pair.sent.splice(0).find(({ to }) => to === LEADER)?.body.support;
  };
  exchange(pair, 4);
  pair.store(FOLLOWER).givenTo(LEADER).set(7, 3);
  expect(nextSupport()?.changes).toMatchObject([{ regionId: 7, term: 3 }]);
  expect(Array.from({ length: config.electionTicks / 2 }, nextSupport).at(-1)).toBeUndefined();
  exchange(pair, 8);
  expect(pair.store(LEADER).receivedFrom(FOLLOWER)?.confirmedAtMs(7, 3)).toBeGreaterThan(0);
  expect(nextSupport()?.changes).toEqual([]);
});

test('after a restart, the silence of the earlier incarnation counts from its last heartbeat', () => {
  const pair = new Pair();
  exchange(pair, 20);
  const { incarnation } = pair.store(LEADER);
  pair.restart(LEADER);
  exchange(pair, 4);
  expect(pair.store(FOLLOWER).silentTicks(LEADER, incarnation)).toBe(4);
});

test('a store lease is no longer than the promise that a heartbeat states', () => {
  const liveness = livenessOf(() => 1);
  const versions = { knownVersion: 0, fromVersion: 0, toVersion: 0, changes: [] };
  const support = { ...versions, heardLife: 1, heardSentAtMs: 0, promiseMs: 100 };
  liveness.hear(FOLLOWER, { type: 'pulse', life: 1, asks: false, dozes: true, sentAtMs: 0, support });
  expect(liveness.storeLeaseLength.endOf(0)).toBe(100);
});
