/**
 * One leadership of PD, without its network. The node creates the managers of all subjects, starts and stops them, and runs
 * their timers. A member that becomes leader again starts a new node. Everything that must be durable is awaited in the managers,
 * so that the placement logic stays synchronous. The node runs on any Env, so the simulator runs it unchanged.
 */
import { InvariantError, assert } from '../base/assert.ts';
import type { AppError } from '../base/app-error.ts';
import type { StoreId } from '../base/ids.ts';
import type { Env } from '../env/env.ts';
import type { RegionHeartbeat, RegionHeartbeatReply } from '../meta/heartbeat.ts';
import type { Region } from '../meta/region.ts';
import type { ReportVerdict } from './cluster/cluster.ts';
import { MemberDistances } from './cluster/member-distances.ts';
import { Auditor } from './auditor.ts';
import {
  type AllocationConfig,
  DEFAULT_TRANSACTIONS_CONFIG,
  type PlacementConfig,
  type TransactionsConfig,
  checkPlacementConfig,
} from './defaults.ts';
import { DocumentManager } from './documents/document-manager.ts';
import { WaitGraph } from './deadlock/wait-graph.ts';
import { SafePoints } from './gc/safe-points.ts';
import { Walks } from './gc/walks.ts';
import { identify } from './ids/cluster-id.ts';
import { IdService } from './ids/id-service.ts';
import type { LeaderContext } from './leader-context.ts';
import { PauseManager } from './documents/pause-manager.ts';
import { ProcessManager } from './time/process-manager.ts';
import { ReloadKeeper } from './reload/keeper.ts';
import { ScheduleControls } from './schedule/controls.ts';
import { OperatorWaits } from './schedule/operator-waits.ts';
import { SplitRequests } from './schedule/split-requests.ts';
import { SchedulerManager } from './schedule/scheduler-manager.ts';
import { Placement } from './placement.ts';
import type { PdState } from './state/pd-state.ts';
import type { RegionLog } from './state/state-log.ts';
import { StoreRequests } from './stores/store-requests.ts';
import { TaskGroupKeeper } from './taskgroup/keeper.ts';
import { ArchiveMonitor } from './stream/archive-monitor.ts';
import { StreamKeeper } from './stream/stream-keeper.ts';
import { PeriodicTasks } from './time/periodic-tasks.ts';
import type { MemberSight } from './time/process-sight.ts';
import { TimestampService } from './tso/timestamp-service.ts';
import { AffinityKeeper } from './affinity/keeper.ts';

export interface PdNodeConfig {
  readonly placement: PlacementConfig;
  readonly allocation: AllocationConfig;
  readonly transactions?: TransactionsConfig;
  /** Whether the operator has set `placement.maxReplicas`. It then also raises the number of an existing cluster. */
  readonly setsMaxReplicas?: boolean;
  /** Cluster id of a new cluster; undefined draws one. */
  readonly clusterId?: bigint;
}

/** Interval of looks at the clocks of all processes. */
const CLOCKS_MS = 500;
/** Takes the commands for one store; false means that it cannot take any at the moment. */
export type CommandSink = (reply: RegionHeartbeatReply) => boolean;

/** What the node must know of the lead of its member. */
export interface Leadership {
  /** Whether an answer as the leader is allowed at this moment: the lease is valid. */
  isHeld(): boolean;
  /** Why it is not, naming the leader. */
  refusal(): AppError;
}

export interface PdNodeOptions {
  readonly env: Env;
  readonly config: PdNodeConfig;
  /** Writes in the term of this leadership only. */
  readonly log: RegionLog;
  /** Region descriptors written by earlier leaders; some may be outdated or overlap. */
  readonly regions: readonly Region[];
  readonly leadership: Leadership;
  /** All members of the service, this one included, as this one sees them. */
  readonly members: () => readonly MemberSight[];
}

type IntervalSetting = Extract<keyof PlacementConfig, `${string}Ms`>;

export class PdNode implements LeaderContext {
  readonly env: Env;
  readonly log: RegionLog;
  readonly clusterId: bigint;
  readonly startedMs: number;
  readonly placement: Placement;
  /** Records the administrator's changes in the audit log. */
  readonly auditor: Auditor;
  /** The clocks and feature levels of all processes, the cluster time, and the feature level of the cluster. */
  readonly processes: ProcessManager;
  readonly ids: IdService;
  readonly timestamps: TimestampService;
  readonly stores: StoreRequests;
  readonly splits: SplitRequests;
  readonly taskGroups: TaskGroupKeeper;
  readonly pauses: PauseManager;
  readonly streams: StreamKeeper;
  readonly archives: ArchiveMonitor = new ArchiveMonitor(() => this.streams.all);
  readonly reloads: ReloadKeeper;
  readonly schedulers: SchedulerManager;
  readonly documents: DocumentManager;
  readonly safePoints: SafePoints;
  readonly walks: Walks;
  readonly waitGraph: WaitGraph;
  readonly distances: MemberDistances = new MemberDistances();
  readonly controls: ScheduleControls = new ScheduleControls(this);
  readonly operatorWaits: OperatorWaits = new OperatorWaits(this);
  readonly #periodic: PeriodicTasks = new PeriodicTasks(this);
  readonly #config: PdNodeConfig;
  readonly #leadership: Leadership;
  readonly #sinks = new Map<StoreId, CommandSink>();
  #closed = false;

  private constructor({ env, config, log, leadership, members }: PdNodeOptions, clusterId: bigint) {
    const { clock } = env;
    this.env = env;
    this.log = log;
    this.#config = config;
    this.#leadership = leadership;
    this.clusterId = clusterId;
    this.startedMs = clock.monoMs();
    this.ids = new IdService(this, config.allocation.idWindow);
    const placement = new Placement({
      config: config.placement,
      clock,
      rng: env.rng.fork('pd-placement'),
      takeId: () => this.ids.take(),
      onOperatorEnd: (operator) => this.operatorWaits.onEnd(operator),
      onRegionReport: (region) => this.operatorWaits.onRegion(region),
    });
    const inTurn: DocumentManager['inTurn'] = (run, requireCaller) => this.documents.inTurn(run, requireCaller);
    this.placement = placement;
    this.auditor = new Auditor(this);
    this.taskGroups = new TaskGroupKeeper({
      clock,
      state: log.state.taskGroups,
      propose: (command, events) => this.auditor.change(command, events),
      isLeading: () => this.isLeading,
    });
    this.processes = new ProcessManager(this, members);
    const transactions = config.transactions ?? DEFAULT_TRANSACTIONS_CONFIG;
    this.timestamps = new TimestampService(this, config.allocation, this.processes, transactions.historyMs);
    this.safePoints = new SafePoints(this, this.timestamps);
    this.waitGraph = new WaitGraph(this.env.clock);
    this.walks = new Walks(this, transactions, this.safePoints, this.timestamps);
    this.stores = new StoreRequests(this, this.processes);
    this.splits = new SplitRequests(this, this.ids);
    this.pauses = new PauseManager(this);
    this.reloads = new ReloadKeeper(this);
    this.documents = new DocumentManager(this, () => this.#useSettings());
    this.streams = new StreamKeeper({ log, nowMs: () => this.processes.nowMs(), inTurn });
    this.schedulers = new SchedulerManager(this, inTurn);
  }

  /**
   * Starts on the state the log holds, which must be that of all earlier leaders, and starts the clocks.
   * @throws NotLeaderError, LeadershipLostError if the lead is gone before everything is in place
   */
  static async start(options: PdNodeOptions): Promise<PdNode> {
    const { env, config, log, regions } = options;
    const problem = checkPlacementConfig(config.placement);
    assert(problem === undefined, `placement configuration is inconsistent: ${problem ?? ''}`);
    const node = new PdNode(options, await identify(env, log, config.clusterId, config.placement.maxReplicas));
    try {
      await node.#start(log.state, regions);
    } catch (cause) {
      node.stop();
      throw cause;
    }
    return node;
  }

  async #start(state: Readonly<PdState>, regions: readonly Region[]): Promise<void> {
    const { placement } = this;
    assert(state.meta !== undefined, 'the cluster record exists once the node was identified');
    placement.cluster.setMaxReplicas(state.meta.maxReplicas);
    placement.cluster.setRules([...state.rules.values()]);
    this.#useSettings();
    placement.switches.load(state.switches);
    this.schedulers.load();
    placement.load([...state.stores.values()], regions, state.meta.bootstrapped);
    placement.outcomes.inherit(state.audit.entries);
    placement.resources.load(state);
    placement.affinities.load(state.affinities);
    this.#pump();
    await Promise.all([this.processes.start(), this.ids.start()]);
    await this.timestamps.start();
    const { maxReplicas } = this.#config.placement;
    if (this.#config.setsMaxReplicas === true && maxReplicas > state.meta.maxReplicas) {
      // It is refused only if a Config document sets the number, and that takes precedence over the file.
      await this.controls.setMaxReplicas(maxReplicas);
    }
    const every = (setting: IntervalSetting, tag: string, run: () => void): void =>
      this.#periodic.add(() => placement.cluster.config[setting], tag, run);
    const followClocks = (): void => this.processes.follow();
    this.#periodic.add(() => CLOCKS_MS, 'pd-clocks', followClocks);
    const advanceTimestamps = (): void => void this.timestamps.tick();
    this.#periodic.add(() => this.#config.allocation.tsoUpdateMs, 'pd-tso', advanceTimestamps);
    every('pushIntervalMs', 'pd-push', () => {
      placement.tickOperators();
      this.inBackground(this.reloads.attend());
    });
    every('patrolIntervalMs', 'pd-patrol', () => placement.tickPatrol());
    const affinities = new AffinityKeeper(this);
    every('schedulerIntervalMs', 'pd-schedule', () => {
      placement.cluster.busyPartitions = this.taskGroups.busyPartitions(this.processes.nowMs());
      placement.cluster.peaks.keepGroups((name) => this.log.state.taskGroups.groups.has(name));
      affinities.tick();
      placement.tickSchedulers();
    });
    every('schedulerIntervalMs', 'pd-assigner', () => this.inBackground(this.documents.assign()));
    every('reconcileIntervalMs', 'pd-documents', () => this.inBackground(this.documents.reconcile()));
    every('storeCheckMs', 'pd-stores', () => this.stores.tick());
    every('storeCheckMs', 'pd-pauses', () => this.inBackground(this.pauses.forgetOver()));
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  get isBootstrapped(): boolean {
    return this.placement.cluster.bootstrapped;
  }

  /** Whether this node may answer at this moment; to be asked after the last wait before an answer. */
  get isLeading(): boolean {
    return !this.#closed && this.#leadership.isHeld();
  }

  /** @throws NotLeaderError */
  requireLead(): void {
    if (!this.isLeading) {
      throw this.#leadership.refusal();
    }
  }

  /** Stops the clocks and serves nothing any more, at once. Idempotent. */
  stop(): void {
    if (this.#closed) {
      return;
    }
    this.#closed = true;
    this.#periodic.stop();
    this.taskGroups.stop();
    this.operatorWaits.stop();
    this.documents.stop();
  }

  /** Stops and waits for what is being written. */
  async close(): Promise<void> {
    this.stop();
    await this.stores.manager.flush();
    await this.documents.settled;
    await this.auditor.written();
    await this.log.flush();
  }

  onRegionHeartbeat(heartbeat: RegionHeartbeat): ReportVerdict {
    const verdict = this.act((placement) => placement.onRegionHeartbeat(heartbeat));
    if (heartbeat.region.id === this.reloads.job?.turn?.regionId) {
      this.inBackground(this.reloads.attend());
    }
    return verdict;
  }

  onSplitReport(regions: readonly Region[]): void {
    this.act((placement) => placement.onSplitReport(regions));
  }

  /** Commands for `store` go to `sink` from now on; the returned function undoes exactly this binding. */
  bindStore(store: StoreId, sink: CommandSink): () => void {
    this.#sinks.set(store, sink);
    return () => {
      if (this.#sinks.get(store) === sink) {
        this.#sinks.delete(store);
      }
    };
  }

  /** Runs `change` on the placement logic and carries out what follows from it. A broken invariant stops the process. */
  act<T>(change: (placement: Placement) => T): T {
    try {
      const result = change(this.placement);
      this.#pump();
      return result;
    } catch (cause) {
      if (cause instanceof InvariantError) {
        this.env.abort('bug', cause.message, cause);
      }
      throw cause;
    }
  }

  /** Carries out effects. Commands for stores without a stream are lost: the push loop sends them again. */
  #pump(): void {
    const { commands, saves, deletes, audits } = this.placement.takeEffects();
    this.auditor.note(audits);
    for (const { storeId, reply } of commands) {
      this.#sinks.get(storeId)?.(reply);
    }
    for (const region of saves) {
      this.log.saveRegion(region);
    }
    for (const id of deletes) {
      if (this.placement.cluster.tree.get(id) === undefined) {
        this.log.deleteRegion(id);
      }
    }
  }

  /** What this process was started with, from flags, environment, file and defaults. */
  get fileConfig(): PlacementConfig {
    return this.#config.placement;
  }

  /** What people changed and what was removed, whoever led then. */
  get audit(): PdState['audit'] {
    return this.log.state.audit;
  }

  /** Settings set at run time take effect: also the intervals of what is waiting now. */
  #useSettings(): void {
    const problem = this.placement.cluster.setSettings(this.log.state.settings.values);
    if (problem !== undefined) {
      this.env.log.warn({ problem }, 'the run-time settings conflict with the configuration and have no effect');
      this.placement.event({
        type: 'config-changed',
        message: `the run-time settings conflict with the configuration of this member and have no effect: ${problem}`,
      });
    }
    this.#periodic.updateIntervals();
  }

  /** Such a write fails only when the leadership is lost, or when the engine fails, which stops the process. */
  inBackground(work: Promise<unknown> | undefined): void {
    work?.catch((cause: unknown) => {
      if (this.isLeading) {
        this.env.log.warn({ cause }, 'a background write of PD failed');
      }
    });
  }
}
