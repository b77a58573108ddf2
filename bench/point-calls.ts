/** The CPU time of each point call and option in all processes, compared with the plain call. */
import type { Braid } from '../src/client/kv/kv.ts';
import type { BraidCluster } from './braid-cluster.ts';
import { usageOf } from './usage.ts';

const KEYS_PER_CALLER = 10;
const ROUNDS = 3;
const VALUE = 'v'.repeat(100);
const details = true;

/** `plain` lists the plain calls that do the same work. */
type PointCall = readonly [name: string, plain: string, run: (key: string) => Promise<unknown>];

function pointCalls(db: Braid, signal: AbortSignal): readonly PointCall[] {
  const revisions = new Map<string, bigint | undefined>();
  const swap = async (key: string) =>
    revisions.set(key, (await db.compareAndSwap(key, { ifRevision: revisions.get(key) ?? 1n, value: VALUE })).revision);
  const putAndDelete = async (key: string) =>
    db.delete(key, { ifRevision: (await db.put(key, VALUE, { details })).revision ?? 1n });
  let fresh = 0;
  return [
    ['put, signal and timeoutMs', 'put', (key) => db.put(key, VALUE, { signal, timeoutMs: 9_000 })],
    ['put', 'put', (key) => db.put(key, VALUE)],
    ['put, ttlMs', 'put', (key) => db.put(key, VALUE, { ttlMs: 3_600_500 })],
    ['put, details', 'put', (key) => db.put(key, VALUE, { details })],
    ['put, ifAbsent', 'put', (key) => db.put(`${key}/${fresh++}`, VALUE, { ifAbsent: true })],
    [
      'put, all options',
      'put',
      (key) => db.put(`${key}/${fresh++}`, VALUE, { ifAbsent: true, ttlMs: 3_600_500, details }),
    ],
    ['compareAndSwap', 'put', (key) => db.compareAndSwap(key, { expected: VALUE, value: VALUE })],
    ['compareAndSwap, ifRevision', 'put', swap],
    ['increment', 'put', (key) => db.increment(`${key}/count`)],
    ['touch', 'put', (key) => db.touch(key, 3_600_500)],
    ['get', 'get', (key) => db.get(key)],
    ['get, signal and timeoutMs', 'get', (key) => db.get(key, { signal, timeoutMs: 9_000 })],
    ['get, details', 'get', (key) => db.get(key, { details })],
    ['get, follower', 'get', (key) => db.get(key, { read: 'follower' })],
    ['has', 'get', (key) => db.has(key)],
    ['ttl', 'get', (key) => db.ttl(key)],
    ['update', 'get + put', (key) => db.update(key, () => VALUE)],
    ['delete', 'delete', (key) => db.delete(key)],
    ['delete, details', 'delete', (key) => db.delete(key, { details })],
    ['put and delete, ifRevision', 'put + delete', putAndDelete],
  ];
}

export interface PointCallPlan {
  readonly callers: number;
  /** For each call in each round. The best round counts. */
  readonly durationMs: number;
  readonly signal: AbortSignal;
}

export async function printPointCalls(
  cluster: BraidCluster,
  db: Braid,
  { callers, durationMs, signal }: PointCallPlan,
): Promise<void> {
  const pids = [process.pid, ...cluster.children.map((child) => child.process.pid)];
  const cpuUs = (): number =>
    pids.map((pid) => usageOf('', pid)).reduce((sum, one) => sum + one.loopUs + one.othersUs, 0);
  const calls = pointCalls(db, signal);
  const best = new Map<string, number>();
  for (let round = 0; round < ROUNDS; round++) {
    for (const [name, , run] of calls) {
      signal.throwIfAborted();
      const [beforeUs, untilMs] = [cpuUs(), performance.now() + durationMs];
      let count = 0;
      const loop = async (_: unknown, caller: number): Promise<void> => {
        for (let i = 0; i < KEYS_PER_CALLER || performance.now() < untilMs; i++, count++) {
          await run(`point/${caller}/${i % KEYS_PER_CALLER}`);
        }
      };
      await Promise.all(Array.from({ length: callers }, loop));
      best.set(name, Math.min(best.get(name) ?? Infinity, (cpuUs() - beforeUs) / count));
    }
  }
  for (const [name, plain] of calls) {
    const us = best.get(name) ?? 0;
    const plainUs = plain.split(' + ').reduce((sum, one) => sum + (best.get(one) ?? 0), 0);
    process.stdout.write(
      `${name.padEnd(28)}${us.toFixed(1).padStart(7)} µs${(us / plainUs).toFixed(2).padStart(7)} × ${plain}\n`,
    );
  }
}
