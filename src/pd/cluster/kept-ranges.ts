/**
 * Key ranges whose region boundaries no merge removes. Unlike pauses, they may overlap, and each has a name. An import can
 * therefore renew and release its own range without a change to any other.
 */
import { compareBytes, equalBytes } from '../../base/bytes.ts';
import { keyLabel } from '../../base/readable-key.ts';
import { isoTime } from '../../base/iso-time.ts';
import { type KeyRange, rangeContains } from '../../base/key-range.ts';
import type { Region } from '../../meta/region.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';

/** Each check of a merge reads all kept ranges, so there are few. */
export const KEPT_RANGES_MAX = 256;

export interface KeptRange {
  readonly name: string;
  readonly range: KeyRange;
  readonly reason: string;
  readonly actor: string;
  /** The end, by the wall clock of PD's leader. */
  readonly untilWallMs: number;
}

/** Replaces the range of the same name, and drops those that have ended. The range that ends last comes first. */
export const withKeptRange = (all: readonly KeptRange[], kept: KeptRange, wallMs: number): KeptRange[] =>
  [...all.filter(({ name }) => name !== kept.name), kept]
    .filter(({ untilWallMs }) => untilWallMs > wallMs)
    .sort((a, b) => b.untilWallMs - a.untilWallMs);

/** Returns why the boundary between two neighbors must stay. The boundaries at both ends of a range are kept too. */
export function keptRefusal(all: readonly KeptRange[], a: Region, b: Region, wallMs: number): Refusal | undefined {
  const key = (compareBytes(a.range.start, b.range.start) < 0 ? b : a).range.start;
  const kept = all.find(
    ({ range, untilWallMs }) => untilWallMs > wallMs && (rangeContains(range, key) || equalBytes(range.end, key)),
  );
  if (kept === undefined) {
    return undefined;
  }
  const { name, actor, reason, untilWallMs } = kept;
  return refuse(
    'BoundaryKept',
    `${actor} keeps the boundary at ${keyLabel(key)} until ${isoTime(untilWallMs)}${reason === '' ? '' : `: ${reason}`}`,
    `wait, or release the range: braid ctl region release ${name}`,
    { name, until_unix_ms: untilWallMs },
  );
}
