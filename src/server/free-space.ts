/**
 * Decides whether the disk of a store is full, and keeps the store informed of which disks are. Clients can fill a small
 * disk between two regular reports, so it is measured more often the nearer it is to its reserve.
 */
import { type StoreId, storeId } from '../base/ids.ts';
import { KIB, MIB } from '../base/units.ts';
import type { TimerId } from '../env/clock.ts';
import type { Engine } from '../env/engine.ts';
import type { Env } from '../env/env.ts';
import type { ClusterView } from '../region/cluster-view.ts';
import type { RaftStore } from '../store/raft-store.ts';
import { type Allowances, AMPLE_BYTES } from '../region/write/space-budget.ts';
import type { Ballast } from './ballast.ts';

const CHECK_MS_MIN = 25;
const CHECK_MS_MAX = 1_000;
/** Faster than a store fills its disk. */
const FILL_BYTES_PER_MS: number = 500 * KIB;
/** While a disk is full, a store asks which ones are after this many bytes, and at least once in {@link CHECK_MS_MAX}. */
const REPORT_BYTES: number = MIB;
/** A store also reports, and learns of the others, when it has written this share of the smallest allowance. */
const REPORT_SHARE = 1 / 8;
/** After a replica has lacked the space to catch up, the ballast does not grow for so long. */
const BALLAST_PAUSE_MS = 30_000;

/** For deletes, and for writes that are in flight when the disk becomes full: 2 % of a large disk, more of a small one. */
const marginOf = (capacityBytes: number): number =>
  Math.max(Math.min(capacityBytes / 50, 256 * MIB), Math.min(capacityBytes / 8, 64 * MIB));

/**
 * Reusable space may be fragmented, so it counts only while a quarter of the reserve is really free. The engine's file never
 * shrinks, so that share falls once half of the disk is reusable. Otherwise no deletion could end the refusals.
 */
const reallyFreeShare = (reusableShare: number): number => Math.min(1 / 4, (1 - reusableShare) / 2);

/**
 * Divides the margin among the kinds of writes.
 * @param peakBytes the most free space since the engine was opened; a store that started inside its reserve divides that instead
 */
function allowancesOf(
  space: Readonly<Record<'freeBytes' | 'spareBytes' | 'reserveBytes' | 'marginBytes', number>>,
  peakBytes: number,
): Allowances {
  const { freeBytes, spareBytes, reserveBytes, marginBytes } = space;
  const copy = spareBytes + marginBytes / 2;
  return {
    put: spareBytes + marginBytes / 4,
    copy:
      peakBytes < reserveBytes - marginBytes / 4 ? freeBytes - peakBytes + Math.min(peakBytes, marginBytes) / 4 : copy,
    minority:
      freeBytes -
      Math.min(
        Math.max(reserveBytes - marginBytes, reserveBytes / 2),
        peakBytes - Math.min(peakBytes, marginBytes) / 2,
      ),
    free: freeBytes - Math.min(reserveBytes, peakBytes) / 4,
  };
}

export interface DiskSpace {
  readonly capacityBytes: number;
  readonly availableBytes: number;
}

export interface MeasuredSpace extends DiskSpace {
  readonly isFull: boolean;
  /** How much can be written before the disk is full; negative if it is. */
  readonly spareBytes: number;
  /** Free space inside the engine's files, which the file system counts as used. */
  readonly reusableBytes: number;
}

interface ServingPart {
  readonly engine: Engine;
  readonly store: Pick<RaftStore, 'storeId' | 'regionsByKey' | 'lockedBytes'>;
}

export interface FreeSpaceOptions {
  readonly env: Pick<Env, 'clock' | 'log'>;
  readonly cluster: Pick<ClusterView, 'fullStores' | 'space'>;
  /** The setting; 0 for the default. */
  readonly reserveBytes: () => number;
  /** The setting; 0 for the whole file system. */
  readonly capacityBytes: number;
  readonly ballast?: Pick<Ballast, 'bytes' | 'growthBytes' | 'adjust' | 'release'> | undefined;
  readonly measureDisk: () => Promise<DiskSpace>;
  /** Undefined while the store does not serve. */
  readonly part: () => ServingPart | undefined;
  /** Sends a heartbeat, which ends in {@link FreeSpaceWatch.noteFullStores}. Never rejects. */
  readonly report: () => Promise<void>;
}

export class FreeSpaceWatch {
  /** Whether PD called this store low on space in its last answer. */
  isLow = false;
  readonly #options: FreeSpaceOptions;
  #isFull = false;
  #peak: { readonly engine: Engine; readonly freeBytes: number } | undefined;
  /** As PD said last. */
  #toldFull: readonly StoreId[] = [];
  #isPdDown = false;
  #neededAtMs = -Infinity;
  /** The least space that files of other programs have taken since the start. */
  #leastForeignBytes = Infinity;
  #reported = { isFull: false, atMs: -Infinity, bytesWritten: 0 };
  #isReporting = false;
  #timer: TimerId | undefined;
  #isStopped = false;

  constructor(options: FreeSpaceOptions) {
    this.#options = options;
  }

  start(): void {
    void this.#check();
  }

  stop(): void {
    this.#isStopped = true;
    this.#options.env.clock.clearTimer(this.#timer);
  }

  async measure(engine: Engine): Promise<MeasuredSpace> {
    const { env, cluster, measureDisk, part, ballast } = this.#options;
    // In this order, a write that moves from its charge to a lock or to the disk is counted at least once.
    const { writtenBytes, measured, others } = cluster.space;
    const lockedBytes = measured.isAmple && others.size === 0 ? 0 : (part()?.store.lockedBytes() ?? 0);
    const [disk, space] = await Promise.all([measureDisk(), engine.space?.()]);
    const { workingBytes = 0, reusableBytes = 0, storedBytes = 0, restartBytes = 0 } = space ?? {};
    const heldBytes = Math.min(ballast?.bytes ?? 0, restartBytes);
    const reserveBytes = this.#options.reserveBytes() || workingBytes - heldBytes + marginOf(disk.capacityBytes);
    const reallyFreeBytes = reserveBytes * reallyFreeShare(reusableBytes / Math.max(1, disk.capacityBytes));
    const spareBytes = disk.availableBytes - Math.max(reserveBytes - reusableBytes, reallyFreeBytes);
    const isFull = spareBytes < 0;
    const freeBytes = disk.availableBytes + reusableBytes;
    this.#peak = { engine, freeBytes: Math.max(freeBytes, this.#peak?.engine === engine ? this.#peak.freeBytes : 0) };
    const marginBytes = Math.min(reserveBytes, marginOf(disk.capacityBytes));
    cluster.space.measured = {
      allowances: allowancesOf({ freeBytes, spareBytes, reserveBytes, marginBytes }, this.#peak.freeBytes),
      lockedBytes: lockedBytes + (ballast?.growthBytes ?? 0),
      // A value can be copied twice: as an old value, and into the change history.
      isAmple: spareBytes > AMPLE_BYTES + 2 * storedBytes,
      writtenBytes,
    };
    if (space !== undefined) {
      // What the ballast holds for a restart leaves the reserve, so that part costs no spare space.
      const usableBytes = Math.min(spareBytes + restartBytes - heldBytes, disk.availableBytes / 2);
      const unclaimedBytes = usableBytes - lockedBytes - cluster.space.pendingBytes;
      const foreignBytes = disk.capacityBytes - freeBytes - storedBytes - (ballast?.bytes ?? 0);
      this.#leastForeignBytes = Math.min(this.#leastForeignBytes, foreignBytes);
      const neededBytes = cluster.space.takeNeed();
      // Another program that is filling the disk would take the released space, and the ballast exists for that case.
      if (neededBytes !== undefined && foreignBytes - this.#leastForeignBytes <= marginOf(disk.capacityBytes)) {
        this.#neededAtMs = env.clock.monoMs();
        ballast?.release(neededBytes - cluster.space.measured.allowances.minority, restartBytes);
      } else if (env.clock.monoMs() - this.#neededAtMs >= BALLAST_PAUSE_MS) {
        ballast?.adjust({ ...space, unclaimedBytes, bytesWritten: engine.bytesWritten });
      }
    }
    engine.noteFreeSpace?.(
      disk.availableBytes,
      reserveBytes,
      this.#options.capacityBytes || disk.capacityBytes,
      this.isLow,
    );
    if (isFull !== this.#isFull) {
      this.#isFull = isFull;
      this.#publish();
      const figures = { availableBytes: disk.availableBytes, reserveBytes: Math.round(reserveBytes) };
      if (isFull) {
        env.log.warn(figures, 'the disk is full: less than its reserve is free');
      } else {
        env.log.info(figures, 'the disk is no longer full');
      }
    }
    return { ...disk, isFull, spareBytes, reusableBytes };
  }

  /**
   * @param stores undefined if PD did not answer
   * @param allowances what each store without ample space may still write
   */
  noteFullStores(stores: readonly StoreId[] | undefined, allowances: ReadonlyMap<StoreId, number> = new Map()): void {
    const own = this.#options.part()?.store.storeId;
    this.#options.cluster.space.noteOthers(new Map([...allowances].filter(([store]) => store !== own)));
    this.#isPdDown = stores === undefined;
    this.#toldFull = stores ?? this.#toldFull;
    this.#publish();
  }

  #publish(): void {
    const store = this.#options.part()?.store;
    if (store === undefined) {
      return;
    }
    const own = storeId(store.storeId);
    let full = this.#toldFull;
    if (this.#isPdDown && this.#isFull) {
      // The best guess is that the disks of the other replicas fill and empty together with this one.
      full = store.regionsByKey().flatMap(({ peers }) => peers.map((peer) => peer.storeId));
    } else if (this.#isPdDown && full.includes(own)) {
      full = [];
    }
    const others = new Set(full);
    others.delete(own);
    this.#options.cluster.fullStores = this.#isFull ? [own, ...others] : [...others];
  }

  /** Never rejects. */
  async #check(): Promise<void> {
    const { env, cluster, part } = this.#options;
    const engine = part()?.engine;
    let pauseMs = CHECK_MS_MAX;
    try {
      if (engine !== undefined) {
        const { spareBytes } = await this.measure(engine);
        const leastBytes = Math.min(spareBytes, ...cluster.space.others.values());
        pauseMs = Math.min(CHECK_MS_MAX, Math.max(CHECK_MS_MIN, leastBytes / FILL_BYTES_PER_MS));
        void this.#reportIfDue(engine.bytesWritten);
      }
    } catch (cause) {
      env.log.debug({ cause }, 'the free space was not measured');
    }
    if (!this.#isStopped) {
      this.#timer = env.clock.setTimer(pauseMs, () => void this.#check(), 'free-space');
    }
  }

  async #reportIfDue(bytesWritten: number): Promise<void> {
    const { env, cluster, report } = this.#options;
    const [last, atMs] = [this.#reported, env.clock.monoMs()];
    const isOutdated = bytesWritten - last.bytesWritten >= REPORT_BYTES || atMs - last.atMs >= CHECK_MS_MAX;
    const leastBytes = Math.min(cluster.space.measured.allowances.copy, ...cluster.space.others.values());
    const hasSpentMuch = bytesWritten - last.bytesWritten >= Math.max(REPORT_BYTES, leastBytes * REPORT_SHARE);
    const isDue = this.#isFull !== last.isFull || hasSpentMuch || (cluster.fullStores.length > 0 && isOutdated);
    if (this.#isReporting) {
      // A heartbeat to a PD that is down may take seconds to fail.
      if (atMs - last.atMs >= CHECK_MS_MAX / 4) {
        this.noteFullStores(undefined);
      }
    } else if (isDue && !this.#isStopped) {
      this.#reported = { isFull: this.#isFull, atMs, bytesWritten };
      this.#isReporting = true;
      await report();
      this.#isReporting = false;
    }
  }
}
