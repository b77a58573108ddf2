/** The ways in which the function of an `update` deletes its key. Returning undefined does, but so does a forgotten `return`. */
import { types } from 'node:util';
import { toLatin1 } from '../../base/bytes.ts';
import { warnOnce } from '../../env/real/real-process.ts';
import { keyText } from '../core/call.ts';
import { InvalidArgumentError } from '../core/errors.ts';

/** Return it from the function of `update` to delete the key. */
export const DELETE: unique symbol = Symbol.for('braidkv.delete');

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

/** Returns whether a value has changed since {@link contentOf} listed it. */
export function hasChanged(before: readonly unknown[]): boolean {
  const after = contentOf(before[0]);
  return after.length !== before.length || after.some((item, i) => !Object.is(item, before[i]));
}

/** Calls the function of an update. Returns the new value, or undefined if the key is to have none. */
export async function callChange<V, Next>(
  change: (current: V) => Next | typeof DELETE | undefined | Promise<Next | typeof DELETE | undefined>,
  current: V,
  { key, explicitDelete }: { readonly key: Uint8Array; readonly explicitDelete: boolean },
): Promise<Next | undefined> {
  const before = explicitDelete ? undefined : contentOf(current);
  const next = await change(current);
  if (next === undefined && explicitDelete && current !== undefined) {
    throw new InvalidArgumentError(`the update of ${keyText(key)} returned nothing`, {
      hint: 'return the new value, or DELETE to delete the key',
    });
  }
  if (next === undefined && before !== undefined && hasChanged(before)) {
    warnOnce(
      'BRAID_UPDATE_DELETES',
      'The function of an update changed its argument and returned undefined, which deletes the key. ' +
        'Return the new value or DELETE. With the option explicitDelete, only DELETE deletes.',
    );
  }
  return next === DELETE ? undefined : next;
}
