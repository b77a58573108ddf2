/** Backups of earlier releases hold keys as text that PD refuses in new input. Such a text stood for its UTF-8 bytes. */
import { isAmbiguousKeyText, prefixEnd, toHex, utf8 } from '../../base/bytes.ts';

type Fields = Readonly<Record<string, unknown>>;

const isAmbiguous = (value: unknown): boolean => typeof value === 'string' && isAmbiguousKeyText(value);

const hexOf = (value: unknown): unknown => (Array.isArray(value) ? value.map(hexOf) : toHex(utf8(value as string)));

/** The fields in `names` share one `encoding`, so all of them are converted or none. */
function inHex(fields: Fields, names: readonly string[]): Fields {
  const keys = Object.entries(fields).filter(([name]) => names.includes(name));
  return keys.flatMap(([, value]) => value).some(isAmbiguous)
    ? { ...fields, ...Object.fromEntries(keys.map(([name, value]) => [name, hexOf(value)])), encoding: 'hex' }
    : fields;
}

/** Returns a saved document as PD now exports it, with ambiguous keys in hexadecimal digits. */
export function withLiteralKeys(document: unknown): unknown {
  const saved = (document as { readonly spec?: Fields | null } | null)?.spec;
  if (saved === undefined || saved === null) {
    return document;
  }
  const spec = { ...inHex(saved, ['read', 'write']) };
  for (const name of ['range', 'splitParams'].filter((one) => one in spec)) {
    spec[name] = inHex(spec[name] as Fields, ['start', 'end', 'splitKey']);
  }
  if (isAmbiguous(spec['prefix'])) {
    const start = utf8(spec['prefix'] as string);
    spec['range'] = { start: toHex(start), end: toHex(prefixEnd(start)), encoding: 'hex' };
    delete spec['prefix'];
  }
  return { ...(document as Fields), spec };
}
