/** The open transactions and snapshots of a client. Each request for timestamps tells PD what they need, so that nothing more is retained. */
import type { TimerId } from '../../env/clock.ts';
import type { ReaderClaim } from '../../meta/txn.ts';
import { TIMEOUT_MS_MAX } from './defaults.ts';
import type { ClientEnv } from './store-conn.ts';

/** A shorter claim is neither repeated nor withdrawn. A new leader of PD keeps everything for this long. */
const SHORT_CLAIM_MS = 10_000;
/** An idle client repeats other claims at this interval, because PD may have a new leader. */
const REPEAT_MS = 2_000;

export interface OpenReader {
  readonly sinceMs: number;
  readonly dueMs: number;
  /** It applies to the timestamps that are requested from now on. */
  needOldValues(): void;
  close(): void;
}

export class OpenReaders {
  readonly #env: ClientEnv;
  readonly #send: () => Promise<unknown>;
  /** Oldest first. */
  readonly #open = new Set<OpenReader>();
  readonly #needy = new Set<OpenReader>();
  #client = 0;
  #sequence = 0;
  #dueMs = 0;
  /** Whether PD may have a claim that is worth withdrawing. */
  #isClaimed = false;
  #timer: TimerId | undefined;

  /** @param send requests a timestamp, and never rejects */
  constructor(env: ClientEnv, send: () => Promise<unknown>) {
    this.#env = env;
    this.#send = send;
  }

  get isClaimed(): boolean {
    return this.#isClaimed;
  }

  /** Call this before the reader requests its timestamp. It ends at `dueMs` unless it is closed earlier. */
  open(dueMs: number): OpenReader {
    const { clock } = this.#env;
    this.#client ||= this.#newClientId();
    this.#dueMs = this.#open.size === 0 ? dueMs : Math.max(this.#dueMs, dueMs);
    const reader: OpenReader = {
      sinceMs: clock.monoMs(),
      dueMs,
      needOldValues: () => void (this.#open.has(reader) && this.#needy.add(reader)),
      close: () => void (this.#open.delete(reader) && this.#needy.delete(reader)),
    };
    this.#open.add(reader);
    return reader;
  }

  /** Returns the claim for a request that is about to be sent. */
  claim(): ReaderClaim {
    const { clock } = this.#env;
    const nowMs = clock.monoMs();
    const oldest = this.#oldestAt(nowMs);
    const claim = {
      client: this.#client,
      sequence: ++this.#sequence,
      ageMs: oldest === undefined ? 0 : bounded(nowMs - oldest.sinceMs),
      leftMs: oldest === undefined ? 0 : bounded(this.#dueMs - nowMs),
      needsOldValues: this.#needy.size > 0,
    };
    if (isLasting(claim)) {
      this.#isClaimed = true;
      this.#repeatLater();
    }
    return claim;
  }

  /** PD has answered the newest request. */
  confirm(claim: ReaderClaim): void {
    this.#isClaimed = isLasting(claim);
  }

  async withdraw(): Promise<void> {
    this.stop();
    await this.#send();
  }

  stop(): void {
    this.#open.forEach((reader) => reader.close());
    this.#isClaimed = false;
    if (this.#timer !== undefined) {
      this.#env.clock.clearTimer(this.#timer);
      this.#timer = undefined;
    }
  }

  /** Returns the oldest reader that is not overdue, and closes those before it. A short claim has no timer that would do so. */
  #oldestAt(nowMs: number): OpenReader | undefined {
    for (const reader of this.#open) {
      if (reader.dueMs >= nowMs) {
        return reader;
      }
      reader.close();
    }
    return undefined;
  }

  #newClientId(): number {
    const { rng } = this.#env;
    return 1 + rng.below(2 ** 26) * 2 ** 26 + rng.below(2 ** 26);
  }

  #repeatLater(): void {
    this.#timer ??= this.#env.clock.setTimer(REPEAT_MS, () => this.#repeat(), 'client-claim');
  }

  #repeat(): void {
    const nowMs = this.#env.clock.monoMs();
    this.#timer = undefined;
    this.#open.forEach((reader) => reader.dueMs < nowMs && reader.close());
    if (this.#isClaimed) {
      void this.#send();
      this.#repeatLater();
    }
  }
}

const bounded = (ms: number): number => Math.min(TIMEOUT_MS_MAX, Math.max(0, Math.ceil(ms)));

const isLasting = ({ leftMs }: ReaderClaim): boolean => leftMs > SHORT_CLAIM_MS;
