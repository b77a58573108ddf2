/** Polls one store, and knows whether it answers and what its counters were. */
import type { StoreInfo } from '../../client/admin/admin-wire.ts';
import type { LoadCounters, LoadProbe } from '../../client/admin/load-probe.ts';
import type { MissingLoad } from '../model.ts';
import type { Interval } from './rates.ts';

/** Ticks are counted instead of time, so that a stall of this process does not make every store look dead. */
const UNANSWERED_TICKS_MAX = 2;
/** The last heartbeat of a store may reach PD a moment after the store has died. */
const HEARTBEAT_DELAY_MS = 1_000;
/** An older heartbeat no longer suggests that the store is alive. */
const HEARTBEAT_AGE_MAX_MS = 20_000;

export type Probe = Pick<LoadProbe, 'read' | 'close'>;
export type StoreListing = Pick<StoreInfo, 'id' | 'address' | 'lastHeartbeatAgeMs'>;

export class PolledStore {
  readonly #id: number;
  readonly #probe: Probe;
  #address = '';
  #heartbeatMs = -Infinity;
  #isAsking = false;
  /** Describes the oldest call since the store's last answer. */
  #unanswered: { readonly sinceMs: number; ticks: number } | undefined;
  #before: LoadCounters | undefined;
  #latest: LoadCounters | undefined;

  constructor(id: number, probe: Probe) {
    this.#id = id;
    this.#probe = probe;
  }

  /** Why the store's load is unknown, if it is. */
  get missing(): MissingLoad['reason'] | undefined {
    if (this.#unanswered !== undefined && this.#unanswered.ticks >= UNANSWERED_TICKS_MAX) {
      return this.#heartbeatMs > this.#unanswered.sinceMs + HEARTBEAT_DELAY_MS ? 'blocked' : 'unreachable';
    }
    return undefined;
  }

  update({ address, lastHeartbeatAgeMs = Infinity }: StoreListing, listedMs: number): void {
    this.#address = address;
    this.#heartbeatMs = lastHeartbeatAgeMs < HEARTBEAT_AGE_MAX_MS ? listedMs - lastHeartbeatAgeMs : -Infinity;
  }

  /** A store that has not answered is asked again even if it is not due, so that one lost call does not condemn it. */
  tick(nowMs: number, isDue: boolean): void {
    if (this.#unanswered !== undefined) {
      this.#unanswered.ticks++;
    } else if (isDue) {
      this.#unanswered = { sinceMs: nowMs, ticks: 0 };
    }
    if (this.#unanswered !== undefined && !this.#isAsking) {
      void this.#ask();
    }
  }

  /** Returns the readings that span the time since the previous call, or undefined if there is no new one. */
  takeInterval(): Interval | undefined {
    const [before, after] = [this.#before, this.#latest];
    this.#before = after;
    return before && after && after.monotonicMs > before.monotonicMs ? { before, after } : undefined;
  }

  close(): void {
    this.#probe.close();
  }

  async #ask(): Promise<void> {
    this.#isAsking = true;
    const answer = await this.#probe.read({ id: this.#id, address: this.#address });
    this.#isAsking = false;
    if (answer === 'unreachable') {
      return;
    }
    this.#unanswered = undefined;
    this.#latest = answer;
    // A store that has restarted counts from zero.
    if (this.#before?.startUnixMs !== answer.startUnixMs) {
      this.#before = answer;
    }
  }
}
