/** Small requests that replace or commit many large values are applied in small batches. The regions meet at `m`. */
import { expect, test, vi } from 'vitest';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import { KIB, MIB } from '../../src/base/units.ts';
import { type Braid, prefix } from '../../src/index.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { TxnConfig } from './transactions/case.ts';

const keysOf = (count: number) => Array.from({ length: count }, (_, i) => `a${100 + i}`);
const valueOf = (key: string) => key.repeat(64 * KIB);
const isValueOf = (key: string, value: Uint8Array | undefined) =>
  value !== undefined && fromUtf8(value) === valueOf(key);
const KEYS = keysOf(16);

const run = (script: (calm: CalmCluster) => Promise<void>) =>
  CalmCluster.run(['m'], script, { transactions: { tsoWindowMs: 5_000, historyMs: 600_000 } as TxnConfig });

/** Returns a list that receives the size of each large batch of the leader's data. */
async function batchesOf(calm: CalmCluster, onBatch?: (count: number) => void): Promise<number[]> {
  const { id, leader } = await calm.region('a');
  const sizes: number[] = [];
  calm
    .machineOf(leader)
    .store!.mailboxes.replicaOf(regionId(id))!
    .ctx.engine.observers.push({
      onWrite(_keys, values) {
        const bytes = values.reduce((sum, value) => sum + (value?.length ?? 0), 0);
        if (bytes > 64 * KIB) {
          sizes.push(bytes);
          onBatch?.(sizes.length);
        }
      },
    });
  return sizes;
}

const DELETIONS = {
  batch: (db: Braid) => db.writeMany(KEYS.map((key) => ({ type: 'delete', key }))),
  transaction: (db: Braid) => db.transaction((tx) => tx.deleteRange(prefix('a'))),
};

test.each([
  ['batch', 'watched', false],
  ['transaction', 'watched', false],
  ['transaction', 'versioned', false],
  ['batch', 'versioned', true],
] as const)('a %s in a %s region copies every old value in pages; with a crash: %s', (kind, region, crashes) =>
  run(async (calm) => {
    const db = calm.db.with({ timeoutMs: 30_000 });
    await db.writeMany(KEYS.map((key) => ({ type: 'put', key, value: valueOf(key), ttlMs: 600_000 })));
    const snapshot = region === 'versioned' ? await db.snapshot() : undefined;
    await snapshot?.get('a');
    const watch = db.watch(prefix('a'), { previous: true });
    await watch.ready;
    // TX7 does not model old values that precede their entry's last batch, so the deletion begins just after a periodic disk check.
    const checks = vi.spyOn(calm.cluster.invariants, 'checkDisks');
    for (let ms = 0; checks.mock.calls.length === 0 && ms < 10_000; ms++) {
      await calm.sleep(1);
    }
    const crashAll = () => calm.cluster.machines.forEach((_, id) => calm.cluster.crashStore(id, 'kill'));
    const sizes = await batchesOf(calm, (count) => crashes && count === 7 && void calm.sleep(0).then(crashAll));

    await DELETIONS[kind](db);

    const seen: boolean[] = [];
    for await (const change of watch) {
      if (seen.push(change.type === 'delete' && isValueOf(KEYS[seen.length]!, change.previous)) === KEYS.length) {
        break;
      }
    }
    expect(seen).toEqual(KEYS.map(() => true));
    for (const key of snapshot === undefined ? [] : KEYS) {
      expect(isValueOf(key, await snapshot?.get(key))).toBe(true);
    }
    expect(await db.scan(prefix('a')).toArray()).toEqual([]);
    expect(sizes).toHaveLength(crashes ? 7 : region === 'versioned' ? 8 : 4);
    expect(Math.max(...sizes)).toBeLessThan(1.5 * MIB);
  }),
);

test('a commit of many large values enters the log in parts', () =>
  run(async (calm) => {
    const db = calm.db.with({ timeoutMs: 30_000 });
    const keys = keysOf(56);
    const sizes = await batchesOf(calm);
    await db.transaction((tx) => keys.forEach((key) => tx.put(key, valueOf(key))), { details: true });
    for (const key of keys) {
      expect(isValueOf(key, await db.get(key))).toBe(true);
    }
    expect(Math.max(...sizes)).toBeLessThan(9 * MIB);
  }));
