/** Keeps an observer's copy of a lock's record current, through reads and a watch, and lets one loop wait for it to change. */
import { isExpired } from '../../codec/data-value.ts';
import { type Claim, decodeLock, FREE_LOCK, type LockRecord, type StoredLock } from '../../codec/lock-record.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { DATA_GET } from '../kv/data-calls.ts';
import type { Watch } from '../watch/typed-watch.ts';
import { Alarm } from './alarm.ts';
import { notALock } from './lock-calls.ts';

/** The key of a lock or an election, and the means to reach it. */
export interface LockKey {
  readonly core: ClientCore;
  readonly key: Uint8Array;
  readonly watch: () => Watch<Uint8Array, Uint8Array>;
}

const WATCH_RETRY_MS = 1_000;
const EXPIRY_POLL_MS = 50;

export class LockFeed {
  record: LockRecord = FREE_LOCK;
  /** The record may have changed without an event. */
  isStale = false;
  /** The monotonic time at which the last read was sent. */
  #readAtMs: number = Number.NEGATIVE_INFINITY;
  readonly #lock: LockKey;
  /** The cluster time of the last read. Only this decides what has expired, and never a clock of the client. */
  #clusterMs: number | undefined;
  #pushed: (StoredLock & { readonly revision: bigint }) | undefined;
  #watch: Watch<Uint8Array, Uint8Array> | undefined;
  #watchAfterMs: number = Number.NEGATIVE_INFINITY;
  readonly #alarm: Alarm;

  constructor(lock: LockKey) {
    this.#lock = lock;
    this.#alarm = new Alarm(lock.core.env.clock);
  }

  hasExpired({ expiresAt }: Claim): boolean {
    return isExpired(expiresAt, this.#clusterMs);
  }

  #adopt(stored: StoredLock | undefined): void {
    const record = decodeLock(stored ?? { revision: this.record.revision });
    if (record === undefined) {
      throw notALock(this.#lock.key);
    }
    this.record = record;
  }

  /** Takes the watch's newest event. It is not applied on arrival, because the loop may be in the middle of a read. */
  catchUp(): void {
    const pushed = this.#pushed;
    this.#pushed = undefined;
    if (pushed !== undefined && pushed.revision > this.record.revision) {
      this.#adopt(pushed);
    }
  }

  async read(limits: CallLimits): Promise<void> {
    const { core, key } = this.#lock;
    const sentMs = core.env.clock.monoMs();
    this.isStale = false;
    const { entries, nowMs } = await core.run(DATA_GET, { keys: [key] }, { ...limits, read: 'leader' }, (all) => all);
    this.#adopt(entries[0]);
    this.#readAtMs = sentMs;
    this.#clusterMs = nowMs;
  }

  /** Waits until the record may have changed, the holder may have expired, or the feed is closed. */
  async follow(): Promise<void> {
    const { clock } = this.#lock.core.env;
    if (this.#watch === undefined && clock.monoMs() >= this.#watchAfterMs) {
      void this.#runWatch();
    }
    const readDueMs = Math.min(this.#expiryDueMs(), this.#watch === undefined ? this.#watchAfterMs : Infinity);
    if (!this.isStale && this.#pushed === undefined) {
      await this.#alarm.wait(readDueMs);
    }
    this.isStale ||= clock.monoMs() >= readDueMs;
  }

  close(): void {
    this.#watch?.close();
    this.#alarm.wake();
  }

  #expiryDueMs(): number {
    const [holder] = this.record.claims;
    if (holder === undefined || this.hasExpired(holder)) {
      return Infinity;
    }
    const leftMs = this.#clusterMs === undefined ? WATCH_RETRY_MS : holder.expiresAt - this.#clusterMs;
    return this.#readAtMs + Math.max(EXPIRY_POLL_MS, leftMs);
  }

  async #runWatch(): Promise<void> {
    try {
      this.#watch = this.#lock.watch();
      await this.#watch.ready;
      this.isStale = true;
      this.#alarm.wake();
      for await (const change of this.#watch) {
        this.#pushed = { value: change.type === 'put' ? change.value : undefined, revision: change.revision };
        this.#alarm.wake();
      }
    } catch {
      // The loop reads the key until a new watch runs, and so meets any error that lasts.
    }
    this.#watch = undefined;
    this.#watchAfterMs = this.#lock.core.env.clock.monoMs() + WATCH_RETRY_MS;
    this.#alarm.wake();
  }
}
