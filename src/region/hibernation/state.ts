/** Whether a replica sleeps, and on what its sleep rests. */

/** What other subjects may see. */
export interface HibernationView {
  readonly isAsleep: boolean;
  /** Of a sleeper: ticks until it wakes by itself. */
  readonly ticksLeft: number;
  /** Of a sleeping leader: ticks that its last write has left to reach all replicas; 0 when it has. */
  readonly ackTicks: number;
  /** Of the process that led a follower when it fell asleep. */
  readonly leaderLife: number;
}

export class Hibernation implements HibernationView {
  isAsleep = false;
  ticksLeft = 0;
  ackTicks = 0;
  /** It has had mail of a write in this round, and slept on. */
  isDozing = false;
  /** Ticks since anything but heartbeats and periodic work happened. */
  idleTicks = 0;
  /** Ticks since anything but plain writes happened that may have left something to do for periodic work. */
  unchangedTicks = 0;
  /** Ticks that the Raft core was not told of. */
  sleptTicks = 0;
  /** `Pulses.changes` when it fell asleep. */
  changes = 0;
  leaderLife = 0;
  /** Ticks since there was mail about anything but requests of clients and periodic work. */
  everydayTicks = 0;
  /** End of the log when it fell asleep last, as leader. */
  sleptAtIndex = 0;
  /** Ticks behind a nap that the Raft core need not hear of. */
  graceTicks = 0;
}

/** The state to write to; for this folder alone. */
export const hibernationOf = (replica: { readonly hibernation: HibernationView }): Hibernation =>
  replica.hibernation as Hibernation;
