/**
 * Stores the defaults that a schema has filled in, because the next read could generate another id or time. A field that the schema
 * computes is never stored, because it may be a secret. The schema ignores what is stored in the place of such a field.
 */
import { types } from 'node:util';
import { warnOnce } from '../../env/real/real-process.ts';
import type { Codec } from './codecs.ts';
import { tryRead } from './conversions.ts';
import { changedPaths, type Difference, fieldText } from './differences.ts';

export const isAdded = ({ before, after, owner }: Difference): boolean =>
  before === undefined && after !== undefined && !Array.isArray(owner);

/** Returns another value of the same form, which a schema that declares the field is likely to accept. */
function nearMiss(value: unknown): unknown {
  if (typeof value === 'string') {
    return value.replace(/\d(?=\D*$)|[a-z](?=[^a-z\d]*$)|$/i, (last) =>
      /\d/.test(last) ? `${Number(last !== '1')}` : last === 'a' ? 'b' : 'a',
    );
  }
  if (value instanceof Object && Object.keys(value).length > 0 && !ArrayBuffer.isView(value)) {
    const fields = Object.entries(value).map(([name, field]) => [name, nearMiss(field)]);
    return Array.isArray(value) ? fields.map(([, field]) => field) : Object.fromEntries(fields);
  }
  if (types.isDate(value)) {
    const later = structuredClone(value);
    later.setTime(value.getTime() + 1000);
    return later;
  }
  return typeof value === 'number' ? value + 1 : !value;
}

/**
 * Returns the encoding of `input` with those of the added fields that are defaults.
 * @param trial writes the input of the schema as it is, and reads through the schema
 */
export function withDefaults(trial: Codec<unknown>, input: unknown, added: Difference[], output: unknown): Uint8Array {
  const encodeWith = (fields: readonly Difference[]): Uint8Array => {
    fields.forEach(({ owner, name, after }) => Reflect.set(owner, name, after));
    try {
      return trial.encode(input);
    } finally {
      fields.forEach(({ owner, name }) => Reflect.deleteProperty(owner, name));
    }
  };
  /** The empty path means that the schema refuses the value. */
  const changedWith = (fields: readonly Difference[]): Set<string> =>
    changedPaths(
      output,
      tryRead(trial, () => encodeWith(fields)),
    );
  // The same field of all elements is tried at once, so that a long list takes linear time.
  const groups = new Map<string, Difference[]>();
  for (const field of added) {
    const key = `${field.name} ${Object.keys(field.owner).join()}`;
    groups
      .set(key, groups.get(key) ?? [])
      .get(key)
      ?.push(field);
  }
  let kept: Difference[] = [];
  for (const group of groups.values()) {
    const probe = (make: (value: unknown) => unknown): Set<string> =>
      changedWith(group.map((field) => ({ ...field, after: make(field.after) })));
    const missed = probe(nearMiss);
    const probed = missed.has('') ? probe(() => [[]]) : missed;
    const defaults = group.filter(({ path }) => probed.has('') || probed.has(path));
    // A default may be no valid input, or be converted again. It is stored if that changes nothing that is steady without it.
    const changed = defaults.length === 0 ? [] : [...changedWith([...kept, ...defaults])];
    const unsteady = changed.length === 0 ? new Set() : changedWith(kept);
    defaults.forEach(({ path }) => unsteady.delete(path));
    kept = changed.every((path) => unsteady.has(path)) ? [...kept, ...defaults] : kept;
  }
  // Standard Schema shows only the output, so the input of a default that is converted further cannot be known.
  const unstable = kept.length === added.length ? new Set() : changedWith(kept);
  const lost = added.find(({ path }) => unstable.has(path))?.path;
  if (lost !== undefined) {
    warnOnce(
      'BRAID_SCHEMA_DEFAULT',
      `A schema generates ${fieldText(lost)} in a form that cannot be stored, so each read returns another value: write the field yourself.`,
    );
  }
  return encodeWith(kept);
}
