/** The phase of a replica in the state machine of `hibernation.ts`. All times are ticks of the store (`StoreLiveness.now`). */

/** Only a leader can be `replicating`: it hibernates, and waits until all replicas have stored a write. */
export type Phase = 'awake' | 'hibernating' | 'replicating';

/** What other subjects may see. */
export interface HibernationView {
  readonly phase: Phase;
  /** True in both phases in which the Raft core gets no ticks. */
  readonly isHibernating: boolean;
  /** When the replica wakes automatically, unless it is awake. */
  readonly wakeAt: number;
  /** When its log was last written. */
  readonly writtenAt: number;
  /** When it last had work other than reads, writes and periodic work. */
  readonly disturbedAt: number;
  /** On a hibernating follower: the store of the leader, and the incarnation of that store. */
  readonly leaderStore: number;
  readonly leaderIncarnation: number;
}

export class Hibernation implements HibernationView {
  phase: Phase = 'awake';
  /** When the replica last woke or began to hibernate. A hibernating follower restarts it with every append of its leader. */
  since: number;
  wakeAt = 0;
  writtenAt: number;
  disturbedAt: number;
  leaderStore = 0;
  leaderIncarnation = 0;
  /** On a hibernating leader: `StoreLiveness.changes` when it began to hibernate. */
  changes = 0;

  constructor(now: number) {
    this.since = now;
    this.writtenAt = now;
    this.disturbedAt = now;
  }

  get isHibernating(): boolean {
    return this.phase !== 'awake';
  }
}

/** The state to write to; for this folder alone. */
export const hibernationOf = (replica: { readonly hibernation: HibernationView }): Hibernation =>
  replica.hibernation as Hibernation;
