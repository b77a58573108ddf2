/** Shows a decoded value as JSON. The types that JSON lacks stay readable, but they cannot be read back. */
import { toHex } from './bytes.ts';

const { rawJSON } = JSON as unknown as { readonly rawJSON: (text: string) => unknown };

function displayed(this: unknown, name: string, value: unknown): unknown {
  // A Buffer has already been converted by its own `toJSON`.
  const original: unknown = Reflect.get(this as object, name);
  if (original instanceof Uint8Array) {
    return `0x${toHex(original)}`;
  }
  if (value instanceof Map && value.keys().every((key) => typeof key === 'string')) {
    return Object.fromEntries(value);
  }
  if (value instanceof Map || value instanceof Set) {
    return [...value];
  }
  if (typeof value === 'bigint') {
    return rawJSON(String(value));
  }
  return typeof value === 'number' && !Number.isFinite(value) ? String(value) : value;
}

export const displayJson = (value: unknown): string => JSON.stringify(value ?? null, displayed);
