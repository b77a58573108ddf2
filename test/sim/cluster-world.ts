/** A history of a whole cluster, with either PD, and the checks of its stores at rest. */
import { compareBytes, escapeKey } from '../../src/base/bytes.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { dataRange, userKeyOf } from '../../src/engine/index.ts';
import type { SimCase } from './case.ts';
import type { Cluster } from './cluster.ts';
import { type RunOptions, World } from './world.ts';
import { WorldError } from './world-error.ts';

/** The time that cleaning may take for the ranges that a store has given up. */
const CLEANING_MS = 7_000;
/** How long something may wait in a cluster at rest. A snapshot that no replica fetches waits longest. */
const WAITING_MS_MAX = 160_000;
const WAITING_CHECK_MS = 250;

export abstract class ClusterWorld<C extends Cluster = Cluster> extends World<SimCase> {
  readonly cluster: C;

  constructor(simCase: SimCase, cluster: C, options: RunOptions) {
    super(simCase, cluster, options);
    this.cluster = cluster;
    this.story.follow(cluster);
  }

  describe(): string {
    return this.cluster.describe();
  }

  /** I9: once cleaning has had its time, no store holds data outside its live regions. */
  protected async checkLeftovers(): Promise<void> {
    await this.cluster.advance(CLEANING_MS);
    const { start, end } = dataRange(FULL_RANGE);
    for (const { id, store, disk } of this.cluster.machines.values()) {
      for (const [key] of disk.database('db')?.view.entriesFrom(start) ?? []) {
        if (compareBytes(key, end) >= 0) {
          break;
        }
        if (store?.regionOfKey(userKeyOf(key)) === undefined) {
          const what = `machine ${id} holds ${escapeKey(userKeyOf(key))}, which is in none of its regions`;
          throw new WorldError('I9', `${what}\n${this.describe()}`);
        }
      }
    }
    this.countCheck('leftovers');
  }

  /** M1: at rest, every queue, transition and staged snapshot comes to an end. */
  protected async checkWaitsEnd(waiting: () => readonly string[]): Promise<void> {
    const endMs = this.scheduler.nowMs + WAITING_MS_MAX;
    for (let left = waiting(); left.length > 0; left = waiting()) {
      if (this.scheduler.nowMs >= endMs) {
        throw new WorldError('M1', `still waiting at rest: ${left.join('; ')}\n${this.describe()}`);
      }
      await this.cluster.advance(WAITING_CHECK_MS);
    }
    this.countCheck('nothing-waits');
  }
}
