/** The neighbor of a flood: it holds a lock, and alternates between a put and a get. */
import type { Braid } from '../../../src/client/kv/kv.ts';
import { type Clock, sleep } from '../../../src/env/clock.ts';

export const QUIET_PREFIX = 'quiet/';
const LOCK_TTL_MS = 5_000;
const PAUSE_MS = 5;

export interface QuietResult {
  /** In ascending order. */
  readonly latenciesMs: readonly number[];
  readonly failures: readonly string[];
}

/** Resolves when it has the lock. The returned function stops it. */
export async function startQuiet(db: Braid, clock: Clock): Promise<() => Promise<QuietResult>> {
  const lock = await db.lock(`${QUIET_PREFIX}lock`, { ttlMs: LOCK_TTL_MS });
  const key = `${QUIET_PREFIX}key`;
  const latenciesMs: number[] = [];
  const failures: string[] = [];
  const stop = new AbortController();
  const run = async (): Promise<void> => {
    for (let n = 0; !stop.signal.aborted; n++) {
      const startMs = clock.monoMs();
      await (n % 2 === 0 ? db.put(key, String(n)) : db.get(key)).catch((error: unknown) =>
        failures.push(String(error)),
      );
      latenciesMs.push(clock.monoMs() - startMs);
      await sleep(clock, PAUSE_MS, 'quiet');
    }
  };
  const running = run();
  return async () => {
    stop.abort();
    await running;
    if (lock.signal.aborted) {
      failures.push('the lock was lost');
    }
    await lock.release().catch((error: unknown) => failures.push(String(error)));
    return { latenciesMs: latenciesMs.sort((a, b) => a - b), failures };
  };
}
