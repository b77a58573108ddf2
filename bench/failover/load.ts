/** A steady load that does not wait for answers, and what a fault does to it. */
import { setTimeout as wait } from 'node:timers/promises';
import type { System } from './system.ts';

const CALLS_PER_SECOND_OF_A_KIND = 20;
const BEFORE_FAULT_MS = 1_000;
/** A machine that returns may cause another election. */
const AFTER_FAULT_MS = 2_000;
/** It is longer than the deadline of a call, so no call can succeed by waiting for the machine. */
const OUTAGE_MS = 6_000;
const CHECK_MS = 100;

export interface Attempt {
  readonly startMs: number;
  readonly endMs: number;
  readonly failure: string | undefined;
}

export interface Effect {
  readonly pauseMs: number;
  readonly calls: number;
  readonly failures: readonly string[];
}

/**
 * Returns the longest time from the start of a call until it or a later one succeeded.
 * @param attempts in the order of their starts
 */
export function pauseOf(attempts: readonly Attempt[]): number {
  let [pauseMs, successMs] = [0, Math.max(...attempts.map(({ endMs }) => endMs))];
  for (const { startMs, endMs, failure } of attempts.toReversed()) {
    successMs = failure === undefined ? Math.min(successMs, endMs) : successMs;
    pauseMs = Math.max(pauseMs, successMs - startMs);
  }
  return pauseMs;
}

/** @param endsEarly an outage ends as soon as every kind of call succeeds again and all earlier calls have ended */
export async function underLoad(
  { calls }: System,
  fault: (outage: () => Promise<void>) => Promise<void>,
  endsEarly: boolean,
): Promise<Effect> {
  const kinds = Object.entries(calls).map(([name, call]) => ({ name, call, attempts: [] as Promise<Attempt>[] }));
  const timer = setInterval(() => {
    for (const { name, call, attempts } of kinds) {
      const startMs = performance.now();
      const ended = (failure: string | undefined): Attempt => ({ startMs, endMs: performance.now(), failure });
      attempts.push(
        call(attempts.length).then(
          () => ended(undefined),
          (error: unknown) => ended(`${name}: ${String(error)}`),
        ),
      );
    }
  }, 1000 / CALLS_PER_SECOND_OF_A_KIND);
  const outage = async (): Promise<void> => {
    if (!endsEarly) {
      return wait(OUTAGE_MS);
    }
    for (const endMs = performance.now() + OUTAGE_MS; performance.now() < endMs;) {
      await wait(CHECK_MS);
      const ended = await Promise.all(kinds.map(({ attempts }) => Promise.all(attempts)));
      if (ended.every((attempts) => attempts.at(-1)?.failure === undefined)) {
        return;
      }
    }
  };
  try {
    await wait(BEFORE_FAULT_MS);
    await fault(outage);
    await wait(endsEarly ? AFTER_FAULT_MS / 2 : AFTER_FAULT_MS);
  } finally {
    clearInterval(timer);
  }
  const byKind = await Promise.all(kinds.map(({ attempts }) => Promise.all(attempts)));
  return {
    pauseMs: Math.max(...byKind.map(pauseOf)),
    calls: byKind.flat().length,
    failures: byKind.flat().flatMap(({ failure }) => failure ?? []),
  };
}
