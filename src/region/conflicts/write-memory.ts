/**
 * What the leader of a plain region remembers of its recent writes; the file to read first. It lets the leader decide whether the
 * reads of a transaction still hold, so that the replicas need not read those keys again, and so that ranges can be checked at all.
 *
 * ```text
 * a transaction's read ─► starts the memory (memories.ts) ─► returns its id and the region's revision
 * every write ─► proposed ─► applied with its revision, or without effect
 * a commit ─► decide.ts, in the order of the log: nothing it has read was written since? ─ yes ─► only its writes enter the log
 *                                                                                        └ no, or unknown ─► keys: checked at apply
 *                                                                                                            ranges: refused
 * ```
 *
 * A memory belongs to one term and one version of the region. It therefore never spans an election, a split, a merge or a reload.
 */
import { toLatin1 } from '../../base/bytes.ts';
import { FULL_RANGE, rangeCovers } from '../../base/key-range.ts';
import { type TextRange, textRangeOf } from '../../base/key-texts.ts';
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import { standsForRemoval, type WriteOp } from '../../codec/command.ts';
import type { Region } from '../../meta/region.ts';
import { NO_REVISION, revisionAfter, revisionBits } from '../../meta/revision.ts';
import type { EarlierReads, EntryOutcome, OpResult, WriteRequest } from '../messages.ts';
import { ChangeLog } from './change-log.ts';

const ALL_KEYS: readonly TextRange[] = [textRangeOf(FULL_RANGE)];

const isFailedCheck = (result: OpResult): boolean => result.type === 'checked' && !result.holds;

const isUnchanged = (result: OpResult): boolean =>
  result.type === 'not-adjusted' || (result.type === 'compared' && !result.swapped);

/** A check of a counter says nothing about what the transaction has read. */
export const checkedKeys = (ops: readonly WriteOp[]): ReadonlySet<string> =>
  new Set(ops.flatMap((op) => (op.type === 'check' && op.expects.type !== 'counter' ? [toLatin1(op.key)] : [])));

export class WriteMemory {
  readonly id: number;
  readonly term: number;
  readonly region: Region;
  /** The monotonic time of the last transaction's read. */
  usedAtMs = 0;
  readonly writes: ChangeLog = new ChangeLog();
  /**
   * The keys whose expired values may have been removed. That is no conflict for a commit, which checks every value with a TTL at
   * apply. But a later read that misses such a value does not fit the earlier ones.
   */
  readonly removals: ChangeLog = new ChangeLog();

  constructor(id: number, term: number, region: Region) {
    this.id = id;
    this.term = term;
    this.region = region;
  }

  get bytes(): number {
    return this.writes.bytes + this.removals.bytes;
  }

  noteProposed(request: WriteRequest): void {
    let [written, judged]: (readonly string[])[] = [NO_ITEMS, NO_ITEMS] as const;
    let deleted: readonly TextRange[] = NO_ITEMS;
    let hidesAnyKey = false;
    for (const op of request.ops) {
      if (op.type === 'delete-range') {
        deleted = withItem(deleted, textRangeOf(op.range));
      } else if (op.type === 'txn' || standsForRemoval(op)) {
        // A read that cannot remove expired values sends one of these, and then reports the values as absent.
        hidesAnyKey = true;
      } else {
        const key = toLatin1(op.key);
        written = op.type === 'check' || op.type === 'expire' ? written : withItem(written, key);
        judged = op.type === 'put' || op.type === 'delete' ? judged : withItem(judged, key);
      }
    }
    this.writes.propose(request, written, deleted);
    this.removals.propose(request, judged, hidesAnyKey ? ALL_KEYS : NO_ITEMS);
  }

  /** Call this with the requests of one entry. */
  noteAnswered(requests: readonly WriteRequest[], outcome: EntryOutcome): void {
    let revision = outcome.type === 'write-applied' ? outcome.firstRevision : NO_REVISION;
    let at = 0;
    for (const request of requests) {
      const results = outcome.type === 'write-applied' ? outcome.results.slice(at, at + request.ops.length) : [];
      const bits = revision === NO_REVISION ? undefined : revisionBits(revision);
      this.writes.settle(request, results.some(isFailedCheck) || results.every(isUnchanged) ? undefined : bits);
      this.removals.settle(request, bits);
      at += request.ops.length;
      revision = revisionAfter(revision);
    }
  }

  /** Returns whether this memory knows everything that has happened to the keys and ranges of a transaction since it has read them. */
  reaches({ memory, revision, ranges }: EarlierReads): boolean {
    return (
      memory === this.id &&
      revision >= this.writes.floor &&
      ranges.every((range) => rangeCovers(this.region.range, range))
    );
  }

  /** Returns whether it is certain that no client has written the keys, or into the ranges, since the reads. */
  isUnwritten(reads: EarlierReads, keys: readonly Uint8Array[]): boolean {
    return this.reaches(reads) && this.#isQuiet(this.writes, reads, keys);
  }

  /** Like {@link isUnwritten}, but none of their values has expired either. */
  isUnchanged(reads: EarlierReads, keys: readonly Uint8Array[]): boolean {
    const { removals } = this;
    return this.isUnwritten(reads, keys) && reads.revision >= removals.floor && this.#isQuiet(removals, reads, keys);
  }

  /** Returns whether no request in flight may write or remove the key. */
  isSettled(key: string): boolean {
    return !this.writes.isProposed(key) && !this.removals.isProposed(key);
  }

  #isQuiet(log: ChangeLog, { revision, ranges }: EarlierReads, keys: readonly Uint8Array[]): boolean {
    return (
      !keys.some((key) => log.hasKey(toLatin1(key), revision, 'proposed')) &&
      !log.mayHaveChanged(ranges.map(textRangeOf), revision)
    );
  }
}
