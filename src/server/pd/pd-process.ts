/** A placement service process: opens the data directory, takes its place in the group, serves calls, stops in order. */
import type { PdState } from '../../pd/state/pd-state.ts';
import { AppError } from '../../base/app-error.ts';
import type { TimerId } from '../../env/clock.ts';
import { unlessDiskHangs } from '../../engine/disk-watch.ts';
import type { Engine } from '../../env/engine.ts';
import type { Env } from '../../env/env.ts';
import type { Logger } from '../../env/log.ts';
import { type Listener, type Gate, type PageHandler, RpcError, RpcStatus, textPage } from '../../env/net.ts';
import type { DiskContent } from '../../pd/replication/group-disk.ts';
import { foundGroup, joinGroup, loadGroup, renameMember } from '../../pd/replication/group-disk.ts';
import type { GroupIdent } from '../../pd/replication/group-record.ts';
import { EMPTY_MEMBERSHIP } from '../../pd/replication/membership.ts';
import { MemberRemovedError, openDirectory, PdMember } from '../../pd/pd-member.ts';
import { loadState } from '../../pd/state/state-log.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import { ServiceBuilder } from '../../rpc/service-builder.ts';
import { monitorMember, timedCalls } from '../figures/member-metrics.ts';
import { Metrics } from '../metrics.ts';
import { startStatusServer, type StatusRoutes, type StatusServer } from '../status-server.ts';
import { addProcessService, type ProcessFacts } from '../process-service.ts';
import { HealthService } from '../service/health-service.ts';
import { addAdminService } from './admin-service.ts';
import { Barriers } from './barrier.ts';
import {
  DEFAULT_PD_PORT,
  DEFAULT_TXN_PORT,
  type PdConfig,
  type PdConfigInput,
  PdConfigError,
  parseInitialCluster,
  pdConfig,
} from './config.ts';
import { LeaderServiceBuilder, ServiceContext } from './context.ts';
import { addDocumentCalls } from './document-calls.ts';
import { addTransactionCalls } from './transaction-calls.ts';
import { addRuleCalls } from './rule-calls.ts';
import { addSchedulerCalls } from './scheduler-calls.ts';
import { addDiscovery, type MembersView } from './discovery-service.ts';
import { ElectionWaits } from './election-waits.ts';
import { Front } from './front.ts';
import type { GroupIdentity } from './replication/group-identity.ts';
import { addGroupTraffic, RpcGroupTransport } from './replication/group-transport.ts';
import { addHeartbeatStreams } from './heartbeat-stream.ts';
import type { Member } from '../../pd/replication/membership.ts';
import { announceMember, askToJoin, chooseFounding, type Placing } from './replication/join.ts';
import { addMaintenanceCalls, addStoreMaintenanceCall } from './maintenance-calls.ts';
import { addReloadCalls } from './reload-calls.ts';
import { addMemberCalls } from './member-calls.ts';
import { addMembershipCalls } from './membership-calls.ts';
import { addMetaStorageService } from './meta-storage-service.ts';
import { Pages } from './pages/pages.ts';
import { addPdService } from './pd-service.ts';
import { addSafePointCalls } from './safe-point-calls.ts';
import { addTaskGroupService } from './task-group-service.ts';
import { addTimestampCalls } from './tso-stream.ts';
import { TxnPort } from './txn-port/txn-port.ts';
import { AccessGate } from '../access/access-gate.ts';
import { AccessReports } from './access-reports.ts';
import { ChangeGuard } from './change-guard.ts';
import { FLOOR_LEVEL } from '../../meta/feature-level.ts';
import { refuseOldProcesses } from '../old-processes.ts';
import { checkMemberTwin } from '../twins.ts';
import { processMethods } from '../../rpc/services/process.ts';

export { MemberRemovedError };

export interface PdProcess {
  /** `host:port` clients, stores and other members reach it under. */
  readonly address: string;
  /** `host:port` for TiKV's transactional clients; undefined if the member has no such port. */
  readonly txnAddress: string | undefined;
  /** `http://host:port` or `https://host:port`, as members are announced. */
  readonly clientUrl: string;
  readonly clusterId: bigint;
  readonly member: PdMember;
  /** Decides who may connect, for further ports of this process. */
  readonly gate: Gate;
  /** Resolves when this member was removed from its cluster: the process has nothing left to do. */
  readonly removed: Promise<MemberRemovedError>;
  /** What serves at this moment. @throws NotLeaderError on a member that does not */
  readonly node: PdNode;
  /** Stops serving, then the member, then closes the data directory. Idempotent. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** The listen address cannot be used. */
export class PdListenError extends AppError {
  constructor(address: string, cause: unknown) {
    super('Listen', `PD cannot listen on ${address}: ${cause instanceof Error ? cause.message : String(cause)}`, {
      hint: address.endsWith(`:${DEFAULT_TXN_PORT}`)
        ? `choose another address; if a member on port ${DEFAULT_PD_PORT} has taken this one as its transaction port, give it another --txn-addr`
        : 'choose another address, or stop the process that uses it',
      cause,
    });
  }
}

/**
 * Starts a member of the placement service. Resolves when it takes part in its group; a member alone serves by then.
 * @throws PdConfigError, EngineOpenError (data directory locked, missing, damaged or of another cluster), PdListenError,
 *   MemberRemovedError
 */
export async function startPd(options: {
  readonly env: Env;
  readonly config: PdConfigInput;
  /** What it says about itself to whoever asks; default: nothing. */
  readonly facts?: ProcessFacts;
  /** Those of the process, to which the member adds its own. */
  readonly metrics?: Metrics;
}): Promise<PdProcess> {
  const { env } = options;
  const config = pdConfig(options.config);
  const engine = await env.engines.open({ path: config.dataDir, createIfMissing: config.createIfMissing });
  let starting: StartingPd | undefined;
  try {
    const content = await openDirectory(engine, config.clusterId);
    const state = await loadState(engine);
    refuseFewerReplicas(config, state);
    await refuseOldCluster(env, engine, content, state);
    starting = new StartingPd(env, config, engine, options.facts ?? NO_FACTS, options.metrics ?? new Metrics());
    await starting.listen();
    return await starting.start(content);
  } catch (cause) {
    await (starting?.close() ?? engine.close());
    throw cause;
  }
}

/** The file of one member may be outdated, so it must not remove replicas. */
function refuseFewerReplicas({ cluster, setsMaxReplicas }: PdConfig, { meta, settings }: PdState): void {
  if (setsMaxReplicas && cluster.maxReplicas < (meta?.maxReplicas ?? 0) && !settings.values.has('max-replicas')) {
    throw new AppError(
      'BadConfig',
      `placement.max-replicas is ${cluster.maxReplicas}, but the cluster has ${meta?.maxReplicas} replicas of each region`,
      {
        hint: `set it to ${meta?.maxReplicas}; to remove replicas, then set max-replicas in the Config document placement`,
      },
    );
  }
}

/** A leader of this version raises the feature level to the floor, which would lock out older processes that still run. */
async function refuseOldCluster({ net }: Env, engine: Engine, content: DiskContent, state: PdState): Promise<void> {
  if (state.featureLevel < FLOOR_LEVEL) {
    const members = content.type === 'member' ? (await loadGroup(engine)).membership.members : [];
    const stores = [...state.stores.values()].map(({ store }) => store);
    await refuseOldProcesses(
      net,
      members.map(({ address }) => address),
      stores,
    );
  }
}

/** How long a leader that stops waits for another one. */
const HAND_OVER_LIMIT_MS = 1_000;
/** Deadline of telling the leader a new address, and the pause before looking whether it was taken. */
const ANNOUNCE_TIMEOUT_MS = 3_000;
const ANNOUNCE_PAUSE_MS = 1_000;

/** How often open connections are compared with the users and revocations. */
const ENFORCE_MS = 250;

const STARTING = 'this member is starting, and does not know the revoked certificates yet';

const NO_FACTS: ProcessFacts = { version: '', role: 'pd', settings: [] };

const WILDCARD_HOSTS = ['0.0.0.0', '[::]', '::'] as const;

/** A process between the first and the last of its steps. */
class StartingPd {
  readonly #env: Env;
  readonly #config: PdConfig;
  readonly #engine: Engine;
  readonly #facts: ProcessFacts;
  readonly #log: Logger;
  readonly #front: Front;
  readonly #txnPort: TxnPort;
  readonly #health: HealthService = new HealthService();
  readonly #pages: Pages;
  readonly #metrics: Metrics;
  readonly #monitoring: StatusRoutes;
  readonly #gate: AccessGate;
  /** Other members need only the main port, so further ports admit nobody until the revocations are known. */
  readonly #clientGate: Gate = {
    admit: (identity, connection) => (this.#checkRevocations() ? this.#gate.admit(identity, connection) : 'starting'),
  };
  readonly #guard: ChangeGuard;
  readonly #electionWaits = new ElectionWaits();
  #access: AccessReports | undefined;
  #barriers: Barriers | undefined;
  #enforcing: TimerId | undefined;
  #status: StatusServer | undefined;
  #listener: Listener | undefined;
  #address = '';
  #member: PdMember | undefined;
  #transport: RpcGroupTransport | undefined;
  #announcing: TimerId | undefined;
  #closing: Promise<void> | undefined;
  readonly #removed: PromiseWithResolvers<MemberRemovedError> = Promise.withResolvers();

  constructor(env: Env, config: PdConfig, engine: Engine, facts: ProcessFacts, metrics: Metrics) {
    this.#env = env;
    this.#config = config;
    this.#engine = engine;
    this.#facts = facts;
    this.#log = env.log.child({ component: 'pd', member: config.name });
    const refusal = (): Error => this.#member?.notLeader() ?? new NotReadyError();
    this.#front = new Front(refusal);
    this.#gate = new AccessGate(
      { clock: env.clock, log: this.#log },
      () => this.#member?.group.state.meta && this.#member.group.state.access,
      (denial) => this.#access?.audit.noteDenial(denial),
    );
    this.#guard = new ChangeGuard({
      clock: env.clock,
      gate: this.#gate,
      node: () => this.#member?.node,
      waitsForStores: config.scheme === 'https' && config.waitsForStores,
    });
    this.#metrics = metrics;
    this.#monitoring = monitorMember(metrics, {
      clock: env.clock,
      engine,
      dataDir: config.dataDir,
      member: () => (this.#closing === undefined ? this.#member : undefined),
      leading: () => this.#pages.leading,
    });
    this.#pages = new Pages({
      monitoring: this.#monitoring,
      view: () => this.#view(),
      scheme: config.scheme,
      startedSeconds: Math.floor(env.clock.wallMs() / 1000),
      self: () => this.#address,
      allowedHosts: config.allowedHosts,
    });
    this.#txnPort = new TxnPort({
      env: { net: env.net, clock: env.clock, log: this.#log },
      config,
      mainAddress: () => this.#address,
      member: () => this.#member,
      view: () => this.#view(),
      refusal,
      gate: this.#clientGate,
      enforcedGate: this.#gate,
      guard: this.#guard,
      pages: this.#pages.answer,
    });
  }

  /** @throws PdListenError, PdConfigError */
  async listen(): Promise<void> {
    const { listenAddress, advertiseAddress, statusAddress, scheme } = this.#config;
    const always = new ServiceBuilder();
    addDiscovery(always, { view: () => this.#view(), scheme });
    this.#health.addTo(always);
    addGroupTraffic(always, {
      identity: () => this.#identity(),
      group: () => this.#member?.group,
      onIntroduced: (from) => this.#transport?.introduced(from),
    });
    addMembershipCalls(always, () => this.#member);
    this.#txnPort.addToMainPort(always);
    addProcessService(always, this.#facts, this.#env, this.#metrics, () => {
      if (!this.#checkRevocations()) {
        throw new RpcError(RpcStatus.UNAVAILABLE, STARTING);
      }
    });
    const pages: PageHandler = (request) =>
      this.#checkRevocations() || request.target === '/livez' ? this.#pages.answer(request) : textPage(STARTING, 503);
    always.unary(processMethods.getIdentity, () => {
      const { clusterId, self } = this.#identity();
      return {
        clusterId: String(clusterId),
        storeId: 0,
        memberId: self.id,
        address: self.address,
        startTimestamp: 0,
        pdMembers: [],
      };
    });
    const timed = timedCalls(this.#metrics, this.#env.clock, this.#guard.guard(this.#front.table(always.build())));
    const mayHold = (): boolean => this.#member?.node === undefined && this.#closing === undefined;
    const table = this.#electionWaits.addTo(timed, this.#env.clock, mayHold);
    this.#health.announce(table);
    this.#health.isServing = true;
    try {
      this.#listener = await this.#env.net.listen(listenAddress, {
        ...table,
        gate: this.#gate,
        pages,
      });
    } catch (cause) {
      throw new PdListenError(listenAddress, cause);
    }
    const address = advertiseAddress ?? this.#listener.address;
    if (WILDCARD_HOSTS.some((host) => address.startsWith(`${host}:`))) {
      throw new PdConfigError(
        `${address} is not reachable by other processes: set advertiseAddress when listening on all interfaces`,
      );
    }
    this.#address = address;
    if (statusAddress !== '') {
      this.#status = await startStatusServer(statusAddress, this.#monitoring);
    }
  }

  #view(): MembersView {
    const member = this.#member;
    return member === undefined
      ? { clusterId: 0n, members: [], leader: undefined }
      : {
          clusterId: member.clusterId,
          members: member.group.membership.members.map((one) => this.#located(one)),
          leader: member.leader === undefined ? undefined : this.#located(member.leader),
        };
  }

  /** A member as it can be reached now, although nobody may have led since it moved. */
  #located(one: Member): Member {
    return one.id === this.#member?.id ? { ...one, address: this.#address } : (this.#transport?.located(one) ?? one);
  }

  /** Where members may be that are not where the membership has them: what this process was told, and each other's places. */
  #elsewhere(name: string): readonly string[] {
    const { join, initialCluster } = this.#config;
    const listed = parseInitialCluster(initialCluster) ?? [];
    const known = this.#member?.group.membership.members ?? [];
    const all = [
      ...listed.filter((one) => one.name === name),
      ...listed,
      ...join.map((address) => ({ address })),
      ...known,
    ].map(({ address }) => address);
    return [...new Set(all)].filter((address) => address !== this.#address);
  }

  #identity(): GroupIdentity {
    const member = this.#member;
    const { name } = this.#config;
    const address = this.#address;
    return member === undefined
      ? { clusterId: 0n, self: { id: 0, name, address }, membership: EMPTY_MEMBERSHIP, featureLevel: 0 }
      : {
          clusterId: member.clusterId,
          self: { id: member.id, name, address },
          membership: member.group.membership,
          featureLevel: Math.max(FLOOR_LEVEL, member.group.state.featureLevel),
        };
  }

  /** @throws JoinError, MemberRemovedError, EngineOpenError */
  async start(content: DiskContent): Promise<PdProcess> {
    const config = this.#config;
    const ident = await this.#takePlace(content);
    const transport = new RpcGroupTransport({
      env: { ...this.#env, log: this.#log, rng: this.#env.rng.fork('pd-transport') },
      identity: () => this.#identity(),
      stalledSeconds: () => this.#member?.group.stalls.stalledSeconds ?? 0,
      elsewhere: ({ name }) => this.#elsewhere(name),
      onUnreachable: (id) => this.#member?.group.unreachable(id),
      onRemoved: () => this.#onRemoved(),
    });
    this.#transport = transport;
    const member = await PdMember.open({
      env: this.#env,
      engine: this.#engine,
      ident,
      address: this.#address,
      transport,
      restarted: content.type !== 'empty',
      checkCopy: async (members) =>
        content.type !== 'empty' &&
        checkMemberTwin(this.#env.net, content.clusterId, { id: ident.memberId, address: this.#address }, members),
      config: {
        placement: config.cluster,
        setsMaxReplicas: config.setsMaxReplicas,
        allocation: config.allocation,
        transactions: config.transactions,
        group: config.group,
        ...(config.clusterId === undefined ? {} : { clusterId: config.clusterId }),
      },
      events: {
        onServing: (node) => {
          this.#serve(node);
          this.#electionWaits.releaseAll();
        },
        onStopped: () => {
          this.#front.stop();
          this.#barriers?.close();
          this.#txnPort.stop();
          this.#pages.stop();
        },
        onRemoved: () => this.#onRemoved(),
      },
    });
    this.#member = member;
    if (config.scheme === 'https') {
      this.#enforceAccess();
    }
    const stores = [...member.group.state.stores.values()].flatMap(({ store }) => [store.address, store.statusAddress]);
    await this.#txnPort.open([...this.#elsewhere(config.name), ...stores]);
    if (member.isAlone) {
      await member.whenServing();
    }
    this.#announceAddress();
    const { clusterId } = member;
    this.#log.info(
      { address: this.#address, dataDir: config.dataDir, clusterId: String(clusterId), memberId: member.id },
      'PD is ready',
    );
    return {
      address: this.#address,
      txnAddress: this.#txnPort.address || undefined,
      clientUrl: `${config.scheme}://${this.#address}`,
      clusterId,
      member,
      gate: this.#clientGate,
      removed: this.#removed.promise,
      get node(): PdNode {
        const { node } = member;
        if (node === undefined) {
          throw member.notLeader();
        }
        return node;
      },
      close: () => this.close(),
      [Symbol.asyncDispose]: () => this.close(),
    };
  }

  /** Who this directory is, after its first start at the latest. */
  async #takePlace(content: DiskContent): Promise<GroupIdent> {
    const { name, memberId } = this.#config;
    switch (content.type) {
      case 'member': {
        const ident = { ...content.ident, name };
        if (content.ident.name !== name) {
          await renameMember(this.#engine, ident);
        }
        return ident;
      }
      case 'ungrouped':
        return foundGroup(this.#engine, { id: memberId, name, address: this.#address }, content.clusterId);
      case 'empty': {
        const placing = await this.#choosePlace();
        if (placing.type === 'found') {
          return foundGroup(this.#engine, { id: memberId, name, address: this.#address }, 0n);
        }
        await refuseOldProcesses(this.#env.net, placing.endpoints, []);
        this.#log.info({ through: placing.endpoints }, 'joining a cluster');
        const ident = await askToJoin(this.#env, {
          endpoints: placing.endpoints,
          self: { name, address: this.#address },
          timeoutMs: this.#config.startTimeoutMs,
        });
        // A crash before this leaves an admitted member that never comes up; its next attempt replaces it.
        await joinGroup(this.#engine, ident);
        return ident;
      }
    }
  }

  async #choosePlace(): Promise<Placing> {
    const { join, initialCluster, name, startTimeoutMs } = this.#config;
    if (join.length > 0) {
      return { type: 'join', endpoints: join };
    }
    const members = parseInitialCluster(initialCluster) ?? [];
    const others = members.filter((member) => member.name !== name);
    if (others.length === 0) {
      return { type: 'found' };
    }
    return members[0]?.name === name
      ? chooseFounding(this.#env, others, startTimeoutMs)
      : { type: 'join', endpoints: others.map(({ address }) => address) };
  }

  /** Until the leader knows it, the others dial the address this member had before. */
  #announceAddress(): void {
    const member = this.#member;
    if (member === undefined || member.isAlone || this.#closing !== undefined) {
      return;
    }
    const { members } = member.group.membership;
    const known = members.find(({ id }) => id === member.id);
    const self = { id: member.id, name: this.#config.name, address: this.#address };
    if (known === undefined || (known.address === self.address && known.name === self.name)) {
      return;
    }
    const again = (): void => {
      this.#announcing = this.#env.clock.setTimer(ANNOUNCE_PAUSE_MS, () => this.#announceAddress(), 'pd-announce');
    };
    announceMember(this.#env, {
      endpoints: [this.#address, ...this.#elsewhere(self.name)],
      clusterId: member.clusterId,
      self,
      timeoutMs: ANNOUNCE_TIMEOUT_MS,
    }).then(again, (cause: unknown) => {
      this.#log.debug({ cause }, 'the new address of this member has not been accepted yet');
      again();
    });
  }

  /**
   * Closes the connections of revoked certificates. Returns false if the member cannot tell yet, because it has not loaded its state, or
   * has not received the log up to its own admission.
   */
  #checkRevocations(): boolean {
    const member = this.#member;
    this.#gate.enforce();
    return (
      this.#config.scheme !== 'https' || member?.group.membership.members.some(({ id }) => id === member.id) === true
    );
  }

  #enforceAccess(): void {
    this.#gate.enforce();
    this.#enforcing = this.#env.clock.setTimer(ENFORCE_MS, () => this.#enforceAccess(), 'pd-access');
  }

  #onRemoved(): void {
    this.#front.stop();
    this.#barriers?.close();
    this.#txnPort.stop();
    this.#removed.resolve(new MemberRemovedError(this.#config.name));
  }

  #serve(node: PdNode): void {
    const member = this.#member;
    const listener = this.#listener;
    if (member === undefined || listener === undefined || this.#closing !== undefined) {
      return;
    }
    const context = new ServiceContext({
      node,
      member,
      gate: this.#gate,
      clock: this.#env.clock,
      log: this.#log,
      hosts: [this.#address, listener.address],
      scheme: this.#config.scheme,
    });
    const builder = new LeaderServiceBuilder(context);
    addPdService(builder, context);
    addTimestampCalls(builder, context);
    addSafePointCalls(builder, context);
    addTaskGroupService(builder, context);
    addHeartbeatStreams(builder, context);
    this.#access = new AccessReports(context, this.#gate.seen, this.#guard);
    this.#access.addTo(builder);
    addAdminService(builder, context, this.#access);
    addDocumentCalls(builder, context, this.#access);
    this.#barriers = new Barriers(context);
    this.#barriers.addTo(builder);
    addRuleCalls(builder, context);
    addTransactionCalls(builder, context);
    addSchedulerCalls(builder, context);
    addMaintenanceCalls(builder, context);
    addStoreMaintenanceCall(builder, context);
    addReloadCalls(builder, context);
    addMemberCalls(builder, context);
    addMetaStorageService(builder, context);
    this.#front.serve(builder.build());
    this.#txnPort.serve(node, member);
    this.#pages.serve(context);
  }

  close(): Promise<void> {
    this.#closing ??= (async () => {
      this.#env.clock.clearTimer(this.#enforcing);
      this.#env.clock.clearTimer(this.#announcing);
      this.#health.isServing = false;
      await this.#member?.handOver(HAND_OVER_LIMIT_MS);
      this.#health.endWatches();
      this.#electionWaits.releaseAll();
      const { closeGraceMs } = this.#config;
      await Promise.all([this.#listener?.close(closeGraceMs), this.#txnPort.close(closeGraceMs)]);
      this.#front.stop();
      this.#barriers?.close();
      this.#transport?.close();
      await unlessDiskHangs(this.#env, () => this.#engine, this.#member?.close() ?? this.#engine.close());
      await this.#status?.close();
      this.#log.info({ address: this.#address }, 'PD has stopped');
    })();
    return this.#closing;
  }
}

/** The member has no place in a cluster yet. */
class NotReadyError extends AppError {
  constructor() {
    super('NotReady', 'not leader: this member is starting', {
      retry: 'route',
      hint: 'retry, or use another member',
    });
  }
}
