/**
 * Serializes changes of documents, placement rules and settings during one PD leadership. Each change is planned on the result of
 * all earlier ones, written, and then applied. Also runs the reconciler and wakes watchers.
 */
import { onAbort } from '../../base/abort.ts';
import { assert } from '../../base/assert.ts';
import type { Author, EventInput, EventType } from '../cluster/events.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { Placement } from '../placement.ts';
import {
  type AnyDocument,
  type DocumentsPlan,
  type DocumentsView,
  listDocuments,
  planDeleteDocument,
  planDocuments,
} from './document-plan.ts';
import type { ResourceChange, WatchedChange } from './resource-store.ts';
import type { DocumentPlan } from './resources.ts';
import { ruleName } from '../schedule/placement/rule.ts';
import type { RulePlan } from '../schedule/placement/rule-plan.ts';
import { isSwitchName } from '../schedule/switches.ts';
import type { Refusal, Result } from '../schedule/verdict.ts';
import type { DocumentChanges, PlainCommand } from '../state/pd-state.ts';
import { accessSpecShown } from './access-document.ts';
import type { KnownCertificates } from './user-certificates.ts';
import { type CallerCheck, ChangeQueue, type Requested } from '../change-queue.ts';

/** The maximum number of changes that one call of `reconcile` writes; the next call continues. */
const RECONCILE_ROUNDS_MAX = 32;

interface ChangeOptions extends Requested {
  readonly dryRun: boolean;
  readonly author: Author;
  readonly certificates?: KnownCertificates;
}

export class DocumentManager {
  readonly #ctx: LeaderContext;
  /** Called after changed settings have become durable. */
  readonly #onSettings: () => void;
  readonly #watchers = new Set<() => void>();
  /** Each change is planned on the result of the previous one. */
  readonly #changes = new ChangeQueue();
  #isReconciling = false;
  #stopped = false;

  constructor(ctx: LeaderContext, onSettings: () => void) {
    this.#ctx = ctx;
    this.#onSettings = onSettings;
  }

  /** Wakes all watchers immediately and stops reconciling. */
  stop(): void {
    this.#stopped = true;
    for (const wake of [...this.#watchers]) {
      wake();
    }
  }

  /** Resolves when all changes started so far have been written or have failed. */
  get settled(): Promise<unknown> {
    return this.#changes.run(() => undefined);
  }

  /** Runs a change after all earlier ones. Other components also use it for changes to state that documents depend on. */
  inTurn<T>(run: () => T | Promise<T>, requireCaller?: CallerCheck): Promise<T> {
    return this.#changes.run(run, requireCaller);
  }

  /**
   * Plans a change of the placement rules on the result of all earlier changes, writes it, then applies it. Changes of rules and of
   * documents are serialized, because either may forbid the other.
   */
  changeRules(
    plan: (placement: Placement, version: number) => Result<RulePlan>,
    options: Requested & { readonly dryRun: boolean; readonly author: Author },
  ): Promise<Result<RulePlan>> {
    return this.inTurn(async () => {
      const planned = plan(this.#ctx.placement, this.#ctx.log.state.ruleVersion);
      if (planned.type === 'refused' || planned.value.change === undefined || options.dryRun) {
        return planned;
      }
      const { change, outcome, rule } = planned.value;
      const result = await this.#ctx.auditor.change({ type: 'change-rules', change }, [
        {
          type: 'rule-changed',
          message: `placement rule ${ruleName(rule)} was ${outcome}`,
          ...options.author,
        },
      ]);
      assert(result.type === 'done', 'another member changed the placement rules', { base: change.baseVersion });
      this.#useRules();
      return planned;
    }, options.requireCaller);
  }

  #useRules(): void {
    this.#ctx.placement.cluster.setRules([...this.#ctx.log.state.rules.values()]);
  }

  // ------------------------------------------------------------------------------------------- documents of all kinds

  /** Creates and changes documents atomically. */
  apply(documents: readonly unknown[], options: ChangeOptions): Promise<DocumentsPlan> {
    return this.#changeAll(() => planDocuments(this.#view(options), documents), options);
  }

  /** Deletes a document. An `expectVersion` of 0 is not checked. */
  delete(
    kind: string,
    name: string,
    options: ChangeOptions & { readonly expectVersion: number },
  ): Promise<DocumentsPlan> {
    return this.#changeAll(() => planDeleteDocument(this.#view(options), kind, name, options.expectVersion), options);
  }

  list(kind: string, name: string): readonly AnyDocument[] | Refusal {
    return listDocuments(this.#view({}), kind, name);
  }

  #view({ author, certificates }: Partial<ChangeOptions>): DocumentsView {
    const { cluster, resources } = this.#ctx.placement;
    return {
      cluster,
      resources,
      rules: this.#ctx.placement.ruleView(this.#ctx.log.state.ruleVersion),
      settings: this.#ctx.log.state.settings,
      access: this.#ctx.log.state.access,
      certificates,
      streams: this.#ctx.log.state.streams,
      taskGroups: this.#ctx.log.state.taskGroups,
      switches: this.#ctx.log.state.switches,
      switchVersions: this.#ctx.log.state.switchVersions,
      author,
      wallMs: Math.max(0, Math.floor(this.#ctx.env.clock.wallMs())),
    };
  }

  /** A dry run and a refusal change nothing. A crash before the write is durable leaves everything as it was. */
  #changeAll(plan: () => DocumentsPlan, { dryRun, author, requireCaller }: ChangeOptions): Promise<DocumentsPlan> {
    return this.inTurn(async () => {
      const planned = plan();
      if (planned.refusal === undefined && !dryRun) {
        await this.#write(planned.changes, eventsOf(planned.results, author));
      }
      return planned;
    }, requireCaller);
  }

  async #write(changes: DocumentChanges, events: readonly EventInput[]): Promise<void> {
    const command = commandFor(changes);
    if (command === undefined) {
      return;
    }
    const result = await this.#ctx.auditor.change(command, events);
    assert(result.type === 'done', 'another member changed the documents', { command: command.type });
    this.#ctx.act((placement) => {
      if (changes.settings !== undefined) {
        this.#onSettings();
      }
      if (changes.schedulers !== undefined) {
        placement.cluster.setSchedulers(this.#ctx.log.state.schedulers.values());
      }
      for (const { name, enabled } of changes.switches ?? []) {
        if (isSwitchName(name)) {
          placement.switches.set(name, enabled);
        }
      }
      if (changes.rules !== undefined) {
        this.#useRules();
      }
      if (changes.resources !== undefined) {
        placement.resources.store.apply(changes.resources);
      }
    });
  }

  // ---------------------------------------------------------------------------------------- Partitions, Assignments

  /** Plans a change of Partitions and Assignments, writes it, then applies it. `author` is set if a user requested the change. */
  change(
    plan: () => DocumentPlan,
    options: Requested & { readonly dryRun: boolean; readonly author?: Author },
  ): Promise<DocumentPlan> {
    return this.inTurn(async () => {
      const planned = plan();
      if (planned.refusal === undefined && planned.change !== undefined && !options.dryRun) {
        const events = options.author === undefined ? [] : eventsOf(planned.results, options.author);
        await this.#writeResources(planned.change, events);
      }
      return planned;
    }, options.requireCaller);
  }

  /** Runs reconciler rounds while there is something to write; the last round starts the operators. */
  reconcile(): Promise<void> | undefined {
    if (this.#isReconciling || this.#ctx.placement.resources.store.version === 0) {
      return undefined;
    }
    this.#isReconciling = true;
    const rounds = this.inTurn(async () => {
      for (let i = 0; i < RECONCILE_ROUNDS_MAX && !this.#stopped; i++) {
        const change = this.#ctx.act((placement) => placement.reconcile());
        if (change === undefined) {
          return;
        }
        await this.#writeResources(change);
      }
    });
    return rounds.finally(() => {
      this.#isReconciling = false;
    });
  }

  /** Applies the Assignment that PD proposes automatically. It is refused if it no longer fits when its turn comes. */
  assign(): Promise<unknown> | undefined {
    if (this.#ctx.placement.proposeAssignment() === undefined) {
      return undefined;
    }
    const plan = (): DocumentPlan => {
      const document = this.#ctx.placement.proposeAssignment();
      return this.#ctx.placement.resources.planApply(document === undefined ? [] : [document]);
    };
    return this.change(plan, { dryRun: false });
  }

  /** A crash before the write is durable leaves the documents as they were. */
  async #writeResources(change: ResourceChange, events: readonly EventInput[] = []): Promise<void> {
    const result = await this.#ctx.auditor.change({ type: 'change-resources', change }, events);
    assert(result.type === 'done', 'another member changed the documents', { base: change.baseVersion });
    this.#ctx.placement.resources.store.apply(change);
  }

  /** Resolves with the changes after a version, or with an empty list after `waitMs`; undefined if they are no longer retained. */
  async wait(version: number, waitMs: number, signal?: AbortSignal): Promise<readonly WatchedChange[] | undefined> {
    const { store } = this.#ctx.placement.resources;
    const known = store.changesAfter(version);
    if (known?.length !== 0 || waitMs <= 0 || this.#stopped || signal?.aborted === true) {
      return known;
    }
    await new Promise<void>((resolve) => {
      const { clock } = this.#ctx.env;
      const timer = clock.setTimer(waitMs, () => wake(), 'pd-watch-documents');
      const wake = (): void => {
        clock.clearTimer(timer);
        stopListening();
        forget?.();
        this.#watchers.delete(wake);
        resolve();
      };
      const stopListening = store.onChange(wake);
      const forget = signal && onAbort(signal, wake);
      this.#watchers.add(wake);
    });
    return store.changesAfter(version);
  }
}

/** Returns a single command for all changes, so that they are atomic; undefined if there are none. */
function commandFor(changes: DocumentChanges): PlainCommand | undefined {
  const kinds = Object.keys(changes);
  if (kinds.length === 1 && changes.resources !== undefined) {
    return { type: 'change-resources', change: changes.resources };
  }
  if (kinds.length === 1 && changes.rules !== undefined) {
    return { type: 'change-rules', change: changes.rules };
  }
  return kinds.length === 0 ? undefined : { type: 'change-documents', ...changes };
}

/** The event types of the document kinds that have their own. */
const EVENT_OF: Readonly<Record<string, EventType>> = {
  PlacementRule: 'rule-changed',
  Scheduler: 'scheduler-changed',
  Config: 'config-changed',
  User: 'access-changed',
  Revocation: 'access-changed',
};

/** Returns the events that tell administrators about a change of documents. */
const eventsOf = (results: DocumentsPlan['results'], author: Author): EventInput[] =>
  results
    .filter(({ outcome }) => outcome !== 'unchanged')
    .map(({ kind, name, outcome, after }) => ({
      type: EVENT_OF[kind] ?? 'document',
      message: `${kind} ${name} was ${outcome === 'ending' ? 'marked for deletion' : outcome}${after?.kind === 'User' ? `: ${JSON.stringify(accessSpecShown(after.entry))}` : ''}`,
      ...author,
    }));
