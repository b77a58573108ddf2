/** The versioning state of a region, written a second time without the product's functions. Segments are never joined here. */
import type { VersioningChange } from '../../../../src/codec/command.ts';
import type { SafePoints } from '../../../../src/meta/versioning.ts';

export interface ModelVersioning extends SafePoints {
  /** In key order. They may reach beyond the region. A `sinceTs` of 0 means that old values are not kept. */
  readonly segments: readonly { readonly start: string; readonly sinceTs: bigint }[];
}

export const later = (a: bigint, b: bigint): bigint => (a > b ? a : b);

const UNKEPT: ModelVersioning = { segments: [{ start: '', sinceTs: 0n }], safePoint: 0n, outcomeSafePoint: 0n };

export const sinceOf = (versioning: ModelVersioning | undefined, key: string): bigint =>
  versioning?.segments.findLast(({ start }) => start <= key)?.sinceTs ?? 0n;

/** Returns the lowest timestamp at which the key may be read, or undefined if it may not be read at any. */
export function horizonOf(versioning: ModelVersioning | undefined, key: string): bigint | undefined {
  const sinceTs = sinceOf(versioning, key);
  return versioning === undefined || sinceTs === 0n ? undefined : later(sinceTs, versioning.safePoint);
}

export const advanced = (versioning: ModelVersioning, points: SafePoints): ModelVersioning => ({
  segments: versioning.segments,
  safePoint: later(versioning.safePoint, points.safePoint),
  outcomeSafePoint: later(versioning.outcomeSafePoint, points.outcomeSafePoint),
});

export function switched(before: ModelVersioning | undefined, change: VersioningChange): ModelVersioning | undefined {
  const versioning = before ?? UNKEPT;
  if (change.type === 'start') {
    const segments = versioning.segments.map(({ start, sinceTs }) => ({ start, sinceTs: sinceTs || change.sinceTs }));
    return advanced({ ...versioning, segments }, change.safePoints);
  }
  return change.type === 'stop' ? undefined : { ...versioning, segments: UNKEPT.segments };
}

export function merged(
  left: ModelVersioning | undefined,
  right: ModelVersioning | undefined,
  boundary: string,
): ModelVersioning | undefined {
  if (left === undefined && right === undefined) {
    return undefined;
  }
  const segments = [
    ...(left ?? UNKEPT).segments.filter(({ start }) => start < boundary),
    { start: boundary, sinceTs: sinceOf(right, boundary) },
    ...(right ?? UNKEPT).segments.filter(({ start }) => start > boundary),
  ];
  return advanced({ ...(left ?? UNKEPT), segments }, right ?? UNKEPT);
}
