/** Stores the defaults that a schema has filled in, because the next read could generate another id or time. */
import { copyBytes } from '../../base/bytes.ts';
import { warnOnce } from '../../env/real/real-process.ts';
import type { Codec } from './codecs.ts';
import { tryRead } from './conversions.ts';
import { areSame, type Difference, differences, fieldText } from './differences.ts';

export const isAdded = ({ before, after }: Difference): boolean => (before ?? null) === null && after !== undefined;

const asNonsense = (field: Difference): Difference => ({ ...field, after: [[]] });

/** Returns `bytes` with the defaults of `output`, which `trial` has read from them. */
export function withDefaults(
  format: Codec<unknown>,
  trial: Codec<unknown>,
  bytes: Uint8Array,
  output: unknown,
): Uint8Array {
  const input = format.decode(copyBytes(bytes));
  const filled = differences(input, output).filter(isAdded);
  // A null is the program's own value, so it is replaced only if each read would generate something else for it.
  const again = filled.some(({ before }) => before === null) ? tryRead(trial, () => bytes) : input;
  const readAgain = new Map(differences(input, again).map(({ path, after }) => [path, after]));
  const added = filled.filter(({ path, owner, before, after }) =>
    before === null ? !areSame(after, readAgain.get(path)) : !Array.isArray(owner),
  );
  /** Returns the encoding of the input with these fields, and leaves the input as it was. */
  const encodeWith = (fields: readonly Difference[]): Uint8Array => {
    fields.forEach(({ owner, name, after }) => Reflect.set(owner, name, after));
    try {
      return trial.encode(input);
    } finally {
      fields.forEach(({ owner, name, before }) =>
        before === null ? Reflect.set(owner, name, null) : Reflect.deleteProperty(owner, name),
      );
    }
  };
  const changedWith = (fields: readonly Difference[]): string[] => {
    const result = tryRead(trial, () => encodeWith(fields));
    return differences(output, result).map(({ path }) => path);
  };
  // Fields that the schema computes do not depend on what is stored in their place.
  if (changedWith(added.map(asNonsense)).length === 0) {
    return bytes;
  }
  if (changedWith(added).length === 0) {
    return encodeWith(added);
  }
  // Some field is no valid input, or would be converted again. Each name is kept if it changes nothing that is steady without it.
  let kept: Difference[] = [];
  for (const name of new Set(added.map((field) => field.name))) {
    const named = added.filter((field) => field.name === name);
    const tried = [...kept, ...named];
    const unsteady = new Set(changedWith(kept));
    tried.forEach(({ path }) => unsteady.delete(path));
    const isHarmless = (fields: Difference[]): boolean => changedWith(fields).every((path) => unsteady.has(path));
    kept = isHarmless(tried) && !isHarmless([...kept, ...named.map(asNonsense)]) ? tried : kept;
  }
  // Standard Schema shows only the output, so the input of a default that is converted further cannot be known.
  const [lost] = changedWith(kept);
  if (lost !== undefined) {
    warnOnce(
      'BRAID_SCHEMA_DEFAULT',
      `A schema generates ${fieldText(lost)} in a form that cannot be stored, so each read returns another value: write the field yourself.`,
    );
  }
  return encodeWith(kept);
}
