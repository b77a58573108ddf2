/** Locks and elections on real processes. Some holders are suspended for longer than their TTL, and then try to write. */
import { setTimeout as wait } from 'node:timers/promises';
import type { Clock } from '../../../src/env/clock.ts';
import { realClock } from '../../../src/env/real/real-clock.ts';
import type { Stage } from '../../run/stage.ts';
import { RunFailure } from '../../run/verdict.ts';
import { PATIENCE_MS } from '../../run/waiting.ts';
import { plainKey } from '../keys.ts';
import type { Turn, Workload } from '../workload.ts';
import { appendUnderLock, type Holder, readList } from './holder.ts';

const TTL_MS = 1_000;
const CALL_TIMEOUT_MS = 3_000;
const REPLACEMENT_MS_MAX = 1_000;
const SUSPENDED_SHARE = 0.08;

/** While it is suspended, time stands still and no timer fires, so its client cannot tell that its lock has expired. */
function suspendableClock(): Clock & { suspend(ms: number): Promise<void> } {
  const real = realClock();
  let lostMs = 0;
  let stopped: { readonly atMs: number; readonly due: (() => void)[] } | undefined;
  const whenAwake = (fn: () => void) => (): void => void (stopped === undefined ? fn() : stopped.due.push(fn));
  return {
    monoMs: () => (stopped?.atMs ?? real.monoMs()) - lostMs,
    wallMs: () => real.wallMs(),
    setTimer: (delayMs, fn, tag) => real.setTimer(delayMs, whenAwake(fn), tag),
    clearTimer: (timer) => real.clearTimer(timer),
    defer: (fn, tag) => real.defer(whenAwake(fn), tag),
    suspend: async (ms) => {
      const { atMs, due } = (stopped = { atMs: real.monoMs(), due: [] as (() => void)[] });
      await wait(ms);
      lostMs += real.monoMs() - atMs;
      stopped = undefined;
      due.forEach((fn) => fn());
    },
  };
}

const holderOf = (turn: Turn): Holder => ({
  ...turn,
  lockKey: plainKey(turn.prefix, 2),
  listKey: plainKey(turn.prefix, 5),
  ttlMs: TTL_MS,
  work: async () => void (await readList(holderOf(turn))),
});

async function holdSuspended(turn: Turn): Promise<void> {
  const clock = suspendableClock();
  await using db = await turn.stage.connect(CALL_TIMEOUT_MS, undefined, clock);
  const work = async (): Promise<void> => {
    await Promise.all([clock.suspend(1.5 * TTL_MS), appendUnderLock(holderOf(turn))]);
  };
  await appendUnderLock({ ...holderOf(turn), db, work });
}

async function replaceDeadHolder({ connect, say }: Stage): Promise<void> {
  const key = 'lock/dead-holder';
  const dying = await connect(PATIENCE_MS);
  await using successor = await connect(PATIENCE_MS);
  await dying.lock(key, { ttlMs: TTL_MS });
  dying.destroy();
  const diedMs = performance.now();
  await successor.lock(key, { timeoutMs: PATIENCE_MS });
  const tookMs = Math.round(performance.now() - diedMs);
  const text = `a dead holder with a TTL of ${TTL_MS} ms was replaced after ${tookMs} ms`;
  if (tookMs > TTL_MS + REPLACEMENT_MS_MAX) {
    throw new RunFailure('wrong-result', text);
  }
  say(text);
}

export const LOCK_WORKLOAD: Workload = {
  name: 'lock',
  about: 'the guarded writes of two holders never both succeed, and fencing tokens increase',
  step: (turn) => (turn.rng.chance(SUSPENDED_SHARE) ? holdSuspended(turn) : appendUnderLock(holderOf(turn))),
  checkHealed: replaceDeadHolder,
  readBack: (turn) => readList(holderOf(turn)),
};
