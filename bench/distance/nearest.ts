/** Reads at the nearest replica. The zone of the client and of stores 3 and 4 is 100 ms away from PD and the other stores. */
import { setTimeout as sleep } from 'node:timers/promises';
import { bothWays, CLIENTS } from '../../jepsen-lite/network/network.ts';
import type { TraceEvent } from '../../src/client/core/trace.ts';
import { type Braid, type ReadOptions, utf8 } from '../../src/index.ts';
import { createCpuLimits } from '../cpu-limits.ts';
import type { Figures } from './cases.ts';
import { Site, type SiteOptions } from './site.ts';
import { Writes } from './writes.ts';

const ROUND_TRIP_MS = 100;
const ZONES = ['far-1', 'far-2', 'near', 'near'];
const LINKS = bothWays(['pd', 'store-1', 'store-2'], ['store-3', 'store-4', CLIENTS]);
const FIVE_SECONDS: ReadOptions = { read: 'nearest', maxStaleMs: 5_000 };
const GET_EVERY_MS = 5;

const keyOf = (n: number): string => `${n % 2 === 0 ? 'a' : 'x'}${n % 100}`;
const quantile = (timesMs: readonly number[], share: number): number =>
  timesMs.toSorted((a, b) => a - b)[Math.floor(share * (timesMs.length - 1))] ?? Number.NaN;

async function start(options: SiteOptions): Promise<Site> {
  const site = await Site.start(3, { ...options, zones: ZONES });
  for (const name of ['balance-leader', 'balance-region', 'merge-checker']) {
    await site.admin.setSwitch(name, false);
  }
  await Promise.all(Array.from({ length: 100 }, (_, n) => site.db.put(keyOf(n), 'value')));
  await leadAt(site, 0);
  for (const link of LINKS) {
    site.network.lineOf(link).shape = { delayMs: ROUND_TRIP_MS / 2, bytesPerSecond: Infinity };
  }
  return site;
}

const idOf = ({ stores }: Site, index: number): number => stores[index]?.storeId ?? 0;

async function leadAt(site: Site, index: number): Promise<void> {
  await site.finish(site.admin.transferLeader((await site.region('a')).id, idOf(site, index)));
}

/** Gets keys at a fixed rate while `work` runs, so that a slow get does not hide the ones after it. A failure counts as Infinity. */
async function timeGets(db: Braid, work: Promise<unknown>): Promise<number[]> {
  const done = work.then(() => true);
  const gets: Promise<number>[] = [];
  do {
    const startMs = performance.now();
    gets.push(
      db.get(keyOf(gets.length)).then(
        () => performance.now() - startMs,
        () => Infinity,
      ),
    );
  } while ((await Promise.race([done, sleep(GET_EVERY_MS)])) !== true);
  return Promise.all(gets);
}

/** In each round the region splits, the near replicas of both parts move to the other near store, and the parts merge. */
async function splitAndMove(site: Site, seconds: number): Promise<number> {
  const { admin } = site;
  let rounds = 0;
  for (const endMs = performance.now() + seconds * 1000; performance.now() < endMs; rounds++) {
    const [from, to] = rounds % 2 === 0 ? [idOf(site, 2), idOf(site, 3)] : [idOf(site, 3), idOf(site, 2)];
    await site.finish(admin.splitRegion((await site.region('a')).id, [utf8.encode('m')]));
    for (const key of ['a', 'x']) {
      await sleep(5_000);
      await site.finish(admin.moveRegion((await site.region(key)).id, { fromStore: from, toStore: to }));
    }
    await sleep(5_000);
    await site.finish(admin.mergeRegions({ source: (await site.region('a')).id, target: (await site.region('x')).id }));
    await sleep(5_000);
  }
  return rounds;
}

export async function nearestGets(options: SiteOptions, seconds: number): Promise<Figures> {
  await using site = await start(options);
  await site.addStore();
  const farStores = [idOf(site, 0), idOf(site, 1)];
  let farAnswers = 0;
  const onTrace = (event: TraceEvent): void => {
    farAnswers += Number(event.type === 'rpc' && event.outcome === 'ok' && farStores.includes(event.storeId ?? 0));
  };
  await using db = await site.connectThroughRelays({ zone: 'near', onTrace });
  const writes = new Writes(site.db, 20, 100, keyOf);
  const measure = async (view: Braid, work: () => Promise<unknown>): Promise<number[]> => {
    await timeGets(view, sleep(2_000));
    farAnswers = 0;
    return timeGets(view, work());
  };
  await leadAt(site, 2);
  const localLeader = await measure(db, () => sleep(5_000));
  await leadAt(site, 0);
  const farLeader = await measure(db, () => sleep(1_000));
  let rounds = 0;
  const nearest = await measure(db.with(FIVE_SECONDS), async () => (rounds = await splitAndMove(site, seconds)));
  await writes.stop();
  const failed = nearest.filter((ms) => ms === Infinity).length;
  return {
    gets: nearest.length,
    splits: rounds,
    moves: 2 * rounds,
    merges: rounds,
    failed,
    localPercent: 100 * (1 - (farAnswers + failed) / nearest.length),
    medianMs: quantile(nearest, 0.5),
    p99Ms: quantile(nearest, 0.99),
    localLeaderMedianMs: quantile(localLeader, 0.5),
    localLeaderP99Ms: quantile(localLeader, 0.99),
    farLeaderMedianMs: quantile(farLeader, 0.5),
  };
}

export async function cutZone(options: SiteOptions, seconds: number): Promise<Figures> {
  await using site = await start(options);
  await using db = await site.connectThroughRelays({ zone: 'near' });
  await using unused = await site.connectThroughRelays({ zone: 'near' });
  const bounded = db.with(FIVE_SECONDS);
  await timeGets(bounded, sleep(3_000));
  site.network.disturb(LINKS, { type: 'cut' });
  const cutMs = performance.now();
  const anyAge: ReadOptions = { read: 'nearest', maxStaleMs: Infinity };
  const unbounded = [db, unused].map((client) => timeGets(client.with(anyAge), sleep(seconds * 1000)));
  let servedSeconds = 0;
  let failure: unknown;
  while (failure === undefined && servedSeconds < seconds) {
    await sleep(20);
    await bounded.get('a0').then(
      () => (servedSeconds = (performance.now() - cutMs) / 1000),
      (error: unknown) => (failure = error),
    );
  }
  const timesMs = (await Promise.all(unbounded)).flat();
  return {
    boundSeconds: 5,
    servedSeconds,
    errorHasAge: /may be \d+ ms old/.test(String(failure)),
    cutSeconds: seconds,
    unboundedGets: timesMs.length,
    unboundedFailed: timesMs.filter((ms) => ms === Infinity).length,
  };
}

const STORE_CORES = 0.1;
const CALLERS_PER_CLIENT = 256;

async function getsPerSecond(clients: readonly Braid[], seconds: number): Promise<number> {
  const startMs = performance.now();
  let gets = 0;
  const call = async (db: Braid): Promise<void> => {
    for (; performance.now() - startMs < seconds * 1000; gets++) {
      await db.get('a0');
    }
  };
  await Promise.all(clients.flatMap((db) => Array.from({ length: CALLERS_PER_CLIENT }, () => call(db))));
  return (1000 * gets) / (performance.now() - startMs);
}

/** The clients connect directly, so that the leader alone is limited by its CPU and not by the distance. */
export async function hotKey(options: SiteOptions, seconds: number): Promise<Figures> {
  using limits = createCpuLimits(3, STORE_CORES);
  if (limits === undefined) {
    return { canLimitCpu: false };
  }
  await using site = await start(options);
  const clients = await Promise.all(ZONES.slice(0, 3).map((zone) => site.connect({ zone, timeoutMs: 30_000 })));
  const sides = [clients, clients.map((db) => db.with(FIVE_SECONDS))];
  for (const side of sides) {
    await getsPerSecond(side, 3);
  }
  limits.apply(site.stores.map(({ pid }) => pid));
  const rates: [number[], number[]] = [[], []];
  for (let round = 0; round < 3; round++) {
    for (const [i, side] of sides.entries()) {
      rates[i]?.push(await getsPerSecond(side, seconds / 6));
    }
  }
  clients.forEach((db) => db.destroy());
  const [leader, nearest] = [quantile(rates[0], 0.5), quantile(rates[1], 0.5)];
  return { storeCores: STORE_CORES, leaderPerSecond: leader, nearestPerSecond: nearest, ratio: nearest / leader };
}
