/**
 * Says which manifests are kept, and finds them. Older manifests are thinned out: the higher the power of two that divides a number,
 * the longer it stays. A slow copy of the archive thus gets a manifest from before it began, and a reader can find the newest
 * manifest without a complete listing.
 */
import { listAll, type ObjectStore } from '../../objectstore/object-store.ts';
import { ARCHIVE_MANIFESTS } from '../format/names.ts';
import type { Manifest } from './manifest.ts';

export const RECENT_MANIFESTS = 8;
const NUMBER_DIGITS = 12;
/** Even a partial listing covers this many numbers. */
const LISTED_MIN = 512;
const STRIDES: readonly number[] = Array.from({ length: 22 }, (_, power) => LISTED_MIN * 2 ** power);

export const manifestName = (number: number): string => ARCHIVE_MANIFESTS + String(number).padStart(NUMBER_DIGITS, '0');

export function isManifestKept(number: number, newest: Manifest): boolean {
  const powerOfTwo = Number(BigInt(number) & -BigInt(number));
  return (
    newest.number - number < Math.max(RECENT_MANIFESTS, 4 * powerOfTwo) ||
    newest.bases.some(({ firstManifest }) => firstManifest === number)
  );
}

/** A copy that lists all names first gets only the manifests that outlive it, however many are written meanwhile. */
const COPY_PERIODS = [
  { periodMs: 10_000, keptMs: 300_000 },
  { periodMs: 300_000, keptMs: 6 * 3_600_000 },
] as const;

/** Whether a manifest stays as the first of a period. The time of a manifest is that of its newest restore point. */
export const isKeptForCopies = (timeMs: number, previousMs: number, newestMs: number): boolean =>
  COPY_PERIODS.some(
    ({ periodMs, keptMs }) =>
      newestMs - timeMs < keptMs + periodMs && Math.floor(timeMs / periodMs) > Math.floor(previousMs / periodMs),
  );

/** Returns the numbers of one listing in ascending order. */
export async function manifestsFrom(store: ObjectStore, first: number): Promise<number[]> {
  const after = first > 1 ? manifestName(first - 1) : undefined;
  const names = (await listAll(store, ARCHIVE_MANIFESTS, after)).map(({ name }) => name);
  return names
    .map((name) => Number(name.substring(ARCHIVE_MANIFESTS.length)))
    .filter((number, i) => number >= first && manifestName(number) === names[i]);
}

/** Returns the numbers in ascending order. If the store lists only partly, old ones may be absent. */
export async function listManifests(store: ObjectStore): Promise<number[]> {
  let numbers = await manifestsFrom(store, 1);
  if (store.mayListPartly !== true) {
    return numbers;
  }
  const highest = (): number => numbers.at(-1) ?? 0;
  const addFrom = async (starts: readonly number[]): Promise<void> => {
    const found = await Promise.all(
      [...new Set(starts)].map((start) => manifestsFrom(store, start - RECENT_MANIFESTS)),
    );
    numbers = [...new Set([...numbers, ...found.flat()])].sort((a, b) => a - b);
  };
  // If the newest manifest is far ahead, then the next multiple of one of the strides is kept.
  for (let block = -1; Math.floor(highest() / LISTED_MIN) > block;) {
    block = Math.floor(highest() / LISTED_MIN);
    await addFrom(STRIDES.map((stride) => (Math.floor(highest() / stride) + 1) * stride));
  }
  await addFrom([highest()]);
  return numbers;
}
