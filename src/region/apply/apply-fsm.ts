/**
 * The apply FSM of one region; the file to read first. It runs the tasks of the peer FSM in order, one at a time. Each task is a
 * generator, which the FSM resumes when the message that it waits for arrives (`waits.ts`).
 *
 * ```text
 * 'apply' ─► entries.ts ─┬─ admin command ─► admin-commands.ts ─► the executor in its subject's folder ─┐
 *                        └─ write ─┬─► write-entry.ts ──────────────────────────────────────────────────┤
 *                  the fast path ──┘                                                                    ▼
 *                                      'applied' to the peer FSM ◄─ applier.ts ◄─ durable ◄─ pipeline.ts
 * ```
 *
 * After a crash, the entries after the durable applied index are executed again. None of their effects is on disk, except for
 * pages of a range deletion or a large write. No result depends on a clock or a random number, so all replicas store the same
 * bytes. The counterpart in TiKV is `components/raftstore/src/store/fsm/apply.rs`.
 */
import { assert } from '../../base/assert.ts';
import { NO_ITEMS, withItem, withoutFirst } from '../../base/short-list.ts';
import type { Snapshot } from '../../raft/types.ts';
import { isBiased } from '../bias.ts';
import { releaseTarget } from '../merge/catch-up.ts';
import type { ApplyTask, EntryOutcome } from '../messages.ts';
import { freezeRegion } from '../snapshot/generate.ts';
import type { Applier } from './applier.ts';
import { applyEntries } from './entries.ts';
import { type Applying, durable, type WakeUp } from './waits.ts';

/** A warning is logged when more tasks than this wait in one FSM. It is not a limit, because tasks must never be refused. */
const TASKS_WARN = 10_000;

type Task<Type = string> = Extract<Exclude<ApplyTask, WakeUp>, { type: Type }>;

type RunState =
  | { readonly type: 'running' }
  | { readonly type: 'waiting'; readonly work: Applying<void>; readonly awaited: WakeUp['type'] }
  | { readonly type: 'stopped' };

const RUNNING: RunState = Object.freeze({ type: 'running' });
const REGION_REMOVED: EntryOutcome = Object.freeze({ type: 'region-removed' });

export class ApplyFsm {
  readonly applier: Applier;
  #state: RunState = RUNNING;
  #tasks: readonly Task[] = NO_ITEMS;
  #lastCommitIndex = 0;

  constructor(applier: Applier) {
    this.applier = applier;
  }

  get isStopped(): boolean {
    return this.#state.type === 'stopped';
  }

  /** Whether it has no work, apart from plain batches in flight. */
  get isIdle(): boolean {
    return this.#state.type === 'running' && this.applier.isSettled;
  }

  /** Handles one message of the mailbox. The effects of entries are collected until {@link endRound}. */
  handle(message: ApplyTask): void {
    if (this.isStopped) {
      this.#answerStopped(message);
      return;
    }
    switch (message.type) {
      case 'apply':
      case 'gen-snapshot':
      case 'destroy':
      case 'release-target':
        this.#enqueue(message);
        break;
      default:
        this.#onWakeUp(message);
    }
    for (let task = this.#tasks[0]; task !== undefined && this.#state.type === 'running'; task = this.#tasks[0]) {
      this.#tasks = withoutFirst(this.#tasks);
      this.#run(this.#start(task));
    }
  }

  /** Submits the collected effects. The store calls this after it has delivered all messages of the round. */
  endRound(): void {
    this.applier.roundKeys = 0;
    if (this.#state.type === 'running' && !this.applier.trySubmit()) {
      this.#run(durable(this.applier));
    }
  }

  /** Stops the FSM when the store shuts down. Every waiting proposer is told that its outcome is unknown. */
  abandon(mailbox: readonly ApplyTask[]): void {
    const unknown: EntryOutcome = { type: 'lead-lost' };
    const queued = [...this.#stop(unknown), ...mailbox].filter((task) => task.type === 'apply');
    queued.flatMap((task) => task.proposals).forEach((proposal) => proposal.complete(unknown));
  }

  #enqueue(task: Task): void {
    this.#tasks = withItem(this.#tasks, task);
    if (this.#tasks.length > TASKS_WARN) {
      this.applier.ctx.log.warn(
        { region: this.applier.region.id, waiting: this.#tasks.length },
        'apply is falling behind',
      );
    }
  }

  #onWakeUp(message: WakeUp): void {
    if (message.type === 'batch-written') {
      this.applier.onBatchWritten(message.batchNumber);
    } else if (message.type === 'hash-computed') {
      this.applier.onHashComputed(message);
    }
    if (this.#state.type === 'waiting' && this.#state.awaited === message.type) {
      this.#run(this.#state.work, message);
    }
  }

  /** Runs a generator until it waits or ends. */
  #run(work: Applying<void>, message?: WakeUp): void {
    const step = message === undefined ? work.next() : work.next(message);
    if (!this.isStopped) {
      this.#state = step.done === true ? RUNNING : { type: 'waiting', work, awaited: step.value };
    }
  }

  #start(task: Task): Applying<void> {
    switch (task.type) {
      case 'apply':
        assert(task.commitIndex >= this.#lastCommitIndex, 'commit position goes back', {
          region: this.applier.region.id,
        });
        this.#lastCommitIndex = task.commitIndex;
        return applyEntries(this.applier, task);
      case 'gen-snapshot':
        return this.#generateSnapshot(task);
      case 'destroy':
        return this.#destroy(task);
      case 'release-target':
        return this.#releaseTarget(task);
    }
  }

  /** Freezes everything applied so far for sending. Only a normal region may serve as a source. */
  *#generateSnapshot({ requestId }: Task<'gen-snapshot'>): Applying<void> {
    const { ctx, region, pipeline, isMerging, isClosed } = this.applier;
    // The receiver has no log from which it could complete the change summary.
    ctx.meta.summaries.storeIfChanged(pipeline.extras.batch, { region, applyState: pipeline.applyState });
    yield* durable(this.applier);
    let snapshot: Snapshot | undefined;
    if (!isMerging && !isClosed && !isBiased(ctx.failpoints, 'bias::fail-snapshot-generation', region.id)) {
      ctx.failpoints.hit('snapshot::before-freeze', region.id);
      snapshot = freezeRegion(ctx, region, pipeline.durable);
      ctx.failpoints.hit('snapshot::after-freeze', region.id);
    }
    ctx.router.toReplica(region.id, { type: 'snapshot-generated', requestId, snapshot });
  }

  *#destroy(task: Task<'destroy'>): Applying<void> {
    yield* durable(this.applier);
    this.#stopForRemoval();
    this.#answerStopped(task);
  }

  /** This region is the source of a merge, and the CommitMerge of its target waits for it. */
  *#releaseTarget({ request }: Task<'release-target'>): Applying<void> {
    yield* durable(this.applier);
    const { ctx, region, pipeline, isMerging } = this.applier;
    const source = { regionId: region.id, isMerging, appliedIndex: pipeline.durable.appliedIndex };
    releaseTarget(ctx, source, request, () => this.#stopForRemoval());
  }

  #stopForRemoval(): void {
    this.#stop(REGION_REMOVED).forEach((task) => this.#answerStopped(task));
  }

  /** Drops the waiting generator, so that it never resumes. Returns the queued tasks, which the caller must answer. */
  #stop(outcome: EntryOutcome): readonly Task[] {
    const queued = this.#tasks;
    this.#tasks = NO_ITEMS;
    this.#state = { type: 'stopped' };
    this.applier.close(outcome);
    return queued;
  }

  #answerStopped(task: ApplyTask): void {
    const { ctx, region, peerId } = this.applier;
    if (task.type === 'apply') {
      task.proposals.forEach((proposal) => proposal.complete(REGION_REMOVED));
    } else if (task.type === 'gen-snapshot') {
      ctx.router.toReplica(region.id, { type: 'snapshot-generated', requestId: task.requestId, snapshot: undefined });
    } else if (task.type === 'destroy') {
      ctx.router.toReplica(region.id, { type: 'apply-destroyed', peerId, mergeFromSnapshot: task.mergeFromSnapshot });
    }
  }
}
