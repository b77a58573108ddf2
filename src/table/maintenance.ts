/** Builds, checks and drops indexes while the table is in use. */
import { isDeepStrictEqual } from 'node:util';
import { keyAfter } from '../base/bytes.ts';
import { decodeTuple, encodeTuple } from '../base/tuple-encoding.ts';
import { type CallOptions, requireKnownOptions } from '../client/core/options.ts';
import { requireFlag } from '../client/core/stray-fields.ts';
import { all, from } from '../client/kv/ranges.ts';
import { Batches, type BatchOptions } from './batches.ts';
import { Catalog, readCodecs, saveCodecs, type StoredIndex } from './catalog.ts';
import { buildFailure, functionIndex, otherFormat } from './errors.ts';
import type { IndexRule } from './fields.ts';
import { type AnyTransaction, type Layout, requireIndexName } from './layout.ts';
import { type IndexProblem, reconcileEntries, reconcileRecords } from './reconcile.ts';
import { invalidKey, nameOf } from './states.ts';

export interface BuildProgress {
  /** The name of the index. */
  readonly index: string;
  /** The number of records that this call has indexed. */
  readonly done: number;
  /** The number of records that were left when it began. Concurrent writes can make `done` end above or below it. */
  readonly total: number;
}

export interface BuildOptions extends BatchOptions {
  /** Called after each batch. */
  readonly onProgress?: ((progress: BuildProgress) => void) | undefined;
}

export interface MigrateOptions extends BuildOptions {
  /** Drops the other versions of the declared indexes when these are ready. Programs with an old declaration then cannot query them. */
  readonly replace?: boolean | undefined;
}

export interface CheckOptions extends BatchOptions {
  /** Corrects the problems `missing`, `stray` and `expiry`. Only the application can resolve the others. */
  readonly repair?: boolean | undefined;
}

/** The number of problems of each type. With `repair`, they are those that were found before the repair. */
export interface CheckResult<K = unknown> extends Readonly<Record<IndexProblem['type'], number>> {
  /** The first 100 problems. */
  readonly problems: readonly IndexProblem<K>[];
}

const PROBLEMS_MAX = 100;

/** Stray entries go first, because one of them may have the unique key of another record. */
const PASSES = [
  ['entries', reconcileEntries],
  ['records', reconcileRecords],
] as const;

const progressKey = (slot: string, ...pass: string[]): Uint8Array => encodeTuple(['progress', slot, ...pass]);

/** Format 9 stored the progress without a pass. */
function forgetProgress(tx: AnyTransaction, layout: Layout, slot: string): void {
  const keys = [progressKey(slot), invalidKey(slot), ...PASSES.map(([pass]) => progressKey(slot, pass))];
  keys.forEach((key) => tx.use(layout.root).delete(key));
}

/** The round is the revision of the key {@link invalidKey}. Progress from an earlier round does not count. */
async function readProgress(
  tx: AnyTransaction,
  layout: Layout,
  slot: string,
): Promise<{ round: bigint; reached: (Uint8Array | undefined)[] }> {
  const [invalid, stored] = await Promise.all([
    tx.use(layout.root).get(invalidKey(slot), { details: true }),
    tx.use(layout.root).getMany(PASSES.map(([pass]) => progressKey(slot, pass))),
  ]);
  const round = invalid?.revision ?? 0n;
  const progress = stored.map((bytes) => (bytes && decodeTuple(bytes)) ?? []);
  return { round, reached: progress.map(([of, key]) => (of === round ? (key as Uint8Array) : undefined)) };
}

/** Every writer maintains the index already, so the build needs only the records that exist now. */
async function fill(layout: Layout, rule: IndexRule, batches: Batches, { onProgress }: BuildOptions): Promise<void> {
  const { slot, isReady, round, reached } = await batches.run(async (tx) => {
    const catalog = await Catalog.read(tx, layout);
    const index = catalog.find(rule) ?? catalog.ready(rule);
    return { ...index, ...(await readProgress(tx, layout, index.slot)) };
  });
  if (isReady) {
    return;
  }
  /** Returns no index if another process has finished it. @throws IndexNotReadyError if one has dropped it */
  const unfinished = (catalog: Catalog): StoredIndex | undefined => {
    const index = catalog.indexes.find((one) => one.slot === slot) ?? catalog.ready(rule);
    return index.isReady ? undefined : index;
  };
  const obstacles: IndexProblem[] = [];
  for (const [i, [pass, reconcile]] of PASSES.entries()) {
    const view = pass === 'records' ? layout.records : layout.entriesOf(slot);
    const rest = reached[i] === undefined ? all() : from(keyAfter(reached[i]));
    const report = pass === 'records' ? onProgress : undefined;
    const total = report === undefined ? 0 : (await view.count(rest, batches.call)).keys;
    let done = 0;
    const steps = batches.through(view, rest, async (tx, keys, isInOrder) => {
      const index = unfinished(await Catalog.read(tx, layout));
      if (index === undefined) {
        return { used: keys.length, found: undefined };
      }
      const { used, problems } = await reconcile(tx, { layout, index, repair: true, checksSchema: false }, keys);
      const found = problems.filter(({ type }) => type === 'duplicate' || type === 'invalid');
      // The build continues to list all obstacles, but the next one must begin before the first.
      if (isInOrder && obstacles.length + found.length === 0) {
        tx.use(layout.root).put(progressKey(slot, pass), encodeTuple([round, keys[used - 1] as Uint8Array]));
      }
      return { used, found };
    });
    for await (const { used, found } of steps) {
      if (found === undefined) {
        return;
      }
      found.forEach((problem) => obstacles.push(problem));
      done += used;
      report?.({ index: rule.name, done, total });
    }
  }
  if (obstacles.length > 0) {
    throw buildFailure(rule.name, obstacles);
  }
  await batches.run(async (tx) => {
    const [catalog, invalid] = await Promise.all([
      Catalog.read(tx, layout),
      tx.use(layout.root).get(invalidKey(slot), { details: true }),
    ]);
    const index = unfinished(catalog);
    if (index !== undefined) {
      if (invalid !== undefined && invalid.revision !== round) {
        const message = 'another program has written it during the build, with a field of another type';
        throw buildFailure(rule.name, [{ type: 'invalid', key: layout.keyOf(invalid.value), message }]);
      }
      catalog.finish(index);
      catalog.save(tx);
      forgetProgress(tx, layout, slot);
    }
  });
}

/** Builds those of the given indexes that are not ready, and returns their names. */
export async function migrate(
  layout: Layout,
  rules: readonly IndexRule[],
  options: MigrateOptions,
): Promise<{ readonly built: readonly string[] }> {
  const batches = new Batches(layout, 'migrate', options, ['onProgress', 'replace']);
  const replace = requireFlag(options.replace, 'replace');
  const unready = await batches.run(async (tx) => {
    const [catalog, codecs] = await Promise.all([Catalog.read(tx, layout), readCodecs(tx, layout)]);
    if (codecs !== undefined && ![codecs.value, 'other'].includes(layout.codecs.value)) {
      if ((await tx.use(layout.records).scan(all(), { limit: 1, keysOnly: true }).toArray()).length > 0) {
        throw otherFormat(codecs.value, layout.codecs.value);
      }
    }
    // All indexes with functions are adopted at once, because no program could write to a table that has both kinds.
    const adopted = catalog.functionIndexes.map((name) => {
      const rule = layout.declared.get(name);
      if (rule === undefined) {
        throw functionIndex(name);
      }
      return rule;
    });
    const missing = [...new Set([...adopted, ...rules])].filter((rule) => catalog.find(rule) === undefined);
    missing.forEach((rule) => forgetProgress(tx, layout, catalog.add(rule)));
    catalog.save(tx);
    if (!isDeepStrictEqual(codecs, layout.codecs)) {
      saveCodecs(tx, layout);
    }
    return rules.filter((rule) => catalog.find(rule)?.isReady !== true);
  });
  for (const rule of unready) {
    await fill(layout, rule, batches, options);
  }
  for (const rule of replace ? rules : []) {
    await drop(layout, rule.name, batches.call, rule);
  }
  return { built: unready.map(({ name }) => name) };
}

export async function check(layout: Layout, rule: IndexRule, options: CheckOptions): Promise<CheckResult> {
  const batches = new Batches(layout, 'check', options, ['repair']);
  const repair = requireFlag(options.repair, 'repair');
  const readIndex = async (tx: AnyTransaction): Promise<StoredIndex> => (await Catalog.read(tx, layout)).ready(rule);
  const { slot } = await batches.run(readIndex);
  const counts = { missing: 0, stray: 0, expiry: 0, duplicate: 0, invalid: 0, schema: 0 };
  let first: IndexProblem[] = [];
  for (const [pass, reconcile] of PASSES) {
    const steps = batches.through(
      pass === 'records' ? layout.records : layout.entriesOf(slot),
      all(),
      async (tx, keys) => reconcile(tx, { layout, index: await readIndex(tx), repair, checksSchema: true }, keys),
    );
    for await (const { problems } of steps) {
      problems.forEach(({ type }) => counts[type]++);
      first = first.concat(problems).toSpliced(PROBLEMS_MAX);
    }
  }
  return { ...counts, problems: first };
}

/**
 * Once the catalog says so, no transaction writes an index, and its entries can be deleted as a range.
 * @param kept the version that stays
 */
export async function drop(layout: Layout, name: string, options: CallOptions, kept?: IndexRule): Promise<boolean> {
  requireKnownOptions('dropIndex', options, ['timeoutMs', 'signal']);
  requireIndexName(name);
  const slots = await layout.root.transaction(async (tx) => {
    const catalog = await Catalog.read(tx, layout);
    const keptSlot = kept && catalog.ready(kept).slot;
    const versions = catalog.states.filter(({ name: slot }) => nameOf(slot) === name && slot !== keptSlot);
    for (const { name: slot } of versions.filter(({ state }) => state !== 'dropped')) {
      catalog.set({ name: slot, state: 'dropped', shape: '' });
      catalog.save(tx);
      forgetProgress(tx, layout, slot);
    }
    return versions.map(({ name: slot }) => slot);
  }, options);
  for (const slot of slots) {
    await layout.entriesOf(slot).deleteRange(all(), options);
  }
  return slots.length > 0;
}
