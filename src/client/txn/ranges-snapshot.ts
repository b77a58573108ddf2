/**
 * The snapshot that a backup reads. Versioned regions write more slowly, so it releases each region as soon as it no longer needs
 * any of its keys. It can also outlast its client, so that another process can resume the backup.
 */
import { type KeyRange, rangesOverlap, subtractRange } from '../../base/key-range.ts';
import type { VersionReader } from '../../meta/versioning.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { SCAN_PAGE_MAX } from '../core/defaults.ts';
import type { StoredEntry } from '../kv/records.ts';
import { limitsOf, TxnCalls } from './calls.ts';
import type { Page } from './reads.ts';
import { SafePointHold } from './safe-point-hold.ts';
import { SnapshotSource } from './snapshot.ts';

const RELEASE_TIMEOUT_MS = 5_000;

/** What identifies a snapshot of ranges, also for another client. */
export interface SnapshotTimestamps {
  /** The safe point is held at this timestamp. */
  readonly heldTs: bigint;
  /** The entries are read as of this timestamp. */
  readonly ts: bigint;
}

/** The entries of some ranges as of the timestamp `ts`. */
export interface RangesSnapshot extends SnapshotTimestamps {
  /** Yields the entries of a part of one of the ranges in key order. It may be called again after a failure. */
  pages(range: KeyRange): AsyncGenerator<readonly StoredEntry[], void, undefined>;
  /** Gives up a part that will not be read again. Its regions become plain unless something else needs them. It never rejects. */
  release(range: KeyRange): Promise<void>;
  /** Ends the snapshot for this client, but lets the cluster keep it for ten minutes. */
  leave(): void;
  /** Releases all ranges and ends the snapshot, unless it was left. It never rejects. */
  close(): Promise<void>;
}

/** Opens a new snapshot, or takes over an earlier one. A read fails with `TooOld` if the cluster no longer has that one. */
export async function openRangesSnapshot(
  core: ClientCore,
  ranges: readonly KeyRange[],
  limits: () => CallLimits,
  earlier: SnapshotTimestamps | undefined,
): Promise<RangesSnapshot> {
  const hold = await SafePointHold.ofBackup(core, limits(), earlier?.heldTs);
  const reader: VersionReader = { type: 'backup', id: hold.ts };
  let needed = ranges;
  const switchOff = (range: KeyRange): Promise<void> =>
    new TxnCalls(core)
      .toEachRegion(range, { type: 'versioning', enables: false, reader }, () => limitsOf(core, RELEASE_TIMEOUT_MS), {
        isStillRead: (region) => needed.some((other) => rangesOverlap(other, region)),
      })
      // The garbage collection switches off the regions that do not answer.
      .catch(() => {});
  const close = async (): Promise<void> => {
    if (!hold.isClosed) {
      needed = [];
      await hold.close();
      for (const range of ranges) {
        await switchOff(range);
      }
    }
  };
  let source: SnapshotSource;
  try {
    source =
      earlier === undefined
        ? await SnapshotSource.take(core, hold, ranges, limits, reader)
        : new SnapshotSource(core, hold, earlier.ts, ranges, limits);
  } catch (error) {
    await close();
    throw error;
  }
  return {
    heldTs: hold.ts,
    ts: source.ts,
    async *pages(whole) {
      for (let range: KeyRange | undefined = whole; range !== undefined;) {
        const page: Page = await source.page({ range, limit: SCAN_PAGE_MAX, reverse: false, keysOnly: false });
        if (page.entries.length > 0) {
          yield page.entries;
        }
        range = page.rest;
      }
    },
    release(range) {
      needed = needed.flatMap((other) => subtractRange(other, range));
      return switchOff(range);
    },
    leave: () => hold.leave(),
    close,
  };
}
