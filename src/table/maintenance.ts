/**
 * Procedures that take many transactions while the table is in use. Each lists keys outside a transaction and then reads them again
 * inside one, so that only a write to one of those keys is a conflict.
 */
import { keyAfter } from '../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../base/key-range.ts';
import { encodeTuple } from '../base/tuple-encoding.ts';
import { type CallOptions, requireCount, requireKnownOptions } from '../client/core/options.ts';
import { requireFlag } from '../client/core/stray-fields.ts';
import type { Braid } from '../client/kv/kv.ts';
import { all, from, rangeFor } from '../client/kv/ranges.ts';
import { Catalog } from './catalog.ts';
import { UniqueViolationError } from './errors.ts';
import { entriesView, type IndexLayout, type Layout, type AnyTransaction } from './layout.ts';
import { type IndexProblem, reconcileEntries, reconcileRecords } from './reconcile.ts';
import { replace } from './writes.ts';

/** The timeout applies to each batch. */
export interface BatchOptions extends CallOptions {
  /** The number of records in one transaction. Default: 200. */
  readonly batchSize?: number | undefined;
}

export interface BuildProgress {
  /** The number of records that this call has indexed. */
  readonly done: number;
  /** The number of records that were left when it began. Concurrent writes can make `done` end above or below it. */
  readonly total: number;
}

export interface BuildOptions extends BatchOptions {
  /** Called after each batch. */
  readonly onProgress?: ((progress: BuildProgress) => void) | undefined;
}

export interface CheckOptions extends BatchOptions {
  /** Corrects all problems except duplicates, which only the application can resolve. */
  readonly repair?: boolean | undefined;
}

/** The number of problems of each type. With `repair`, they are those that were found before the repair. */
export interface CheckResult<K = unknown> extends Readonly<Record<IndexProblem['type'], number>> {
  /** The first 100 problems. */
  readonly problems: readonly IndexProblem<K>[];
}

const BATCH_SIZE = 200;
const BATCH_SIZE_MAX = 10_000;
const PROBLEMS_MAX = 100;

const progressKeyOf = (name: string): Uint8Array => encodeTuple([name]);

class Steps {
  readonly call: CallOptions;
  readonly #root: Braid;
  readonly #batchSize: number;

  constructor(layout: Layout, name: string, options: BatchOptions, known: readonly string[]) {
    requireKnownOptions(name, options, ['timeoutMs', 'signal', 'batchSize', ...known]);
    this.call = { timeoutMs: options.timeoutMs, signal: options.signal };
    this.#root = layout.root;
    this.#batchSize = requireCount(options.batchSize, 'batchSize', BATCH_SIZE_MAX) ?? BATCH_SIZE;
  }

  run<R>(body: (tx: AnyTransaction) => Promise<R>): Promise<R> {
    return this.#root.transaction(body, this.call);
  }

  /** Yields the keys of a range up to the one that is now the last, so that it ends even if writers append faster. */
  async *batches(view: Braid, range: KeyRange): AsyncGenerator<Uint8Array[]> {
    const list = async (rest: KeyRange, limit: number, reverse: boolean): Promise<Uint8Array[]> =>
      isEmptyRange(rest)
        ? []
        : (await view.scan(rest, { ...this.call, limit, reverse, keysOnly: true }).toArray()).map(({ key }) => key);
    const [last] = await list(range, 1, true);
    for (let { start } = range; last !== undefined;) {
      const keys = await list({ start, end: keyAfter(last) }, this.#batchSize, false);
      if (keys.length === 0) {
        return;
      }
      start = keyAfter(keys.at(-1) as Uint8Array);
      yield keys;
    }
  }
}

/** From its first transaction on, every writer maintains the index. So the backfill needs only the records that exist then. */
export async function build(layout: Layout, index: IndexLayout, options: BuildOptions): Promise<void> {
  const steps = new Steps(layout, 'build', options, ['onProgress']);
  const { name } = index;
  const progressKey = progressKeyOf(name);
  /** Returns undefined if the index is ready, which another process may have achieved. */
  const step = <R>(
    body: (tx: AnyTransaction, catalog: Catalog) => Promise<R> | R,
    mayAdd = false,
  ): Promise<R | undefined> =>
    steps.run(async (tx) => {
      const catalog = await Catalog.read(tx, layout);
      if (mayAdd && catalog.stateOf(name) === 'absent') {
        catalog.add(index, 'building');
        // A deletion of the whole table that was interrupted may have left these keys.
        tx.use(index.view).deleteRange(all());
        tx.use(layout.progress).delete(progressKey);
      }
      await catalog.requireUsable(index, 'building');
      const result = catalog.stateOf(name) === 'ready' ? undefined : await body(tx, catalog);
      catalog.save();
      return result;
    });

  const rest = await step(async (tx) => {
    const reached = await tx.use(layout.progress).get(progressKey);
    return reached === undefined ? all() : from(keyAfter(reached));
  }, true);
  if (rest === undefined) {
    return;
  }
  const total = options.onProgress === undefined ? 0 : (await layout.records.count(rest, steps.call)).keys;
  let done = 0;
  for await (const ids of steps.batches(layout.records, rest)) {
    const isBuilding = await step(async (tx) => {
      const duplicate = (await reconcileRecords(tx, layout, index, ids, true)).find(({ type }) => type === 'duplicate');
      if (duplicate !== undefined) {
        throw new UniqueViolationError(name, duplicate.key, duplicate.otherKey);
      }
      tx.use(layout.progress).put(progressKey, ids.at(-1) as Uint8Array);
      return true;
    });
    if (isBuilding === undefined) {
      return;
    }
    done += ids.length;
    options.onProgress?.({ done, total });
  }
  await step((tx, catalog) => {
    catalog.change(name, { state: 'ready' });
    tx.use(layout.progress).delete(progressKey);
  });
}

export async function check(layout: Layout, index: IndexLayout, options: CheckOptions): Promise<CheckResult> {
  const steps = new Steps(layout, 'check', options, ['repair']);
  const repair = requireFlag(options.repair, 'repair');
  const readCatalog = async (tx: AnyTransaction): Promise<Catalog> => {
    const catalog = await Catalog.read(tx, layout);
    catalog.requireState(index, 'ready');
    return catalog;
  };
  await steps.run(readCatalog);
  const result = { missing: 0, stray: 0, expiry: 0, duplicate: 0, problems: [] as IndexProblem[] };
  const passes = [
    [index.view, reconcileEntries],
    [layout.records, reconcileRecords],
  ] as const;
  for (const [view, reconcile] of passes) {
    for await (const keys of steps.batches(view, all())) {
      const problems = await steps.run(async (tx) => {
        const catalog = await readCatalog(tx);
        const found = await reconcile(tx, layout, index, keys, repair);
        // The entries now follow this function, so every other one must show again that it agrees.
        if (
          repair &&
          found.length > 0 &&
          catalog.requireState(index, 'ready').sources.join() !== String(index.source)
        ) {
          catalog.change(index.name, { sources: [index.source] });
          catalog.save();
        }
        return found;
      });
      problems.forEach(({ type }) => result[type]++);
      result.problems = result.problems.concat(problems).toSpliced(PROBLEMS_MAX);
    }
  }
  return result;
}

/** Once the catalog says so, no transaction writes the index, and its entries can be deleted as a range. */
export async function drop(layout: Layout, name: string, options: CallOptions): Promise<boolean> {
  requireKnownOptions('dropIndex', options, ['timeoutMs', 'signal']);
  const entries = entriesView(layout.root, name);
  const exists = await layout.root.transaction(async (tx) => {
    const catalog = await Catalog.read(tx, layout);
    if (catalog.stateOf(name) === 'absent') {
      return false;
    }
    catalog.change(name, { state: 'dropped', sources: [] });
    catalog.save();
    tx.use(layout.progress).delete(progressKeyOf(name));
    return true;
  }, options);
  if (exists) {
    await entries.deleteRange(all(), options);
  }
  return exists;
}

export async function deleteInBatches(layout: Layout, range: KeyRange, options: BatchOptions): Promise<void> {
  const steps = new Steps(layout, 'deleteRange', options, []);
  for await (const ids of steps.batches(layout.records, rangeFor(layout.keyCodec, range, 'deleteRange'))) {
    await steps.run(
      replace(
        layout,
        ids.map((id) => ({ id, row: undefined })),
      ),
    );
  }
}
