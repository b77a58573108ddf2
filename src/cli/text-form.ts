/**
 * Keys, values, durations and sizes as the user writes and reads them. Keys have five reversible forms; values are
 * shown as text only when that loses nothing.
 */
import { escapeKey, fromHex, fromUtf8, toHex, unescapeKey } from '../base/bytes.ts';
import type { KeyRange } from '../base/key-range.ts';
import { keyLabel, readableKey } from '../base/readable-key.ts';
import { elementsOf, hasZeroText, ZERO_TEXT_HINT } from '../base/tuple-encoding.ts';
import { UsageError } from './failure.ts';
import type { OutputMode } from './output/mode.ts';

export { formatAge, formatCount, formatNumberOf } from '../base/units.ts';

/** `auto`, `text` and `escaped` are typed alike. `auto` prints array keys as arrays, and `escaped` prints only ASCII. */
export const KEY_FORMATS = ['auto', 'text', 'escaped', 'hex', 'base64'] as const;
export type KeyFormat = (typeof KEY_FORMATS)[number];

/**
 * How keys are printed unless told otherwise. Lines for programs keep to ASCII: they pass through any encoding, and
 * whatever read them once still finds the same text.
 */
export const defaultKeyFormat = (mode: OutputMode): KeyFormat =>
  mode === 'jsonl' || mode === 'raw' || mode === 'name'
    ? 'escaped'
    : mode === 'table' || mode === 'wide'
      ? 'auto'
      : 'text';

export const VALUE_FORMATS = ['auto', 'utf8', 'escaped', 'hex', 'base64'] as const;
export type ValueFormat = (typeof VALUE_FORMATS)[number];

/** What the end of the key space is called. */
export const END_OF_KEYS = '+inf';
export const START_OF_KEYS = '-inf';

const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

const toBase64 = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64');

export function formatKey(key: Uint8Array, format: KeyFormat): string {
  switch (format) {
    case 'auto':
      return keyLabel(key);
    case 'text':
      return readableKey(key);
    case 'escaped':
      return escapeKey(key);
    case 'hex':
      return toHex(key);
    case 'base64':
      return toBase64(key);
  }
}

/** Start of a range: empty is minus infinity. */
export const formatStart = (key: Uint8Array, format: KeyFormat): string =>
  key.length === 0 ? START_OF_KEYS : formatKey(key, format);

/** Exclusive end of a range: empty is plus infinity. */
export const formatEnd = (key: Uint8Array, format: KeyFormat): string =>
  key.length === 0 ? END_OF_KEYS : formatKey(key, format);

export const rangeText = ({ start, end }: KeyRange, format: KeyFormat): string =>
  `[${formatStart(start, format)}, ${formatEnd(end, format)})`;

/** Returns the fields of a range in a document. An open end is null. */
export const boundsObject = ({ start, end }: KeyRange, format: KeyFormat): Readonly<Record<string, string | null>> => ({
  startKey: start.length === 0 ? null : formatKey(start, format),
  endKey: end.length === 0 ? null : formatKey(end, format),
});

/** Returns a parsed key under which a command is to store a value. */
export function writableKey(key: Uint8Array): Uint8Array {
  if (hasZeroText(elementsOf(key))) {
    throw new UsageError('a text in the array key has a zero character', ZERO_TEXT_HINT);
  }
  return key;
}

/** Reverse of {@link formatKey}. Refuses broken escapes with the way out. */
export function parseKey(text: string, format: KeyFormat): Uint8Array {
  switch (format) {
    case 'auto':
    case 'text':
    case 'escaped': {
      const key = unescapeKey(text);
      if (key === undefined) {
        throw new UsageError(
          `the key ${JSON.stringify(text)} contains an invalid backslash escape`,
          String.raw`write a backslash as \\, other bytes as \xNN and an array as \["orders",1], or use --key-format hex`,
        );
      }
      return key;
    }
    case 'hex': {
      const key = fromHex(text);
      if (key === undefined) {
        throw new UsageError(
          `the key ${JSON.stringify(text)} is not hexadecimal`,
          'write two digits per byte, or use --key-format escaped',
        );
      }
      return key;
    }
    case 'base64':
      // No repeated group: values of megabytes come here, too, and each repetition takes room on a stack.
      if (text.length % 4 !== 0 || /[^A-Za-z0-9+/]/.test(text.replace(/={1,2}$/, ''))) {
        throw new UsageError(
          `the key ${JSON.stringify(text)} is not base64`,
          'write it with padding, or use --key-format escaped',
        );
      }
      return new Uint8Array(Buffer.from(text, 'base64'));
  }
}

export interface ShownValue {
  readonly text: string;
  /** How `text` stands for the bytes. */
  readonly encoding: 'utf8' | 'escaped' | 'hex' | 'base64';
}

/** A value as text. `auto` is UTF-8 when the bytes are that, base64 otherwise; `utf8` shows other bytes as U+FFFD. */
export function showValue(value: Uint8Array, format: ValueFormat): ShownValue {
  switch (format) {
    case 'auto':
      try {
        return { text: strictUtf8.decode(value), encoding: 'utf8' };
      } catch {
        return { text: toBase64(value), encoding: 'base64' };
      }
    case 'utf8':
      return { text: fromUtf8(value), encoding: 'utf8' };
    case 'escaped':
      return { text: escapeKey(value), encoding: 'escaped' };
    case 'hex':
      return { text: toHex(value), encoding: 'hex' };
    case 'base64':
      return { text: toBase64(value), encoding: 'base64' };
  }
}

/** A decimal id from 1 to 2^53-1. */
export function parseId(text: string, what: string): number {
  const id = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (!Number.isSafeInteger(id) || id < 1) {
    throw new UsageError(
      `${JSON.stringify(text)} is not a ${what} id`,
      `an id is a positive integer; list the ids with "braid ctl ${what} list"`,
    );
  }
  return id;
}
