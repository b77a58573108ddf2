/** Remembers the latest transfer of the lead that was tried; while this replica goes on leading in that term it has failed. */
import { exponentialMs } from '../../base/backoff.ts';

/** After a transfer that did not succeed the same target is left alone for so long, doubled with each further one. */
const REST_MS = 5_000;
const REST_MS_MAX = 160_000;

export class LeadTransfers {
  #last: { readonly to: number; readonly term: number; readonly times: number; readonly atMs: number } | undefined;

  note(to: number, term: number, nowMs: number): void {
    const before = this.#last;
    const times = before?.to === to && before.term === term ? before.times + 1 : 1;
    this.#last = { to, term, times, atMs: nowMs };
  }

  /** The peer that failed to take over last in this term. */
  lastFailed(term: number): number | undefined {
    return this.#last?.term === term ? this.#last.to : undefined;
  }

  /** How long ago the target failed to take over, and how long it is left alone after that; undefined if it may be tried. */
  resting(to: number, term: number, nowMs: number): { readonly agoMs: number; readonly restMs: number } | undefined {
    const failed = this.#last;
    if (failed?.to !== to || failed.term !== term) {
      return undefined;
    }
    const agoMs = nowMs - failed.atMs;
    const restMs = exponentialMs(REST_MS, failed.times - 1, REST_MS_MAX);
    return agoMs < restMs ? { agoMs, restMs } : undefined;
  }
}
