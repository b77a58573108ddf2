/** Increments and touches. The store executes them, so concurrent calls never conflict. */
import { toLatin1, utf8 } from '../../base/bytes.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import { bytesCodec, type Codec, HAS_SCHEMA, utf8Codec } from './codecs.ts';
import { ADJUST } from './data-calls.ts';
import { ttlMsOf } from './exact-ttl.ts';

export interface IncrementOptions extends CallOptions {
  /** The time to live of a counter that has none yet. Later increments do not extend it. */
  readonly ttlMs?: number | undefined;
}

export interface IncrementResult {
  readonly value: number;
  readonly revision: bigint;
}

export interface TouchResult {
  readonly touched: boolean;
  /** It is undefined if the key has no value. */
  readonly revision: bigint | undefined;
}

/** Refuses a codec that would read a counter as another number, or not at all. An unknown codec is tried on two counters. */
export function requireCounterCodec(codec: Codec<unknown>): void {
  if (codec === bytesCodec || codec === utf8Codec) {
    return;
  }
  if (HAS_SCHEMA in codec) {
    throw new InvalidArgumentError('increment cannot check its result with the schema of this view', {
      hint: 'keep counters in a view with json<number>(), or add to this value with update()',
    });
  }
  if (!readsBack(codec, '7') || !readsBack(codec, '10')) {
    throw new InvalidArgumentError('increment stores decimal text, which the value codec of this view does not read', {
      hint: 'keep counters in a view with the json or utf8 codec, or add to this value with update()',
    });
  }
}

function readsBack(codec: Codec<unknown>, counter: string): boolean {
  try {
    const value = codec.decode(utf8(counter));
    return (value instanceof Uint8Array ? toLatin1(value) : String(value)) === counter;
  } catch {
    // The codec does not accept decimal text.
    return false;
  }
}

export function requireAmount(by: number): void {
  if (!Number.isSafeInteger(by)) {
    const got = typeof by === 'number' ? String(by) : `a value of type ${typeof by}`;
    throw new InvalidArgumentError(`the amount of an increment must be a safe integer, got ${got}`, {
      hint: 'for example db.increment(key, 1, { ttlMs: 60_000 })',
    });
  }
}

export function notIncremented(key: Uint8Array, by: number, unchanged: string): InvalidArgumentError {
  const [overflow, other] = ['the result would be out of range', 'its value is not a counter'];
  const reason = unchanged === 'unknown' ? `${other}, or ${overflow}` : unchanged === 'overflow' ? overflow : other;
  return new InvalidArgumentError(`${keyText(key)} cannot be incremented by ${by}: ${reason}`, {
    hint: `a counter is the decimal text of an integer from ${Number.MIN_SAFE_INTEGER} to ${Number.MAX_SAFE_INTEGER}`,
  });
}

export function increment(
  core: ClientCore,
  args: { readonly key: Uint8Array; readonly by: number; readonly ttlMs: number },
  limits: CallLimits,
  hasDetails: boolean,
): Promise<IncrementResult | number> {
  const { key, by } = args;
  requireAmount(by);
  core.outsideWrites.announce([{ key }]);
  return core.run(ADJUST, args, limits, ({ unchanged, count, revision }) => {
    if (unchanged === '') {
      return hasDetails ? { value: count, revision: BigInt(revision) } : count;
    }
    throw notIncremented(key, by, unchanged);
  });
}

export function touch(
  core: ClientCore,
  { key, ttlMs }: { readonly key: Uint8Array; readonly ttlMs: number },
  limits: CallLimits,
  hasDetails: boolean,
): Promise<TouchResult | boolean> {
  if (!(ttlMs > 0)) {
    throw new InvalidArgumentError('touch needs a positive number of milliseconds as its second argument', {
      hint: 'pass Infinity for an entry that never expires',
    });
  }
  const args = { key, ttlMs: ttlMs === Infinity ? 0 : ttlMsOf(ttlMs) };
  core.outsideWrites.announce([{ key }]);
  return core.run(ADJUST, args, limits, ({ unchanged, revision }) => {
    const touched = unchanged === '';
    return hasDetails ? { touched, revision: touched ? BigInt(revision) : undefined } : touched;
  });
}
