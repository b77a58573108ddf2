/** Which of a region's history nobody has a right to any more: not its watchers, no stream, or there is no room for it. */
import { type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import type { AdminCommand } from '../../codec/command.ts';
import type { Engine } from '../../env/engine.ts';
import type { Capture, HistoryOrders, StreamOrder } from '../../meta/capture.ts';
import { tsAt } from '../../meta/timestamp.ts';
import type { Region } from '../../meta/region.ts';
import { type KeptPart, keptBytes, lastKeptTs, listParts } from '../../storage/history.ts';

/** Parts that one entry drops, and that it shortens; the next look finds the rest. */
const PARTS_MAX = 256;

export interface ToldOrders extends HistoryOrders {
  /** Ages count up to this cluster time only: a store that hears nothing may have missed a stream or a pin. */
  readonly atMs: number;
  /** The store has received orders without a long interruption since this cluster time. The default is always. */
  readonly sinceMs?: number;
}

export interface Outdated {
  readonly command: Extract<AdminCommand, { type: 'drop-history' }>;
  /** There is nothing but an open part without changes. */
  readonly isBare: boolean;
}

export const streamsOver = ({ streams }: HistoryOrders, range: KeyRange): readonly StreamOrder[] =>
  streams.filter((stream) => rangesOverlap(stream.range, range));

/** Changes before this time have to go because a store of the region has no room; 0 if all have. */
export const crowdedCutMs = ({ crowded }: HistoryOrders, { peers }: Region): number =>
  Math.max(0, ...peers.map(({ storeId }) => crowded.get(storeId) ?? 0));

export const keepsMsOf = (orders: HistoryOrders, range: KeyRange, capture: Capture): number =>
  Math.max(capture.retentionMs, ...streamsOver(orders, range).map(({ keepsMs }) => keepsMs));

/** Watchers could not read or renew while the cluster was down or suspended, so they get one more retention period afterwards. */
const isInGrace = ({ atMs, sinceMs = -Infinity }: ToldOrders, { retentionMs }: Capture): boolean =>
  atMs - sinceMs < retentionMs;

export const isUnwanted = (orders: ToldOrders, range: KeyRange, capture: Capture): boolean =>
  capture.untilMs !== 0 &&
  orders.atMs >= capture.untilMs &&
  !isInGrace(orders, capture) &&
  streamsOver(orders, range).length === 0;

export async function findOutdated(
  engine: Engine,
  region: Region,
  capture: Capture,
  orders: ToldOrders,
): Promise<Outdated> {
  const parts = await listParts(engine, region.range);
  // By the range of the part: one from before a split may hold changes of a stream that its region lies outside of.
  const cutTsOf = (part: KeptPart): bigint =>
    tsAt(
      Math.max(
        isInGrace(orders, capture) ? 0 : orders.atMs - keepsMsOf(orders, part, capture),
        crowdedCutMs(orders, region),
      ),
    );
  const old = parts.filter((part) => part.endTs !== undefined && part.endTs <= cutTsOf(part)).slice(0, PARTS_MAX);
  const left = parts.filter((part) => !old.includes(part));
  // A region that is not recorded has no history at all.
  const ends = isUnwanted(orders, region.range, capture) && left.every(({ endTs }) => endTs === undefined);
  const shortened: Outdated['command']['shortened'][number][] = [];
  for (const part of ends ? [] : left) {
    // Up to the newest change that goes: whoever has read that one misses nothing.
    const upToTs = shortened.length < PARTS_MAX ? await lastKeptTs(engine, part, cutTsOf(part)) : undefined;
    if (upToTs !== undefined) {
      shortened.push({ start: part.start, openTs: part.openTs, upToTs });
    }
  }
  const [only, ...others] = parts;
  return {
    command: {
      type: 'drop-history',
      ends,
      dropped: (ends ? parts : old).map(({ start, openTs }) => ({ start, openTs })),
      shortened,
    },
    isBare: only !== undefined && others.length === 0 && (await keptBytes(engine, only)) === 0,
  };
}
