/** Finds the function of an `update` that changes its argument and returns nothing. Its result, undefined, would delete the key. */
import { types } from 'node:util';
import { toLatin1 } from '../../base/bytes.ts';
import { keyText } from '../core/call.ts';
import { InvalidArgumentError } from '../core/errors.ts';

/** A value can contain itself. Finding that out costs more than the rest, so it starts only when the list is this long. */
const UNCHECKED_LENGTH = 1_024;

/** Lists everything that can be reached from a value, so that two lists differ if the value was changed in between. */
export function contentOf(value: unknown): readonly unknown[] {
  const content = [value];
  let seen: Set<object> | undefined;
  for (const item of content) {
    if (typeof item !== 'object' || item === null || seen?.has(item) === true) {
      continue;
    }
    if (content.length > UNCHECKED_LENGTH) {
      (seen ??= new Set()).add(item);
    }
    if (Array.isArray(item)) {
      content.push(item.length);
      item.forEach((element) => content.push(element));
    } else if (item.constructor === Object || !addBuiltIn(item, content)) {
      for (const name in item) {
        content.push(name, (item as Readonly<Record<string, unknown>>)[name]);
      }
    }
  }
  return content;
}

/** Adds what bytes, a Date, a Map or a Set hold. Returns false for any other object. */
function addBuiltIn(item: object, content: unknown[]): boolean {
  if (ArrayBuffer.isView(item)) {
    content.push(toLatin1(new Uint8Array(item.buffer, item.byteOffset, item.byteLength)));
  } else if (types.isDate(item)) {
    content.push(item.getTime());
  } else if (types.isMap(item) || types.isSet(item)) {
    item.forEach((element: unknown, key: unknown) => content.push(key, element));
  } else {
    return false;
  }
  return true;
}

const CHOOSES_UNDEFINED = /\?\s*(undefined|void 0)\s*:|\?[^;]*:\s*(undefined|void 0)\b/;
const RETURNS_UNDEFINED = /\breturn\s*(undefined\b|void 0|[;}])/;
const RETURNS_VALUE = /\breturn\b\s*(?!undefined\b|void 0)[^\s;}]/;

/**
 * `(v) => (--v.users > 0 ? v : undefined)` changes its argument and deletes on purpose. JavaScript has only one undefined, so nothing but
 * the source of the function tells that from a forgotten `return`: it spells out both a result and undefined.
 */
function deletesOnPurpose(change: object): boolean {
  const source = Function.prototype.toString.call(change);
  return CHOOSES_UNDEFINED.test(source) || (RETURNS_UNDEFINED.test(source) && RETURNS_VALUE.test(source));
}

/**
 * Call it when `change` has returned undefined.
 * @param before the {@link contentOf} the argument before the call
 */
export function refuseForgottenReturn(key: Uint8Array, change: object, before: readonly unknown[]): void {
  const after = contentOf(before[0]);
  const isChanged = after.length !== before.length || after.some((item, i) => !Object.is(item, before[i]));
  if (isChanged && !deletesOnPurpose(change)) {
    throw new InvalidArgumentError(`the update of ${keyText(key)} changed its argument and returned nothing`, {
      hint: 'return the new value; to delete the key, return undefined without changing the argument',
    });
  }
}
