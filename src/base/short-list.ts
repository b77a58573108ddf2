/**
 * Lists that thousands of regions each fill for a moment. An empty list of their own would grow old while it waits; thrown away,
 * it would keep what it held alive until the next full collection.
 */

/**
 * To V8 a frozen list is of another kind than a list of objects, and so is one that never held any. Code that meets two kinds
 * is not inlined, so only the type keeps this one empty.
 */
export const NO_ITEMS: readonly never[] = [{} as never].slice(1);

/** @param list empty, or the caller's own */
export function withItem<T>(list: readonly T[], item: T): readonly T[] {
  if (list.length === 0) {
    return [item];
  }
  (list as T[]).push(item);
  return list;
}

/** @param list not empty, and the caller's own */
export function withoutFirst<T>(list: readonly T[]): readonly T[] {
  if (list.length <= 1) {
    return NO_ITEMS;
  }
  (list as T[]).shift();
  return list;
}
