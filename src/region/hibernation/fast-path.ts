/** How the writes of the fast path affect hibernation. The effect is the same as in `doze.ts`, but the replica is not accessed. */
import type { StoreContext } from '../context.ts';
import { countTicks, setNapAlarm, ticksToAcknowledge } from './alarm.ts';
import { sleepAnew } from './doze.ts';
import { type HibernationView, hibernationOf } from './state.ts';

interface FastPathView {
  readonly ctx: StoreContext;
  readonly hibernation: HibernationView;
}

/** @param ticks the ticks that the replica has not received yet */
export function noteFollowerAppend(path: FastPathView, ticks: number, leaderStore: number): void {
  const state = hibernationOf(path);
  countTicks(state, ticks);
  state.idleTicks = 0;
  state.everydayTicks = 0;
  if (state.isAsleep) {
    sleepAnew(state, path.ctx, leaderStore);
  }
}

/** @param isAnswered whether all followers have acknowledged the entry that replaced the last heartbeat */
export function noteLeaderAppend(path: FastPathView, ticks: number, lastIndex: number, isAnswered: boolean): void {
  const state = hibernationOf(path);
  countTicks(state, ticks);
  state.idleTicks = 0;
  if (state.isAsleep) {
    setNapAlarm(state, path.ctx, lastIndex);
    state.ackTicks = isAnswered ? ticksToAcknowledge(path.ctx) : state.ackTicks;
  }
}

export function noteAllAnswered(path: FastPathView): void {
  hibernationOf(path).ackTicks = 0;
}
