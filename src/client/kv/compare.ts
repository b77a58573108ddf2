/** Conditional writes: by value, by revision, and the read-modify-write loop. */
import { crc32 } from 'node:zlib';
import { equalBytes } from '../../base/bytes.ts';
import { rangeContains } from '../../base/key-range.ts';
import { backoffMs } from '../core/backoff.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import { DATA_GET, DATA_WRITE, SWAP } from './data-calls.ts';
import { COMPARE_AND_SWAP } from './raw-calls.ts';
import type { DataWrite, StoredEntry, WriteCondition } from './records.ts';
import type { ClientCore } from '../core/client-core.ts';
import { REGION_BACKOFF_CAP_MS } from '../core/defaults.ts';
import { AbortError, DeadlineExceededError } from '../core/errors.ts';
import { conflictsWithItself, type Footprint, type FunctionRun } from '../core/outside-writes.ts';
import { isWholeSeconds, toSeconds } from './exact-ttl.ts';
import { sleep } from '../../env/clock.ts';

export interface ValueSwap {
  readonly key: Uint8Array;
  /** The expected value. Undefined means that the key must be absent. */
  readonly expected: Uint8Array | undefined;
  /** The new value. Undefined deletes the key. */
  readonly value: Uint8Array | undefined;
  readonly ttlMs: number;
  /** The outcome must have a revision, which TiKV's call cannot carry. */
  readonly hasDetails: boolean;
}

export interface SwapOutcome {
  readonly swapped: boolean;
  readonly previous: Uint8Array | undefined;
  /** See {@link reportedRevision}. */
  readonly revision?: bigint | undefined;
}

/**
 * Swaps if the key holds the expected value. `isExpected` compares stored bytes through the caller's codec. If another program stored the
 * expected value in a different encoding, the swap is retried with the stored bytes as the expected value.
 */
export async function swapByValue(
  core: ClientCore,
  swap: ValueSwap,
  isExpected: ((stored: Uint8Array) => boolean) | undefined,
  limits: CallLimits,
): Promise<SwapOutcome> {
  let { expected } = swap;
  if (core.outsideWrites.isNoting) {
    core.outsideWrites.announce([{ key: swap.key, condition: expected === undefined ? 'absent' : crc32(expected) }]);
  }
  for (;;) {
    const outcome = await swapOnce(core, { ...swap, expected }, limits);
    const { previous } = outcome;
    if (outcome.swapped || previous === undefined || isExpected?.(previous) !== true) {
      return outcome;
    }
    expected = previous;
  }
}

function swapOnce(core: ClientCore, swap: ValueSwap, limits: CallLimits): Promise<SwapOutcome> {
  const { key, expected, value, ttlMs, hasDetails } = swap;
  if (isWholeSeconds(ttlMs) && !hasDetails) {
    return core.run(
      COMPARE_AND_SWAP,
      { key, expected, value, ttlSeconds: toSeconds(ttlMs) },
      limits,
      (outcome) => outcome,
    );
  }
  const condition: WriteCondition = expected === undefined ? { type: 'absent' } : { type: 'value', value: expected };
  return core.run(SWAP, [{ key, value, ttlMs, condition }], limits, ({ written, revision, previous: [previous] }) => ({
    swapped: written,
    previous: previous?.value,
    revision: reportedRevision({ written, revision, previous }),
  }));
}

export interface ConditionalOutcome {
  readonly written: boolean;
  readonly revision: bigint | undefined;
  readonly previous: StoredEntry | undefined;
}

/** Returns the revision of the write, or that of the value which failed its condition. */
export const reportedRevision = ({ written, revision, previous }: ConditionalOutcome): bigint | undefined =>
  written ? revision : previous?.revision;

/** Sends one write, with or without a condition, through the data service. Use `previous` only if nothing was written. */
export const writeIf = (core: ClientCore, op: DataWrite, limits: CallLimits): Promise<ConditionalOutcome> =>
  core.run(DATA_WRITE, [op], limits, ({ written, revision, previous }) => ({
    written,
    revision,
    previous: previous[0],
  }));

/** Like {@link writeIf}, for a caller that also uses the replaced value. */
export const swapIf = (core: ClientCore, op: DataWrite, limits: CallLimits): Promise<ConditionalOutcome> =>
  core.run(SWAP, [op], limits, ({ written, revision, previous }) => ({ written, revision, previous: previous[0] }));

export const readOne = (core: ClientCore, key: Uint8Array, limits: CallLimits): Promise<StoredEntry | undefined> =>
  core.run(DATA_GET, { keys: [key] }, limits, ({ entries }) => entries[0]);

/** Returns the condition that a key is unchanged since `seen` was read. */
export function stillHolds(seen: StoredEntry | undefined): WriteCondition {
  if (seen === undefined) {
    return { type: 'absent' };
  }
  return seen.revision === undefined
    ? { type: 'value', value: seen.value }
    : { type: 'revision', revision: seen.revision };
}

/** The result of `change`: either keep the value or write a new one. Writing undefined deletes the key. */
export type Change = { readonly type: 'keep' } | { readonly type: 'write'; readonly value: Uint8Array | undefined };

export interface UpdatedEntry {
  readonly value: Uint8Array | undefined;
  /** The revision of the write, even of a delete, or that of the value which was kept. */
  readonly revision: bigint | undefined;
}

/** Repeats read, change and write until no other write intervenes. Returns the key's resulting value and revision. */
export async function updateEntry(
  core: ClientCore,
  key: Uint8Array,
  change: (current: StoredEntry | undefined) => Promise<Change>,
  options: { readonly ttlMs: number; readonly limits: CallLimits },
): Promise<UpdatedEntry> {
  const { limits } = options;
  const { updates, outsideWrites } = core;
  const name = Buffer.from(key).toString('latin1');
  const origin = outsideWrites.origin();
  const footprint: Footprint = {
    hasBegun: () => true,
    conflictsWith: ({ key: start, end }) =>
      end === undefined ? equalBytes(start, key) : rangeContains({ start, end }, key),
  };
  let selfConflict: FunctionRun | undefined;
  const tryOnce = async (): Promise<UpdatedEntry | undefined> => {
    const current = await readOne(core, key, limits);
    const run = outsideWrites.begin('update', origin, footprint, selfConflict);
    try {
      const changed = await updates.runCallback(name, () => outsideWrites.call(run, () => change(current)));
      outsideWrites.returned(run);
      const written = await writeChange(core, { key, current, changed, origin }, options);
      selfConflict = conflictsWithItself(run) ? run : undefined;
      return written;
    } finally {
      outsideWrites.end(run);
    }
  };
  core.requireOpen('update', limits.signal);
  // An update inside the callback of another update of the same key must not wait for the outer update to finish.
  const nested = updates.isInCallback(name) ? await tryOnce() : undefined;
  if (nested !== undefined) {
    return nested;
  }
  const endTurn = await updates.take(name, limits.dueMs - core.env.clock.monoMs(), limits.signal);
  try {
    for (let attempt = 0; ; attempt++) {
      requireTime(core, key, attempt, limits);
      const written = await tryOnce();
      if (written !== undefined) {
        return written;
      }
      const delayMs = backoffMs(core.env.rng, attempt, REGION_BACKOFF_CAP_MS);
      await sleep(core.env.clock, delayMs, 'client-update', limits.signal).catch(() => undefined);
    }
  } finally {
    endTurn();
  }
}

interface UpdateAttempt {
  readonly key: Uint8Array;
  readonly current: StoredEntry | undefined;
  readonly changed: Change;
  readonly origin: FunctionRun | undefined;
}

/** Returns undefined if another writer has changed the key since it was read. */
async function writeChange(
  core: ClientCore,
  { key, current, changed, origin }: UpdateAttempt,
  { ttlMs, limits }: { readonly ttlMs: number; readonly limits: CallLimits },
): Promise<UpdatedEntry | undefined> {
  if (changed.type === 'keep') {
    return { value: current?.value, revision: current?.revision };
  }
  requireTime(core, key, 0, limits);
  const { value } = changed;
  if (value === undefined && current === undefined) {
    return { value, revision: undefined };
  }
  core.outsideWrites.check(origin, [{ key }]);
  core.outsideWrites.note(origin, [{ key }]);
  const life = ttlMs > 0 ? { ttlMs } : { expireAtMs: current?.expireAtMs };
  const outcome = await writeIf(core, { key, value, ...life, condition: stillHolds(current) }, limits);
  return outcome.written ? { value, revision: outcome.revision } : undefined;
}

function requireTime(core: ClientCore, key: Uint8Array, attempts: number, limits: CallLimits): void {
  if (limits.signal?.aborted === true) {
    throw new AbortError(`update of ${keyText(key)} was aborted`, { cause: limits.signal.reason });
  }
  if (core.env.clock.monoMs() >= limits.dueMs) {
    throw new DeadlineExceededError(
      `update of ${keyText(key)} took longer than ${Math.round(limits.timeoutMs)} ms; ${attempts === 0 ? 'the new value, or an earlier update of the key, was not ready by then' : `the key was changed concurrently ${attempts} times`}`,
      { details: { attempts, timeoutMs: limits.timeoutMs } },
    );
  }
}
