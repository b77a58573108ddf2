/**
 * The rounds of a store. Everything that arrives between two turns of the event loop is mail; one round handles all of it,
 * and whatever it leaves for the disk goes there in one batch.
 *
 * ```text
 * one round:  store mail ─► fast paths, peer FSMs: handle, propose, take readies ─► their messages leave together
 *                                                                            ├─► ONE log batch ─► write queue
 *                                                                            └─► appliers with tasks ─► their batches
 * ```
 */
import { assert } from '../base/assert.ts';
import type { RegionId } from '../base/ids.ts';
import type { TimerId } from '../env/clock.ts';
import { isStorageFault, type Engine, type WriteBatch } from '../env/engine.ts';
import { type Env, StoreEndedError } from '../env/env.ts';
import { isBiased } from '../region/bias.ts';
import type { ClusterView } from '../region/cluster-view.ts';
import type { RaftstoreConfig } from '../region/config.ts';
import type { PeerTransport, StoreContext } from '../region/context.ts';
import type { StoreLiveness } from '../region/hibernation/liveness.ts';
import type { StoreMsg } from '../region/messages.ts';
import type { Stages } from '../region/counters.ts';
import { APPLY_POINTS, PEER_POINTS, STORE_POINTS } from './crash-points.ts';
import { type Appended, FastPaths } from './fast-paths.ts';
import type { Mailboxes, ReplicaSlot } from './mailboxes.ts';
import { type FirstTurns, PeriodicWork } from './periodic-work.ts';
import { Ticks } from './ticks.ts';
import type { StoreWriter } from './writer.ts';

/** Delay of `bias.ts`, for tests only. */
const DEFERRED_ROUND_MS = 3;

export interface StoreLoopOptions {
  readonly env: Env;
  readonly ctx: () => StoreContext;
  readonly config: RaftstoreConfig;
  readonly stages: Stages;
  readonly engine: Engine;
  readonly transport: PeerTransport;
  readonly mailboxes: Mailboxes;
  readonly writer: StoreWriter;
  readonly liveness: StoreLiveness;
  readonly cluster: ClusterView;
  readonly onStoreMsg: (msg: StoreMsg) => void;
  readonly onTick: (nowMs: number) => void;
  /** Periodic work of the store itself, behind the ticks that its replicas get for theirs. */
  readonly onMaintenance: (nowMs: number) => void;
  readonly onConsistencyCheck: () => void;
}

/** Nobody above this code belongs to the store: if that ends, so does the code. */
function endsWithStore(run: () => void): void {
  try {
    run();
  } catch (error) {
    if (!(error instanceof StoreEndedError)) {
      throw error;
    }
  }
}

export class StoreLoop {
  readonly #options: StoreLoopOptions;
  readonly #periodic: PeriodicWork;
  readonly #ticks: Ticks;
  readonly #fastPaths: FastPaths;
  #isRunning = false;
  #isRoundScheduled = false;
  #timer: TimerId | undefined;

  constructor(options: StoreLoopOptions) {
    this.#options = options;
    const { config } = options;
    this.#ticks = new Ticks(options);
    this.#fastPaths = new FastPaths(options.ctx, options.mailboxes, this.#ticks);
    this.#periodic = new PeriodicWork({
      maintenance: config.maintenanceTickMs,
      heartbeat: config.pdHeartbeatMs,
      'split-check': config.splitCheckMs,
      consistency: config.consistencyCheckMs,
    });
  }

  /** Starts ticking and taking rounds. */
  start(firstMs?: FirstTurns): void {
    assert(!this.#isRunning, 'the store was started twice');
    this.#isRunning = true;
    const { env, mailboxes } = this.#options;
    this.#periodic.start(env.clock.monoMs(), firstMs);
    for (const slot of mailboxes.replicas.values()) {
      mailboxes.schedule(slot);
    }
    this.#armTick();
    this.schedule();
  }

  stop(): void {
    this.#isRunning = false;
    this.#options.env.clock.clearTimer(this.#timer);
  }

  /** There will be a round soon. */
  schedule(): void {
    if (!this.#isRoundScheduled && this.#isRunning) {
      this.#isRoundScheduled = true;
      const { env, stages } = this.#options;
      const askedMs = env.clock.monoMs();
      const run = (): void => {
        this.#isRoundScheduled = false;
        if (this.#isRunning) {
          const startMs = env.clock.monoMs();
          stages.wait.observe(startMs - askedMs);
          this.guard(() => this.#round());
          stages.round.observe(env.clock.monoMs() - startMs);
        }
      };
      if (isBiased(env.failpoints, 'bias::defer-round')) {
        env.clock.setTimer(DEFERRED_ROUND_MS, run, 'store-round');
      } else {
        env.clock.defer(run, 'store-round');
      }
    }
  }

  /** Anything thrown by an FSM is a broken invariant or damaged data: the process must not go on. */
  guard(run: () => void): void {
    endsWithStore(() => {
      try {
        run();
      } catch (error) {
        this.abort(error instanceof Error ? error.message : String(error), error);
      }
    });
  }

  /** Fail-stop. */
  abort(reason: string, cause?: unknown): never {
    this.#isRunning = false;
    return this.#options.env.abort(isStorageFault(cause) ? 'storage' : 'bug', reason, cause);
  }

  /** A write failed: what is on disk is not known. */
  abortWrite(error: unknown): void {
    this.#isRunning = false;
    endsWithStore(() => this.#options.env.abort('storage', `a write failed: ${String(error)}`, error));
  }

  // -------------------------------------------------------------------------------------------- one round

  #round(): void {
    const { env, engine, transport, mailboxes } = this.#options;
    const { failpoints } = env;
    failpoints.hit('round::before-round');
    for (const msg of mailboxes.takeForStore()) {
      const { before, after } = STORE_POINTS[msg.type];
      failpoints.hit(before);
      this.#options.onStoreMsg(msg);
      failpoints.hit(after);
    }
    const batch = engine.createBatch();
    const slots = mailboxes.takeReplicas();
    const { rest: replicas, appended } = this.#fastPaths.serve(slots, batch);
    for (const slot of replicas) {
      this.#handleMail(slot);
    }
    this.#writeLogs(batch, replicas, appended);
    failpoints.hit('round::before-applies');
    this.#runAppliers(appended);
    failpoints.hit('round::after-applies');
    failpoints.hit('round::before-flush');
    transport.flush();
    failpoints.hit('round::after-flush');
  }

  #handleMail(slot: ReplicaSlot): void {
    const { mailboxes } = this.#options;
    const { failpoints } = this.#options.env;
    const { fsm } = slot;
    const { regionId } = fsm.replica;
    slot.isScheduled = false;
    slot.isCalled = false;
    const ticks = this.#ticks.takeOwed(slot);
    if (ticks > 0 && !fsm.isDead) {
      // Before any message the group is brought to the current tick: lease checks read its counters.
      const { before, after } = PEER_POINTS['raft-tick'];
      failpoints.hit(before, regionId);
      fsm.handle({ type: 'raft-tick', ticks });
      failpoints.hit(after, regionId);
    }
    for (const msg of slot.mailbox.drain()) {
      if (fsm.isDead) {
        mailboxes.returnMail(regionId, fsm.replica.peer.id, msg);
      } else {
        const { before, after } = PEER_POINTS[msg.type];
        failpoints.hit(before, regionId);
        fsm.handle(msg);
        failpoints.hit(after, regionId);
      }
    }
  }

  /** Takes the readies of all replicas; what they want on disk shares one batch. */
  #writeLogs(batch: WriteBatch, replicas: readonly ReplicaSlot[], appended: readonly Appended[]): void {
    const { transport, mailboxes, writer, stages } = this.#options;
    const { failpoints, clock } = this.#options.env;
    const written: { readonly region: RegionId; readonly peerId: number; readonly readyNumber: number }[] = [];
    for (const slot of replicas) {
      const { fsm } = slot;
      if (fsm.isDead) {
        continue;
      }
      const { replica } = fsm;
      const readyNumber = fsm.endRound(batch);
      if (readyNumber !== undefined) {
        written.push({ region: replica.regionId, peerId: replica.peer.id, readyNumber });
      }
      this.#ticks.settle(slot);
      if (fsm.hasMore) {
        mailboxes.schedule(slot);
      }
    }
    failpoints.hit('round::after-peers');
    // Other stores work on them while this one writes and applies.
    transport.flush();
    if (written.length + appended.length > 0) {
      failpoints.hit('round::before-log-write');
      const startMs = clock.monoMs();
      writer.write(batch, () => {
        stages.append.observe(clock.monoMs() - startMs);
        failpoints.hit('round::after-log-write');
        for (const { region, peerId, readyNumber } of written) {
          mailboxes.toReplica(region, { type: 'persisted', peerId, readyNumber });
        }
        if (appended.length > 0) {
          this.#fastPaths.onStored(appended);
          transport.flush();
          failpoints.hit('deputy::after-stored');
        }
      });
    }
  }

  #runAppliers(appended: readonly Appended[]): void {
    const { failpoints, clock } = this.#options.env;
    const slots = this.#options.mailboxes.takeAppliers();
    if (slots.length + appended.length === 0) {
      return;
    }
    const startMs = clock.monoMs();
    this.#fastPaths.execute(appended);
    for (const slot of slots) {
      const { fsm } = slot;
      for (const task of slot.takeTasks()) {
        const { before, after } = APPLY_POINTS[task.type];
        failpoints.hit(before, fsm.applier.region.id);
        fsm.handle(task);
        failpoints.hit(after, fsm.applier.region.id);
      }
      fsm.endRound();
    }
    this.#options.stages.apply.observe(clock.monoMs() - startMs);
  }

  // -------------------------------------------------------------------------------------------- time

  #armTick(): void {
    this.#timer = this.#options.env.clock.setTimer(
      this.#options.config.tickMs,
      () => {
        if (this.#isRunning) {
          this.guard(() => this.#onTick());
          this.#armTick();
        }
      },
      'raft-tick',
    );
  }

  /** One tick, however late: a stall must not look like silence of the leader. */
  #onTick(): void {
    const { env, cluster, liveness, onTick, onMaintenance, onConsistencyCheck } = this.#options;
    env.failpoints.hit('round::before-tick');
    const nowMs = env.clock.monoMs();
    const maintain = this.#periodic.take('maintenance', nowMs);
    const report = this.#periodic.take('heartbeat', nowMs);
    const splitCheck = this.#periodic.take('split-check', nowMs);
    if (liveness.tick()) {
      this.schedule();
    }
    // History that takes too much room does not wait for the next reports.
    this.#ticks.tick(nowMs, { maintain, report, splitCheck }, maintain && (cluster.history?.crowded.size ?? 0) > 0);
    onTick(nowMs);
    if (maintain) {
      onMaintenance(nowMs);
    }
    if (this.#periodic.take('consistency', nowMs)) {
      onConsistencyCheck();
    }
  }
}
