/**
 * Executes multi-key calls. The keys are sorted and grouped by region, and the groups run concurrently. Keys that a split or merge has
 * moved in the meantime are regrouped. Each group is one command, so it is atomic within its region.
 */
import { brandClasses } from '../../base/brand.ts';
import { compareBytes, equalBytes } from '../../base/bytes.ts';
import type { CallLimits } from '../core/call.ts';
import { DATA_WRITE } from './data-calls.ts';
import { BATCH_DELETE, BATCH_GET } from './raw-calls.ts';
import type { Entry } from './records.ts';
import type { ClientCore } from '../core/client-core.ts';
import { BATCH_GROUPS_MAX, BATCH_KEYS_MAX, BATCH_WRITE_BYTES_TARGET, ENTRY_BYTES_MAX } from '../core/defaults.ts';
import {
  BraidError,
  EntryTooLargeError,
  InvalidArgumentError,
  PermissionDeniedError,
  ServerRefusedError,
  briefOf,
} from '../core/errors.ts';
import { putEntries } from './exact-ttl.ts';
import type { CachedRegion } from '../core/region-cache.ts';
import { RegroupSignal } from '../core/request-router.ts';

/** A write before it is grouped. An undefined `value` deletes the key. */
export interface BatchWrite {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  /** The time to live. 0 means that the entry never expires. */
  readonly ttlMs: number;
  /** The expiry time of a put whose `ttlMs` is 0. */
  readonly expireAtMs?: number | undefined;
}

const PARTS_OF_LARGE_READ = 16;

type Put = BatchWrite & { readonly value: Uint8Array };

/** One key of a batch. `at` lists the positions in the caller's array that have this key. */
export interface Item<T> {
  readonly key: Uint8Array;
  readonly at: number[];
  /** The input at the last of those positions, which overrides the earlier ones. */
  readonly what: T;
}

/** Returns the items sorted by key. Inputs with the same key become one item, in which the last input wins. */
export function itemsOf<T>(inputs: readonly T[], keyOf: (input: T) => Uint8Array): Item<T>[] {
  const order = inputs.map((_, i) => i);
  const keys = inputs.map(keyOf);
  order.sort((a, b) => compareBytes(keys[a] as Uint8Array, keys[b] as Uint8Array) || a - b);
  const items: Item<T>[] = [];
  for (const i of order) {
    const key = keys[i] as Uint8Array;
    const previous = items.at(-1);
    if (previous !== undefined && equalBytes(previous.key, key)) {
      previous.at.push(i);
      items[items.length - 1] = { key, at: previous.at, what: inputs[i] as T };
    } else {
      items.push({ key, at: [i], what: inputs[i] as T });
    }
  }
  return items;
}

/** Stores one result at all positions of the items. */
export function settle<R>(results: R[], items: readonly Item<unknown>[], result: R): void {
  for (const position of items.flatMap(({ at }) => at)) {
    results[position] = result;
  }
}

export interface GroupRun<T> {
  readonly core: ClientCore;
  readonly limits: CallLimits;
  /** Returns how many of the leading items of one region fit into one command. The result is at least 1. */
  readonly fit: (items: readonly Item<T>[]) => number;
  readonly send: (items: readonly Item<T>[]) => Promise<void>;
  /** An item must not fail because of another one in its command. */
  readonly areIndependent?: boolean;
  /** Called with the items of each group that failed. If it throws, the whole run fails. */
  readonly onError: (items: readonly Item<T>[], error: unknown) => void;
}

export async function runGroups<T>(run: GroupRun<T>, items: readonly Item<T>[]): Promise<void> {
  const running = new Set<Promise<void>>();
  let rest = items;
  while (rest.length > 0) {
    let entry: CachedRegion;
    const { key } = rest[0] as Item<T>;
    try {
      entry = run.core.router.cache.locate(key) ?? (await run.core.locate(key, run.limits));
    } catch (error) {
      run.onError(rest, error);
      break;
    }
    let inRegion = 1;
    while (inRegion < rest.length && entry.contains((rest[inRegion] as Item<T>).key)) {
      inRegion++;
    }
    const count = run.fit(rest.slice(0, inRegion));
    const group = rest.slice(0, count);
    rest = rest.slice(count);
    const sent = sendGroup(run, group).finally(() => running.delete(sent));
    running.add(sent);
    // A group's failure propagates through this race or through the final `Promise.all`.
    if (running.size >= BATCH_GROUPS_MAX) {
      await Promise.race(running);
    }
  }
  await Promise.all(running);
}

/** A store refuses a whole command for one key that is forbidden or invalid. */
const mayConcernOneKey = (error: unknown): boolean =>
  error instanceof PermissionDeniedError || error instanceof ServerRefusedError;

async function sendGroup<T>(run: GroupRun<T>, group: readonly Item<T>[]): Promise<void> {
  try {
    await run.send(group);
  } catch (error) {
    if (error instanceof RegroupSignal) {
      await runGroups(run, group);
    } else if (run.areIndependent === true && group.length > 1 && mayConcernOneKey(error)) {
      await Promise.all(group.map((item) => sendGroup(run, [item])));
    } else {
      run.onError(group, error);
    }
  }
}

/** Returns the values in the order of `keys`, with undefined for a missing key. Rejects if any region could not be read. */
export async function getMany(
  core: ClientCore,
  keys: readonly Uint8Array[],
  limits: CallLimits,
): Promise<(Uint8Array | undefined)[]> {
  const values = new Array<Uint8Array | undefined>(keys.length).fill(undefined);
  let failure: { readonly error: unknown } | undefined;
  const send = (items: readonly Item<Uint8Array>[]): Promise<void> =>
    core
      .run(BATCH_GET, { keys: items.map((item) => item.key) }, limits, (entries) => {
        for (const [item, value] of matchEntries(items, entries)) {
          item.at.forEach((position, n) => {
            // The caller owns the returned bytes, so two positions never share a buffer.
            values[position] = n === 0 ? value : new Uint8Array(value);
          });
        }
      })
      .catch(async (error: unknown) => {
        if (!(error instanceof EntryTooLargeError) || items.length === 1) {
          throw error;
        }
        // The store has no memory for this many values in one reply.
        const size = Math.ceil(items.length / PARTS_OF_LARGE_READ);
        for (let at = 0; at < items.length; at += size) {
          await send(items.slice(at, at + size));
        }
      });
  await runGroups(
    {
      core,
      limits,
      fit: (items) => Math.min(items.length, BATCH_KEYS_MAX),
      send,
      onError: (_, error) => {
        failure ??= { error };
      },
    },
    itemsOf(keys, (key) => key),
  );
  if (failure !== undefined) {
    throw failure.error;
  }
  return values;
}

/** Pairs items with the entries found; both are in key order, and items without an entry are left out. */
function* matchEntries(
  items: readonly Item<Uint8Array>[],
  entries: readonly Entry[],
): Generator<readonly [Item<Uint8Array>, Uint8Array]> {
  let at = 0;
  for (const entry of [...entries].sort((a, b) => compareBytes(a[0], b[0]))) {
    while (at < items.length && compareBytes((items[at] as Item<Uint8Array>).key, entry[0]) < 0) {
      at++;
    }
    const item = items[at];
    if (item !== undefined && equalBytes(item.key, entry[0])) {
      yield [item, entry[1]];
    }
  }
}

export type WriteResult =
  /** `revision` is present only with the option `details`. */
  | { readonly type: 'written'; readonly revision?: bigint | undefined }
  /** `error.outcome` tells whether the write may have taken effect despite the error. */
  | { readonly type: 'failed'; readonly error: BraidError };

const WRITTEN: WriteResult = Object.freeze({ type: 'written' });

/** Only the conditional writes of `RegionData` can keep a value. */
export type BatchResult = WriteResult | { readonly type: 'kept' };

/**
 * At least one write of a batch failed. `cause` is the error of one of them, and `code` is the code of that error. `outcome` is
 * `not-applied` only if the batch wrote nothing.
 */
export class BatchError extends BraidError {
  /** The result of each write, in the order of the batch. */
  readonly results: readonly BatchResult[];

  constructor(results: readonly BatchResult[], errors: readonly BraidError[]) {
    // The worst failure decides whether the batch may be repeated.
    const cause = (errors.find(({ outcome }) => outcome === 'unknown') ??
      errors.find(({ retryable }) => !retryable) ??
      errors[0]) as BraidError;
    const { code, message, retry, hint, details } = cause;
    const outcome = results.some(({ type }) => type === 'written') ? 'unknown' : cause.outcome;
    const count = `${errors.length} of ${results.length} writes failed`;
    super(code, `${count}: ${message}`, { retry, outcome, hint, details, cause });
    this.results = results;
  }
}

/** Returns the results of a batch. @throws BatchError if one of them is a failure */
export function requireWritten<R extends BatchResult>(results: readonly R[]): readonly R[] {
  const errors = results.flatMap((result: BatchResult) => (result.type === 'failed' ? [result.error] : []));
  if (errors.length > 0) {
    throw new BatchError(results, errors);
  }
  return results;
}

/** Returns the results of a batch even if writes failed, for a caller that handles each failure. */
export const resultsOf = <R extends BatchResult>(batch: Promise<readonly R[]>): Promise<readonly R[]> =>
  batch.catch((error: unknown) => (error instanceof BatchError ? (error.results as R[]) : Promise.reject(error)));

/** An unexpected error says nothing about whether the write took effect. */
export const failureOf = (cause: unknown): WriteResult & { readonly type: 'failed' } => ({
  type: 'failed',
  error:
    cause instanceof BraidError ? cause : new BraidError('Internal', briefOf(cause), { cause, outcome: 'unknown' }),
});

/**
 * Returns the results in the order of `writes`. With `atomic: 'region'`, all writes that are in the same region at the time of the write
 * succeed or fail together. The protocol has no command that combines puts and deletes, so an atomic batch holds only one kind.
 */
export async function writeMany(
  core: ClientCore,
  writes: readonly BatchWrite[],
  { atomic, hasDetails }: { readonly atomic: 'region' | 'none'; readonly hasDetails: boolean },
  limits: CallLimits,
): Promise<readonly WriteResult[]> {
  const items = itemsOf(writes, (write) => write.key);
  const puts = items.filter((item) => item.what.value !== undefined);
  const deletes = items.filter((item) => item.what.value === undefined);
  if (atomic === 'region' && puts.length > 0 && deletes.length > 0) {
    throw new InvalidArgumentError('an atomic batch must contain only puts or only deletes', {
      hint: 'use atomic: true, which takes both and is atomic across regions',
    });
  }
  if (core.outsideWrites.isNoting) {
    core.outsideWrites.announce(
      writes.map(({ key, value }) => ({ key, condition: value === undefined ? 'present' : undefined })),
    );
  }
  const results = new Array<WriteResult>(writes.length).fill(WRITTEN);
  const run = (group: readonly Item<BatchWrite>[], isPut: boolean): Promise<void> =>
    runGroups(
      {
        core,
        limits,
        areIndependent: atomic === 'none',
        fit: (candidates) => (atomic === 'region' ? candidates.length : fitNonAtomic(candidates)),
        send: async (sent) => {
          if (atomic === 'region') {
            requireFitsEntry(sent);
          }
          const ops = sent.map((item) => item.what);
          if (hasDetails) {
            await core.run(DATA_WRITE, ops, limits, ({ revision }) =>
              settle(results, sent, { type: 'written', revision }),
            );
          } else if (ops.some(({ expireAtMs }) => expireAtMs !== undefined)) {
            await core.run(DATA_WRITE, ops, limits, () => {});
          } else if (isPut) {
            await putEntries(core, ops as Put[], limits);
          } else {
            await core.run(BATCH_DELETE, { keys: sent.map((item) => item.key) }, limits, () => {});
          }
        },
        onError: (failed, error) => settle(results, failed, failureOf(error)),
      },
      group,
    );
  await Promise.all([run(puts, true), run(deletes, false)]);
  return results;
}

type SizedItem = Item<{ readonly value: Uint8Array | undefined }>;

const sizeOf = (item: SizedItem): number => item.key.length + (item.what.value?.length ?? 0);

/** Returns how many of the leading items belong in one command. */
export function fitNonAtomic(items: readonly SizedItem[]): number {
  let bytes = 0;
  let count = 0;
  for (const item of items) {
    bytes += sizeOf(item);
    if (count > 0 && (count >= BATCH_KEYS_MAX || bytes > BATCH_WRITE_BYTES_TARGET)) {
      break;
    }
    count++;
  }
  return count;
}

function requireFitsEntry(items: readonly Item<BatchWrite>[]): void {
  const sizeBytes = items.reduce((sum, item) => sum + sizeOf(item), 0);
  if (sizeBytes > ENTRY_BYTES_MAX) {
    throw new EntryTooLargeError(
      `the ${items.length} writes to one region total ${sizeBytes} bytes, but the limit for an atomic batch is ${ENTRY_BYTES_MAX}`,
      { details: { sizeBytes, limitBytes: ENTRY_BYTES_MAX } },
    );
  }
}

brandClasses({ BatchError });
