/**
 * An ordered map in the place of LevelDB. It outlives the processes that use it. A batch is atomic and becomes visible when it
 * is durable. One that is in flight at a crash, or whose write failed, may or may not be there at the next start.
 */
import { assert } from '../../../src/base/assert.ts';
import { compareBytes, EMPTY_BYTES, keyAfter } from '../../../src/base/bytes.ts';
import { KeyMap } from '../../../src/base/key-map.ts';
import type {
  NativeChainedBatch,
  NativeDatabase,
  NativeIterator,
  NativeIteratorOptions,
  NativeReadOptions,
  NativeSnapshot,
} from '../../../src/engine/level/native.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { CrashKind } from '../memory/crash-model.ts';
import type { Device } from './device.ts';

type Rows = KeyMap<Uint8Array>;
type Operation = readonly [key: Uint8Array, value: Uint8Array | undefined];
/** Notes that a scan has reached a row, or its end. */
type SkipTo = (row: Uint8Array | undefined) => void;

const copyOf = (bytes: Uint8Array): Uint8Array => Buffer.from(bytes);

class Snapshot implements NativeSnapshot {
  rows: Rows | undefined;

  constructor(rows: Rows) {
    this.rows = rows;
  }

  close(): Promise<void> {
    this.rows = undefined;
    return Promise.resolve();
  }
}

export class SimLevel {
  readonly #rows: Rows = new KeyMap();
  readonly #undecided = new Set<readonly Operation[]>();
  /** As in LevelDB, a scan steps over each deleted key until its range is compacted. */
  readonly #tombstones: Rows = new KeyMap();
  /** Is told each tombstone in the way of a scan. */
  onTombstone: ((key: Uint8Array) => void) | undefined;

  crash(kind: CrashKind, rng: Rng): void {
    for (const operations of this.#undecided) {
      if (kind === 'keep-all' || (kind !== 'lose-unsynced' && rng.chance(0.5))) {
        this.#apply(operations);
      }
    }
    this.#undecided.clear();
  }

  /** The handle of one process. */
  open(device: Device): NativeDatabase {
    const getMany = (keys: readonly Uint8Array[], options?: NativeReadOptions) => {
      device.counts.reads += keys.length;
      const values = keys.map((key) => this.#get(key, options));
      return device.read(() => values);
    };
    return {
      close: () => device.read(() => {}),
      get: async (key, options) => (await getMany([key], options))[0],
      getSync: (key) => {
        device.counts.reads++;
        return this.#get(key, undefined);
      },
      getMany,
      iterator: (options) => iterate(this.#rowsOf(options).clone(), options, device, this.#skipper(options)),
      snapshot: () => new Snapshot(this.#rows.clone()),
      approximateSize: (start, end) => device.read(() => this.#bytesIn(start, end)),
      compactRange: (start, end) =>
        device.read(() => this.#tombstonesIn(start, end).forEach((key) => this.#tombstones.delete(key))),
      batch: () => this.#batch(device),
    };
  }

  #tombstonesIn(start: Uint8Array, end: Uint8Array | undefined): Uint8Array[] {
    const keys: Uint8Array[] = [];
    for (const [key] of this.#tombstones.entriesFrom(start)) {
      if (end !== undefined && compareBytes(key, end) >= 0) {
        break;
      }
      keys.push(key);
    }
    return keys;
  }

  #skipper({ gte = EMPTY_BYTES, lte, lt = lte && keyAfter(lte), reverse }: NativeIteratorOptions): SkipTo {
    let ahead = this.onTombstone === undefined ? [] : this.#tombstonesIn(gte, lt);
    return (row) => {
      const isPassed = (key: Uint8Array): boolean => row === undefined || compareBytes(key, row) > 0 === reverse;
      ahead.filter(isPassed).forEach((key) => this.onTombstone?.(key));
      ahead = ahead.filter((key) => !isPassed(key));
    };
  }

  #rowsOf(options: NativeReadOptions | undefined): Rows {
    const rows = options?.snapshot instanceof Snapshot ? options.snapshot.rows : this.#rows;
    assert(rows !== undefined, 'a snapshot of the database is read after it was closed');
    return rows;
  }

  #get(key: Uint8Array, options: NativeReadOptions | undefined): Uint8Array | undefined {
    const value = this.#rowsOf(options).get(key);
    return value && copyOf(value);
  }

  #bytesIn(start: Uint8Array, end: Uint8Array): number {
    let bytes = 0;
    for (const [key, value] of this.#rows.entriesFrom(start)) {
      if (compareBytes(key, end) >= 0) {
        break;
      }
      bytes += key.length + value.length;
    }
    return bytes;
  }

  #apply(operations: readonly Operation[]): void {
    for (const [key, value] of operations) {
      if (value === undefined) {
        this.#rows.delete(key);
        this.#tombstones.set(key, EMPTY_BYTES);
      } else {
        this.#tombstones.delete(key);
        this.#rows.set(key, value);
      }
    }
  }

  /** It also has the private methods of the `level` package that `reusableBatch` calls. */
  #batch(device: Device): NativeChainedBatch {
    let operations: Operation[] = [];
    const put = (key: Uint8Array, value: Uint8Array): void => void operations.push([copyOf(key), copyOf(value)]);
    const del = (key: Uint8Array): void => void operations.push([copyOf(key), undefined]);
    const write = ({ sync }: { readonly sync: boolean }): Promise<void> => {
      assert(sync, 'the simulated database has only synced writes');
      return device.write('database', () => {
        const written = [...operations];
        device.counts.writes += written.length;
        this.#undecided.add(written);
        return () => {
          this.#undecided.delete(written);
          this.#apply(written);
        };
      });
    };
    const clear = (): void => {
      operations = [];
    };
    const batch = { put, del, write, close: () => Promise.resolve() };
    return Object.assign(batch, { _put: put, _del: del, _write: write, _clear: clear });
  }
}

function iterate(rows: Rows, options: NativeIteratorOptions, device: Device, skipTo: SkipTo): NativeIterator {
  const { gte = EMPTY_BYTES, lte, lt = lte && keyAfter(lte), reverse, values, highWaterMarkBytes } = options;
  const cursor = reverse ? rows.entriesBelow(lt ?? EMPTY_BYTES) : rows.entriesFrom(gte);
  const isInside = (key: Uint8Array): boolean =>
    compareBytes(key, gte) >= 0 && (lt === undefined || compareBytes(key, lt) < 0);
  let isOver = false;
  const nextPage = (size: number): [Uint8Array, Uint8Array][] => {
    const page: [Uint8Array, Uint8Array][] = [];
    for (let bytes = 0; !isOver && page.length < Math.max(1, size) && bytes <= highWaterMarkBytes;) {
      device.counts.reads++;
      const next = cursor.next();
      isOver = next.done === true || !isInside(next.value[0]);
      if (next.done !== true && !isOver) {
        const [key, value] = next.value;
        page.push([copyOf(key), values ? copyOf(value) : EMPTY_BYTES]);
        bytes += key.length + (values ? value.length : 0);
      }
    }
    skipTo(isOver ? undefined : page.at(-1)?.[0]);
    return page;
  };
  return { nextv: (size) => device.read(() => nextPage(size)), close: () => Promise.resolve() };
}
