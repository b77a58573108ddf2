/** Reads and renders the keys that a document applies to. */
import { equalBytes, fromUtf8, isAmbiguousKeyText, prefixEnd, toHex, utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { type Fields, encodingOf, fail, fieldsOf, isAbsent, isFields, keyOf } from './fields.ts';
import type { KeyEncoding } from './resource.ts';

/** Reads `spec.prefix` or `spec.range`. Without them, the document applies to all keys. */
export function keysOf({ prefix, range }: Fields): KeyRange {
  // An empty field is most likely an unset template variable.
  if (prefix === null || prefix === '') {
    failEmpty('spec.prefix');
  }
  if (prefix === undefined) {
    return rangeOf(range);
  }
  if (!isAbsent(range)) {
    fail('spec.prefix', 'and spec.range cannot be used together', 'omit one of them');
  }
  const start = keyOf(prefix, 'spec.prefix', 'text');
  return { start, end: prefixEnd(start) };
}

export function rangeOf(value: unknown): KeyRange {
  refuseEmptyRange(value);
  if (isAbsent(value)) {
    return { start: new Uint8Array(0), end: new Uint8Array(0) };
  }
  const written = fieldsOf(value, 'spec.range', ['start', 'end', 'encoding']);
  const encoding = encodingOf(written['encoding'], 'spec.range.encoding');
  return {
    start: keyOf(written['start'], 'spec.range.start', encoding),
    end: keyOf(written['end'], 'spec.range.end', encoding),
  };
}

/** A field without a value, or an empty bound, is most likely an unset template variable. The SDK of 0.15.0 sends an open side as empty hex. */
function refuseEmptyRange(value: unknown): void {
  const isEmpty = (range: Fields, name: string): boolean =>
    range[name] === null || (range[name] === '' && range['encoding'] !== 'hex');
  const bound = isFields(value) ? ['start', 'end'].find((name) => isEmpty(value, name)) : undefined;
  if (value === null || bound !== undefined) {
    failEmpty(bound === undefined ? 'spec.range' : `spec.range.${bound}`);
  }
}

const failEmpty = (field: string): never =>
  fail(field, 'is empty, so it would not limit the keys', 'if that is intended, omit it');

export const keyText = (key: Uint8Array, encoding: KeyEncoding): string =>
  encoding === 'hex' ? toHex(key) : fromUtf8(key);

/** Renders a range, omitting unbounded ends. */
export const boundsShown = ({ start, end }: KeyRange, encoding: KeyEncoding): Fields => ({
  ...(start.length === 0 ? {} : { start: keyText(start, encoding) }),
  ...(end.length === 0 ? {} : { end: keyText(end, encoding) }),
  ...(encoding === 'text' ? {} : { encoding }),
});

/** Renders the field as a user would write it. */
export function rangeShown(keys: KeyRange): Fields {
  const range = boundsShown(keys, [keys.start, keys.end].every(isPlainText) ? 'text' : 'hex');
  return Object.keys(range).length === 0 ? {} : { range };
}

/** Whether a key has no control characters and is accepted as text with the same meaning. */
export const isPlainText = (key: Uint8Array): boolean =>
  key.every((byte) => byte >= 0x20 && byte !== 0x7f) &&
  equalBytes(utf8(fromUtf8(key)), key) &&
  !isAmbiguousKeyText(fromUtf8(key));
