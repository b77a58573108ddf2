/** Applies the function of an update to a stored value, for `db.update` and `tx.update`. */
import { copyBytes, equalBytes } from '../../base/bytes.ts';
import { keyText } from '../core/call.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import type { Codec } from './codecs.ts';
import type { Change } from './compare.ts';
import { firstDifference } from './differences.ts';
import { decodePresent, type EntryCodecs } from './entry-codec.ts';
import { rawValue } from './view.ts';
import { type OnSchemaRead, observeSchemas, refuseWriteBack } from './write-back.ts';

/** Return it from the function of `update` to delete the key. */
export const DELETE: unique symbol = Symbol.for('braidkv.delete');

/** What the schemas of a codec have made of one stored value. */
class SchemaChanges {
  /** A field that a write-back would lose, or store in a form that the program has not chosen. */
  lostPath: string | undefined;
  /** The option `encode` would store the value in another shape. */
  isOutdated = false;

  readonly note: OnSchemaRead = (_, isIntended, findChange) => {
    if (isIntended) {
      this.isOutdated ||= findChange() !== undefined;
    } else {
      this.lostPath ??= findChange();
    }
  };
}

/** Returns whether `encoded` is the stored value, either byte for byte or as the codec would write it. */
function encodesTo(codec: Codec<unknown>, stored?: Uint8Array, encoded?: Uint8Array): boolean {
  if (stored === undefined || encoded === undefined) {
    return stored === encoded;
  }
  try {
    return equalBytes(stored, encoded) || equalBytes(codec.encode(codec.decode(copyBytes(stored))), encoded);
  } catch {
    // The codec cannot decode the stored value, so it is another value.
    return false;
  }
}

/** Returns whether a compare-and-swap has found its expected value. To replace a value that was read is to write it back. */
export function isExpectedValue(
  codec: Codec<unknown>,
  swap: { readonly key: Uint8Array; readonly expected: Uint8Array | undefined; readonly value: Uint8Array | undefined },
  stored: Uint8Array,
): boolean {
  const changes = new SchemaChanges();
  const isExpected = observeSchemas(swap.key, changes.note, () => encodesTo(codec, stored, swap.expected));
  refuseWriteBack(swap.key, isExpected && swap.value !== undefined ? changes.lostPath : undefined);
  return isExpected;
}

/**
 * To replace a value by its revision is also to write it back, because the caller has learned the revision from a read.
 * @param readReplaced returns the value that has the revision, if any. It is called only for a codec with a schema.
 */
export async function requireReplaceable(
  codec: Codec<unknown>,
  { key, value }: { readonly key: Uint8Array; readonly value: Uint8Array },
  readReplaced: () => Promise<Uint8Array | undefined>,
): Promise<void> {
  const observe = (bytes: Uint8Array, onRead: OnSchemaRead): void => {
    try {
      observeSchemas(key, onRead, () => codec.decode(copyBytes(bytes)));
    } catch {
      // A value that the codec cannot read has not been changed by its schema.
    }
  };
  // A codec may wrap another one, so only decoding shows whether it has a schema.
  let mayLose = false;
  observe(value, () => (mayLose = true));
  const replaced = mayLose ? await readReplaced() : undefined;
  if (replaced !== undefined) {
    const changes = new SchemaChanges();
    observe(replaced, changes.note);
    refuseWriteBack(key, changes.lostPath);
  }
}

/** Returns what to write, and the value that a read returns afterwards. */
export async function applyChange<V>(
  view: EntryCodecs<unknown, V>,
  stored: Uint8Array | undefined,
  change: (current: V | undefined) => unknown,
  { key, ttlMs }: { readonly key: Uint8Array; readonly ttlMs: number },
): Promise<Change & { readonly result: V | undefined }> {
  const changes = new SchemaChanges();
  // The function may change its argument in place, so it gets a copy of the stored bytes.
  const current = stored && decodePresent(view.value, key, copyBytes(stored), changes.note);
  const next = await change(current);
  if (next === undefined && stored !== undefined) {
    throw new InvalidArgumentError(`the update of ${keyText(key)} returned nothing`, {
      hint: 'return the new value, the argument to keep the value, or DELETE to delete the key',
    });
  }
  const isDeleted = next === undefined || next === DELETE;
  if (!isDeleted && changes.lostPath !== undefined) {
    // Only the stored bytes are safe, and they fit only a value that the function has not changed.
    const result = decodePresent(view.value, key, copyBytes(stored as Uint8Array));
    refuseWriteBack(key, firstDifference(next, result) && changes.lostPath);
    return ttlMs === 0 ? { type: 'keep', result } : { type: 'write', value: stored, result };
  }
  const encoded = isDeleted ? undefined : rawValue(view, next, key);
  const isUnchanged = next === current && ttlMs === 0 && !changes.isOutdated && encodesTo(view.value, stored, encoded);
  // The result is decoded first, so that a value which the codec cannot read is not written.
  const kept = isUnchanged ? stored : encoded;
  const result = kept && decodePresent(view.value, key, copyBytes(kept));
  return isUnchanged ? { type: 'keep', result } : { type: 'write', value: encoded, result };
}
