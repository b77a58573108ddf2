/** Merges, new replicas and moves under writes. Each function returns its figures. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { bothWays } from '../../jepsen-lite/network/network.ts';
import { KIB, MIB } from '../../src/base/units.ts';
import { utf8 } from '../../src/index.ts';
import { Site, type SiteOptions } from './site.ts';
import { Writes } from './writes.ts';

export type Figures = Record<string, number | boolean>;

const VALUE_BYTES: number = 16 * KIB;
const KEYS_PER_MIB: number = MIB / VALUE_BYTES;

/** Consecutive numbers are spread over the key space. */
const keyOf = (n: number): string => (Math.imul(n, 0x9e3779b1) >>> 0).toString(16).padStart(8, '0');

/** Returns how long the condition took to hold, or Infinity. */
async function secondsUntil(limitSeconds: number, holds: () => Promise<boolean>): Promise<number> {
  for (const startMs = performance.now(); performance.now() - startMs < limitSeconds * 1000; await sleep(50)) {
    if (await holds()) {
      return (performance.now() - startMs) / 1000;
    }
  }
  return Infinity;
}

async function fill({ db }: Site, mebibytes: number): Promise<void> {
  for (let first = 0; first < mebibytes * KEYS_PER_MIB; first += KEYS_PER_MIB) {
    await Promise.all(
      Array.from({ length: KEYS_PER_MIB }, (_, i) => db.put(keyOf(first + i), randomBytes(VALUE_BYTES))),
    );
  }
}

/** Two regions take 200 puts a second each, and are merged and split in turn. Their leaders stay in the near zone. */
export async function merges(options: SiteOptions, roundTripMs: number, count: number): Promise<Figures> {
  await using site = await Site.start(3, options);
  const { admin } = site;
  await admin.setSwitch('balance-leader', false);
  site.moveAway('store-3', roundTripMs);
  const writes = new Writes(site.db, 400, 100, (n) => `${n % 2 === 0 ? 'a' : 'x'}${n % 1000}`);
  const waitsMs: number[] = [];
  let slowestMergeMs = 0;
  for (let n = 0; n < count; n++) {
    await site.finish(admin.splitRegion((await site.region('a')).id, [utf8.encode('m')]));
    await secondsUntil(20, async () => (await admin.regions()).regions.length === 2 && site.hasVoters(3));
    const [source, target] = await Promise.all([
      site.region(n % 2 === 0 ? 'a' : 'x'),
      site.region(n % 2 === 0 ? 'x' : 'a'),
    ]);
    await writes.answered();
    const startMs = performance.now();
    writes.longestMs = 0;
    const merged = site.finish(admin.mergeRegions({ source: source.id, target: target.id }));
    if (
      await merged.then(
        () => false,
        (error: unknown) => (console.error(String(error)), true),
      )
    ) {
      break;
    }
    slowestMergeMs = Math.max(slowestMergeMs, performance.now() - startMs);
    await writes.answered();
    waitsMs.push(writes.longestMs);
  }
  await writes.stop();
  waitsMs.sort((a, b) => a - b);
  const waits = { typicalWaitMs: waitsMs[waitsMs.length >> 1] ?? 0, longestWaitMs: waitsMs.at(-1) ?? 0 };
  return { roundTripMs, merged: waitsMs.length, of: count, slowestMergeMs, ...waits, failed: writes.failed };
}

export interface Join {
  readonly dataMib: number;
  readonly writeMibPerSecond: number;
  readonly overwrites: boolean;
  readonly roundTripMs: number;
  readonly lineMibPerSecond: number;
}

/** A third store joins. It needs the data that exists then, and all later writes. */
export async function join(options: SiteOptions, shape: Join): Promise<Figures> {
  await using site = await Site.start(2, options);
  const keys = shape.dataMib * KEYS_PER_MIB;
  // With all leaders on one store, everything travels over one line.
  await site.admin.setSwitch('balance-leader', false);
  await fill(site, shape.dataMib);
  site.moveAway('store-3', shape.roundTripMs, shape.lineMibPerSecond * MIB);
  const writes = new Writes(site.db, shape.writeMibPerSecond * KEYS_PER_MIB, VALUE_BYTES, (n) =>
    keyOf(shape.overwrites ? n % keys : n + keys),
  );
  const { storeId } = await site.addStore();
  await secondsUntil(20, () => Promise.resolve(site.bytesSentTo(['store-3']) > 100 * KIB));
  writes.bytes = shape.overwrites ? 0 : writes.bytes;
  const seconds = await secondsUntil(100, () => site.hasVoters(3));
  // A store can take over the leadership only when it has the whole log.
  const leads = async ({ id }: { readonly id: number }): Promise<boolean> =>
    site.finish(site.admin.transferLeader(id, storeId)).then(
      () => true,
      () => false,
    );
  const leadAll = async (): Promise<boolean> =>
    (await Promise.all((await site.admin.regions()).regions.map(leads))).every(Boolean);
  const leaderSeconds = seconds === Infinity ? Infinity : seconds + (await secondsUntil(60, leadAll));
  // As a leader, the new store gets writes from the client, and passes each of them on.
  const ownBytes = site.network.lineOf(['store-3', 'store-2']).sentBytes;
  const sentPerNeeded = (site.bytesSentTo(['store-3']) + ownBytes) / (shape.dataMib * MIB + writes.bytes);
  await writes.stop();
  const snapshots = site.logged('a region snapshot was sent').filter(({ toStore }) => toStore === storeId);
  const rate =
    snapshots.length === 1 ? { snapshotMibPerSecond: (shape.dataMib * 1000) / Number(snapshots[0]?.['tookMs']) } : {};
  return {
    ...shape,
    voterSeconds: seconds,
    leaderSeconds,
    sentPerNeeded,
    snapshots: snapshots.length,
    ...rate,
    failed: writes.failed,
  };
}

/** Three stores are added, and the first three are removed. */
export async function replaceStores(options: SiteOptions, dataMib: number): Promise<Figures> {
  await using site = await Site.start(3, options);
  await fill(site, dataMib);
  const writes = new Writes(site.db, 100, 100, (n) => `${keyOf(n)}+`);
  const old = site.stores.map(({ storeId }) => storeId);
  site.stores.forEach((store) => (store.mayEnd = true));
  const names = site.stores.map(({ name }) => name);
  const beforeBytes = site.bytesSentTo(names);
  for (const _ of old) {
    names.push((await site.addStore()).name);
  }
  await Promise.all(old.map((id) => site.admin.setStoreState(id, 'removing')));
  const seconds = await secondsUntil(900, async () =>
    (await site.admin.regions()).regions.every(({ peers }) => peers.every(({ storeId }) => !old.includes(storeId))),
  );
  await writes.stop();
  const movedPerMinimum = (site.bytesSentTo(names) - beforeBytes) / (3 * dataMib * MIB);
  return { dataMib, seconds, movedPerMinimum, longestWaitMs: writes.longestMs, failed: writes.failed };
}

/** Only the link from the leader of a versioned region to PD is cut, while a client writes and holds a lock. */
export async function cutFromPd(options: SiteOptions): Promise<Figures> {
  await using site = await Site.start(3, options);
  await site.db.transaction((tx) => tx.put('a', '1'), { details: true });
  const lock = await site.db.lock('lock');
  const { leader } = await site.region('a');
  const names = site.stores.filter(({ storeId }) => storeId === leader?.storeId).map(({ name }) => name);
  const writes = new Writes(site.db, 50, 100, keyOf);
  site.network.disturb(bothWays(names, ['pd']), { type: 'cut' });
  const seconds = await secondsUntil(20, async () => (await site.region('a')).leader?.id !== leader?.id);
  await writes.stop();
  return { seconds, longestWaitMs: writes.longestMs, failed: writes.failed, keptLock: !lock.signal.aborted };
}
