/**
 * Checks the objects that a call takes as data, such as the operations of a batch or a key range. Programs build them by
 * spreading other objects, so extra fields are allowed. A field is refused only if the caller evidently expects it to have
 * an effect that it would not have.
 */
import { distance as editDistance } from 'fastest-levenshtein';
import { InvalidArgumentError } from './errors.ts';

export interface Shape {
  /** The fields that the call reads. */
  readonly fields: readonly string[];
  /** Names that have a meaning elsewhere in the SDK, but not in this object. */
  readonly misplaced?: readonly string[];
  /** Matches further names that ask for something the call does not do. */
  readonly unsupported?: RegExp;
  /** Tells the caller what to do about a misplaced or unsupported field. */
  readonly hint?: string;
}

/** Entries that the SDK returns have these fields, and programs spread such entries into writes. */
const ENTRY_FIELDS: ReadonlySet<string> = new Set(['revision', 'expireAtMs']);

const normalized = (name: string): string => name.toLowerCase().replaceAll(/[^a-z0-9]/g, '');
const letters = (name: string): string => name.split('').toSorted().join('');

/** Whether `name` is `known` with a typing error. Short names must match more closely, because many words resemble them. */
function resembles(name: string, known: string): boolean {
  const [a, b] = [normalized(name), normalized(known)];
  const tolerance = b.length < 5 ? 0 : b.length < 8 ? 1 : 2;
  return letters(a) === letters(b) || editDistance(a, b) <= tolerance;
}

/** @throws InvalidArgumentError for a field that is misspelled, misplaced or unsupported */
export function refuseStrayFields(what: string, object: object | undefined, shape: Shape): void {
  const { fields, misplaced = [], unsupported, hint = 'pass it in the options of the call' } = shape;
  const given = (object ?? {}) as Readonly<Record<string, unknown>>;
  for (const name in given) {
    if (fields.includes(name) || given[name] === undefined || given[name] === false || ENTRY_FIELDS.has(name)) {
      continue;
    }
    // If the real field is present too, the similar name is a field of the program, such as `values` beside `value`.
    const meant = fields.find((field) => !(field in given) && resembles(name, field));
    if (meant !== undefined || misplaced.some((other) => resembles(name, other)) || unsupported?.test(name) === true) {
      throw new InvalidArgumentError(`${what} has no field ${JSON.stringify(name)}`, {
        hint: meant === undefined ? hint : `did you mean ${meant}?`,
        details: { option: name, ...(meant === undefined ? {} : { closest: meant }) },
      });
    }
  }
}

/** @throws InvalidArgumentError if an object that names its target by one of several fields has more than one of them */
export function refuseAmbiguity(what: string, object: object, alternatives: readonly string[]): void {
  const given = alternatives.filter((name) => (object as Readonly<Record<string, unknown>>)[name] !== undefined);
  if (given.length > 1) {
    throw new InvalidArgumentError(`${what} takes only one of ${given.join(' and ')}`);
  }
}

/** Returns the value of a boolean option. Other truthy values are refused, because `1` or `'true'` would be treated as false. */
export function requireFlag(value: unknown, name: string): boolean {
  if (value !== true && Boolean(value)) {
    throw new InvalidArgumentError(`${name} must be true or false, but it is a value of type ${typeof value}`);
  }
  return value === true;
}
