/** Compares two values field by field. A field that is undefined equals one that is absent, because JSON does not tell them apart. */
import { isDeepStrictEqual, types } from 'node:util';

export interface Difference {
  /** The names that lead to the field, joined by dots. It is empty for the value itself. */
  readonly path: string;
  /** The part of the first value that holds the field, and the name of the field there. */
  readonly owner: object;
  readonly name: string;
  readonly before: unknown;
  readonly after: unknown;
}

type Fields = Readonly<Record<string, unknown>>;

/** An object with private fields, such as a Date or a URL, shows its content only through the method that `JSON.stringify` calls. */
const isOpaque = (item: unknown): item is { toJSON(): unknown } =>
  typeof (item as Fields | undefined)?.['toJSON'] === 'function' && Object.keys(item as object).length === 0;

/** Returns undefined for a value that is compared as a whole. */
export function fieldsOf(item: unknown): object | undefined {
  if (typeof item !== 'object' || item === null) {
    return undefined;
  }
  if (item.constructor === Object || Array.isArray(item)) {
    return item;
  }
  if (ArrayBuffer.isView(item) || types.isRegExp(item) || isOpaque(item)) {
    return undefined;
  }
  return types.isMap(item) ? [...item].flat() : types.isSet(item) ? [...item] : item;
}

function areEqualAsWholes(a: unknown, b: unknown): boolean {
  if (types.isUint8Array(a) && types.isUint8Array(b)) {
    return Buffer.compare(a, b) === 0;
  }
  if (typeof a !== 'object' || typeof b !== 'object') {
    return Object.is(a, b) || (typeof a === 'function' && typeof b === 'function');
  }
  return isOpaque(a) && isOpaque(b) ? isDeepStrictEqual(a.toJSON(), b.toJSON()) : isDeepStrictEqual(a, b);
}

export function differences(first: unknown, second: unknown): Difference[] {
  const found: Difference[] = [];
  const ancestors: unknown[] = [];
  const visit = (before: unknown, after: unknown, owner: object, ownerPath: string, name: string | number): void => {
    if (before === after || ancestors.includes(before)) {
      return;
    }
    const path = ownerPath === '' ? `${name}` : `${ownerPath}.${name}`;
    const a = fieldsOf(before);
    const b = fieldsOf(after);
    ancestors.push(before);
    if (Array.isArray(a) && Array.isArray(b)) {
      for (let i = 0; i < a.length || i < b.length; i++) {
        visit(a[i], b[i], before as object, path, i);
      }
      visit(a.length, b.length, before as object, path, 'length');
    } else if (a !== undefined && b !== undefined && !Array.isArray(a) && !Array.isArray(b)) {
      for (const field in a) {
        visit((a as Fields)[field], (b as Fields)[field], before as object, path, field);
      }
      for (const field in b) {
        if (!(field in a)) {
          visit(undefined, (b as Fields)[field], before as object, path, field);
        }
      }
    } else if (!areEqualAsWholes(before, after)) {
      found.push({ path, owner, name: `${name}`, before, after });
    }
    ancestors.pop();
  };
  visit(first, second, {}, '', '');
  return found;
}

/** Returns the paths at which two values differ, and those of the objects around them. The empty path is among them only if the values differ as wholes. */
export const changedPaths = (first: unknown, second: unknown): Set<string> =>
  new Set(
    differences(first, second).flatMap(({ path }) =>
      path.split('.').map((_, i, names) => names.slice(0, i + 1).join('.')),
    ),
  );

/** Appends each item to the group of its key. */
export function groupInto<K, V, M extends { get(key: K): V[] | undefined; set(key: K, group: V[]): unknown }>(
  groups: M,
  items: readonly V[],
  keyOf: (item: V) => K,
): M {
  items.forEach((item) => groups.get(keyOf(item))?.push(item) ?? groups.set(keyOf(item), [item]));
  return groups;
}

export const areSame = (first: unknown, second: unknown): boolean => differences(first, second).length === 0;

export const fieldText = (path: string): string => (path === '' ? 'the value' : `the field ${path}`);
