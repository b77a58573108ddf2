/**
 * Reconciles the cluster with the documents, step by step: compares a document with the region map, writes what changed, and
 * requests an operator only if there is nothing to write. It is level-triggered and keeps no state that is needed after a restart.
 */
import type { Clock } from '../../env/clock.ts';
import type { OperatorController } from '../schedule/operator/controller.ts';
import type { Maker, OperatorFactory } from '../schedule/operator/create.ts';
import type { Operator } from '../schedule/operator/operator.ts';
import type { OperatorGroup } from '../schedule/operator/waiting-queue.ts';
import { type Refusal, type Result, ok } from '../schedule/verdict.ts';
import { ASSIGNER_PREFIX } from './assigner.ts';
import {
  type AssignmentStep,
  NOTHING,
  type Redirects,
  type StepContext,
  backoffMs,
  change,
} from './assignment-step.ts';
import type { Facts } from './facts.ts';
import { makerOf, stepMerge } from './merge-phase.ts';
import { stepMove, stepNew, stepSplit } from './move-phase.ts';
import { type OperatorRequest, condition, stepPartition } from './partition-phase.ts';
import { type Assignment, type Condition, type Partition, partitionsOf, type Resource } from './resource.ts';
import { type ResourceChange, ResourceDraft } from './resource-store.ts';
import type { Resources } from './resources.ts';

export interface ReconcilerOptions {
  readonly resources: Resources;
  readonly controller: OperatorController;
  readonly factory: OperatorFactory;
  readonly clock: Pick<Clock, 'monoMs'>;
  readonly redirects: Redirects;
}

/** The maximum number of settled Partitions, and of unsettled ones, checked per round. It also bounds the size of one write. */
const PARTITIONS_PER_ROUND_MAX = 256;
/** The maximum number of documents whose refusals are remembered. */
const BLOCKED_MAX = 1_024;
/** The number of consecutive refusals after which a document gets the `Blocked` condition. */
const BLOCKED_AFTER = 5;

interface Blocked {
  readonly refusal: Refusal;
  readonly times: number;
}

/** Takes a bounded number of items per round, and continues with the next items in the following round. */
class RoundRobin {
  #next = 0;

  *take<T>(items: readonly T[]): Iterable<T> {
    for (let i = 0; i < Math.min(PARTITIONS_PER_ROUND_MAX, items.length); i++) {
      yield items[this.#next++ % items.length] as T;
    }
    this.#next %= Math.max(1, items.length);
  }
}

export class Reconciler {
  readonly #resources: Resources;
  readonly #controller: OperatorController;
  readonly #factory: OperatorFactory;
  readonly #clock: ReconcilerOptions['clock'];
  readonly #redirects: Redirects;
  /** The monotonic time at which each document's remaining time was last written, for the documents that this process has seen. */
  readonly #savedAtMs = new Map<string, { readonly remainingMs: number; readonly atMs: number }>();
  readonly #blocked = new Map<string, Blocked>();
  readonly #settled = new RoundRobin();
  readonly #unsettled = new RoundRobin();

  constructor(options: ReconcilerOptions) {
    this.#resources = options.resources;
    this.#controller = options.controller;
    this.#factory = options.factory;
    this.#clock = options.clock;
    this.#redirects = options.redirects;
  }

  /** Whether there is nothing to check, because no document has ever been written. */
  get isIdle(): boolean {
    return this.#resources.store.version === 0;
  }

  /**
   * Checks the documents that may need work once. Returns all required writes as one change, and starts the operators requested by
   * documents that have nothing to write.
   */
  round(): ResourceChange | undefined {
    const { store } = this.#resources;
    const facts = this.#resources.facts();
    const draft = new ResourceDraft(store);
    const touched = new Set<string>();
    for (const resource of this.#due()) {
      const step = this.#step(resource, facts);
      const names = [
        ...step.puts.map((put) => `${put.kind}/${put.meta.name}`),
        ...step.deletes.map(({ kind, name }) => `${kind}/${name}`),
      ];
      // Two documents that want to change a third one take turns.
      if (names.length > 0) {
        if (!names.some((name) => touched.has(name))) {
          step.puts.forEach((put) => draft.put(put));
          step.deletes.forEach(({ kind, name }) => draft.delete(kind, name));
          names.forEach((name) => touched.add(name));
        }
      } else if (step.operatorRequest !== undefined) {
        this.#startOperator(resource, step.operatorRequest, facts);
      }
    }
    return draft.change();
  }

  *#due(): Iterable<Resource> {
    const { store } = this.#resources;
    const active = store.activeAssignments();
    this.#forget(active);
    yield* active;
    // Splits and merges lock their Partitions. In a move, the reconciliation of the Partition itself does the work.
    const held = new Set(
      active.filter(({ status }) => (status.merge ?? status.split) !== undefined).flatMap(partitionsOf),
    );
    const partitions = store.partitions().filter(({ meta }) => !held.has(meta.name));
    const settled = partitions.filter((partition) => isSettled(partition));
    const unsettled = partitions.filter((partition) => !isSettled(partition));
    yield* this.#unsettled.take(unsettled);
    yield* this.#settled.take(settled);
  }

  /** Drops the state kept for Assignments that are no longer active, and bounds the remembered refusals. */
  #forget(active: readonly Assignment[]): void {
    const uids = new Set(active.map(({ meta }) => meta.uid));
    for (const uid of this.#savedAtMs.keys()) {
      if (!uids.has(uid)) {
        this.#savedAtMs.delete(uid);
      }
    }
    if (this.#blocked.size > BLOCKED_MAX) {
      this.#blocked.clear();
    }
  }

  #step(resource: Resource, facts: Facts): AssignmentStep {
    if (resource.kind === 'Partition') {
      const { status, operatorRequest } = stepPartition(resource, facts);
      const blocked = operatorRequest === undefined ? undefined : this.#blockedCondition(resource);
      const next = blocked === undefined ? status : { ...status, conditions: [...status.conditions, blocked] };
      const changed = JSON.stringify(next) !== JSON.stringify(resource.status);
      return changed ? { puts: [{ ...resource, status: next }], deletes: [] } : { ...NOTHING, operatorRequest };
    }
    const counted = this.#countEnded(resource, facts);
    if (counted !== undefined) {
      return counted;
    }
    const context: StepContext = {
      view: this.#resources.store,
      facts,
      redirects: this.#redirects,
      newUid: () => this.#resources.newUid(),
      sinceSavedMs: this.#sinceSaved(resource),
      blocked: this.#blockedCondition(resource),
    };
    const { spec } = resource;
    switch (spec.type) {
      case 'InWorkerMerge':
        return stepMerge(resource, spec, context);
      case 'InterWorkerMove':
        return stepMove(resource, spec, context);
      case 'New':
        return stepNew(resource, spec, context);
      case 'InWorkerSplit':
        return stepSplit(resource, spec, context);
    }
  }

  #sinceSaved({ meta, status }: Assignment): number {
    const nowMs = this.#clock.monoMs();
    const known = this.#savedAtMs.get(meta.uid);
    if (known === undefined || known.remainingMs !== status.remainingMs) {
      this.#savedAtMs.set(meta.uid, { remainingMs: status.remainingMs, atMs: nowMs });
      return 0;
    }
    return nowMs - known.atMs;
  }

  #blockedCondition({ meta }: Resource): Condition | undefined {
    const blocked = this.#blocked.get(meta.uid);
    return blocked === undefined || blocked.times < BLOCKED_AFTER
      ? undefined
      : condition('Blocked', `${blocked.refusal.code}: ${blocked.refusal.message}`);
  }

  /** Counts operators of the Assignment that ended since the last one that was counted. */
  #countEnded(assignment: Assignment, facts: Facts): AssignmentStep | undefined {
    const maker = makerOf(assignment);
    const { tries } = assignment.status;
    const ended = this.#controller.history().find((operator) => operator.maker === maker && isCounted(operator));
    if (ended === undefined || ended.id <= tries.lastOperatorId) {
      return undefined;
    }
    if (ended.status === 'success') {
      return tries.failures === 0
        ? undefined
        : change(assignment, { tries: { failures: 0, retryAtWallMs: 0, lastOperatorId: ended.id, reason: '' } });
    }
    const failures = tries.failures + 1;
    const retryAtWallMs = facts.wallMs + backoffMs(failures);
    const reason = ended.reason?.text ?? ended.status;
    return change(assignment, { tries: { failures, retryAtWallMs, lastOperatorId: ended.id, reason } });
  }

  // ----------------------------------------------------------------------------------------------- operator requests

  #startOperator(resource: Resource, operatorRequest: OperatorRequest, facts: Facts): void {
    const { name, author } = resource.meta;
    const isAutomatic = resource.kind === 'Assignment' && author === undefined && name.startsWith(ASSIGNER_PREFIX);
    const purpose = isAutomatic ? 'merge' : 'request';
    const refusal = this.#submit(
      operatorRequest,
      { name: makerOf(resource), kind: 'admin', priority: 'high', purpose },
      facts,
    );
    const { uid } = resource.meta;
    if (refusal === undefined) {
      this.#blocked.delete(uid);
    } else {
      this.#blocked.set(uid, { refusal, times: (this.#blocked.get(uid)?.times ?? 0) + 1 });
    }
  }

  #submit(operatorRequest: OperatorRequest, maker: Maker, facts: Facts): Refusal | undefined {
    const made = this.#make(operatorRequest, maker, facts);
    if (made.type === 'refused') {
      return made.refusal;
    }
    return made.value === undefined ? undefined : this.#controller.submit(made.value);
  }

  #make(operatorRequest: OperatorRequest, maker: Maker, facts: Facts): Result<OperatorGroup | undefined> {
    switch (operatorRequest.type) {
      case 'split':
        return this.#factory.split(operatorRequest.region, operatorRequest.keys, maker);
      case 'merge':
        return this.#factory.merge(operatorRequest.source, operatorRequest.target, maker);
      case 'transfer':
        return this.#factory.transferLeader(operatorRequest.region, operatorRequest.to, maker);
      case 'reshape':
        return this.#factory.reshape(operatorRequest.region, operatorRequest.wanted, operatorRequest.brief, maker);
      case 'replace': {
        const target = facts.spareStore(operatorRequest.region, operatorRequest.store);
        return target.type === 'refused'
          ? target
          : this.#factory.move(operatorRequest.region, operatorRequest.store, target.value, maker);
      }
      case 'maintain': {
        const { region, to, author } = operatorRequest;
        const { actor: by, reason } = author ?? { actor: maker.name, reason: '' };
        return this.#factory.maintain(region, { to, reason, by, expectVersion: undefined, resumeAtMs: 0 }, maker);
      }
      case 'cancel': {
        const running = this.#controller.runningOn(operatorRequest.region.region.id);
        if (running !== undefined) {
          this.#controller.cancel(running, { code: 'AdminStop', text: `${maker.name} was deleted`, hint: '' });
        }
        return ok(undefined);
      }
    }
  }
}

/** Operators that were replaced or canceled on purpose say nothing about whether the next one would work. */
const isCounted = (operator: Operator): boolean =>
  operator.status !== 'replaced' && !(operator.status === 'canceled' && operator.reason?.code === 'AdminStop');

const isSettled = ({ status }: Partition): boolean =>
  status.ready &&
  status.conditions.length === 0 &&
  !status.pods.some(([, value]) => value === 'unassigning' || value === 'starting');
