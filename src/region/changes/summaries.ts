/**
 * The change summaries of a store. A replica keeps one from the moment that its region is recorded, and continues it
 * after the recording has ended. Regions that were never recorded have none, and pay nothing.
 *
 * A summary is valid only while it has seen every commit.
 * It is stored with admin commands, including log compaction, and before a snapshot is taken. After a restart, the Raft
 * log therefore still holds the writes that the stored summary lacks (`summary-replay.ts`).
 */
import type { RegionId } from '../../base/ids.ts';
import { type KeyRange, rangeCovers } from '../../base/key-range.ts';
import type { AdminCommand } from '../../codec/command.ts';
import { type ApplyState, INIT_LOG_INDEX } from '../../codec/store-record.ts';
import type { Engine, WriteBatch } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import { NO_REVISION, type Revision, revisionBits } from '../../meta/revision.ts';
import { laterTs, tsAt } from '../../meta/timestamp.ts';
import { summaryRecords } from '../../storage/history.ts';
import type { ExecResult } from '../messages.ts';
import type { WriteTarget } from '../../storage/values.ts';
import { ChangeSummary } from './summary.ts';

/** The keys and runs of keys in all summaries of a store, and the bounds for each summary. */
const STORE_KEYS = 32_768;
const REGION_KEYS_MIN = 16;
const REGION_KEYS_MAX = 1_024;
/** The time of a maintenance change comes from another clock than the commits before it. */
const RELOAD_MARGIN_MS = 1_000;

interface RegionState {
  readonly region: Region;
  readonly applyState: ApplyState;
}

/** The entries of the Raft log that a stored summary lacks. */
export interface LogSpan {
  /** The last entry and the newest commit that the summary covers. */
  readonly index: number;
  readonly throughTs: bigint;
  readonly lastIndex: number;
}

type ReplayLog = (engine: Engine, region: Region, span: LogSpan, target: WriteTarget) => void;

/** Replayed writes have reached the engine already. */
const NOWHERE: WriteTarget = { read: () => undefined, put: () => {}, delete: () => {}, deleteRange: () => {} };

/** Notes the writes that pass through it. */
class SummarizingTarget implements WriteTarget {
  readonly #target: WriteTarget;
  readonly #summary: ChangeSummary;
  readonly #keysMax: number;
  #notesKeys = true;

  constructor(target: WriteTarget, summary: ChangeSummary, keysMax: number) {
    this.#target = target;
    this.#summary = summary;
    this.#keysMax = keysMax;
  }

  beginCommit(revision: Revision): void {
    this.#summary.beginCommit(revisionBits(revision));
    this.#notesKeys = !this.#summary.isAllBusy;
  }

  read(key: Uint8Array): Uint8Array | undefined {
    return this.#target.read(key);
  }

  put(key: Uint8Array, stored: Uint8Array): void {
    if (this.#notesKeys) {
      this.#summary.noteKey(key, this.#keysMax);
    }
    this.#target.put(key, stored);
  }

  delete(key: Uint8Array, hasExpired?: boolean): void {
    if (this.#notesKeys) {
      this.#summary.noteKey(key, this.#keysMax);
    }
    this.#target.delete(key, hasExpired);
  }

  deleteRange(range: KeyRange): void {
    this.#summary.noteRange(range);
    this.#target.deleteRange(range);
  }
}

/**
 * Without a summary, any commit may have changed any key. So may a reload, which replaces data without a commit. A region
 * without commits may belong to a cluster that has replaced the reader's, so nothing is known before its next commit.
 */
function unknownPast(
  { range, maintenance }: Region,
  maxRevision: Revision,
  next: Revision = maxRevision,
): ChangeSummary {
  const reloadTs = maintenance === undefined ? 0n : tsAt(maintenance.sinceMs + RELOAD_MARGIN_MS);
  return ChangeSummary.startingAt(
    range,
    revisionBits(maxRevision),
    laterTs(revisionBits(maxRevision === NO_REVISION ? next : maxRevision), reloadTs),
  );
}

export class Summaries {
  readonly #summaries: Map<RegionId, ChangeSummary> = new Map();
  /** The commit up to which each summary was last stored. */
  readonly #storedTs: WeakMap<ChangeSummary, bigint> = new WeakMap();

  /** Loads the stored summary of a replica that starts, if there is one. */
  restore(engine: Engine, { region, applyState }: RegionState, replayLog: ReplayLog): void {
    const record = summaryRecords.read(engine, region.range.start);
    if (record === undefined) {
      return;
    }
    const { maxRevision, appliedIndex } = applyState;
    const summary = ChangeSummary.restored(region.range, record);
    const isOwn = record.regionId === region.id && record.version === region.epoch.version;
    if (isOwn && record.throughTs !== revisionBits(maxRevision) && record.index >= applyState.truncatedIndex) {
      const target = new SummarizingTarget(NOWHERE, summary, this.#keysMax);
      replayLog(engine, region, { ...record, lastIndex: appliedIndex }, target);
    }
    this.#summaries.set(
      region.id,
      isOwn && summary.throughTs === revisionBits(maxRevision) ? summary : unknownPast(region, maxRevision),
    );
  }

  /** Adds the summary to the batch if it has changed since it was stored. Call this before a snapshot is taken. */
  storeIfChanged(batch: WriteBatch, { region, applyState }: RegionState): void {
    const summary = this.#summaries.get(region.id);
    if (
      summary?.throughTs === revisionBits(applyState.maxRevision) &&
      this.#storedTs.get(summary) !== summary.throughTs
    ) {
      this.#store(batch, region, applyState.appliedIndex, summary);
    }
  }

  /** Returns where an entry must write to. @param maxRevision the newest commit before the entry */
  observe(region: Region, maxRevision: Revision, target: WriteTarget): WriteTarget {
    return this.#isWanted(region)
      ? new SummarizingTarget(target, this.#summaryAt(region, maxRevision), this.#keysMax)
      : target;
  }

  /** Carries the summary through an admin command, which changes no key but may change the region, and stores it. */
  noteAdmin(
    input: RegionState & { readonly batch: WriteBatch; readonly entry: { readonly index: number } },
    command: AdminCommand,
    { region, result, applyState: { maxRevision } }: RegionState & { readonly result: ExecResult | undefined },
  ): void {
    const { region: before, applyState, batch, entry } = input;
    const source = result?.type === 'commit-merge' ? result.source : undefined;
    if (!this.#isWanted(region) && (source === undefined || !this.#isWanted(source))) {
      return;
    }
    const keep = (owner: Region, summary: ChangeSummary): void => {
      this.#summaries.set(owner.id, summary);
      // A region that is split off begins with a log of its own.
      this.#store(batch, owner, owner.id === region.id ? entry.index : INIT_LOG_INDEX, summary);
    };
    if (result?.type === 'set-maintenance' && region.maintenance?.lock?.kind === 'reload') {
      keep(region, unknownPast(region, maxRevision));
      return;
    }
    const own = this.#summaryAt(before, applyState.maxRevision, maxRevision);
    if (result?.type === 'split') {
      for (const child of result.regions.filter(({ id }) => !result.skipped.has(id))) {
        keep(child, ChangeSummary.inherited(child.range, revisionBits(maxRevision), [own]));
      }
    } else if (source !== undefined && command.type === 'commit-merge') {
      const other = this.#summaryAt(source, command.sourceMaxRevision, maxRevision);
      [before, source].forEach(({ range }) => summaryRecords.delete(batch, range.start));
      keep(region, ChangeSummary.inherited(region.range, revisionBits(maxRevision), [own, other]));
    } else {
      own.throughTs = revisionBits(maxRevision);
      // Each newly watched range is such a command, and storing the summary would be most of its cost.
      if (command.type !== 'set-capture' || !this.#storedTs.has(own)) {
        keep(region, own);
      }
    }
  }

  /**
   * Returns the latest timestamp up to which the range certainly had no change after `afterTs`. It is undefined if the region has
   * no summary that covers the range up to `newestTs`.
   */
  unchangedThrough(region: RegionId, newestTs: bigint, range: KeyRange, afterTs: bigint): bigint | undefined {
    const summary = this.#summaries.get(region);
    return summary !== undefined && summary.throughTs >= newestTs && rangeCovers(summary.range, range)
      ? summary.unchangedThrough(range, afterTs)
      : undefined;
  }

  forget(region: RegionId): void {
    this.#summaries.delete(region);
  }

  get #keysMax(): number {
    const share = Math.floor(STORE_KEYS / (this.#summaries.size + 1));
    return Math.max(REGION_KEYS_MIN, Math.min(REGION_KEYS_MAX, share));
  }

  #store(batch: WriteBatch, { id, range, epoch }: Region, index: number, summary: ChangeSummary): void {
    summaryRecords.put(batch, range.start, { ...summary.content, regionId: id, version: epoch.version, index });
    this.#storedTs.set(summary, summary.throughTs);
  }

  #isWanted({ id, capture }: Region): boolean {
    return capture !== undefined || this.#summaries.has(id);
  }

  #summaryAt(region: Region, maxRevision: Revision, next?: Revision): ChangeSummary {
    const known = this.#summaries.get(region.id);
    const summary = known?.throughTs === revisionBits(maxRevision) ? known : unknownPast(region, maxRevision, next);
    if (summary !== known) {
      this.#summaries.set(region.id, summary);
    }
    return summary;
  }
}
