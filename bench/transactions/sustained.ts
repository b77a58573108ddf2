/** A queue, a cache and a session store at fixed rates: whether CPU time, memory and disk use stop growing. */
import { randomBytes, randomInt } from 'node:crypto';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { KIB, MIB } from '../../src/base/units.ts';
import { type Braid, prefix } from '../../src/index.ts';
import { note } from '../report.ts';
import { usageOf } from '../usage.ts';
import { type Connected, type Part, startConnected } from './context.ts';

const BEAT_MS = 250;
const BEATS_PER_MINUTE = 60_000 / BEAT_MS;
/** Each beat has this many jobs, cache fills and session visits. */
const PER_BEAT = 20;
const CACHE = { keys: 100_000, ttlMs: 30_000 } as const;
const SESSIONS = { keys: 20_000, ttlMs: 120_000 } as const;
/** The full garbage collection repeats twice in this time. */
const WINDOW_MINUTES = 5;
const FIGURES = ['CPU ms for each beat', 'MiB of memory', 'MiB on disk'] as const;

const total = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0);

const bytesIn = (directory: string): number =>
  total(
    readdirSync(directory, { recursive: true, encoding: 'utf8' }).map(
      (path) => statSync(join(directory, path), { throwIfNoEntry: false })?.size ?? 0,
    ),
  );

async function work(db: Braid, beat: number): Promise<void> {
  const keyOf = (n: number): string => `queue/${String(beat * PER_BEAT + n).padStart(12, '0')}`;
  await Promise.all(Array.from({ length: PER_BEAT }, (_, n) => db.put(keyOf(n), randomBytes(200))));
  await db.transaction(async (tx) => {
    for await (const { key } of tx.scan(prefix('queue/'), { limit: 2 * PER_BEAT })) {
      tx.delete(key);
    }
  });
}

async function fillCache(db: Braid): Promise<unknown> {
  const key = `cache/${randomInt(CACHE.keys)}`;
  return (await db.get(key)) ?? db.put(key, randomBytes(KIB), { ttlMs: CACHE.ttlMs });
}

async function visit(db: Braid): Promise<unknown> {
  const key = `session/${randomInt(SESSIONS.keys)}`;
  return db.put(key, (await db.get(key)) ?? randomBytes(300), { ttlMs: SESSIONS.ttlMs });
}

/** Returns the {@link FIGURES} of all servers together. */
async function runMinute(
  { db, pids, directory }: Connected,
  minute: number,
  signal: AbortSignal,
  onError: (error: unknown) => void,
): Promise<number[]> {
  const cpuMs = (): number =>
    total(pids.map((pid) => usageOf('', pid)).map(({ loopUs, othersUs }) => loopUs + othersUs)) / 1000;
  const [startMs, cpuBeforeMs] = [performance.now(), cpuMs()];
  for (let beat = 0; beat < BEATS_PER_MINUTE; beat++) {
    const calls = Array.from({ length: PER_BEAT }, () => [fillCache(db), visit(db)]).flat();
    await Promise.all([work(db, minute * BEATS_PER_MINUTE + beat), ...calls].map((call) => call.catch(onError)));
    await wait(Math.max(0, startMs + (beat + 1) * BEAT_MS - performance.now()), undefined, { signal });
  }
  return [
    (cpuMs() - cpuBeforeMs) / BEATS_PER_MINUTE,
    total(pids.map((pid) => usageOf('', pid).residentMib)),
    bytesIn(directory) / MIB,
  ];
}

export const sustained: Part = async function* (context) {
  await using cluster = await startConnected(context);
  const minutes: number[][] = [];
  let errors = 0;
  while (minutes.length < context.minutes) {
    const figures = await runMinute(
      cluster,
      minutes.length,
      context.signal,
      (error) => errors++ === 0 && note(String(error)),
    );
    minutes.push(figures);
    note(`minute ${minutes.length}: ${FIGURES.map((name, i) => `${figures[i]?.toFixed(1)} ${name}`).join(', ')}`);
  }
  for (const [i, name] of FIGURES.entries()) {
    const [before, last] = [
      minutes.slice(-3 * WINDOW_MINUTES, -2 * WINDOW_MINUTES),
      minutes.slice(-WINDOW_MINUTES),
    ].map((window) => total(window.map((figures) => figures[i] as number)) / WINDOW_MINUTES) as [number, number];
    yield {
      text: `${name} in the last ${WINDOW_MINUTES} minutes, against ${2 * WINDOW_MINUTES} minutes earlier`,
      values: [last / before],
      unit: 'x',
      goal: { atMost: 1.2 },
      detail: `${last.toFixed(1)} against ${before.toFixed(1)}`,
      errors,
    };
  }
};
