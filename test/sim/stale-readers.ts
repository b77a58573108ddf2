/** Readers that accept stale data, for the worlds of the simulator. Invariant S1 is the promise in `checker/staleness.ts`. */
import { findStaleRead, type StaleRead, writesIn } from '../../jepsen-lite/checker/staleness.ts';
import { type HistoryEvent, operationsOf } from '../../jepsen-lite/history.ts';
import { AppError } from '../../src/base/app-error.ts';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { decodeDataValue } from '../../src/codec/data-value.ts';
import { dataKey } from '../../src/engine/index.ts';
import type { Rng } from '../../src/env/rng.ts';
import type { FullWorld } from './full-world.ts';
import { checkPromptReads } from './prompt-reads.ts';
import type { StoreCluster } from './store-cluster.ts';
import { WorldError } from './world-error.ts';

const BOUNDS_MS = [100, 300, 700, 1_500, 3_000];

/** Renewals keep leases valid and announce commits, so most histories must do without them. */
export const hasStaleReaders = (seed: number): boolean => seed % 5 === 4;

/** Reads a key at the replica on a store, with the lowest bound that it accepts. Call this on the clock of that store. */
export function readAtReplica(cluster: StoreCluster, id: number, key: string, reads: StaleRead[]): void {
  const { store, engine } = cluster.machine(id);
  const region = store?.regionOfKey(utf8(key));
  const peer = region?.peers.find(({ storeId }) => storeId === id);
  if (store === undefined || engine === undefined || region === undefined || peer === undefined) {
    return;
  }
  const header = { regionId: region.id, epoch: region.epoch, peerId: peer.id, term: 0, deadlineMonoMs: Infinity };
  const callNs = Math.round(cluster.scheduler.nowMs * 1e6);
  const maxStaleMs = BOUNDS_MS.find((boundMs) => {
    let isAllowed = false;
    const respond = ({ type }: { type: string }) => void (isAllowed = type === 'ok');
    store.read({ header, keys: [utf8(key)], replicaRead: false, maxStaleMs: boundMs, respond });
    return isAllowed;
  });
  if (maxStaleMs !== undefined) {
    engine.get(dataKey(utf8(key))).then(
      (stored) => {
        const value = stored === undefined ? null : fromUtf8(decodeDataValue(stored)!.value);
        reads.push({ key, value, callNs, maxStaleMs, by: `store ${id}` });
      },
      // A read that fails promises nothing.
      () => undefined,
    );
  }
}

/** Reads the keys, which must be in ascending order, with one of the SDK's calls. Invariant S2 in `prompt-reads.ts` judges failures. */
export async function readWithSdk(
  db: Braid,
  rng: Rng,
  keys: readonly string[],
  read: Omit<StaleRead, 'key' | 'value'>,
): Promise<StaleRead[]> {
  const view = db.with({ read: 'nearest', maxStaleMs: read.maxStaleMs });
  const scan = async () => {
    const range = { start: utf8(keys[0]!), end: utf8(`${keys.at(-1)}\0`) };
    const options = { reverse: rng.chance(0.5), ...(rng.chance(0.5) && { details: true }) };
    const entries = await view.scan(range, options).toArray();
    return keys.map((key) => entries.find((entry) => fromUtf8(entry.key) === key)?.value);
  };
  const call = rng.pick([() => Promise.all(keys.map((key) => view.get(key))), () => view.getMany(keys), scan]);
  try {
    return (await call()).map((value, i) => ({
      ...read,
      key: keys[i]!,
      value: value === undefined ? null : fromUtf8(value),
    }));
  } catch (error) {
    if (error instanceof AppError && error.code !== 'Internal' && error.code !== 'InvalidArgument') {
      return [];
    }
    throw error;
  }
}

/** Runs a client that reads neighboring keys with changing bounds, and the client of S2. `keysNow` returns them in ascending order. */
export async function keepReading(
  world: FullWorld,
  keysNow: () => readonly string[],
  isOver: () => boolean,
  { pauseMs, ...options }: { readonly pauseMs: number; readonly timeoutMs?: number } = { pauseMs: 200 },
): Promise<StaleRead[]> {
  const { cluster, history } = world;
  const rng = cluster.rng.fork('stale-reader');
  const client = await cluster.connect('stale-reader', options);
  // No fault kills it, so that it keeps its routes through an outage of PD.
  cluster.clients.delete(client);
  const reads: StaleRead[] = [];
  const checked = checkPromptReads(world, keysNow, isOver);
  // Its failure is reported after the faults.
  checked.catch(() => undefined);
  while (!isOver()) {
    const keys = keysNow();
    if (keys.length > 0) {
      const read = { callNs: history.nowNs(), maxStaleMs: rng.pick(BOUNDS_MS), by: client.name };
      const first = rng.below(keys.length);
      reads.push(...(await readWithSdk(client.braid, rng, keys.slice(first, first + 3), read)));
    }
    await world.sleep(rng.below(pauseMs));
  }
  client.braid.destroy();
  await checked;
  return reads;
}

export function judgeStaleReads(reads: readonly StaleRead[], events: readonly HistoryEvent[]): void {
  const operations = reads.length === 0 ? [] : operationsOf(events);
  const problem = findStaleRead(reads, (key) => writesIn(operations, key));
  if (problem !== undefined) {
    throw new WorldError('S1', problem);
  }
}
