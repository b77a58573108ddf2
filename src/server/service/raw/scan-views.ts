/** Reads ranges of raw keys, page by page, on views of the engine. Owns the views and how many there may be. */
import { keyAfter } from '../../../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../../../base/key-range.ts';
import { MIB } from '../../../base/units.ts';
import { toWireRegionError } from '../../../codec/error-wire.ts';
import { dataRange, userKeyOf } from '../../../engine/keyspace.ts';
import type { Clock } from '../../../env/clock.ts';
import type { Engine, EngineSnapshot } from '../../../env/engine.ts';
import type { Context } from '../../../gen/kvrpcpb.ts';
import { type CallInfo, type Ended, type Fail, type RegionAccess } from '../region-access.ts';
import { readStored } from '../stored-value.ts';
import type { TimesToLive } from './times-to-live.ts';

/** Scans, checksums and batch scans that read at a time; each holds a view of the engine. */
export const SCANS_RUNNING_MAX = 512;
/** Begun in one turn of the event loop: the first answers leave early, and Raft's messages get in between. */
const SCANS_PER_TURN = 8;
/** Pairs and bytes of one engine page; bounds the work between two turns of the event loop. */
const SCAN_PAGE_PAIRS = 1024;
const SCAN_PAGE_BYTES: number = 1 * MIB;

/** A request that is refused whatever region it meets; the text goes to `error`. */
export class RequestRefused extends Error {}

interface StoredPair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

interface ScanPage {
  readonly pairs: readonly StoredPair[];
  readonly rest: KeyRange | undefined;
}

export interface ScanViewsOptions {
  readonly clock: Clock;
  readonly engine: Engine;
  readonly access: RegionAccess;
  readonly times: TimesToLive;
}

export class ScanViews {
  readonly #options: ScanViewsOptions;
  /** Have their views, and wait for a later turn of the event loop. */
  readonly #waiting: (() => void)[] = [];
  #scansRunning = 0;

  constructor(options: ScanViewsOptions) {
    this.#options = options;
  }

  /** Runs `work` on a view of the engine taken now, and answers. */
  use<T>(
    context: Context | undefined,
    call: CallInfo,
    fail: Fail,
    work: (view: ScanView) => Promise<T>,
    done: (result: T) => void,
  ): void {
    const { engine, access, times } = this.#options;
    if (this.#scansRunning >= SCANS_RUNNING_MAX) {
      const reason = `${SCANS_RUNNING_MAX} scans are running`;
      fail(toWireRegionError({ type: 'server-is-busy', reason, backoffMs: 0 }), '');
      return;
    }
    let snapshot: EngineSnapshot;
    try {
      snapshot = engine.snapshot();
    } catch (failure) {
      fail(access.readFailure(failure), '');
      return;
    }
    this.#scansRunning++;
    const release = (): void => {
      this.#scansRunning--;
      snapshot.close();
    };
    this.#inTurn(
      () =>
        void work(new ScanView(engine, snapshot, times, (values) => access.ended(context, call, values))).then(
          (result) => {
            release();
            done(result);
          },
          (failure: unknown) => {
            release();
            if (failure instanceof RequestRefused) {
              fail(undefined, failure.message);
            } else {
              fail(access.readFailure(failure), '');
            }
          },
        ),
    );
  }

  #inTurn(begin: () => void): void {
    if (this.#scansRunning <= SCANS_PER_TURN) {
      begin();
    } else if (this.#waiting.push(begin) === 1) {
      this.#awaitTurn();
    }
  }

  #awaitTurn(): void {
    this.#options.clock.defer(() => {
      const due = this.#waiting.splice(0, SCANS_PER_TURN);
      if (this.#waiting.length > 0) {
        this.#awaitTurn();
      }
      due.forEach((begin) => begin());
    }, 'scan-turn');
  }
}

export class ScanView {
  readonly #engine: Engine;
  readonly #snapshot: EngineSnapshot;
  readonly #times: TimesToLive;
  /** See {@link RegionAccess.ended}. */
  readonly #ended: (values: readonly Ended[]) => Promise<void>;

  constructor(
    engine: Engine,
    snapshot: EngineSnapshot,
    times: TimesToLive,
    ended: (values: readonly Ended[]) => Promise<void>,
  ) {
    this.#engine = engine;
    this.#snapshot = snapshot;
    this.#times = times;
    this.#ended = ended;
  }

  /** One bounded step through a range of user keys; `rest` is what is still to be read. Expired values are left out. */
  async page(range: KeyRange, reverse: boolean, pairsMax: number): Promise<ScanPage> {
    const page = await this.#engine.scan({
      range: dataRange(range),
      reverse,
      limit: Math.min(SCAN_PAGE_PAIRS, pairsMax),
      maxBytes: SCAN_PAGE_BYTES,
      // Neither the question whether a key exists, nor a checksum, which is to tell of the disk.
      isCacheable: pairsMax > 1 && Number.isFinite(pairsMax),
      snapshot: this.#snapshot,
    });
    const pairs: StoredPair[] = [];
    const expired: Ended[] = [];
    let last: Uint8Array | undefined;
    for (const [storedKey, stored] of page.entries) {
      last = userKeyOf(storedKey);
      const value = readStored(stored, this.#times.cluster);
      if (value instanceof Error) {
        throw value;
      }
      if (this.#times.isExpired(value)) {
        expired.push({ key: last, expireAtMs: value.expireAtMs });
      } else {
        pairs.push({ key: last, value: value.value });
      }
    }
    await this.#ended(expired);
    if (!page.more || last === undefined) {
      return { pairs, rest: undefined };
    }
    const rest = reverse ? { start: range.start, end: last } : { start: keyAfter(last), end: range.end };
    // A reverse scan that reached the empty key has nothing left, and an empty end would mean "no bound".
    return { pairs, rest: isEmptyRange(rest) || (reverse && last.length === 0) ? undefined : rest };
  }
}
