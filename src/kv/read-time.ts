/**
 * The time of one read. A clock only proposes that a value has expired, and the log decides it: the read removes the value through
 * the log, and is repeated on the state that follows. That state also shows every write that has found the value live.
 *
 * ```text
 * read ─► expired values? ── no ──────────────────────────────────────────────────────────────► answer
 *   ▲          └─ yes ─► remove them ─► had the log reached their expiry in the state that was read? ── yes ─► answer
 *   └───────────────────────────────────── no: repeat, on a new state ◄──┘
 * ```
 *
 * A repetition never takes a new time from the clock, so steady expiry cannot starve a read.
 */
import type { RegionId } from '../base/ids.ts';
import type { Region } from '../meta/region.ts';
import { NO_REVISION, type Revision, revisionMs } from '../meta/revision.ts';
import { ANY_AGE_WITH_LEADER } from '../meta/staleness.ts';
import type { OpenWrites } from '../region/messages.ts';
import { staleCommand } from '../region/refusal.ts';
import type { View } from '../storage/pages.ts';
import { applyStates } from '../storage/region-records.ts';
import type { LockJudge } from './nearest-locks.ts';
import { type ExpiredValue, type ExpiryClock, NotNowError } from './stored-value.ts';
import type { TxnStore } from './txn/txn-backend.ts';

type Sources = { readonly cluster: ExpiryClock; readonly backend: Pick<TxnStore, 'txn'> & Partial<LockJudge> };

/** Returns the newest revision that a snapshot shows. The data and the apply state of a region are always written together. */
export const revisionIn = async ({ engine, snapshot }: Required<View>, region: RegionId): Promise<Revision> =>
  (await applyStates.load(engine, region, snapshot))?.maxRevision ?? NO_REVISION;

export class ReadTime implements ExpiryClock {
  /** The bound of a read at the nearest replica. Such a read waits for no lock, and cannot remove expired values. */
  readonly maxStaleMs: number | undefined;
  /** A read of any age must depend neither on the leader nor on PD (`meta/staleness.ts`), so its own clock hides values. */
  readonly isAlone: boolean;
  /** The timestamp at which a repeated read sees a versioned region. */
  ts: bigint | undefined;
  readonly #sources: Sources;
  readonly #isAwaited: boolean;
  #nowMs: number | undefined;
  /** No write that is missing from the present state is judged before this time. */
  #settledMs = 0;
  #open: OpenWrites | undefined;
  /** The latest expiry of the values that the read has removed. */
  #removedMs = 0;
  #isStuck = false;

  constructor(sources: Sources, region: RegionId, maxStaleMs: number | undefined) {
    this.maxStaleMs = maxStaleMs;
    const { cluster, backend } = sources;
    this.isAlone =
      maxStaleMs === Infinity || (maxStaleMs === ANY_AGE_WITH_LEADER && backend.hasLeader?.(region) === false);
    this.#sources = sources;
    this.#nowMs = cluster.passedMs();
    this.#isAwaited = !this.isAlone && cluster.awaitsTime();
  }

  passedMs(): number | undefined {
    return this.#nowMs;
  }

  awaitsTime(): boolean {
    return this.#isAwaited;
  }

  /** Call this when the removal has been applied, or a write in its place if the region `isStuck` with the values. */
  noteRemoved(values: readonly ExpiredValue[], isStuck: boolean): void {
    this.#isStuck = isStuck;
    if (this.#open?.isSameTerm() === true) {
      this.#settledMs = Math.max(this.#settledMs, this.#open.ms);
    }
    this.#removedMs = values.reduce((last, { expireAtMs }) => Math.max(last, expireAtMs), this.#removedMs);
  }

  /** Whether the present state may lack a write that has found one of the removed values live. */
  get mustRepeat(): boolean {
    return this.#removedMs > this.#settledMs;
  }

  /** Whether the read has already found that the region cannot remove these values. */
  isStuckWith(values: readonly ExpiredValue[]): boolean {
    return this.#isStuck && values.every(({ expireAtMs }) => expireAtMs <= this.#removedMs);
  }

  /**
   * Moves to a state that follows the removals. Others may have removed later values meanwhile, so the read advances to the time of
   * that state. Values that expire together then disappear together. A versioned region judges writes at their timestamps, so
   * the read needs one as well.
   */
  async repeatIn(view: Required<View>, region: Region): Promise<void> {
    const { txn } = this.#sources.backend;
    let stateMs = 0;
    this.ts = undefined;
    if (region.versioning === undefined) {
      stateMs = this.#timeOf(await revisionIn(view, region.id), region);
    } else if (!this.#isStuck) {
      const ts = await txn.timestamps(1).catch(() => Promise.reject(new NotNowError(staleCommand())));
      [this.ts, stateMs] = [ts, (await txn.times.learn(ts)) ?? 0];
    }
    this.#settledMs = Math.max(this.#removedMs, stateMs);
    this.#nowMs = Math.max(this.#nowMs ?? 0, stateMs);
  }

  /**
   * Call this before a stream sends its first page, after which it cannot be repeated. Its other pages are read at the last time
   * before the writes that were in flight, which is a moment at which the region had exactly this state.
   * @param open was taken before the region allowed the read, and is undefined on a follower
   */
  keepState(revision: Revision, region: Region, open: OpenWrites | undefined): void {
    this.#settledMs = Math.max(this.#settledMs, this.#timeOf(revision, region));
    this.#open = open;
    if (open !== undefined) {
      this.#nowMs = Math.min(this.#nowMs ?? 0, Math.max(this.#settledMs, open.ms));
    }
  }

  /** Returns 0 if the revision proves nothing, because writes are judged at their timestamps, or because a wrong clock has set it. */
  #timeOf(revision: Revision, { versioning }: Region): number {
    const ms = revisionMs(revision);
    return versioning === undefined && ms <= (this.#sources.cluster.passedMs() ?? 0) ? ms : 0;
  }
}
