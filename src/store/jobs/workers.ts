/**
 * Slow work beside the FSMs: measuring regions, installing and discarding snapshots, cleaning ranges. Jobs of one kind
 * take turns, in bounded steps; their results go back as messages. Nothing here changes the state of a region
 * except by the documented last batch of an installation.
 */
import { AppError } from '../../base/app-error.ts';
import type { RegionId } from '../../base/ids.ts';
import { FULL_RANGE, type KeyRange } from '../../base/key-range.ts';
import type { PeerMessage } from '../../codec/peer-message.ts';
import type { TimerId } from '../../env/clock.ts';
import { EngineClosedError, type WriteBatch } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import type { StoreContext, Workers } from '../../region/context.ts';
import { deleteInJob, writeBatch } from '../../region/jobs/engine-steps.ts';
import type { StagedSnapshot } from '../../region/messages.ts';
import { installRegion, recordInstall, stagingOf } from '../../region/snapshot/install.ts';
import { SnapshotInbox, type SnapshotReceiver } from '../../region/snapshot/receive.ts';
import { PendingSnapshots } from '../../region/snapshot/registry.ts';
import { RangeCleaner } from '../../region/ending/clean-range.ts';
import { stopFromJob } from '../../region/jobs/engine-failure.ts';
import { JobQueue } from '../../region/jobs/job-queue.ts';
import { measureRegion } from '../../region/split/check.ts';
import { VersionCollector } from '../../region/txn/collect.ts';
import { discardHistory, type ForgottenHistory, leftovers } from '../../storage/history.ts';
import type { Discard } from '../../storage/pages.ts';
import { estimateLogBytes } from '../../storage/raft-log.ts';
import { discardStagingArea, stagingAreas, stagingRecords } from '../../storage/region-records.ts';
import { StateIndex } from '../../storage/state-index.ts';
import { TtlFreeRanges } from '../../storage/ttl-free-ranges.ts';
import { TTL_FREE_RANGES_LEVEL } from '../../meta/feature-level.ts';
import { yielding } from '../../region/jobs/yielding.ts';
import { COMMIT_IDS_KEPT_MS, CommitIdSweeper } from '../../storage/commit-ids.ts';

/** How often generated snapshots nobody took are aged, and the age at which they are closed. */
const SNAPSHOT_SWEEP_MS = 30_000;
const SNAPSHOT_SWEEPS_MAX = 4;
/** Generated snapshots waiting at once, in sends that may run at once. */
const SNAPSHOTS_PER_SEND = 2;

/** A snapshot cannot be received now. The sender's Raft group tries again by itself. */
export class SnapshotRefusedError extends AppError {
  constructor(reason: string) {
    super('SnapshotRefused', reason, { retry: 'backoff', hint: 'the sender generates another snapshot later' });
  }
}

export type WorkersEnv = Pick<
  StoreContext,
  'engine' | 'config' | 'clock' | 'log' | 'meta' | 'failpoints' | 'router' | 'abort' | 'cluster'
>;

export class StoreWorkers implements Workers {
  readonly #ctx: WorkersEnv & Pick<StoreContext, 'write'>;
  readonly #splitChecks: JobQueue;
  /** One item for each job in that queue. */
  readonly #checksCanWait: (() => boolean)[] = [];
  readonly #logSizes: JobQueue;
  readonly #installs: JobQueue;
  readonly #discards: JobQueue;
  readonly #cleaner: RangeCleaner;
  readonly #versions: VersionCollector;
  readonly #states: StateIndex;
  readonly #ttlFree: TtlFreeRanges;
  readonly #indexLoads: JobQueue;
  readonly #inbox: SnapshotInbox;
  /** What the installations that wait or run will still write, in bytes. */
  readonly #installing = new Map<RegionId, number>();
  readonly #installedBytes = new Map<RegionId, number>();
  /** Where forgotten history may lie that no job knows of. */
  readonly #unswept: KeyRange[] = [FULL_RANGE];
  readonly #commitIds = new CommitIdSweeper();
  /** The monotonic time at which the commit ids are swept next. It is Infinity during a sweep. */
  #commitIdsDueMs = 0;
  #sweepTimer: TimerId | undefined;
  #isStopped = false;
  /** Snapshots generated here and waiting to be sent. */
  readonly snapshots: PendingSnapshots;

  constructor(env: WorkersEnv) {
    const ctx = {
      ...env,
      // A batch refused because the store is closing never completes; everything that waits for it ends with the process.
      write: (batch: WriteBatch, done: () => void): void => {
        // A job waits for its batch before anything depends on it, so the Raft log need not wait.
        env.engine.write(batch, 'yields').then(done, (cause: unknown) => {
          if (!(cause instanceof EngineClosedError)) {
            stopFromJob(env, 'a background write failed', cause);
          }
        });
      },
    };
    this.#ctx = ctx;
    this.#splitChecks = new JobQueue(ctx, 'measuring regions');
    this.#logSizes = new JobQueue(ctx, 'measuring logs');
    this.#installs = new JobQueue(ctx, 'installing snapshots');
    this.#discards = new JobQueue(ctx, 'discarding snapshots');
    this.#cleaner = new RangeCleaner(ctx);
    this.#versions = new VersionCollector(ctx);
    this.#states = new StateIndex(env.engine);
    this.#ttlFree = new TtlFreeRanges(env.engine, (key) => env.meta.regionOfKey(key)?.range);
    this.#indexLoads = new JobQueue(ctx, 'indexing locks');
    this.#inbox = new SnapshotInbox(ctx, (stagingId) => this.discardStaged(stagingId), this.#installing);
    this.snapshots = new PendingSnapshots({
      sourcesMax: SNAPSHOTS_PER_SEND * env.config.snapshotSendsMax,
      sweepsMax: SNAPSHOT_SWEEPS_MAX,
    });
  }

  /**
   * Removes what a crash left in the staging area, takes up interrupted clean tasks and looks for data outside all
   * regions. Call it once, when the region map is complete and interrupted installations were queued again.
   */
  async start(): Promise<void> {
    const { engine } = this.#ctx;
    const areas = await stagingAreas(engine);
    for (const stagingId of areas) {
      if (!this.#isBeingInstalled(stagingId)) {
        this.discardStaged(stagingId);
      }
    }
    this.#inbox.open((areas[areas.length - 1] ?? 0) + 1);
    await this.#cleaner.resume();
    engine.garbage?.storeStarted();
    this.#versions.add(FULL_RANGE);
    this.completeIndex();
    this.#armSweep();
  }

  /** Ends all jobs at their next step and waits for them. What is unfinished is taken up at the next start. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#ctx.clock.clearTimer(this.#sweepTimer);
    this.#inbox.close();
    const queues = [
      this.#splitChecks,
      this.#logSizes,
      this.#indexLoads,
      this.#installs,
      this.#discards,
      this.#cleaner,
      this.#versions,
    ];
    await Promise.all(queues.map((queue) => queue.stop()));
    this.snapshots.close();
  }

  /** Call this before the replicas are restored, because an interrupted installation then continues. */
  loadTtlFreeRanges(): Promise<void> {
    return this.#ttlFree.load();
  }

  /** Call this after {@link stop}. Version 0.15.0 would write values with a TTL and leave the record in place. */
  async saveTtlFreeRanges(): Promise<void> {
    if (this.#ctx.cluster.featureLevel >= TTL_FREE_RANGES_LEVEL) {
      await this.#ttlFree.save();
    }
  }

  /** Call this regularly. */
  completeIndex(): void {
    if (this.#states.needsLoad && this.#indexLoads.length === 0) {
      this.#indexLoads.push(() => this.#states.load(() => this.#indexLoads.checkpoint()));
    }
  }

  /** Figures for heartbeats. */
  get load(): { readonly receiving: number; readonly installing: number; readonly cleaning: number } {
    return { receiving: this.#inbox.receiving, installing: this.#installs.length, cleaning: this.#cleaner.pending };
  }

  // -------------------------------------------------------------------------------------------------- Workers

  checkSplit(
    region: Region,
    forced: boolean,
    canWait: (isLong: boolean) => boolean = () => false,
    keysMax: number = Infinity,
  ): void {
    const { router } = this.#ctx;
    const scan = measureRegion(this.#ctx, region, forced, keysMax);
    const takeTurn = async (): Promise<void> => {
      const pause = yielding(this.#ctx, () => this.#checksCanWait.every((each) => each()));
      let step = await scan.next();
      for (; step.done !== true && !step.value; step = await scan.next()) {
        await pause();
        this.#splitChecks.checkpoint();
      }
      this.#checksCanWait.shift();
      if (step.done !== true) {
        enqueue(true);
        return;
      }
      // What is taken away has another epoch, so the replica takes no figure from this answer.
      const found = step.value ?? { sizeBytes: 0, keys: 0, splitKeys: [], parts: [] };
      router.toReplica(region.id, { type: 'split-checked', epoch: region.epoch, forced, ...found });
    };
    const enqueue = (isLong: boolean): void => {
      this.#checksCanWait.push(() => canWait(isLong));
      this.#splitChecks.push(takeTurn);
    };
    enqueue(false);
  }

  collectVersions(range: KeyRange): void {
    this.#versions.add(range);
  }

  measureLog(region: RegionId, peerId: number, first: number, last: number): void {
    this.#logSizes.push(async () => {
      const sizeBytes = await estimateLogBytes(this.#ctx.engine, region, first, last);
      this.#ctx.router.toReplica(region, { type: 'log-measured', peerId, sizeBytes });
    });
  }

  recordInstall(batch: WriteBatch, region: Region, staged: StagedSnapshot): void {
    recordInstall(batch, region, staged);
  }

  installSnapshot(region: Region, peerId: number, staged: StagedSnapshot): void {
    if (this.#installing.has(region.id)) {
      return;
    }
    const { installBytes = staged.sizeBytes } = staged;
    this.#installing.set(region.id, installBytes);
    this.#installs.push(async () => {
      const installed = await installRegion(this.#ctx, region.id, this.#installs, (share) => {
        this.#installing.set(region.id, installBytes * (1 - share));
        // The wipe of a large range takes long and installs nothing, so each of its steps counts as one byte.
        this.#installedBytes.set(
          region.id,
          Math.max(this.installedBytes(region.id) + 1, Math.round(staged.sizeBytes * share)),
        );
      }).finally(() => this.#ttlFree.forget(region.range));
      this.#installing.delete(region.id);
      this.#installedBytes.delete(region.id);
      if (installed !== undefined) {
        if (staged.hasTtl === false) {
          this.#ttlFree.add(region.range);
        }
        if (region.capture !== undefined) {
          this.#unswept.push(region.range);
        }
        if (region.versioning !== undefined) {
          this.#versions.add(region.range);
        }
        const { sizeBytes, keys } = installed;
        this.#ctx.router.toReplica(region.id, { type: 'snapshot-installed', peerId, sizeBytes, keys });
      }
      this.discardStaged(staged.stagingId);
    });
  }

  isInstalling(region: RegionId): boolean {
    return this.#installing.has(region);
  }

  installedBytes(region: RegionId): number {
    return this.#installedBytes.get(region) ?? 0;
  }

  receiving(region: RegionId): { readonly index: number; readonly bytes: number } | undefined {
    const receiver = this.#inbox.receiving === 0 ? undefined : this.#inbox.receiverOf(region);
    return receiver && { index: receiver.index, bytes: receiver.progress.bytes };
  }

  discardStaged(stagingId: number): void {
    discardStagingArea(stagingId, this.#discard);
  }

  deleteHistory(part: ForgottenHistory): void {
    discardHistory(part, this.#discard);
  }

  readonly #discard: Discard = (range) =>
    this.#discards.push(async () => {
      await deleteInJob(this.#ctx, [range], this.#discards);
    });

  addCleanTask(batch: WriteBatch, range: KeyRange): number {
    return this.#cleaner.add(batch, range);
  }

  startCleaning(taskId: number): void {
    this.#cleaner.start(taskId);
  }

  isCleaning(range: KeyRange): boolean {
    return this.#cleaner.isCleaning(range);
  }

  // -------------------------------------------------------------------------------------------------- snapshots

  /** Begins a transfer announced by its MsgSnap envelope. @throws SnapshotRefusedError */
  receiveSnapshot(message: PeerMessage, sizeBytes?: number): SnapshotReceiver {
    const verdict = this.#inbox.begin(message, sizeBytes);
    if (verdict.type === 'refused') {
      throw new SnapshotRefusedError(verdict.reason);
    }
    return verdict.receiver;
  }

  #isBeingInstalled(stagingId: number): boolean {
    const record = stagingRecords.read(this.#ctx.engine, stagingId);
    return record !== undefined && stagingOf(this.#ctx.engine, record.region.id) === stagingId;
  }

  #sweepHistory(): void {
    const { engine, meta } = this.#ctx;
    const isWhole = (key: Uint8Array): boolean => {
      const region = meta.regionOfKey(key);
      return region !== undefined && stagingOf(engine, region.id) === undefined;
    };
    for (const range of this.#unswept.splice(0)) {
      this.#discards.push(async () => {
        for await (const part of leftovers(engine, range, isWhole)) {
          this.#discards.checkpoint();
          if (part !== undefined) {
            this.deleteHistory(part);
          }
        }
      });
    }
  }

  #sweepCommitIds(): void {
    const { engine, clock } = this.#ctx;
    if (clock.monoMs() >= this.#commitIdsDueMs) {
      this.#commitIdsDueMs = Infinity;
      this.#discards.push(async () => {
        await this.#commitIds.sweep(engine, async (batch) => {
          if (batch.count > 0) {
            await writeBatch(this.#ctx, batch);
          }
          await this.#discards.giveWay();
        });
        this.#commitIdsDueMs = clock.monoMs() + COMMIT_IDS_KEPT_MS;
      });
    }
  }

  #armSweep(): void {
    this.#sweepTimer = this.#ctx.clock.setTimer(
      SNAPSHOT_SWEEP_MS,
      () => {
        if (!this.#isStopped) {
          this.snapshots.sweep();
          this.#sweepHistory();
          this.#sweepCommitIds();
          if (this.#ctx.meta.overlapping(FULL_RANGE).every(({ versioning }) => versioning === undefined)) {
            this.#states.forgetChanges();
          }
          this.#armSweep();
        }
      },
      'snapshot-sweep',
    );
  }
}
