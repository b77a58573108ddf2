/** The recording of a region's changes, part of its descriptor while it is on. */
import type { KeyRange } from '../base/key-range.ts';

export interface Capture {
  /** Commit timestamp at which the open part of the history began; with the region's start key it names that part. */
  readonly openTs: bigint;
  /** Values that are replaced or deleted are retained too. */
  readonly keepsPrevious: boolean;
  /** Changes older than this may be forgotten. */
  readonly retentionMs: number;
  /** Cluster time at which the recording ends unless somebody renews it; 0 for never. */
  readonly untilMs: number;
  /** One record may hold several changes. The leader decides this, so that all replicas write the same records. */
  readonly usesBlocks?: true;
  /** The changes of a versioned region are recorded with their commit timestamps. The leader decides this too. */
  readonly keepsCommitTs?: true;
  /** Only version 0.14.0 sets this. After this cluster time, its commits without timestamps are applied. */
  readonly watchedUntilMs?: number;
  /** The number of records that list the recorded ranges of the open part. Without it, all keys are recorded. */
  readonly rangeRecords?: number;
}

/** Whether only some ranges of the region are recorded. */
export const isPartial = (capture: Omit<Capture, 'openTs'> | undefined): boolean => capture?.rangeRecords !== undefined;

/** Whether a recording from before an upgrade must be renewed. */
export const lacksCommitTs = (capture: Capture | undefined): boolean => capture?.keepsCommitTs !== true;

/** What somebody wants of a region's capture. */
export type CaptureWish = Omit<Capture, 'openTs' | 'rangeRecords'>;

/**
 * A part of the history: the changes of a range between two changes of the layout. Named by where it begins, in keys and in
 * time; it is found at whatever region holds its start key now.
 */
export interface HistoryPart {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  /** Its changes have larger timestamps. */
  readonly openTs: bigint;
  /** The region that wrote it. */
  readonly regionId: number;
}

export const tokenOf = ({ regionId, openTs }: HistoryPart): string => `${regionId}-${openTs}`;

/** A part as the placement service knows it. */
export interface ListedPart extends HistoryPart {
  /** Undefined while it is being written. */
  readonly endTs: bigint | undefined;
  /** Tokens. */
  readonly parents: readonly string[];
}

/** Returns the cluster time until which a reader needs the commit timestamps of all transactions, or 0 if none ever did. */
export const watchedUntilOf = (wish: CaptureWish | undefined): number =>
  wish === undefined ? 0 : (wish.watchedUntilMs ?? (wish.untilMs || Number.MAX_SAFE_INTEGER));

/** The capture that serves both wishes. */
export const unionOf = (a: CaptureWish, b: CaptureWish): CaptureWish => ({
  keepsPrevious: a.keepsPrevious || b.keepsPrevious,
  retentionMs: Math.max(a.retentionMs, b.retentionMs),
  untilMs: a.untilMs === 0 || b.untilMs === 0 ? 0 : Math.max(a.untilMs, b.untilMs),
  ...((a.usesBlocks ?? b.usesBlocks) && { usesBlocks: true }),
  ...((a.keepsCommitTs ?? b.keepsCommitTs) && { keepsCommitTs: true }),
  ...((a.watchedUntilMs ?? b.watchedUntilMs) !== undefined && {
    watchedUntilMs: Math.max(watchedUntilOf(a), watchedUntilOf(b)),
  }),
});

/** What a stream asks of the regions in its range. */
export interface StreamOrder {
  readonly range: KeyRange;
  readonly keepsPrevious: boolean;
  /** Changes stay so long: its retention, or longer for a consumer that is behind. */
  readonly keepsMs: number;
}

/** What the placement service tells every store about history. */
export interface HistoryOrders {
  readonly streams: readonly StreamOrder[];
  /** By store whose history takes too much room: changes before this cluster time have to go. */
  readonly crowded: ReadonlyMap<number, number>;
}

/** A recording that is begun for a stream holds by itself so long; by then every store has heard of the stream. */
export const STREAM_GRACE_MS = 30_000;

/** The default size of a page of changes, and the largest size that a reader may ask for. */
export const CHANGE_PAGE_BYTES: number = 512 * 1024;
export const CHANGE_PAGE_BYTES_MAX: number = 16 * CHANGE_PAGE_BYTES;

/** A message with a read of changes carries at most so many further reads. */
export const MORE_READS_MAX = 64;
