/**
 * While a fault lasts and calls keep arriving, no queue of a store, of PD or of the SDK grows with the number of calls. The test
 * finds the queues by watching every array, map and set, so a new one needs no entry here.
 */
import { expect, test } from 'vitest';
import { LoadWindow } from '../../src/pd/schedule/scheduler/load-window.ts';
import { prefix } from '../../src/index.ts';
import { firstInCi, longTest } from '../support/depth.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { Machine } from './full-cluster.ts';

const PAUSE_MS = 200;
const ROUNDS = 200;
const TIMEOUT_MS = 500;
/** A queue that keeps one call of every round passes both lengths, the second one at least `SLOW_MS` after the first. */
const [LONG, TOO_LONG] = [ROUNDS * 0.4, ROUNDS * 0.9];
const SLOW_MS = 1_000;

/** The files whose collections grow on purpose, and what bounds them. */
const BOUNDED: Readonly<Record<string, string>> = {
  'raft/memory-storage': "the truncation of PD's log",
  'storage/state-index': 'CHANGES_KIB_MAX',
};

/** Returns the places in the product that made a collection too long, slowly, while the work ran. */
async function growingDuring(nowMs: () => number, work: () => Promise<void>): Promise<string[]> {
  const longSinceMs = new WeakMap<object, number>();
  const places: Record<string, string> = {};
  const watch = (prototype: object, method: string, size: string) => {
    const add = Reflect.get(prototype, method) as (...items: unknown[]) => unknown;
    Reflect.set(prototype, method, function (this: Record<string, number>, ...items: unknown[]) {
      const before = this[size]!;
      const result = add.apply(this, items);
      const passes = (length: number) => before < length && length <= this[size]!;
      if (passes(LONG)) {
        longSinceMs.set(this, nowMs());
      } else if (passes(TOO_LONG) && nowMs() - (longSinceMs.get(this) ?? 0) > SLOW_MS) {
        const caller = new Error()
          .stack!.split('\n')
          .slice(2)
          .find((line) => !line.includes('/src/base/'));
        const [, file, line] = /\/src\/([\w/-]+)\.ts:(\d+)/.exec(caller ?? '') ?? [];
        if (file !== undefined && !(file in BOUNDED)) {
          places[file] = `${file}:${line}`;
        }
      }
      return result;
    });
    return () => Reflect.set(prototype, method, add);
  };
  const undo = [
    watch(Array.prototype, 'push', 'length'),
    watch(Map.prototype, 'set', 'size'),
    watch(Set.prototype, 'add', 'size'),
  ];
  await work().finally(() => undo.forEach((restore) => restore()));
  return Object.values(places);
}

test('a collection of the product that grows slowly is found', async () => {
  const window = new LoadWindow();
  let nowMs = 0;
  const found = await growingDuring(
    () => (nowMs += 2 * SLOW_MS),
    async () => window.note(Array.from({ length: ROUNDS }, (_, storeId) => ({ storeId })) as never, 0),
  );
  expect(found).toEqual([expect.stringContaining('pd/schedule/scheduler/load-window')]);
});

const cut = ({ cluster }: CalmCluster, sender: string, receiver: string) =>
  cluster.network.blocks.add((from, to) => from.startsWith(sender) && to.startsWith(receiver));

const FAULTS: Readonly<Record<string, (calm: CalmCluster, follower: Machine) => unknown>> = {
  'PD does not answer the stores': (calm) => cut(calm, 'pd', 'store'),
  'PD does not answer the client': (calm) => cut(calm, 'pd', 'client'),
  'the stores do not answer the client': (calm) => cut(calm, 'store', 'client'),
  'the stores do not reach each other': (calm) => cut(calm, 'store', 'store'),
  'a follower is cut off': (calm, follower) => calm.cutOff(follower),
  'the disk of a follower hangs': (_, { disk }) => disk.setBehavior({ writeDelayMs: [100_000, 100_000] }),
  'the disk of PD hangs': ({ cluster }) => cluster.pdLeader.disk.setBehavior({ writeDelayMs: [100_000, 100_000] }),
  'a region is paused': (calm) => calm.set('a', 'paused'),
};

longTest.each(firstInCi(1, Object.keys(FAULTS)))('no queue grows while %s', (fault) =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const db = calm.db.with({ timeoutMs: TIMEOUT_MS });
      const options = { timeoutMs: TIMEOUT_MS };
      await calm.db.transaction((tx) => tx.put('a', '1'), { details: true });
      await calm.db.lock('a-lock');
      const { peers, leader } = await calm.region('a');
      await FAULTS[fault]!(calm, calm.machineOf(peers.find(({ id }) => id !== leader?.id)));
      const load = async () => {
        for (let n = 0; n < ROUNDS; n++, await calm.sleep(PAUSE_MS)) {
          void Promise.allSettled([
            db.put('a', '1'),
            db.put('x', '1', { ttlMs: 300 }),
            db.get('a'),
            db.get('x', { read: 'follower' }),
            db.scan(prefix('a')).toArray(),
            db.transaction(async (tx) => tx.put('b', (await tx.get('a'))!), options),
            db.snapshot({ ...options, range: prefix('a') }).then((snapshot) => snapshot.close()),
            db.lock('a-lock', options, () => undefined),
          ]);
        }
      };
      expect(await growingDuring(() => calm.cluster.scheduler.nowMs, load)).toEqual([]);
    },
    { stores: 3, balance: false, splitKeys: 0, logGcCountLimit: 50, maxInflightMsgs: 8 },
  ),
);
