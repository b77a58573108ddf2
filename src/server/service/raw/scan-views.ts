/** Reads ranges of raw keys, page by page, on views of the engine. Owns the views and how many there may be. */
import type { KeyRange } from '../../../base/key-range.ts';
import { MIB } from '../../../base/units.ts';
import type { DataValue } from '../../../codec/data-value.ts';
import { toWireRegionError } from '../../../codec/error-wire.ts';
import type { Clock } from '../../../env/clock.ts';
import type { Engine, EngineSnapshot } from '../../../env/engine.ts';
import type { Context, KvPair } from '../../../gen/kvrpcpb.ts';
import type { Page } from '../../../kv/region-access.ts';
import type { CallInfo, Fail, WireAccess } from '../wire-access.ts';
import type { Region } from '../../../meta/region.ts';
import { fixedTime, type ReadTime } from '../../../kv/stored-value.ts';
import type { ReadBudget } from '../../../storage/read-budget.ts';

/** Scans, checksums and batch scans that read at a time; each holds a view of the engine. */
export const SCANS_RUNNING_MAX = 512;
/** Begun in one turn of the event loop: the first answers leave early, and Raft's messages get in between. */
const SCANS_PER_TURN = 8;
/** Pairs and bytes of one engine page; bounds the work between two turns of the event loop. */
const SCAN_PAGE_PAIRS = 1024;
const SCAN_PAGE_BYTES: number = 1 * MIB;

/** A request that is refused whatever region it meets; the text goes to `error`. */
export class RequestRefused extends Error {}

export interface ScanView {
  /** Reports the size of the reply so far. It throws if the store has no memory for it now. */
  claim(bytes: number): void;
  /** Reads one bounded step of a range of user keys. Expired values are omitted. */
  page(range: KeyRange, reverse: boolean, pairsMax: number, mayCache?: boolean): Promise<Page<KvPair>>;
}

const pairOf = (key: Uint8Array, { value }: DataValue): KvPair => ({ key, value });

export interface ScanViewsOptions {
  readonly clock: Clock;
  readonly engine: Engine;
  readonly access: WireAccess;
  readonly cluster: ReadTime;
  readonly readBudget?: ReadBudget | undefined;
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
    region: Region,
    fail: Fail,
    work: (view: ScanView) => Promise<T>,
    done: (result: T) => void,
  ): void {
    const { engine, access, readBudget } = this.#options;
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
    const share = { bytes: 0 };
    const claim = (bytes: number): void => readBudget?.claimForScan(share, bytes);
    const release = (): void => {
      readBudget?.resize(share, 0);
      this.#scansRunning--;
      snapshot.close();
    };
    const time = fixedTime(this.#options.cluster);
    const isVersioned = region.versioning !== undefined;
    const page: ScanView['page'] = (range, reverse, pairsMax, mayCache = true) => {
      const limit = Math.min(SCAN_PAGE_PAIRS, pairsMax);
      // An existence check does not use the cache. Neither does a checksum, which must describe what is on the disk.
      const isCacheable = mayCache && pairsMax > 1 && Number.isFinite(pairsMax);
      return access.readPage(
        context,
        call,
        {
          range,
          reverse,
          limit,
          maxBytes: SCAN_PAGE_BYTES,
          isCacheable,
          snapshot,
          time,
          isVersioned,
          wanted: pairsMax,
        },
        pairOf,
      );
    };
    this.#inTurn(
      () =>
        void work({ page, claim }).then(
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
