/**
 * Remembers when each region last had a commit of a transaction without a start timestamp. Such a commit may leave no old values.
 * When the region becomes versioned, PD turns that moment into the `floorTs` of `meta/versioning.ts`. Every estimate errs towards
 * the present, which can only refuse more reads.
 */
import type { RegionId } from '../../base/ids.ts';
import type { ExecResult } from '../messages.ts';
import { CLOCK_MARGIN_MS } from './services.ts';

class LastCommit {
  /** The monotonic time at which a commit last arrived at this store. */
  arrivedMs = -Infinity;
  /** The monotonic time at which this replica last applied one, and the cluster time in its entry. */
  appliedMs = -Infinity;
  stampMs = -Infinity;
  /** The monotonic time at which the region last received keys from another leader's region. */
  mergedMs = -Infinity;
}

export class LastCommits {
  readonly #regions = new Map<RegionId, LastCommit>();

  noteArrival(region: RegionId, monoMs: number): void {
    this.#of(region).arrivedMs = monoMs;
  }

  /** After a restart or a snapshot, call this for the region's last write, which may have been a commit. */
  noteApplied(region: RegionId, monoMs: number, stampMs: number): void {
    const last = this.#of(region);
    last.appliedMs = Math.max(last.appliedMs, monoMs);
    last.stampMs = Math.max(last.stampMs, stampMs);
  }

  /** Carries what is known through a split or a merge. */
  noteAdmin(region: RegionId, result: ExecResult | undefined, monoMs: number): void {
    if (result?.type === 'split') {
      result.regions.filter(({ id }) => !result.skipped.has(id)).forEach(({ id }) => this.#inherit(id, region));
    } else if (result?.type === 'commit-merge') {
      this.#inherit(region, result.source.id);
      this.#of(region).mergedMs = monoMs;
    }
  }

  forget(region: RegionId): void {
    this.#regions.delete(region);
  }

  /** Returns the cluster time of the last such commit, or -Infinity. */
  stampMs(region: RegionId): number {
    return this.#regions.get(region)?.stampMs ?? -Infinity;
  }

  /**
   * Returns a monotonic time by which all of these transactions had begun, or -Infinity. Call this on a leader that has applied
   * the entries of earlier terms. A commit has either arrived here, or is older than the election or a merge.
   * @param passedMs a cluster time that has been reached at `nowMs`
   */
  begunByMs(region: RegionId, electedAtMs: number, nowMs: number, passedMs: number = 0): number {
    const { arrivedMs, appliedMs, stampMs, mergedMs } = this.#regions.get(region) ?? new LastCommit();
    const stampedMs = nowMs - (passedMs - stampMs - CLOCK_MARGIN_MS);
    // The time of the election is rounded down.
    return Math.max(arrivedMs, Math.min(appliedMs, stampedMs, Math.max(electedAtMs + 1, mergedMs)));
  }

  #inherit(heir: RegionId, from: RegionId): void {
    const last = this.#regions.get(from);
    if (last !== undefined) {
      this.noteApplied(heir, last.appliedMs, last.stampMs);
    }
  }

  #of(region: RegionId): LastCommit {
    let last = this.#regions.get(region);
    if (last === undefined) {
      last = new LastCommit();
      this.#regions.set(region, last);
    }
    return last;
  }
}
