/**
 * Where a watch continues when the history that it wanted to read is gone. The watch moves to the oldest history that is
 * retained, provided that the stores prove that none of its keys changed in between. Otherwise it has a gap.
 */
import { intersectRanges, type KeyRange, rangesOverlap, subtractRange } from '../base/key-range.ts';
import { earlierTs, laterTs } from '../meta/timestamp.ts';
import { Catalogue } from './catalogue.ts';
import { behind } from './change.ts';
import { type KnownPart, nameOf } from './history.ts';
import { LANES, visitAll } from './lanes.ts';
import { type Beginning, type Child, captureAll, continues, type LayoutContext, usableParts } from './layout.ts';
import { type Progress, type Reached, throughTs } from './position.ts';

/** The watch has delivered all changes of these keys up to `ts`. */
interface Delivered extends KeyRange {
  readonly ts: bigint;
}

/** The watch cannot read the changes of these keys after `ts` and up to `untilTs`. */
interface Unreadable extends Delivered {
  readonly untilTs: bigint;
}

export type Standing = Pick<Progress, 'reached' | 'expected' | 'othersAfterTs'>;

export const outside = (range: KeyRange, taken: readonly KeyRange[]): readonly KeyRange[] =>
  taken.reduce<readonly KeyRange[]>((rest, one) => rest.flatMap((left) => subtractRange(left, one)), [range]);

/** The results cover the range. Where they overlap, the earliest one counts. */
function deliveredOf({ reached, expected, othersAfterTs = 0n }: Standing, range: KeyRange): readonly Delivered[] {
  const listed = [
    ...reached.map((part) => ({ start: part.start, end: part.end, ts: throughTs(part) })),
    ...expected.map(({ start, end, openTs }) => ({ start, end, ts: openTs })),
  ];
  return [...listed, ...outside(range, listed).map((keys) => ({ ...keys, ts: othersAfterTs }))].flatMap((one) => {
    const keys = intersectRanges(one, range);
    return keys === undefined ? [] : { ...keys, ts: one.ts };
  });
}

export async function findContinuation(context: LayoutContext, standing: Standing): Promise<Beginning | 'gap'> {
  const { access, range, signal } = context;
  const delivered = deliveredOf(standing, range);
  const overlaps = new Map<string, readonly Delivered[]>();
  const deliveredIn = (part: KnownPart): readonly Delivered[] =>
    overlaps.getOrInsertComputed(nameOf(part), () => delivered.filter((one) => rangesOverlap(one, part)));
  const deliveredTs = (part: KnownPart): bigint =>
    deliveredIn(part)
      .map(({ ts }) => ts)
      .reduce(earlierTs);

  const written = await captureAll(context);
  const lineage = await new Catalogue(access, range, signal).lineage(written, (one) => one.openTs <= deliveredTs(one));
  const isUnread = (part: KnownPart | undefined): boolean =>
    part !== undefined && (part.endTs === undefined || part.endTs > deliveredTs(part));
  const unread = new Map([...lineage].filter(([, part]) => isUnread(part)));
  for (const part of written) {
    // Its recording may have ended since it was found. The first read then leads here again.
    const unlisted = { ...part, parents: [], endTs: undefined, forgottenTs: part.after.ts, bytes: 0 };
    unread.set(nameOf(part), lineage.get(nameOf(part)) ?? unlisted);
  }

  const usable = usableParts(unread, range);
  const positions = new Map(standing.reached.map((part) => [nameOf(part), part.after]));
  const newest = new Map(written.map((part) => [nameOf(part), part.after.ts]));
  const unreadable: Unreadable[] = [];
  const reached: Reached[] = [];
  const waiting: Child[] = [];
  for (const [name, part] of usable) {
    const retainedTs = part.forgottenTs ?? part.openTs;
    const own = positions.get(name);
    const parents = part.parents.filter((parent) => usable.has(nameOf(parent)));
    if (own !== undefined && own.ts >= retainedTs && parents.length === 0) {
      reached.push({ ...part, after: own });
      continue;
    }
    for (const keys of outside(part, parents)) {
      for (const one of deliveredIn(part).filter((other) => other.ts < retainedTs && rangesOverlap(other, keys))) {
        unreadable.push({ ...(intersectRanges(one, keys) as KeyRange), ts: one.ts, untilTs: retainedTs });
      }
    }
    if (parents.length === 0) {
      const ts = deliveredTs(part);
      reached.push({ ...part, after: behind(laterTs(retainedTs, earlierTs(ts, newest.get(name) ?? ts))) });
    } else if (parents.length < part.parents.length || !continues(part, range)) {
      waiting.push({ ...part, parents });
    }
  }
  const recordedTs = written.map(({ openTs }) => openTs).reduce(laterTs);
  return (await areUnchanged(context, unreadable)) ? { reached, waiting, recordedTs } : 'gap';
}

export async function areUnchanged({ access, signal }: LayoutContext, all: readonly Unreadable[]): Promise<boolean> {
  let isUnchanged = true;
  const check = ({ start, end, ts, untilTs }: Unreadable): Promise<void> =>
    visitAll({ access, range: { start, end }, signal }, async (key) => {
      const answer = await access.checkUnchanged({ start: key, end }, ts, untilTs, signal);
      isUnchanged &&= answer.isUnchanged;
      return answer.end;
    });
  for (let at = 0; at < all.length && isUnchanged; at += LANES) {
    await Promise.all(all.slice(at, at + LANES).map(check));
  }
  return isUnchanged;
}
