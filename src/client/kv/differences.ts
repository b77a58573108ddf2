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
function fieldsOf(item: unknown): object | undefined {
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

/** A quick test for plain data, which every read through a schema takes. The depth is limited because a value can contain itself. */
function areEvidentlySame(a: unknown, b: unknown, depth: number = 6): boolean {
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null || a === b || depth === 0) {
    return a === b;
  }
  if (Array.isArray(a)) {
    return (
      Array.isArray(b) &&
      a.length === b.length &&
      a.findIndex((item, i) => !areEvidentlySame(item, b[i], depth - 1)) < 0
    );
  }
  if (a.constructor !== Object || b.constructor !== Object) {
    return false;
  }
  let count = 0;
  for (const name in a) {
    const field = (a as Fields)[name];
    if (field === undefined || !areEvidentlySame(field, (b as Fields)[name], depth - 1)) {
      return false;
    }
    count++;
  }
  return count === Object.keys(b).length;
}

export function differences(first: unknown, second: unknown): Difference[] {
  const found: Difference[] = [];
  const ancestors: unknown[] = [];
  const visit = (before: unknown, after: unknown, owner: object, ownerPath: string, name: string): void => {
    if (areEvidentlySame(before, after) || ancestors.includes(before)) {
      return;
    }
    const path = ownerPath === '' ? name : `${ownerPath}.${name}`;
    const a = fieldsOf(before) as Fields | undefined;
    const b = fieldsOf(after) as Fields | undefined;
    if (a !== undefined && b !== undefined && Array.isArray(a) === Array.isArray(b)) {
      ancestors.push(before);
      for (const field in a) {
        visit(a[field], b[field], before as object, path, field);
      }
      for (const field in b) {
        if (!(field in a)) {
          visit(undefined, b[field], before as object, path, field);
        }
      }
      if (Array.isArray(a)) {
        visit(a.length, b['length'], before as object, path, 'length');
      }
      ancestors.pop();
    } else if (!areEqualAsWholes(before, after)) {
      found.push({ path, owner, name, before, after });
    }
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

export const areSame = (first: unknown, second: unknown): boolean => differences(first, second).length === 0;

export const fieldText = (path: string): string => (path === '' ? 'the value' : `the field ${path}`);
