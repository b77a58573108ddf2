/**
 * Systems that are compared run side by side and are measured in short turns. The speed of a shared machine can double or halve
 * within a minute; measured one after the other, their ratio would say more about that than about them.
 */
import { cpus } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { Measurement, type OnError, type RunResult, type Subject } from '../src/cli/bench/driver.ts';
import { type BenchTarget, preload } from '../src/cli/bench/workload.ts';
import type { Contender, Setup } from './contenders.ts';
import { scratchDirectory } from './scratch.ts';

const TURN_MS = 2_000;
/** Until all clients have an operation under way again. */
const LEAD_IN_MS = 100;
const LOOK_MS = 100;
const LOOKS_MAX = 20;
/** Of one core. */
const CALM_SHARE = 0.35;

const busyMs = (): number => cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys, 0);

/** What one system has left to do in the background is not to slow the next one down. */
export async function untilCalm(lookMs: number = LOOK_MS, looksMax: number = LOOKS_MAX): Promise<void> {
  for (let look = 0; look < looksMax; look++) {
    const before = busyMs();
    await sleep(lookMs);
    if (busyMs() - before <= CALM_SHARE * lookMs) {
      return;
    }
  }
}

export interface Times {
  readonly warmupMs: number;
  /** Of each subject, in all. */
  readonly durationMs: number;
}

/** @returns a result for each subject, in their order */
export async function measureInTurns(
  subjects: readonly Subject[],
  { warmupMs, durationMs }: Times,
  signal: AbortSignal,
  onError: OnError,
): Promise<RunResult[]> {
  const measurements = subjects.map((subject) => new Measurement(subject, onError));
  const [only] = measurements;
  if (only !== undefined && measurements.length === 1) {
    await only.turn(warmupMs, durationMs, signal);
    return [only.result];
  }
  for (const measurement of measurements) {
    await measurement.turn(warmupMs, 0, signal);
  }
  const turns = Math.ceil(durationMs / TURN_MS);
  for (let turn = 0; turn < turns; turn++) {
    for (const measurement of measurements) {
      await untilCalm();
      await measurement.turn(LEAD_IN_MS, durationMs / turns, signal);
    }
  }
  return measurements.map(({ result }) => result);
}

export interface Entrant {
  readonly contender: Contender;
  readonly setup: Setup;
}

/** Starts all and writes their data; they end with `use`, whatever happens. */
export async function sideBySide<T>(
  entrants: readonly Entrant[],
  parent: string | undefined,
  signal: AbortSignal,
  use: (targets: readonly BenchTarget[]) => Promise<T>,
): Promise<T> {
  const [first, ...rest] = entrants;
  if (first === undefined) {
    return use([]);
  }
  using directory = scratchDirectory(parent);
  const target = await first.contender.open(directory.path, first.setup);
  try {
    await preload(target, first.setup.data, signal);
    return await sideBySide(rest, parent, signal, (others) => use([target, ...others]));
  } finally {
    await target.close();
  }
}
