/** Compares two values field by field. A field that is undefined equals one that is absent, because JSON does not tell them apart. */
import { isDeepStrictEqual, types } from 'node:util';

export interface Difference {
  /** The names that lead to the field, joined by dots. It is empty for the value itself. */
  readonly path: string;
  readonly before: unknown;
  readonly after: unknown;
}

type Fields = Readonly<Record<string, unknown>>;

/** This also holds for the objects of another realm, such as those of a test in Jest. */
function isPlain(item: object): item is Fields {
  const prototype: unknown = Object.getPrototypeOf(item);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}

const own = (item: Fields, name: string): unknown => (Object.hasOwn(item, name) ? item[name] : undefined);

function inField(name: string | number, before: unknown, after: unknown): Difference | undefined {
  const found = firstDifference(before, after);
  return found && { ...found, path: found.path === '' ? `${name}` : `${name}.${found.path}` };
}

/** An object with private fields, such as a URL, shows its content only through the method that `JSON.stringify` calls. */
const contentOf = (item: { toJSON?(): unknown }): unknown => (typeof item.toJSON === 'function' ? item.toJSON() : item);

function areEqualAsWholes(a: object, b: object): boolean {
  return types.isDate(a) && types.isDate(b)
    ? Object.is(a.getTime(), b.getTime())
    : isDeepStrictEqual(a, b) && isDeepStrictEqual(contentOf(a), contentOf(b));
}

/** `after` must not contain itself. */
export function firstDifference(before: unknown, after: unknown): Difference | undefined {
  if (before === after || Object.is(before, after)) {
    return undefined;
  }
  if (typeof before !== 'object' || typeof after !== 'object' || before === null || after === null) {
    return { path: '', before, after };
  }
  let found: Difference | undefined;
  if (Array.isArray(before) && Array.isArray(after)) {
    for (let i = 0; i < before.length && found === undefined; i++) {
      found = inField(i, before[i], after[i]);
    }
    found ??= inField('length', before.length, after.length);
    // An array can also have named fields, as the result of `match` does. Counting its values is cheaper than listing its keys.
    return (
      found ?? (Object.values(before).length > before.length ? firstDifference({ ...before }, { ...after }) : undefined)
    );
  }
  if (isPlain(before) && isPlain(after)) {
    for (const name in before) {
      found ??= inField(name, before[name], own(after, name));
    }
    for (const name in after) {
      found ??= Object.hasOwn(before, name) ? undefined : inField(name, undefined, after[name]);
    }
    return found;
  }
  if (types.isUint8Array(before) && types.isUint8Array(after)) {
    return Buffer.compare(before, after) === 0 ? undefined : { path: '', before, after };
  }
  // Classes are compared by name, because a value may come from another realm.
  if (before.constructor?.name !== after.constructor?.name) {
    return { path: '', before, after };
  }
  if ((types.isMap(before) && types.isMap(after)) || (types.isSet(before) && types.isSet(after))) {
    return firstDifference([...before], [...after]);
  }
  return areEqualAsWholes(before, after) ? undefined : { path: '', before, after };
}

/** Returns the fields of an object, the elements of an array or the entries of a map, by their names. */
export function fieldsOf(item: unknown): Iterable<readonly [string, unknown]> {
  if (types.isMap(item)) {
    return Array.from(item, ([name, field]) => [String(name), field]);
  }
  return typeof item === 'object' && item !== null && !ArrayBuffer.isView(item) ? Object.entries(item) : [];
}

/** Returns the field of each item that has it. An instance of a class may inherit its fields as getters. */
const fieldIn = (items: readonly unknown[], name: string): unknown[] =>
  items.flatMap((item) => {
    const isPresent =
      typeof item === 'object' && item !== null && (isPlain(item) ? Object.hasOwn(item, name) : name in item);
    return isPresent ? [(item as Fields)[name]] : [];
  });

/**
 * Calls `visit` with the path of each field of `item`, at any depth, that none of the others has. It does not descend into such a field.
 * `item` must not contain itself, unless the others end first.
 */
export function forEachExtraField(
  item: unknown,
  others: readonly unknown[],
  visit: (path: readonly string[]) => void,
  isNullAbsent: boolean = false,
  path: readonly string[] = [],
): void {
  const holders = others.map((other) => (types.isMap(other) ? Object.fromEntries(fieldsOf(other)) : other));
  for (const [name, field] of fieldsOf(item)) {
    const found = fieldIn(holders, name);
    if (found.every((one) => isNullAbsent && one === null && field !== null) && field !== undefined) {
      visit([...path, name]);
    } else if (typeof field === 'object') {
      forEachExtraField(field, found, visit, isNullAbsent, [...path, name]);
    }
  }
}

export const fieldText = (path: string): string => (path === '' ? 'the value' : `the field ${path}`);
