/**
 * Remembers when each region last had a commit of a transaction without a start timestamp. Such a commit may leave no old values.
 * When the region becomes versioned, PD turns that moment into the `floorTs` of `meta/versioning.ts`. Every estimate errs towards
 * the present, which can only refuse more reads.
 */
import type { RegionId } from '../../base/ids.ts';
import type { Clock } from '../../env/clock.ts';
import type { ExecResult } from '../messages.ts';
import { CLOCK_MARGIN_MS } from './services.ts';

class LastCommit {
  /** The number of commits that this store has not answered yet. */
  open = 0;
  /** The monotonic time at which a commit last arrived at this store, or at which another request may last have overtaken one. */
  arrivedMs = -Infinity;
  /** The monotonic time at which this replica last applied a commit. */
  appliedMs = -Infinity;
  /** The monotonic time of the last restart or snapshot. */
  loadedMs = -Infinity;
  /** The cluster time of the last write that may have been a commit. */
  stampMs = -Infinity;
  /** The monotonic time at which the region last received keys from another leader's region. */
  mergedMs = -Infinity;
}

export class LastCommits {
  readonly #regions = new Map<RegionId, LastCommit>();

  /** Returns the function to call when the commit is answered. */
  noteArrival(region: RegionId, monoMs: number): () => void {
    const last = this.#of(region);
    last.open++;
    last.arrivedMs = monoMs;
    return () => void last.open--;
  }

  /** A request that misses an unanswered commit orders that commit after itself, and so after every timestamp given out by now. */
  noteOvertaking(region: RegionId, clock: Pick<Clock, 'monoMs'>): void {
    const last = this.#regions.get(region);
    if (last !== undefined && last.open > 0) {
      last.arrivedMs = clock.monoMs();
    }
  }

  /** Call this after a restart or a snapshot with the time of the region's last write, which is 0 if there was none. */
  noteLoaded(region: RegionId, monoMs: number, stampMs: number): void {
    if (stampMs > 0) {
      const last = this.#of(region);
      last.loadedMs = Math.max(last.loadedMs, monoMs);
      last.stampMs = Math.max(last.stampMs, stampMs);
    }
  }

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
   * Returns a monotonic time at which all of these transactions can be said to have happened, or -Infinity. Call this on a leader that has applied
   * the entries of earlier terms. A commit has either arrived here, or is older than the election or a merge.
   * @param passedMs a cluster time that has been reached at `nowMs`
   */
  doneByMs(region: RegionId, electedAtMs: number, nowMs: number, passedMs: number = 0): number {
    const { arrivedMs, appliedMs, loadedMs, stampMs, mergedMs } = this.#regions.get(region) ?? new LastCommit();
    const stampedMs = nowMs - (passedMs - stampMs - CLOCK_MARGIN_MS);
    const seenMs = Math.max(appliedMs, Math.min(loadedMs, stampedMs));
    // The time of the election is rounded down.
    return Math.max(arrivedMs, Math.min(seenMs, Math.max(electedAtMs + 1, mergedMs)));
  }

  #inherit(heir: RegionId, from: RegionId): void {
    const last = this.#regions.get(from);
    if (last !== undefined) {
      this.noteApplied(heir, last.appliedMs, last.stampMs);
      this.noteLoaded(heir, last.loadedMs, last.stampMs);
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
