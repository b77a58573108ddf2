/** Applies the function of an update to a stored value, for `db.update` and `tx.update`. */
import { copyBytes, equalBytes } from '../../base/bytes.ts';
import type { Codec } from './codecs.ts';
import type { Change } from './compare.ts';
import { conversionsOf, tryRead } from './conversions.ts';
import { differences } from './differences.ts';
import { decodePresent, type EntryCodecs } from './entry-codec.ts';
import { callChange } from './forgotten-return.ts';
import { isAdded } from './schema-defaults.ts';
import { rawValue } from './view.ts';
import { convertedBy, requirePreserved, type Written } from './write-back.ts';

/**
 * Returns whether `encoded` is the stored value, either byte for byte or as the codec would write it.
 * @param value what was encoded, which may be stored without the defaults that a write adds
 */
export function encodesTo(codec: Codec<unknown>, stored?: Uint8Array, encoded?: Uint8Array, value?: unknown): boolean {
  if (stored === undefined || encoded === undefined) {
    return stored === encoded;
  }
  try {
    // A program's wrapper around the codec may convert the value first, which the trial codec does not do.
    const hasDefaults = value !== undefined && convertedBy(codec, { value, encoded }).some(isAdded);
    const asGiven = hasDefaults ? conversionsOf(codec)?.trial.encode(value) : undefined;
    return equalBytes(stored, asGiven ?? encoded) || equalBytes(codec.encode(codec.decode(stored)), encoded);
  } catch {
    // The codec cannot decode the stored value, so it is another value.
    return false;
  }
}

/**
 * Returns whether the stored value differs from the expected one only in defaults that the schema generates, such as ids and times.
 * @param pause lets the clock advance, so that a time can be told from a constant
 */
export async function differsOnlyInGenerated(
  codec: Codec<unknown>,
  stored: Uint8Array,
  expected: Omit<Written, 'key'>,
  pause: () => Promise<void>,
): Promise<boolean> {
  const format = conversionsOf(codec)?.format;
  if (format === undefined || !convertedBy(codec, expected).some(isAdded)) {
    return false;
  }
  const input = tryRead(format, () => expected.encoded);
  const changedIn = (bytes: Uint8Array): string[] =>
    differences(
      input,
      tryRead(format, () => bytes),
    ).map(({ path }) => path);
  await pause();
  const generated = new Set(changedIn(codec.encode(expected.value)));
  return generated.size > 0 && changedIn(stored).every((path) => generated.has(path));
}

/** Returns what to write, and the value that a read returns afterwards. */
export async function applyChange<V>(
  view: EntryCodecs<unknown, V>,
  stored: Uint8Array | undefined,
  change: (current: V | undefined) => unknown,
  how: { readonly key: Uint8Array; readonly ttlMs: number; readonly explicitDelete: boolean },
): Promise<Change & { readonly result: V | undefined }> {
  const { key } = how;
  // The function may change its argument in place, so it gets a copy of the stored bytes.
  const current = stored && decodePresent(view.value, key, copyBytes(stored));
  const next = await callChange(change, current, how);
  const encoded = next === undefined ? undefined : rawValue(view, next, key, 'compare');
  const isUnchanged = next === current && how.ttlMs === 0 && encodesTo(view.value, stored, encoded);
  if (encoded !== undefined && !isUnchanged) {
    requirePreserved(view.value, { key, value: next, encoded }, stored);
  }
  // The result is decoded first, so that a value which the codec cannot read is not written.
  const kept = isUnchanged ? stored : encoded;
  const result = kept && decodePresent(view.value, key, copyBytes(kept));
  return isUnchanged ? { type: 'keep', result } : { type: 'write', value: encoded, result };
}
