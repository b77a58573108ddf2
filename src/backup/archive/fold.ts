/** Reduces a log of changes to the last change of each key, in key order. What exceeds the memory is sorted in runs in a temporary store. */
import { compareBytes, copyBytes, toLatin1 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { type ObjectStore, readWhole } from '../../objectstore/object-store.ts';
import { type ArchivedChange, batchesIn, changeBytes, encodeBatch, isLater } from './segment.ts';

export const FOLD_BYTES: number = 64 * MIB;
/** About the memory of a change in the map, besides its bytes. */
const ENTRY_BYTES = 300;
const BLOCK_BYTES: number = MIB / 2;
/** A merge holds one block of each run, so this many runs of one level are merged into one. */
const RUNS_MERGED = 32;

interface Run {
  readonly blocks: readonly string[];
  readonly level: number;
}

type Blocks = AsyncIterator<readonly ArchivedChange[], void, undefined>;

/** Walks over changes in key order. Only `advance` at the end of a block has to be awaited. */
export class ChangeCursor {
  readonly #blocks: Blocks;
  #block: readonly ArchivedChange[] = [];
  #index = -1;

  constructor(blocks: Blocks) {
    this.#blocks = blocks;
  }

  /** It is undefined before the first `advance`, and at the end. */
  get current(): ArchivedChange | undefined {
    return this.#block[this.#index];
  }

  advance(): Promise<void> | undefined {
    return ++this.#index < this.#block.length ? undefined : this.#load();
  }

  async #load(): Promise<void> {
    this.#block = (await this.#blocks.next()).value ?? [];
    this.#index = 0;
  }
}

/** Yields blocks that are not empty. */
function* inBlocks(changes: Iterable<ArchivedChange>): Generator<readonly ArchivedChange[], void, undefined> {
  let [block, bytes]: [ArchivedChange[], number] = [[], 0];
  for (const change of changes) {
    block.push(change);
    bytes += changeBytes(change);
    if (bytes >= BLOCK_BYTES) {
      yield block;
      [block, bytes] = [[], 0];
    }
  }
  yield* block.length > 0 ? [block] : [];
}

async function* merged(sources: readonly Blocks[]): AsyncGenerator<readonly ArchivedChange[], void, undefined> {
  const cursors = sources.map((blocks) => new ChangeCursor(blocks));
  await Promise.all(cursors.map(async (cursor) => cursor.advance()));
  let [block, bytes]: [ArchivedChange[], number] = [[], 0];
  for (;;) {
    let first: ArchivedChange | undefined;
    for (const { current } of cursors) {
      const order = current === undefined ? 1 : first === undefined ? -1 : compareBytes(current.key, first.key);
      if (order < 0 || (order === 0 && isLater(current as ArchivedChange, first as ArchivedChange))) {
        first = current;
      }
    }
    if (first === undefined || bytes >= BLOCK_BYTES) {
      yield* block.length > 0 ? [block] : [];
      [block, bytes] = [[], 0];
    }
    if (first === undefined) {
      return;
    }
    block.push(first);
    bytes += changeBytes(first);
    for (const cursor of cursors) {
      const loading =
        cursor.current !== undefined && compareBytes(cursor.current.key, first.key) === 0
          ? cursor.advance()
          : undefined;
      if (loading !== undefined) {
        await loading;
      }
    }
  }
}

/** The result does not depend on the order of the changes, so a change that the log repeats does no harm. */
export class Fold {
  readonly #temporary: ObjectStore;
  readonly #bytesMax: number;
  #newest = new Map<string, ArchivedChange>();
  #bytes = 0;
  #runs: Run[] = [];
  #blocksWritten = 0;

  constructor(temporary: ObjectStore, bytesMax: number) {
    this.#temporary = temporary;
    this.#bytesMax = bytesMax;
  }

  async add(changes: readonly ArchivedChange[]): Promise<void> {
    for (const change of changes) {
      const name = toLatin1(change.key);
      const known = this.#newest.get(name);
      if (known === undefined || isLater(change, known)) {
        // Views would keep their whole batch in memory.
        this.#newest.set(name, { ...change, key: known?.key ?? copyBytes(change.key), value: copyBytes(change.value) });
        this.#bytes +=
          known === undefined
            ? ENTRY_BYTES + 2 * name.length + change.value.length
            : change.value.length - known.value.length;
      }
    }
    if (this.#bytes >= this.#bytesMax) {
      await this.#spill();
    }
  }

  /** Call this once, after the last change. */
  async finish(): Promise<ChangeCursor> {
    const cursor = new ChangeCursor(merged([...this.#runs.map((run) => this.#read(run)), this.#takeSorted()]));
    await cursor.advance();
    return cursor;
  }

  async *#takeSorted(): AsyncGenerator<readonly ArchivedChange[], void, undefined> {
    const newest = this.#newest;
    this.#newest = new Map();
    this.#bytes = 0;
    // Strings in Latin-1 sort like their bytes.
    yield* inBlocks([...newest.keys()].sort().map((name) => newest.get(name) as ArchivedChange));
  }

  async #spill(): Promise<void> {
    this.#runs.push(await this.#write(this.#takeSorted(), 0));
    for (let level = 0; this.#runs.at(-RUNS_MERGED)?.level === level; level++) {
      const runs = this.#runs.splice(-RUNS_MERGED);
      this.#runs.push(await this.#write(merged(runs.map((run) => this.#read(run))), level + 1));
    }
  }

  async #write(blocks: AsyncIterable<readonly ArchivedChange[]>, level: number): Promise<Run> {
    const names: string[] = [];
    for await (const changes of blocks) {
      const name = `fold-${++this.#blocksWritten}`;
      await this.#temporary.create(name, encodeBatch({ sequence: 0, points: [], changes }));
      names.push(name);
    }
    return { blocks: names, level };
  }

  async *#read({ blocks }: Run): AsyncGenerator<readonly ArchivedChange[], void, undefined> {
    for (const name of blocks) {
      const bytes = (await readWhole(this.#temporary.read(name), Infinity)) as Uint8Array;
      await this.#temporary.remove(name);
      for (const { changes } of batchesIn(bytes)) {
        yield changes;
      }
    }
  }
}
