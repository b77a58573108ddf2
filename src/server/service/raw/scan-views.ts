/** Reads ranges of raw keys, page by page, on views of the engine. */
import type { KeyRange } from '../../../base/key-range.ts';
import { MIB } from '../../../base/units.ts';
import type { DataValue } from '../../../codec/data-value.ts';
import type { Context, KvPair } from '../../../gen/kvrpcpb.ts';
import type { ReadTime } from '../../../kv/read-time.ts';
import type { Page } from '../../../kv/region-access.ts';
import { type View, withSnapshot } from '../../../storage/pages.ts';
import type { CallInfo, Fail, WireAccess } from '../wire-access.ts';
import type { Region } from '../../../meta/region.ts';

/** Pairs and bytes of one engine page; bounds the work between two turns of the event loop. */
const SCAN_PAGE_PAIRS = 512;
const SCAN_PAGE_BYTES: number = 1 * MIB;

/** A request that is refused whatever region it meets; the text goes to `error`. */
export class RequestRefused extends Error {}

export interface ScanView {
  /** Releases the memory of the pages that were read, except for so many pairs and bytes. */
  keepOnly(pairs: number, bytes: number): void;
  /** Reads one bounded step of a range of user keys. Expired values are omitted. */
  page(range: KeyRange, reverse: boolean, pairsMax: number): Promise<Page<KvPair>>;
  /** Like {@link page}, with entries of the caller's type. */
  read<Entry>(
    range: KeyRange,
    reverse: boolean,
    pairsMax: number,
    isCacheable: boolean,
    entryOf: (key: Uint8Array, value: DataValue) => Entry,
  ): Promise<Page<Entry>>;
}

const pairOf = (key: Uint8Array, { value }: DataValue): KvPair => ({ key, value });

export class ScanViews {
  readonly #access: WireAccess;

  constructor(access: WireAccess) {
    this.#access = access;
  }

  /** Runs `work` on a view of the engine taken now, and answers. It runs again on a new view if it has removed expired values. */
  use<T>(
    context: Context | undefined,
    call: CallInfo,
    region: Region,
    fail: Fail,
    work: (view: ScanView) => Promise<T>,
    done: (result: T) => void,
    earlier?: ReadTime,
  ): void {
    const access = this.#access;
    const { engine } = call;
    const time = earlier ?? access.timeOf(context, region.id);
    const isVersioned = region.versioning !== undefined;
    const run = ({ snapshot }: Required<View>): Promise<T> => {
      const read: ScanView['read'] = (range, reverse, wanted, isCacheable, entryOf) => {
        const limit = Math.min(SCAN_PAGE_PAIRS, wanted);
        const request = {
          range,
          reverse,
          limit,
          maxBytes: SCAN_PAGE_BYTES,
          isCacheable,
          snapshot,
          time,
          isVersioned,
          wanted,
        };
        return access.readPage(context, call, request, entryOf);
      };
      // An existence check does not use the cache. Neither does a checksum, which must describe what is on the disk.
      const page: ScanView['page'] = (range, reverse, pairsMax) =>
        read(range, reverse, pairsMax, pairsMax > 1 && Number.isFinite(pairsMax), pairOf);
      return work({ page, read, keepOnly: (pairs, bytes) => engine.keepOnly(pairs, bytes) });
    };
    withSnapshot(
      engine,
      earlier === undefined ? run : (view) => time.repeatIn(view, region).then(() => run(view)),
    ).then(
      (result) => {
        if (time.mustRepeat) {
          call.replyPrefix = undefined;
          engine.releaseAll();
          access.read(context, call, { keys: [] }, fail, (now) => this.use(context, call, now, fail, work, done, time));
        } else {
          done(result);
        }
      },
      (failure: unknown) =>
        failure instanceof RequestRefused ? fail(undefined, failure.message) : fail(access.readFailure(failure), ''),
    );
  }
}
