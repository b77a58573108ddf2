/**
 * Finds out when a store that has started has caught up. Until then its replicas add nothing to their majorities, so a
 * rolling restart must not stop the next store.
 */
import { peerId, type RegionId } from '../base/ids.ts';
import { type Clock, sleep } from '../env/clock.ts';
import { findPeer, isVoterRole } from '../meta/region.ts';
import type { RaftStore, RegionStatus } from '../store/raft-store.ts';

const READS_AT_ONCE = 256;
const READ_LIMIT_MS = 5_000;
const ROUND_PAUSE_MS = 250;

type Replicas = Pick<RaftStore, 'status' | 'read'>;

export class CatchUp {
  /** The replicas that existed at the start and have not caught up yet. */
  readonly #lagging: Set<RegionId>;
  readonly #store: Replicas;
  readonly #clock: Clock;

  constructor(store: Replicas, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
    this.#lagging = new Set(
      store
        .status()
        .filter(mustCatchUp)
        .map(({ region }) => region.id),
    );
  }

  get laggingReplicas(): number {
    return this.#lagging.size;
  }

  /** Resolves when every replica has caught up or left the store, or when `signal` aborts. */
  async run(signal: AbortSignal): Promise<void> {
    while (this.#lagging.size > 0 && !signal.aborted) {
      const waiting = this.#store
        .status()
        .filter((status) => this.#lagging.has(status.region.id) && mustCatchUp(status));
      this.#lagging.clear();
      waiting.forEach(({ region }) => this.#lagging.add(region.id));
      // Without a leader the read would only be refused.
      const led = waiting.filter(({ leaderPeerId }) => leaderPeerId !== 0);
      for (let at = 0; at < led.length && !signal.aborted; at += READS_AT_ONCE) {
        await Promise.all(led.slice(at, at + READS_AT_ONCE).map((status) => this.#check(status)));
      }
      if (this.#lagging.size > 0) {
        await sleep(this.#clock, ROUND_PAUSE_MS, 'catch-up', signal).catch(() => undefined);
      }
    }
  }

  /** A follower does not know how far it lags. A follower read succeeds once it has applied the leader's commit index. */
  #check({ region, peerId: peer, appliedIndex, commitIndex }: RegionStatus): Promise<void> {
    const header = {
      regionId: region.id,
      epoch: region.epoch,
      peerId: peerId(peer),
      term: 0,
      deadlineMonoMs: this.#clock.monoMs() + READ_LIMIT_MS,
    };
    return new Promise((resolve) => {
      this.#store.read({
        header,
        keys: [],
        replicaRead: true,
        waitsForReplica: true,
        respond: (outcome) => {
          // A region under maintenance serves no reads, but it also takes no writes that the replica could miss.
          if (outcome.type === 'ok' || (outcome.error.type === 'maintenance' && appliedIndex >= commitIndex)) {
            this.#lagging.delete(region.id);
          }
          resolve();
        },
      });
    });
  }
}

/** Learners do not count for a majority, and a fenced replica is replaced instead of catching up. */
function mustCatchUp({ region, peerId: peer, state, fence }: RegionStatus): boolean {
  const role = findPeer(region, peerId(peer))?.role;
  return state !== 'leaving' && fence === undefined && role !== undefined && isVoterRole(role);
}
