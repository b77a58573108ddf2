/** Times to live with millisecond precision. The raw calls support only whole seconds, and the data service supports milliseconds. */
import { EXPIRY_MS_MAX } from '../../codec/data-value.ts';
import { argumentText } from '../core/argument-text.ts';
import type { CallLimits } from '../core/call.ts';
import { DATA_WRITE, GET_EXPIRY } from './data-calls.ts';
import { BATCH_PUT } from './raw-calls.ts';
import type { PutEntry, StoredEntry } from './records.ts';
import type { ClientCore } from '../core/client-core.ts';
import { InvalidArgumentError } from '../core/errors.ts';

/** The maximum time to live. It keeps expiry times within the range of exact integers. */
const TTL_MS_MAX: number = 2 ** 40 * 1000;

/** Validates a time to live and rounds it up to whole milliseconds. Returns 0, meaning no expiry, if none is given. */
export function ttlMsOf(ttlMs: number | undefined): number {
  if (ttlMs === undefined) {
    return 0;
  }
  if (!(typeof ttlMs === 'number' && ttlMs > 0 && ttlMs <= TTL_MS_MAX)) {
    throw new InvalidArgumentError(`ttlMs must be a positive number of milliseconds, got ${argumentText(ttlMs)}`, {
      hint: 'omit ttlMs for an entry that never expires',
    });
  }
  return Math.ceil(ttlMs);
}

/** This is in 1973. A smaller number is a time in seconds or a duration, and the entry would expire immediately. */
const EXPIRY_MS_MIN = 1e11;

/** Validates an expiry time, which may have passed. */
export function expiryTimeOf(expireAtMs: number | undefined): number | undefined {
  if (
    expireAtMs !== undefined &&
    !(Number.isInteger(expireAtMs) && expireAtMs >= EXPIRY_MS_MIN && expireAtMs <= EXPIRY_MS_MAX)
  ) {
    throw new InvalidArgumentError(`expireAtMs must be a time in Unix milliseconds, got ${argumentText(expireAtMs)}`, {
      hint: 'multiply Unix seconds by 1000, pass a duration as ttlMs, or omit expireAtMs for an entry that never expires',
    });
  }
  return expireAtMs;
}

export const isWholeSeconds = (ttlMs: number): boolean => ttlMs % 1000 === 0;

export const toSeconds = (ttlMs: number): number => Math.ceil(ttlMs / 1000);

/** Writes entries of one region in a single command. */
export function putEntries(
  core: ClientCore,
  entries: readonly { readonly key: Uint8Array; readonly value: Uint8Array; readonly ttlMs: number }[],
  limits: CallLimits,
): Promise<void> {
  if (!entries.every(({ ttlMs }) => isWholeSeconds(ttlMs))) {
    return core.run(DATA_WRITE, entries, limits, () => undefined);
  }
  const puts = entries.map(({ key, value, ttlMs }): PutEntry => ({ key, value, ttlSeconds: toSeconds(ttlMs) }));
  return core.run(BATCH_PUT, puts, limits, () => undefined);
}

/** Returns the remaining time to live in milliseconds, Infinity if the entry never expires, or undefined if the key has no value. */
export function remainingTtl(core: ClientCore, key: Uint8Array, limits: CallLimits): Promise<number | undefined> {
  return core.run(GET_EXPIRY, { key }, limits, ({ entries: [entry], nowMs }) => entry && remainingMs(entry, nowMs));
}

function remainingMs({ expireAtMs, revision }: StoredEntry, nowMs: number | undefined): number {
  if (expireAtMs === undefined) {
    return Infinity;
  }
  const leftMs = Math.max(1, expireAtMs - (nowMs ?? 0));
  // A value without a revision expires on a whole second, which may be up to one second later than the requested time.
  return revision === undefined && leftMs > 1000 ? Math.floor(leftMs / 1000) * 1000 : leftMs;
}
