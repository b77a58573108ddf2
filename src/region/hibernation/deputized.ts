/** What the writes of a replica's deputy do to its sleep: the same as in `doze.ts`, without a visit to the replica. */
import type { StoreContext } from '../context.ts';
import { countTicks, setNapAlarm, ticksToAcknowledge } from './alarm.ts';
import { sleepAnew } from './doze.ts';
import { type HibernationView, hibernationOf } from './state.ts';

interface Deputized {
  readonly ctx: StoreContext;
  readonly hibernation: HibernationView;
}

/** @param ticks that the replica has not heard of */
export function noteFollowerAppend(deputy: Deputized, ticks: number, leaderStore: number): void {
  const state = hibernationOf(deputy);
  countTicks(state, ticks);
  state.idleTicks = 0;
  state.everydayTicks = 0;
  if (state.isAsleep) {
    sleepAnew(state, deputy.ctx, leaderStore);
  }
}

/** @param isAnswered whether all have answered the entry that stood for the last heartbeat */
export function noteLeaderAppend(deputy: Deputized, ticks: number, lastIndex: number, isAnswered: boolean): void {
  const state = hibernationOf(deputy);
  countTicks(state, ticks);
  state.idleTicks = 0;
  if (state.isAsleep) {
    setNapAlarm(state, deputy.ctx, lastIndex);
    state.ackTicks = isAnswered ? ticksToAcknowledge(deputy.ctx) : state.ackTicks;
  }
}

export function noteAllAnswered(deputy: Deputized): void {
  hibernationOf(deputy).ackTicks = 0;
}
