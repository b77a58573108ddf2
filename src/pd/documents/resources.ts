/**
 * Manages the Partition and Assignment documents of a cluster: admits documents, plans their changes, and tells which regions they
 * claim. All methods are synchronous; the owner writes a planned change and passes it back through `store.apply`.
 */
import type { RegionId, StoreId } from '../../base/ids.ts';
import { rangesEqual, rangesOverlap } from '../../base/key-range.ts';
import type { Clock } from '../../env/clock.ts';
import type { Rng } from '../../env/rng.ts';
import type { Region } from '../../meta/region.ts';
import type { Cluster, RegionClaims } from '../cluster/cluster.ts';
import type { Author } from '../cluster/events.ts';
import { type KeptRange, keptRefusal } from '../cluster/kept-ranges.ts';
import { Pauses } from '../cluster/pauses.ts';
import type { PdState } from '../state/pd-state.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import type { MaintenanceWish } from '../schedule/operator/create.ts';
import type { OperatorController } from '../schedule/operator/controller.ts';
import type { Operator } from '../schedule/operator/operator.ts';
import { lockedByPeople } from '../schedule/maintenance-rules.ts';
import type { RuleSet } from '../schedule/placement/rule-set.ts';
import { type Refusal, refuse, versionConflict } from '../schedule/verdict.ts';
import { type Admitted, type Outcome, admitDelete, admitDocument } from './admission.ts';
import { assignmentWarnings } from './assignment-warnings.ts';
import { skipped, unreadable } from './document-refusals.ts';
import { type EvacuationView, successorOf } from './evacuation.ts';
import { Facts } from './facts.ts';
import { parseDocument } from './parse.ts';
import {
  type Assignment,
  NO_TRIES,
  type Partition,
  RESOURCE_KINDS,
  primaryOf,
  type Resource,
  type ResourceKind,
} from './resource.ts';
import { type ResourceChange, ResourceDraft, ResourceStore } from './resource-store.ts';

/** The maximum number of documents in one request. */
export const DOCUMENTS_PER_REQUEST_MAX = 1_000;
/** The prefixes of the `maker` of operators that documents request. */
export const DOCUMENT_MAKERS = ['partition/', 'assignment/'] as const;

export interface DocumentResult<D = Resource> {
  readonly kind: string;
  readonly name: string;
  readonly outcome: Outcome | 'refused' | 'skipped';
  readonly refusal: Refusal | undefined;
  readonly warnings: readonly string[];
  readonly before: D | undefined;
  readonly after: D | undefined;
}

/** The planned effect of a request. If `refusal` is set, nothing may be changed. */
export interface DocumentPlan {
  readonly refusal: Refusal | undefined;
  readonly results: readonly DocumentResult[];
  readonly change: ResourceChange | undefined;
}

export interface ResourcesOptions {
  readonly cluster: Cluster;
  readonly controller: OperatorController;
  readonly clock: Pick<Clock, 'monoMs' | 'wallMs'>;
  readonly rng: Rng;
}

export class Resources implements RegionClaims {
  readonly store: ResourceStore = new ResourceStore();
  readonly pauses: Pauses;
  /** As the replicated state holds them. */
  keptRanges: readonly KeptRange[] = [];
  readonly #cluster: Cluster;
  readonly #controller: OperatorController;
  readonly #clock: ResourcesOptions['clock'];
  readonly #rng: Rng;
  /** The regions that administrators have pinned. */
  #pins: ReadonlySet<RegionId> = new Set();

  constructor(options: ResourcesOptions) {
    this.#cluster = options.cluster;
    this.#controller = options.controller;
    this.#clock = options.clock;
    this.#rng = options.rng;
    this.pauses = new Pauses(options.clock);
  }

  /** Takes over the state of earlier leaders. */
  load(state: Readonly<PdState>): void {
    this.store.load(state.resources.values(), state.resourceVersion);
    this.setPins(new Set(state.pins));
    this.pauses.set(state.pauses);
    this.keptRanges = state.keptRanges;
  }

  facts(): Facts {
    const wallMs = Math.max(0, Math.floor(this.#clock.wallMs()));
    return new Facts(this.#cluster, this.#controller, { wallMs, monoMs: this.#clock.monoMs() });
  }

  /** Returns a new uid. It includes the version, because a later leadership in this process draws the same random numbers again. */
  newUid(): string {
    const words = Array.from({ length: 3 }, () => this.#rng.u32().toString(16).padStart(8, '0'));
    return `${(this.store.version + 1).toString(16).padStart(8, '0')}${words.join('')}`;
  }

  // -------------------------------------------------------------------------------------------------- documents in

  /**
   * Plans all documents or none: the first refusal fails the whole request.
   * @param rules the placement rules after the change, if the same request changes them
   */
  planApply(documents: readonly unknown[], author?: Author, rules: RuleSet = this.#cluster.rules): DocumentPlan {
    const tooMany = refusalOfCount(documents.length);
    if (tooMany !== undefined) {
      return { refusal: tooMany, results: [], change: undefined };
    }
    const draft = new ResourceDraft(this.store);
    const facts = this.facts();
    const admission = {
      config: facts.config,
      wallMs: facts.wallMs,
      pods: facts.pods,
      sizeOf: (range: Parameters<Facts['sizeOf']>[0]) => facts.sizeOf(range),
      ruleBoundariesIn: (range: Parameters<Facts['sizeOf']>[0]) => rules.bordersIn(range),
      newUid: () => this.newUid(),
    };
    const results = documents.map((document): DocumentResult => {
      const parsed = parseDocument(document);
      if (parsed.type === 'refused') {
        return unreadable(document, parsed.refusal);
      }
      const { kind, name, warnings } = parsed.value;
      const result = resultOf(admitDocument(draft, parsed.value, admission));
      const isNew = result.before === undefined && result.after?.kind === 'Assignment';
      const costs = isNew ? assignmentWarnings(result.after.spec, draft, this.evacuationView()) : [];
      return { kind, name, warnings: [...warnings, ...costs], ...result };
    });
    return planOf(authored(results, draft, author), draft);
  }

  planDelete(kind: string, name: string, expectVersion: number, author?: Author): DocumentPlan {
    const known = RESOURCE_KINDS.find((candidate) => candidate.toLowerCase() === kind.toLowerCase());
    if (known === undefined) {
      return { refusal: unknownKind(kind), results: [], change: undefined };
    }
    const draft = new ResourceDraft(this.store);
    // A transition that has not been planned yet has changed nothing. The reconciler undoes the others.
    const admitted = admitDelete(
      draft,
      known,
      name,
      expectVersion,
      ({ spec, status }) => status.phase === '' || spec.type === 'New',
    );
    const results = [{ kind: known, name, warnings: [], ...resultOf(admitted) }];
    return planOf(authored(results, draft, author), draft);
  }

  /**
   * Resets the failures of an Assignment, so that it continues immediately.
   * @param expectVersion the version that the Assignment must have; 0 accepts any version
   */
  planRetry(name: string, author?: Author, expectVersion = 0): DocumentPlan {
    const draft = new ResourceDraft(this.store);
    const before = this.store.assignment(name);
    let admitted: Admitted;
    if (before === undefined) {
      admitted = resourceNotFound('Assignment', name);
    } else if (expectVersion !== 0 && expectVersion !== before.meta.resourceVersion) {
      admitted = versionConflict(`Assignment ${name}`, before.meta.resourceVersion, expectVersion);
    } else if (before.status.tries.failures === 0) {
      admitted = refuse(
        'NotStalled',
        `Assignment ${name} has not failed`,
        `check it with "ctl describe assignment ${name}"`,
      );
    } else {
      const { lastOperatorId } = before.status.tries;
      const after: Assignment = { ...before, status: { ...before.status, tries: { ...NO_TRIES, lastOperatorId } } };
      draft.put(after);
      admitted = { outcome: 'changed', before, after };
    }
    const results = [{ kind: 'Assignment', name, warnings: [], ...resultOf(admitted) }];
    return planOf(authored(results, draft, author), draft);
  }

  /** Returns the documents of a kind, or the one with the given name. */
  list(kind: string, name: string): Resource[] | Refusal {
    const kinds = RESOURCE_KINDS.filter((known) => kind === '' || known.toLowerCase() === kind.toLowerCase());
    if (kinds.length === 0) {
      return unknownKind(kind);
    }
    const found = kinds
      .flatMap((known) => this.store.list(known))
      .filter((resource) => name === '' || resource.meta.name === name);
    return name !== '' && found.length === 0
      ? resourceNotFound(kinds.length === 1 ? (kinds[0] as ResourceKind) : 'document', name)
      : found;
  }

  // ----------------------------------------------------------------------------------------------------------- pins

  setPins(pins: ReadonlySet<RegionId>): void {
    this.#pins = pins;
  }

  isPinnedByHand(region: RegionId): boolean {
    return this.#pins.has(region);
  }

  /** Returns the Partitions that overlap the region's range. */
  partitionsOn(info: RegionInfo): readonly Partition[] {
    return this.store.servingIn(info.region.range);
  }

  /** The Partition that has exactly the region's range. */
  partitionOf(info: RegionInfo): Partition | undefined {
    return this.partitionsOn(info).find(({ spec }) => rangesEqual(spec.range, info.region.range));
  }

  /** Returns the reason why a region may not be split, merged or balanced automatically; undefined if it may. */
  pinnedReason(info: RegionInfo): Refusal | undefined {
    if (this.store.version === 0 && this.#pins.size === 0) {
      return undefined;
    }
    const [partition] = this.partitionsOn(info);
    if (partition !== undefined) {
      return refuse(
        'RegionPinned',
        `region ${info.region.id} belongs to Partition ${partition.meta.name}`,
        'change the Partition, or split and merge it with an Assignment',
        { region_id: info.region.id, partition: partition.meta.name },
      );
    }
    return this.#pins.has(info.region.id)
      ? refuse(
          'RegionPinned',
          `region ${info.region.id} is pinned`,
          `unpin it with "ctl region pin ${info.region.id} --off"`,
          {
            region_id: info.region.id,
          },
        )
      : undefined;
  }

  /** Whether the documents require the replica on this store to stay unchanged. */
  protects(info: RegionInfo, store: StoreId): boolean {
    const partitions = this.store.version === 0 ? [] : this.partitionsOn(info);
    if (partitions.length === 0) {
      return false;
    }
    const pod = this.facts().podOfStore(store);
    return (
      pod !== undefined &&
      partitions.some(
        ({ spec, status }) =>
          spec.pods.some((entry) => entry.name === pod) || status.pods.some(([name]) => name === pod),
      )
    );
  }

  /** The destination of a move is a follower too, but it is about to need its vote. */
  wantsLearner(info: RegionInfo, store: StoreId): boolean {
    return (this.store.version === 0 ? [] : this.partitionsOn(info)).some(
      ({ meta, spec }) =>
        this.store.lockOf(meta.name) === undefined &&
        spec.pods.some(({ name, type }) => type === 'follower' && name === this.facts().podOfStore(store)),
    );
  }

  /** Whether the replica on this store may not be removed. A replica on a lost store may be replaced, whatever the documents say. */
  #keepsReplica(info: RegionInfo, store: StoreId): boolean {
    return this.protects(info, store) && this.facts().isUsable(store);
  }

  /** Returns the reason why the replica on this store may not migrate: a Partition names its pod. */
  migrationRefusal(info: RegionInfo, store: StoreId): Refusal | undefined {
    const [partition] = this.partitionsOn(info);
    if (partition === undefined || !this.#keepsReplica(info, store)) {
      return undefined;
    }
    const { name } = partition.meta;
    return refuse(
      'RegionPinned',
      `Partition ${name} keeps a replica of region ${info.region.id} on ${this.facts().podOfStore(store) ?? ''} (store ${store})`,
      `first move the Partition to a pod of the destination ("braid ctl move ${name} --to POD") or change its pods; then migrate the other replicas`,
      { region_id: info.region.id, partition: name, store_id: store },
    );
  }

  evacuationView(): EvacuationView {
    return { store: this.store, cluster: this.#cluster, facts: this.facts(), nowMs: this.#clock.monoMs() };
  }

  /**
   * Whether a move will remove the replica on a store that is being drained. That is the case if its pod serves the region and will
   * hand over, or is the proxy of the new primary.
   */
  isHandingOver(info: RegionInfo, store: StoreId): boolean {
    if (this.store.version === 0 || this.#cluster.liveness(store, this.#clock.monoMs()) !== 'up') {
      return false;
    }
    const view = this.evacuationView();
    const pod = view.facts.podOfStore(store);
    return this.partitionsOn(info).some((partition) => {
      const { spec } = this.store.lockOf(partition.meta.name) ?? {};
      return spec?.type === 'InterWorkerMove'
        ? spec.from === pod && partition.spec.pods.some(({ name }) => name === pod)
        : spec === undefined && primaryOf(partition.spec) === pod && successorOf(view, partition) !== undefined;
    });
  }

  /** Regions of Partitions whose documents make the store a proxy. */
  proxiedOn(store: StoreId): RegionId[] {
    const pod = this.store.version === 0 ? undefined : this.facts().podOfStore(store);
    return this.store
      .partitions()
      .filter(({ spec }) => spec.pods.some(({ name, type }) => name === pod && type === 'proxy'))
      .map(({ spec }) => this.#cluster.tree.find(spec.range.start)?.region)
      .filter((region) => region !== undefined)
      .map(({ id }) => id);
  }

  /** Returns the reason why an operator may not run on a region. The controller calls this before it admits an operator. */
  guard(operator: Operator, info: RegionInfo): Refusal | undefined {
    // The maintenance mode of a region is independent of who may move, split and merge it.
    if (operator.maker === 'joint-state-checker' || operator.steps.every(({ type }) => type === 'set-maintenance')) {
      return undefined;
    }
    const paused = this.pausedReason(info);
    if (paused !== undefined) {
      return paused;
    }
    if (DOCUMENT_MAKERS.some((prefix) => operator.maker.startsWith(prefix))) {
      return undefined;
    }
    const lock = this.lockOn(info);
    if (lock !== undefined && !this.#isRepair(operator, info)) {
      return this.lockedReason(info);
    }
    const isSplitOrMerge = operator.steps.some(
      (step) => step.type === 'split-region' || step.type.startsWith('merge-region'),
    );
    const isAdmin = operator.maker.startsWith('admin-');
    if (isSplitOrMerge) {
      // An administrator who names the region overrides a manual pin, but not a Partition, which would no longer be one region.
      return isAdmin && this.partitionsOn(info).length === 0 ? undefined : this.pinnedReason(info);
    }
    const taken = operator.steps.find(
      (step) =>
        (step.type === 'remove-peer' && this.#keepsReplica(info, step.storeId)) ||
        (step.type === 'transfer-leader' && this.#movesPrimary(info, step.toStore)),
    );
    return taken === undefined ? undefined : this.pinnedReason(info);
  }

  /** A leftover learner is handled before a lost voter. In a healthy region, the Assignment may need that learner for its merge. */
  #isRepair({ maker }: Operator, { region }: RegionInfo): boolean {
    return (
      maker === 'replica-checker' ||
      (maker === 'learner-checker' && region.peers.some(({ storeId }) => !this.facts().isUsable(storeId)))
    );
  }

  /** Returns the refusal for a region that an Assignment is splitting or merging, and that nothing else may change. */
  lockedReason(info: RegionInfo): Refusal | undefined {
    const lock = this.lockOn(info);
    return lock === undefined
      ? undefined
      : refuse(
          'RegionLocked',
          `region ${info.region.id} is being changed by Assignment ${lock.meta.name}`,
          `wait until it is completed, or delete Assignment ${lock.meta.name}`,
          { region_id: info.region.id, assignment: lock.meta.name },
        );
  }

  keptReason(a: Region, b: Region): Refusal | undefined {
    return keptRefusal(this.keptRanges, a, b, this.#clock.wallMs());
  }

  pausedReason(info: RegionInfo): Refusal | undefined {
    return this.pauses.refusalFor(info) ?? lockedByPeople(info);
  }

  /** Returns the reason why an administrator may not set this maintenance mode: the region's Partition would revert it. */
  maintenanceClaim(info: RegionInfo, { to, lock }: Pick<MaintenanceWish, 'to' | 'lock'>): Refusal | undefined {
    const { meta, spec } = this.partitionOf(info) ?? {};
    const { maintenance } = info.region;
    const isAboutLock = lock !== undefined || (maintenance?.lock !== undefined && maintenance.mode === to);
    return spec?.maintenance === undefined || spec.maintenance === to || isAboutLock
      ? undefined
      : refuse(
          'RegionPinned',
          `region ${info.region.id} is ${spec.maintenance} because Partition ${meta?.name ?? ''} specifies that state`,
          'change spec.maintenance of the Partition, or omit it',
          { region_id: info.region.id, partition: meta?.name ?? '' },
        );
  }

  heldReason(info: RegionInfo): Refusal | undefined {
    const isFree = this.store.version === 0 || this.partitionsOn(info).length === 0;
    return this.lockedReason(info) ?? (isFree ? undefined : this.pinnedReason(info));
  }

  #movesPrimary(info: RegionInfo, toStore: StoreId): boolean {
    const facts = this.facts();
    const leader = info.leader?.storeId;
    const isLeaderUsable = leader !== undefined && facts.isUsable(leader);
    return (
      isLeaderUsable &&
      toStore !== leader &&
      this.partitionsOn(info).some(({ spec }) => {
        const primary = primaryOf(spec);
        return primary !== undefined && facts.storeOfPod(primary) === leader;
      })
    );
  }

  /** Returns the split or merge that locks the region's range. Moves lock nothing: the pods of their Partition are protected. */
  lockOn(info: RegionInfo): Assignment | undefined {
    const { range } = info.region;
    return this.store.activeAssignments().find((assignment) => {
      const held = assignment.status.merge?.range ?? assignment.status.split?.range;
      return held !== undefined && rangesOverlap(held, range);
    });
  }
}

const unknownKind = (kind: string): Refusal =>
  refuse('UnknownKind', `${kind} is not a kind of document`, `kinds are ${RESOURCE_KINDS.join(', ')}`);

export const resourceNotFound = (kind: string, name: string): Refusal =>
  refuse(
    'ResourceNotFound',
    `there is no ${kind} ${name}`,
    `list them with "ctl get ${kind === 'document' ? 'all' : kind.replace(/\B[A-Z]/g, '-$&').toLowerCase()}"`,
    {
      name,
    },
  );

function resultOf(admitted: Admitted): Omit<DocumentResult, 'kind' | 'name' | 'warnings'> {
  return 'code' in admitted
    ? { outcome: 'refused', refusal: admitted, before: undefined, after: undefined }
    : { ...admitted, refusal: undefined };
}

/** Records the author and reason in every document that was changed and still exists. */
function authored(
  results: readonly DocumentResult[],
  draft: ResourceDraft,
  author: Author | undefined,
): readonly DocumentResult[] {
  return results.map((result) => {
    const { after, outcome } = result;
    if (
      author === undefined ||
      after === undefined ||
      (outcome !== 'created' && outcome !== 'changed' && outcome !== 'ending')
    ) {
      return result;
    }
    // A later document of the same request may have changed it again, and the latest version wins.
    const latest = draft.get(after.kind, after.meta.name) ?? after;
    const signed = { ...latest, meta: { ...latest.meta, author } };
    draft.put(signed);
    return { ...result, after: { ...after, meta: signed.meta } };
  });
}

/** Returns the refusal for a request with too many documents; undefined if the count is acceptable. */
export const refusalOfCount = (count: number): Refusal | undefined =>
  count > DOCUMENTS_PER_REQUEST_MAX
    ? refuse(
        'InvalidArgument',
        `${count} documents in one request`,
        `send at most ${DOCUMENTS_PER_REQUEST_MAX} at a time`,
      )
    : undefined;

function planOf(results: readonly DocumentResult[], draft: ResourceDraft): DocumentPlan {
  const refusal = results.find((result) => result.refusal !== undefined)?.refusal;
  return refusal === undefined
    ? { refusal, results, change: draft.change() }
    : { refusal, results: results.map(skipped), change: undefined };
}
