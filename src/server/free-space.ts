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

const CHECK_MS_MIN = 25;
const CHECK_MS_MAX = 1_000;
/** Faster than a store fills its disk. */
const FILL_BYTES_PER_MS: number = 500 * KIB;
/** While a disk is full, a store asks which ones are after this many bytes, and at least once in {@link CHECK_MS_MAX}. */
const REPORT_BYTES: number = MIB;

/** For deletes, and for writes that are in flight when the disk becomes full: 2 % of a large disk, more of a small one. */
const marginOf = (capacityBytes: number): number =>
  Math.max(Math.min(capacityBytes / 50, 256 * MIB), Math.min(capacityBytes / 8, 64 * MIB));

/**
 * Reusable space may be fragmented, so it counts only while a quarter of the reserve is really free. The engine's file never
 * shrinks, so that share falls once half of the disk is reusable. Otherwise no deletion could end the refusals.
 */
const reallyFreeShare = (reusableShare: number): number => Math.min(1 / 4, (1 - reusableShare) / 2);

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
  readonly store: Pick<RaftStore, 'storeId' | 'regionsByKey'>;
}

export interface FreeSpaceOptions {
  readonly env: Pick<Env, 'clock' | 'log'>;
  readonly cluster: Pick<ClusterView, 'fullStores' | 'copyBudgetBytes'>;
  /** The setting; 0 for the default. */
  readonly reserveBytes: () => number;
  /** The setting; 0 for the whole file system. */
  readonly capacityBytes: number;
  readonly measureDisk: () => Promise<DiskSpace>;
  /** Undefined while the store does not serve. */
  readonly part: () => ServingPart | undefined;
  /** Sends a heartbeat, which ends in {@link FreeSpaceWatch.noteFullStores}. Never rejects. */
  readonly report: () => Promise<void>;
}

export class FreeSpaceWatch {
  readonly #options: FreeSpaceOptions;
  #isFull = false;
  /** As PD said last. */
  #toldFull: readonly StoreId[] = [];
  #isPdDown = false;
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
    if (this.#timer !== undefined) {
      this.#options.env.clock.clearTimer(this.#timer);
    }
  }

  async measure(engine: Engine): Promise<MeasuredSpace> {
    const { env, measureDisk } = this.#options;
    const [disk, space] = await Promise.all([measureDisk(), engine.space?.()]);
    const { workingBytes = 0, reusableBytes = 0 } = space ?? {};
    const reserveBytes = this.#options.reserveBytes() || workingBytes + marginOf(disk.capacityBytes);
    const reallyFreeBytes = reserveBytes * reallyFreeShare(reusableBytes / Math.max(1, disk.capacityBytes));
    const spareBytes = disk.availableBytes - Math.max(reserveBytes - reusableBytes, reallyFreeBytes);
    const isFull = spareBytes < 0;
    this.#options.cluster.copyBudgetBytes = spareBytes + Math.min(reserveBytes, marginOf(disk.capacityBytes)) / 2;
    engine.noteFreeSpace?.(disk.availableBytes, reserveBytes, this.#options.capacityBytes || disk.capacityBytes);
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

  /** @param stores undefined if PD did not answer */
  noteFullStores(stores: readonly StoreId[] | undefined): void {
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
    const { env, part } = this.#options;
    const engine = part()?.engine;
    let pauseMs = CHECK_MS_MAX;
    try {
      if (engine !== undefined) {
        const { spareBytes } = await this.measure(engine);
        pauseMs = Math.min(CHECK_MS_MAX, Math.max(CHECK_MS_MIN, Math.abs(spareBytes) / FILL_BYTES_PER_MS));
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
    const isDue = this.#isFull !== last.isFull || (cluster.fullStores.length > 0 && isOutdated);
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
