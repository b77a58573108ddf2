/**
 * Removes expired values that cannot wait for the slow sweep: those of a region in which much has expired, and those of a draining
 * region. A sample of the written values shows how much has expired, so a sweep reads only a few bytes for each one that it frees.
 */
import type { RegionId } from '../../base/ids.ts';
import { KIB, MIB } from '../../base/units.ts';
import { decodeDataValue, isExpired } from '../../codec/data-value.ts';
import type { Region } from '../../meta/region.ts';
import { type Expiry, ExpiryQueue } from '../../region/changes/expiry-queue.ts';
import { JobQueue } from '../../region/jobs/job-queue.ts';
import { refusedRead } from '../../region/maintenance/gate.ts';
import { readValues, sampleExpiries } from '../../storage/values.ts';
import { BACKLOG_SHARE, type ExpiryHost, readExpiries, type SweepContext } from './ttl-sweep.ts';

const SAMPLE_BYTES: number = 64 * KIB;
/** Beyond this memory, the samples that expire last are dropped. */
const SAMPLES_BYTES_MAX: number = 4 * MIB;
const SAMPLES_PER_TICK = 1024;
const PAGE_KEYS = 1024;
/** Reads of a versioned region wait for removals, so those that fail without PD must not be repeated often. */
const RETRY_MS = 10_000;
const REMOVALS_IN_FLIGHT_MAX = 16;
/** The pause between two sweeps of a draining region, as a multiple of the time that the last one spent reading. */
const DRAIN_PAUSE_FACTOR = 4;
/** A commit can still add a value to a draining region, so it is swept again even if no value was going to expire. */
const DRAIN_PAUSE_MS_MAX = 30_000;

interface BacklogHost extends ExpiryHost {
  readonly bytesOf: (region: RegionId) => number;
}

export class ExpiryBacklog {
  readonly #ctx: SweepContext;
  readonly #host: BacklogHost;
  readonly #jobs: JobQueue;
  readonly #samples = new ExpiryQueue(() => undefined, SAMPLES_BYTES_MAX);
  /** The estimated bytes that have expired in each region since its last sweep. */
  readonly #expiredBytes = new Map<RegionId, number>();
  /** The cluster time of the next sweep, by the descriptor of a draining region. */
  readonly #drainDueMs = new WeakMap<Region, number>();
  readonly #retryMs = new WeakMap<Region, number>();

  constructor(ctx: SweepContext, host: BacklogHost) {
    this.#ctx = ctx;
    this.#host = host;
    this.#jobs = new JobQueue(ctx, 'removing expired values');
    sampleExpiries(ctx.engine, SAMPLE_BYTES, (key, expireAtMs) => this.#samples.add({ key, expireAtMs }));
  }

  /** Asks for a sweep of the region. */
  add(region: RegionId): void {
    this.#expiredBytes.set(region, Infinity);
  }

  /** Asks for a sweep because much of one page has expired. Returns false if the region is too large to be read for that. */
  offer(region: RegionId): boolean {
    const isSmall = this.#host.bytesOf(region) <= this.#ctx.config.regionMaxSizeBytes;
    if (isSmall) {
      this.add(region);
    }
    return isSmall;
  }

  /** Call this regularly. */
  tick(): void {
    const nowMs = this.#ctx.cluster.nowMs();
    if (nowMs !== undefined && this.#jobs.length === 0) {
      this.#jobs.push(() => this.#run(nowMs));
    }
  }

  /** It does not wait for removals, which a stopping store may never answer. */
  stop(): void {
    void this.#jobs.stop();
  }

  #maySweep(region: Region | undefined): region is Region {
    return region !== undefined && refusedRead(region) === undefined && this.#host.isLeader(region.id);
  }

  async #run(nowMs: number): Promise<void> {
    const { meta } = this.#ctx;
    await this.#checkSamples(nowMs);
    for (const region of meta.regions.values()) {
      if (region.maintenance?.mode === 'draining' && (this.#drainDueMs.get(region) ?? 0) <= nowMs) {
        this.add(region.id);
      }
    }
    for (const [id, bytes] of [...this.#expiredBytes]) {
      const region = meta.regions.get(id);
      if (!this.#maySweep(region)) {
        this.#expiredBytes.delete(id);
      } else if (bytes >= this.#host.bytesOf(id) * BACKLOG_SHARE && (this.#retryMs.get(region) ?? 0) <= nowMs) {
        if (await this.#sweep(region)) {
          this.#expiredBytes.delete(id);
        } else {
          this.#retryMs.set(region, nowMs + RETRY_MS);
        }
      }
    }
  }

  /** A sample counts only if its value was not renewed or removed. */
  async #checkSamples(nowMs: number): Promise<void> {
    const { engine, meta } = this.#ctx;
    for (const sample of this.#samples.nextDue(nowMs, SAMPLES_PER_TICK)) {
      this.#jobs.checkpoint();
      this.#samples.remove(sample);
      const region = meta.regionOfKey(sample.key);
      if (this.#maySweep(region)) {
        const [stored] = await readValues(engine, [sample.key]);
        if (stored !== undefined && decodeDataValue(stored)?.expireAtMs === sample.expireAtMs) {
          const bytes = Math.max(SAMPLE_BYTES, stored.length);
          this.#expiredBytes.set(region.id, (this.#expiredBytes.get(region.id) ?? 0) + bytes);
        }
      }
    }
  }

  /** Returns false if a removal was refused or the region has changed. */
  async #sweep(region: Region): Promise<boolean> {
    const { engine, cluster, clock, meta } = this.#ctx;
    const removals: Promise<boolean>[] = [];
    let nextExpiryMs = Infinity;
    let readMs = 0;
    for (let start: Uint8Array | undefined = region.range.start; start !== undefined;) {
      const isRefused = removals.length >= REMOVALS_IN_FLIGHT_MAX && !(await removals.shift());
      this.#jobs.checkpoint();
      if (isRefused || meta.regions.get(region.id)?.epoch.version !== region.epoch.version) {
        return false;
      }
      const startedMs = clock.monoMs();
      const { expiries, next } = await readExpiries(engine, { start, end: region.range.end }, PAGE_KEYS);
      this.#jobs.checkpoint();
      readMs += clock.monoMs() - startedMs;
      const nowMs = cluster.nowMs();
      const expired: Expiry[] = [];
      for (const expiry of expiries) {
        if (isExpired(expiry.expireAtMs, nowMs)) {
          expired.push(expiry);
        } else {
          nextExpiryMs = Math.min(nextExpiryMs, expiry.expireAtMs);
        }
      }
      if (expired.length > 0) {
        removals.push(new Promise((resolve) => this.#host.onExpired(region, expired, resolve)));
      }
      start = next;
    }
    const endMs = cluster.nowMs() ?? 0;
    this.#drainDueMs.set(
      region,
      Math.max(endMs + readMs * DRAIN_PAUSE_FACTOR, Math.min(nextExpiryMs, endMs + DRAIN_PAUSE_MS_MAX)),
    );
    return (await Promise.all(removals)).every(Boolean);
  }
}
