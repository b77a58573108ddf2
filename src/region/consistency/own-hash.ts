/** A replica's part in a consistency check: its applier hashes the region at one log index and compares with the verdict. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import { encodeRegionLocalState } from '../../codec/raft-records.ts';
import type { Region } from '../../meta/region.ts';
import { regionStates } from '../../storage/region-records.ts';
import type { StoreContext } from '../context.ts';
import { isReloaded } from '../maintenance/gate.ts';
import type { ExecResult } from '../messages.ts';
import { HashJob } from './hash.ts';
import type { MeasuredPart } from '../split/size.ts';

export class OwnHash {
  readonly #ctx: StoreContext;
  readonly #regionId: RegionId;
  /** The newest check. */
  #job: HashJob | undefined;
  /** Results of a check whose command is not durable yet. */
  #early: readonly ExecResult[] = NO_ITEMS;

  constructor(ctx: StoreContext, regionId: RegionId) {
    this.#ctx = ctx;
    this.#regionId = regionId;
  }

  /** Only the applier can report these. A running job needs no applier, because its result arrives as a task. */
  get hasEarlyResults(): boolean {
    return this.#early.length > 0;
  }

  /** Hashes the region as of exactly `index`, from an engine snapshot, while later entries go on. Everything before is durable. */
  start(index: number, region: Region): void {
    const { engine, router } = this.#ctx;
    const state = regionStates.read(engine, this.#regionId);
    if (state === undefined) {
      this.#ctx.abort(`region ${this.#regionId} has no record of its own`);
    }
    this.stop();
    this.#job = new HashJob({
      ctx: this.#ctx,
      index,
      range: region.range,
      versioning: region.versioning,
      // A reload is about the data alone: they stand still, so the same hash can be had at a later index.
      regionState: isReloaded(region) ? EMPTY_BYTES : encodeRegionLocalState(state),
      isUrgent: isReloaded(region),
      onProgress: () => void router.toReplica(this.#regionId, { type: 'hash-progress' }),
      done: (hash, read) => {
        router.toApply(this.#regionId, { type: 'hash-computed', index, hash, read });
      },
    });
  }

  /**
   * Whether the hash that the verdict of a reload is about is known. Nothing behind the verdict is executed before, so
   * data that were edited are never served, split or merged. A hash that went with a restart is computed again.
   */
  isReadyFor(index: number, region: Region): boolean {
    if (this.#job?.index !== index) {
      this.start(index, region);
    }
    return this.#job?.isFinished === true;
  }

  /** The hash is ready. @returns what to report now, with nothing else */
  computed(index: number, hash: Uint8Array, read: MeasuredPart, durableIndex: number): readonly ExecResult[] {
    const job = this.#job;
    if (job === undefined || job.index !== index) {
      return [];
    }
    const results: ExecResult[] = [{ type: 'compute-hash', index, hash, read }];
    const matched = job.finish(hash);
    if (matched !== undefined) {
      results.push({ type: 'verify-hash', index, matched, isUnclear: job.isUnclear });
    }
    if (durableIndex >= index) {
      return results;
    }
    this.#early = results;
    return [];
  }

  /** What was computed before its command was durable, which it is now. */
  takeEarly(): readonly ExecResult[] {
    const early = this.#early;
    this.#early = NO_ITEMS;
    return early;
  }

  /** Compares the verdict's hash with the own one for the same index, now or when it is ready; other indexes are ignored. */
  verify(index: number, expected: Uint8Array): ExecResult | undefined {
    if (this.#job?.index !== index) {
      return undefined;
    }
    const matched = this.#job.expect(expected);
    return matched === undefined ? undefined : { type: 'verify-hash', index, matched, isUnclear: this.#job.isUnclear };
  }

  stop(): void {
    this.#job?.cancel();
    this.#job = undefined;
    this.#early = NO_ITEMS;
  }
}
