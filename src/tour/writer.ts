/** The client of the tour. It writes one key after another under a prefix, and remembers what it was told. */
import { formatAge, formatNumberOf } from '../base/units.ts';
import { REGION_BACKOFF_CAP_MS, TIMEOUT_MS_MAX } from '../client/core/defaults.ts';
import { briefOf } from '../client/core/errors.ts';
import type { Braid } from '../client/kv/kv.ts';
import { type Clock, sleep } from '../env/clock.ts';
import type { TestCluster } from '../testing/index.ts';

const INTERVAL_MS = 20;
/** A write that takes this long is being held up. */
const WAITING_MS = 200;

export class Writer {
  readonly prefix: string;
  /** The value of each of these keys is the key itself. */
  readonly acknowledged: string[] = [];
  readonly #clock: Clock;
  #running: Promise<void> | undefined;
  #isStopping = false;
  /** When the current write was sent, and when the last one that has ended was. */
  #sentMs: number | undefined;
  #endedSentMs = 0;
  /** What has happened since the last report. */
  #news = { writes: 0, longestMs: 0, refusals: new Set<string>(), failures: new Set<string>() };

  constructor(clock: Clock, prefix: string) {
    this.#clock = clock;
    this.prefix = prefix;
  }

  async start(cluster: TestCluster): Promise<void> {
    // A write waits for as long as the reader of the tour does.
    const db = await cluster.connect({
      timeoutMs: TIMEOUT_MS_MAX,
      onTrace: (event) => {
        if (event.type === 'rpc' && event.regionId !== undefined && event.outcome !== 'ok') {
          this.#news.refusals.add(event.outcome);
        }
      },
    });
    this.#running = this.#write(db);
  }

  /** Whether the client has felt the state that began at this time: a later write has ended, or a write is still held up after its next retry. */
  hasTriedSince(sinceMs: number): boolean {
    const heldMs = Math.min(this.#waitingMs, this.#clock.monoMs() - sinceMs);
    return this.#endedSentMs > sinceMs || heldMs >= REGION_BACKOFF_CAP_MS + WAITING_MS;
  }

  /** Says what the client has noticed since the last report. */
  report(): string {
    const { writes, longestMs, refusals, failures } = this.#news;
    this.#news = { writes: 0, longestMs: 0, refusals: new Set(), failures: new Set() };
    return [
      `${formatNumberOf(writes, 'write')} acknowledged`,
      writes > 0 && `the slowest after ${formatAge(longestMs)}`,
      this.#waitingMs >= WAITING_MS && `one has been waiting for ${formatAge(this.#waitingMs)}`,
      refusals.size > 0 && `the SDK retried (${[...refusals].join(', ')})`,
      failures.size > 0 ? `failed with: ${[...failures].join('; ')}` : 'none failed',
    ]
      .filter(Boolean)
      .join(', ');
  }

  /** Resolves when the current write has ended. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
  }

  get #waitingMs(): number {
    return this.#sentMs === undefined ? 0 : this.#clock.monoMs() - this.#sentMs;
  }

  async #write(db: Braid): Promise<void> {
    for (let i = 0; !this.#isStopping; i++) {
      const key = this.prefix + String(i).padStart(6, '0');
      this.#sentMs = this.#clock.monoMs();
      try {
        await db.put(key, key);
        this.acknowledged.push(key);
        this.#news.writes++;
        this.#news.longestMs = Math.max(this.#news.longestMs, this.#waitingMs);
      } catch (error) {
        this.#news.failures.add(briefOf(error));
      }
      this.#endedSentMs = this.#sentMs;
      this.#sentMs = undefined;
      await sleep(this.#clock, INTERVAL_MS, 'tour-writer');
    }
  }
}
