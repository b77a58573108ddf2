/**
 * Hash of a region's content at one log index: the stored pairs of its range and its region record, read page by page
 * from an engine snapshot. Replicas that applied the same log get the same hash.
 */
import { equalBytes } from '../../base/bytes.ts';
import { Hash64 } from '../../base/hash.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { KIB } from '../../base/units.ts';
import { familiesOf, familyOf } from '../../engine/families.ts';
import type { EngineSnapshot } from '../../env/engine.ts';
import { familyCursor } from '../../storage/pages.ts';
import type { StoreContext } from '../context.ts';
import { sleep } from '../../env/clock.ts';
import { stopOnReadFailure } from '../jobs/engine-failure.ts';
import type { MeasuredPart } from '../split/size.ts';
import type { Versioning } from '../../meta/versioning.ts';
import { watchLoad } from '../jobs/yielding.ts';

/** One page is hashed in one turn of the event loop: about a millisecond. */
const PAGE_KEYS = 512;
const PAGE_BYTES: number = 128 * KIB;
/** Rest after a page, in times that its page took: hashing takes at most a tenth of the process. */
const REST_FACTOR = 9;
/** The same on a busy store, which may be hashing one region for every store that it shares regions with. */
const BUSY_REST_FACTOR = 59;
/** The snapshot keeps the engine from freeing space, so the rests of a long job are halved at this interval, down to the minimum. */
const HALVING_MS = 120_000;
const REST_FACTOR_MIN = 3;
const REST_MS_MAX = 1_000;
/** A job that gets on says so at most this often. */
const PROGRESS_MS = 1_000;

export interface HashJobOptions {
  readonly ctx: Pick<StoreContext, 'engine' | 'abort' | 'clock' | 'meta' | 'cluster'>;
  /** Log index of the command; everything before it is durable and visible in the engine. */
  readonly index: number;
  readonly range: KeyRange;
  readonly versioning?: Versioning | undefined;
  /** Encoded region record at that index. */
  readonly regionState: Uint8Array;
  /** Clients wait for the result, so the job does not rest between pages. */
  readonly isUrgent: boolean;
  /** Called now and then while pages are read. */
  readonly onProgress: () => void;
  /** Called once unless the job is cancelled. */
  readonly done: (hash: Uint8Array, read: MeasuredPart) => void;
}

/** One running or finished computation. Starts with its construction. */
export class HashJob {
  readonly index: number;
  readonly #options: HashJobOptions;
  readonly #snapshot: EngineSnapshot;
  #isCancelled = false;
  #hash: Uint8Array | undefined;
  #expected: Uint8Array | undefined;

  constructor(options: HashJobOptions) {
    this.index = options.index;
    this.#options = options;
    this.#snapshot = options.ctx.engine.snapshot();
    void this.#run();
  }

  /** Frees the snapshot at the next page; `done` is not called any more. */
  cancel(): void {
    this.#isCancelled = true;
  }

  get isFinished(): boolean {
    return this.#hash !== undefined;
  }

  /** No majority agrees on any hash: every replica is suspect. */
  get isUnclear(): boolean {
    return this.#expected?.length === 0;
  }

  /** Takes the result in; tells whether it matches if a hash was expected already. */
  finish(hash: Uint8Array): boolean | undefined {
    this.#hash = hash;
    return this.#expected === undefined ? undefined : equalBytes(hash, this.#expected);
  }

  /** The leader's hash; tells whether it matches, or undefined while the own one is being computed. */
  expect(hash: Uint8Array): boolean | undefined {
    this.#expected = hash;
    return this.#hash === undefined ? undefined : equalBytes(hash, this.#hash);
  }

  async #run(): Promise<void> {
    const { ctx, range, versioning, regionState, done, index, isUrgent, onProgress } = this.#options;
    const hash = new Hash64();
    const read = { sizeBytes: 0, keys: 0 };
    const beganMs = ctx.clock.monoMs();
    let toldMs = beganMs;
    const wasBusy = watchLoad(ctx);
    try {
      const families = familiesOf({ versioning }).filter(({ isHashed }) => isHashed);
      for (const cursor = familyCursor(ctx.engine, families, range); !cursor.isDone && !this.#isCancelled;) {
        const startedMs = ctx.clock.monoMs();
        const page = await cursor.next({ limit: PAGE_KEYS, maxBytes: PAGE_BYTES, snapshot: this.#snapshot });
        const family = familyOf(page.covered.start);
        for (const [key, value] of page.entries) {
          if (family?.isGarbage?.(key, versioning) !== true) {
            hash.update(key).update(value);
            read.sizeBytes += key.length + value.length;
            read.keys += Number(family?.isKey?.(value.length) === true);
          }
        }
        const more = !cursor.isDone;
        const nowMs = ctx.clock.monoMs();
        if (more && nowMs - toldMs >= PROGRESS_MS && !this.#isCancelled) {
          toldMs = nowMs;
          onProgress();
        }
        if (more) {
          const halvings = Math.floor((nowMs - beganMs) / HALVING_MS);
          const factor = Math.max(REST_FACTOR_MIN, (wasBusy() ? BUSY_REST_FACTOR : REST_FACTOR) / 2 ** halvings);
          // The snapshot keeps the engine from freeing space, which a full disk cannot wait for.
          const hurries = isUrgent || ctx.cluster.fullStores.length > 0;
          const restMs = hurries ? 0 : Math.min((nowMs - startedMs) * factor, REST_MS_MAX);
          await sleep(ctx.clock, restMs, 'consistency-rest');
        }
      }
    } catch (cause) {
      stopOnReadFailure(ctx, `a region for its hash at ${index}`, cause);
      return;
    } finally {
      this.#snapshot.close();
    }
    if (!this.#isCancelled) {
      done(hash.update(regionState).digest(), read);
    }
  }
}
