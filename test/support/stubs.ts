/** Small parts for tests of one rule: partial objects, descriptors, and promises whose state can be inspected. */
import { utf8 } from '../../src/base/bytes.ts';
import { peerId, regionId, storeId } from '../../src/base/ids.ts';
import type { KeyRange } from '../../src/base/key-range.ts';
import type { Region } from '../../src/meta/region.ts';

export type Partly<T> = T extends (...args: never[]) => unknown
  ? (...args: never[]) => unknown
  : T extends number
    ? number
    : T extends object
      ? { readonly [Name in keyof T]?: Partly<T[Name]> | undefined }
      : T;

/** Returns an object with only the members that the code under test uses. The compiler still checks their names. */
export const stub = <T>(members: NoInfer<Partly<T>>): T => members as T;

/** Overwrites members of a stub, at any depth. */
export function patch<T extends object>(target: T, changes: NoInfer<Partly<T>>): T {
  const members = target as Record<string, unknown>;
  for (const [name, value] of Object.entries(changes as Record<string, unknown>)) {
    const old = members[name];
    const isNested = typeof old === 'object' && old !== null && value?.constructor === Object;
    members[name] = isNested ? patch(old, value) : value;
  }
  return target;
}

export const span = (start: string, end: string): KeyRange => ({ start: utf8(start), end: utf8(end) });

/** Its voters 11, 12 and 13 are on the stores 1, 2 and 3. */
export const someRegion = (more: Partial<Region> = {}): Region => ({
  id: regionId(2),
  range: span('', ''),
  epoch: { confVer: 3, version: 5 },
  peers: [1, 2, 3].map((store) => ({ id: peerId(10 + store), storeId: storeId(store), role: 'voter' })),
  ...more,
});

export const numbered = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));

export interface Observed<T> {
  isDone: boolean;
  value?: T;
  error?: unknown;
}

export function observed<T>(promise: Promise<T>): Observed<T> {
  const state: Observed<T> = { isDone: false };
  promise.then(
    (value) => Object.assign(state, { isDone: true, value }),
    (error: unknown) => Object.assign(state, { isDone: true, error }),
  );
  return state;
}
