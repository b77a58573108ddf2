/** Cutting a list into portions that fit a request. */

/** In order, none empty. An item above `sizeMax` is a portion of its own. */
export function* portionsOf<T>(
  items: Iterable<T>,
  sizeOf: (item: T) => number,
  sizeMax: number,
): Generator<T[], void, undefined> {
  let portion: T[] = [];
  let size = 0;
  for (const item of items) {
    const more = sizeOf(item);
    if (portion.length > 0 && size + more > sizeMax) {
      yield portion;
      portion = [];
      size = 0;
    }
    portion.push(item);
    size += more;
  }
  if (portion.length > 0) {
    yield portion;
  }
}
