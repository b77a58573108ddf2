/**
 * The change summaries of a store. A replica keeps one in memory from the moment that its region is recorded, and continues it
 * after the recording has ended. Regions that were never recorded have none, and pay nothing.
 *
 * A summary is valid only while it has seen every commit. After a restart or a snapshot it starts again with an unknown past.
 */
import type { RegionId } from '../../base/ids.ts';
import { type KeyRange, rangeCovers } from '../../base/key-range.ts';
import type { AdminCommand } from '../../codec/command.ts';
import type { ApplyState } from '../../codec/store-record.ts';
import type { Region } from '../../meta/region.ts';
import { laterTs, tsAt } from '../../meta/timestamp.ts';
import type { ExecResult } from '../messages.ts';
import type { WriteTarget } from '../write/buffer.ts';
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

/** Notes the writes that pass through it. */
class SummarizingTarget implements WriteTarget {
  readonly #target: WriteTarget;
  readonly #summary: ChangeSummary;
  readonly #keysMax: number;

  constructor(target: WriteTarget, summary: ChangeSummary, keysMax: number) {
    this.#target = target;
    this.#summary = summary;
    this.#keysMax = keysMax;
  }

  beginCommit(commitTs: bigint): void {
    this.#summary.throughTs = commitTs;
  }

  read(key: Uint8Array): Uint8Array | undefined {
    return this.#target.read(key);
  }

  put(key: Uint8Array, stored: Uint8Array): void {
    this.#summary.noteKey(key, this.#keysMax);
    this.#target.put(key, stored);
  }

  delete(key: Uint8Array, hasExpired?: boolean): void {
    this.#summary.noteKey(key, this.#keysMax);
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
function unknownPast({ range, maintenance }: Region, maxTs: bigint, nextTs: bigint = maxTs): ChangeSummary {
  const reloadTs = maintenance === undefined ? 0n : tsAt(maintenance.sinceMs + RELOAD_MARGIN_MS);
  return ChangeSummary.startingAt(range, maxTs, laterTs(maxTs === 0n ? nextTs : maxTs, reloadTs));
}

export class Summaries {
  readonly #summaries: Map<RegionId, ChangeSummary> = new Map();

  /** Returns where an entry must write to. @param maxTs the newest commit before the entry */
  observe(region: Region, maxTs: bigint, target: WriteTarget): WriteTarget {
    if (!this.#isWanted(region)) {
      return target;
    }
    const share = Math.floor(STORE_KEYS / (this.#summaries.size + 1));
    const keysMax = Math.max(REGION_KEYS_MIN, Math.min(REGION_KEYS_MAX, share));
    return new SummarizingTarget(target, this.#summaryAt(region, maxTs), keysMax);
  }

  /** Carries the summary through an admin command, which changes no key but may change the region. */
  noteAdmin(
    { region: before, applyState }: RegionState,
    command: AdminCommand,
    { region, result, applyState: { maxTs } }: RegionState & { readonly result: ExecResult | undefined },
  ): void {
    const source = result?.type === 'commit-merge' ? result.source : undefined;
    if (!this.#isWanted(region) && (source === undefined || !this.#isWanted(source))) {
      return;
    }
    if (result?.type === 'set-maintenance' && region.maintenance?.lock?.kind === 'reload') {
      this.#summaries.set(region.id, unknownPast(region, maxTs));
      return;
    }
    const own = this.#summaryAt(before, applyState.maxTs, maxTs);
    if (result?.type === 'split') {
      for (const { id, range } of result.regions.filter((child) => !result.skipped.has(child.id))) {
        this.#summaries.set(id, ChangeSummary.inherited(range, maxTs, [own]));
      }
    } else if (source !== undefined && command.type === 'commit-merge') {
      const other = this.#summaryAt(source, command.sourceMaxTs, maxTs);
      this.#summaries.set(region.id, ChangeSummary.inherited(region.range, maxTs, [own, other]));
    } else {
      own.throughTs = maxTs;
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

  #isWanted({ id, capture }: Region): boolean {
    return capture !== undefined || this.#summaries.has(id);
  }

  #summaryAt(region: Region, maxTs: bigint, nextTs?: bigint): ChangeSummary {
    const known = this.#summaries.get(region.id);
    const summary = known?.throughTs === maxTs ? known : unknownPast(region, maxTs, nextTs);
    if (summary !== known) {
      this.#summaries.set(region.id, summary);
    }
    return summary;
  }
}
