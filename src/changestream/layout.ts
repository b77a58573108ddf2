/** Finds the parts of the history that a reader begins with: together they cover its range, and none follows from another. */
import { equalBytes } from '../base/bytes.ts';
import { compareEnds, intersectRanges, isCovered, type KeyRange, rangesOverlap } from '../base/key-range.ts';
import { earlierTs, laterTs } from '../meta/timestamp.ts';
import { Catalogue } from './catalogue.ts';
import { behind } from './change.ts';
import { type CaptureTerms, type Closing, type HistoryPart, type KnownPart, nameOf } from './history.ts';
import { LANES, lanesOf, visitAll, type Walk } from './lanes.ts';
import type { Reached } from './position.ts';
import type { StartPoint } from './source.ts';

/** The layout may change while the regions are asked one after the other. */
const SETBACKS_MAX = 1_000;

/** A part whose turn comes when its parents have been read. */
export interface Child extends HistoryPart {
  readonly parents: readonly HistoryPart[];
}

export interface Beginning {
  /** To be read at once. */
  readonly reached: readonly Reached[];
  /** Those of whose parents only some are read, although the end of each names all. */
  readonly waiting: readonly Child[];
  /** By then every region of the range was recorded. */
  readonly recordedTs: bigint;
}

export interface LayoutContext extends Walk {
  readonly terms: CaptureTerms;
}

/** Sees to it that every region of the range records its changes. */
export const recordAll = ({ terms, ...walk }: LayoutContext): Promise<void> =>
  visitAll(walk, async (key) => (await walk.access.capture(key, terms, walk.signal)).part.end);

/** Keeps the regions of the range recording. */
export const renewAll = ({ terms, ...walk }: LayoutContext): Promise<void> =>
  visitAll(walk, async (key) => (await walk.access.renew(key, terms, walk.signal)).end);

/** As {@link recordAll}; answers where the history of the regions stands now. */
export async function captureAll(context: LayoutContext): Promise<readonly Reached[]> {
  const { range } = context;
  const parts = await captureOn(context, [], LANES);
  const { end: start } = parts.at(-1) as Reached;
  if (compareEnds(start, range.end) >= 0) {
    return parts;
  }
  const lanes = await lanesOf({ ...context, range: { start, end: range.end } });
  const found = await Promise.all(lanes.map((lane) => captureOn({ ...context, range: lane }, [])));
  for (const [i, { end }] of lanes.entries()) {
    const lane = found[i] as Reached[];
    const seam = [parts.at(-1), lane[0]] as [Reached, Reached];
    // Either may have been asked first: only if both are still written did they stand side by side.
    const fits =
      equalBytes(seam[0].end, seam[1].start) &&
      (await Promise.all(seam.map((part) => isWritten(context, part)))).every(Boolean);
    if (fits) {
      parts.push(...lane);
    } else {
      await captureOn({ ...context, range: { start: range.start, end } }, parts);
    }
  }
  return parts;
}

const isWritten = async ({ access, terms, signal }: LayoutContext, part: HistoryPart): Promise<boolean> =>
  nameOf((await access.capture(part.start, terms, signal)).part) === nameOf(part);

/** Adds to `parts` region by region, up to the end of the range or until they are `most`. */
async function captureOn(context: LayoutContext, parts: Reached[], most: number = Infinity): Promise<Reached[]> {
  const { access, range, terms, signal } = context;
  // Neighbours may have merged between two questions, and even split again at the same key.
  const isBeside = async (last: Reached, next: HistoryPart): Promise<boolean> =>
    equalBytes(next.start, last.end) && (next.openTs <= last.after.ts || (await isWritten(context, last)));
  for (let setbacks = 0; setbacks < SETBACKS_MAX;) {
    const last = parts.at(-1);
    if (last !== undefined && (parts.length >= most || compareEnds(last.end, range.end) >= 0)) {
      return parts;
    }
    const { part, ts } = await access.capture(last?.end ?? range.start, terms, signal);
    if (last === undefined || (await isBeside(last, part))) {
      parts.push({ ...part, after: behind(ts) });
    } else {
      parts.pop();
      setbacks++;
    }
  }
  throw access.error('unsettled');
}

/** What somebody knows who has been reading before. */
export interface Known {
  /** Parts that were read beyond the moment. */
  readonly reached: readonly Reached[];
  /** A recording that began up to then has nothing of interest before it. */
  readonly recordedTs: bigint;
}

/** @returns `gap` if changes behind the start were forgotten, or not recorded everywhere */
export async function findBeginning(
  context: LayoutContext,
  from: StartPoint,
  known: Known = { reached: [], recordedTs: 0n },
): Promise<Beginning | 'gap'> {
  const { access, range, signal } = context;
  const written = await captureAll(context);
  const recordedTs = written.map(({ openTs }) => openTs).reduce(laterTs);
  const catalogue = new Catalogue(access, range, signal);
  switch (from.type) {
    case 'now':
      return { reached: written, waiting: [], recordedTs };
    case 'earliest':
      return { ...oldestOf(await catalogue.lineage(written), written, range), recordedTs };
    case 'time': {
      const lineage = await catalogue.lineage(written, ({ openTs }) => openTs <= from.ts);
      const reached = partsAt([...lineage.values()], from.ts, { range, written, known });
      return reached === 'gap' ? reached : { reached, waiting: [], recordedTs };
    }
  }
}

/** Whether all its keys in the range were recorded just before it. */
export function continues(part: Child, range: KeyRange): boolean {
  const shared = intersectRanges(part, range);
  return shared === undefined || isCovered(shared, part.parents);
}

function partsAt(
  lineage: readonly (KnownPart | undefined)[],
  ts: bigint,
  { range, written, known }: { readonly range: KeyRange; readonly written: readonly Reached[]; readonly known: Known },
): readonly Reached[] | 'gap' {
  // Where the time is a little behind, or `ts` has not come yet, whatever is written from now on is seen as well.
  const starts = new Map([
    ...written.map((part) => [nameOf(part), behind(earlierTs(part.after.ts, ts))] as const),
    ...known.reached.map((part) => [nameOf(part), part.after] as const),
  ]);
  const reached: Reached[] = [];
  for (const part of lineage) {
    if (part === undefined) {
      return 'gap';
    }
    const after = starts.get(nameOf(part)) ?? behind(ts);
    // Regions that were not recorded before they merged are no parents.
    const isRecorded = part.openTs <= laterTs(ts, known.recordedTs) || continues(part, range);
    if (!isRecorded || (part.forgottenTs ?? 0n) > after.ts) {
      return 'gap';
    }
    if (part.openTs <= ts || part.parents.length === 0) {
      reached.push({ ...part, after });
    }
  }
  return reached;
}

/** Regions forget at their own pace: what lies before a part that is gone or cut would lead into a gap, and is left out. */
export function usableParts(
  lineage: ReadonlyMap<string, KnownPart | undefined>,
  range: KeyRange,
): ReadonlyMap<string, KnownPart> {
  const retained = [...lineage.values()].flatMap((part) => part ?? []);
  const isGone = (part: HistoryPart): boolean => lineage.get(nameOf(part)) === undefined;
  const holes: HistoryPart[] = retained.flatMap(({ parents }) => parents.filter(isGone));
  // Some keys of a part may have gone unrecorded for a while, and no later part names the child that they were in.
  const begun = retained.filter((part) => !continues(part, range));
  const isBrokenOff = (part: KnownPart): boolean =>
    part.endTs !== undefined &&
    begun.some((later) => later.openTs > part.openTs && !continues(later, intersectRanges(part, range) ?? part));
  const usable = new Map<string, KnownPart>();
  for (const part of retained.toSorted((a, b) => Number(b.openTs - a.openTs))) {
    const isBeforeHole =
      isBrokenOff(part) || holes.some((hole) => hole.openTs > part.openTs && rangesOverlap(hole, part));
    if (!isBeforeHole) {
      usable.set(nameOf(part), part);
    }
    if (isBeforeHole || part.forgottenTs !== undefined) {
      holes.push(part);
    }
  }
  return usable;
}

function oldestOf(
  lineage: ReadonlyMap<string, KnownPart | undefined>,
  written: readonly Reached[],
  range: KeyRange,
): Omit<Beginning, 'recordedTs'> {
  const usable = usableParts(lineage, range);
  // A recording that has ended meanwhile is told by the first read.
  const reached = written.filter((part) => lineage.get(nameOf(part)) === undefined);
  const waiting: Child[] = [];
  for (const part of usable.values()) {
    const parents = part.parents.filter((parent) => usable.has(nameOf(parent)));
    if (parents.length === 0) {
      reached.push({ ...part, after: behind(part.forgottenTs ?? part.openTs) });
    } else if (parents.length < part.parents.length) {
      waiting.push({ ...part, parents });
    }
  }
  return { reached, waiting };
}

/** What follows the end of a part, as far as it lies in the range. */
export function childrenIn(range: KeyRange, closing: Closing): readonly Child[] {
  const parents = closing.parents.filter((parent) => rangesOverlap(parent, range));
  return closing.children.filter((child) => rangesOverlap(child, range)).map((child) => ({ ...child, parents }));
}
