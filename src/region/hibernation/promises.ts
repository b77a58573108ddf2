/**
 * The promises of hibernating followers, as two stores share them. The follower's store numbers every change, and repeats the
 * changes in each heartbeat until the leader's store has acknowledged them. So a heartbeat that extends the promises also
 * carries every withdrawal that the leader's store may have missed, even if heartbeats are lost, duplicated or reordered.
 */
import type { PromiseChange, Support } from '../../codec/peer-message.ts';

/** The promises that followers on this store have given to the leaders on one other store. */
export class GivenPromises {
  /** The newest unacknowledged change of each region. */
  readonly #changes: Map<number, PromiseChange & { readonly version: number }> = new Map();
  #version = 0;
  #acknowledged = 0;

  /** @param term the term of the promise, or 0 to withdraw it */
  set(regionId: number, term: number): void {
    this.#changes.set(regionId, { regionId, term, version: ++this.#version });
  }

  acknowledge(version: number): void {
    this.#acknowledged = Math.max(this.#acknowledged, version);
    for (const change of this.#changes.values()) {
      if (change.version <= version) {
        this.#changes.delete(change.regionId);
      }
    }
  }

  unacknowledged(): Pick<Support, 'fromVersion' | 'toVersion' | 'changes'> {
    return { fromVersion: this.#acknowledged, toVersion: this.#version, changes: [...this.#changes.values()] };
  }
}

/** The promises that leaders on this store have received from one incarnation of another store. */
export class ReceivedPromises {
  readonly #terms: Map<number, number> = new Map();
  #version = 0;
  #confirmedAtMs = 0;

  get version(): number {
    return this.#version;
  }

  apply({ fromVersion, toVersion, changes, heardSentAtMs }: Support): void {
    if (toVersion < this.#version) {
      return;
    }
    if (fromVersion > this.#version) {
      // Some changes are unknown, and any of them may have been a withdrawal.
      this.#terms.clear();
    }
    for (const { regionId, term } of changes) {
      if (term === 0) {
        this.#terms.delete(regionId);
      } else {
        this.#terms.set(regionId, term);
      }
    }
    this.#version = toVersion;
    this.#confirmedAtMs = heardSentAtMs;
  }

  /** Returns the time on this store's lease clock from which the follower's promise for this term counts, if it gave one. */
  confirmedAtMs(regionId: number, term: number): number | undefined {
    return this.#terms.get(regionId) === term ? this.#confirmedAtMs : undefined;
  }
}
