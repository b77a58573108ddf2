/**
 * The processes of the full world: a placement service, stores behind their real services and transport, and SDK
 * clients, each with a clock, a place on the network and, where they have one, a disk. Starts, crashes and watches them;
 * decides nothing about when.
 */
import { AppError } from '../../src/base/app-error.ts';
import { assert } from '../../src/base/assert.ts';
import { storeId as brandStoreId } from '../../src/base/ids.ts';
import { connectCore, openData } from '../../src/client/connect.ts';
import type { ClientCore } from '../../src/client/core/client-core.ts';
import { type Braid, rootView } from '../../src/client/kv/kv.ts';
import type { ConnectOptions } from '../../src/client/core/options.ts';
import type { PeerMessage } from '../../src/codec/peer-message.ts';
import { encodeFrame } from '../../src/codec/peer-wire.ts';
import { isDamage } from '../../src/engine/index.ts';
import type { Engine, EngineFactory } from '../../src/env/engine.ts';
import type { Env } from '../../src/env/env.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import { createRng, type Rng } from '../../src/env/rng.ts';
import { FLOOR_LEVEL } from '../../src/meta/feature-level.ts';
import type { RegionHeartbeatReply } from '../../src/meta/heartbeat.ts';
import type { Store } from '../../src/meta/region.ts';
import { DEFAULT_RAFTSTORE_CONFIG, type RaftstoreConfig } from '../../src/region/config.ts';
import type { PeerTransport } from '../../src/region/context.ts';
import { bootstrapStore, countStart, readStoreIdent } from '../../src/store/bootstrap.ts';
import { RaftStore } from '../../src/store/raft-store.ts';
import { ServiceBuilder } from '../../src/rpc/service-builder.ts';
import type { AccessGate } from '../../src/server/access/access-gate.ts';
import { joinCluster } from '../../src/server/data-dir.ts';
import { Metrics } from '../../src/server/metrics.ts';
import type { PdNode } from '../../src/pd/pd-node.ts';
import { type PdProcess, startPd } from '../../src/server/pd/pd-process.ts';
import { StorePd } from '../../src/server/pd-client.ts';
import { HealthService } from '../../src/server/service/health-service.ts';
import { Redirector } from '../../src/server/service/redirector.ts';
import type { KvOptions } from '../../src/server/service/wire-access.ts';
import { RequestMetrics } from '../../src/server/service/request-metrics.ts';
import { CallService } from '../../src/server/service/call-service.ts';
import { addPeerService, StoreTransport } from '../../src/server/transport/store-transport.ts';
import { connectTransactions } from '../../src/server/txn/connect.ts';
import { TxnAccess } from '../../src/kv/txn/txn-access.ts';
import { timeOfTs } from '../../src/meta/timeline.ts';
import { laterTs, tsAt } from '../../src/meta/timestamp.ts';
import { drawnRaftstore, levelAtMs, type SimConfig } from './case.ts';
import type { Invariants } from './invariants.ts';
import { type CrashKind, MemoryDisk } from './memory/crash-model.ts';
import { createMemoryEngineFactory } from './memory/memory-engine.ts';
import { PdChecks } from './pd-checks.ts';
import { SimClock } from './scheduler.ts';
import { SimHost, SimNetwork } from './sim-net.ts';
import { Cluster, consoleLogger, FailStop, type StoreMachine } from './cluster.ts';
import { watchGrants, watchReads } from './watch-reads.ts';
import { type TxnInterceptor, watchedBackend } from './transactions/front.ts';
import { LevelMachine, type StorageHost } from './storage/level-machine.ts';
import { TransactionMetrics } from '../../src/server/figures/transaction-metrics.ts';
import { CallRunner } from '../../src/server/service/call-runner.ts';
import { METHOD_ROLES } from '../../src/server/service/calls.ts';
import { addBarrierService } from '../../src/server/service/barrier-service.ts';
import { StoreStreams } from '../../src/server/service/store-streams.ts';
import type { CallerLimits } from '../../src/server/memory-budget.ts';
import { Callers } from '../../src/server/callers/callers.ts';

export const PD_ADDRESS = 'pd:2379';
/** Number of the placement service among the machines of the trace. */
export const PD_NODE = 100;
const CLIENT_TIMEOUT_MS = 3_000;
/** Regions that a client remembers at most. */
const REGION_CACHES = [2, 4, 50, 50] as const;
/** More than there are. */
const MAP_REGIONS = 50;
const GIB = 2 ** 30;
const OLD_COMMANDS_MAX = 64;
/** Share of messages between stores that may be kept for later. */
const OLD_MAIL_SHARE = 0.2;

export interface Machine extends StoreMachine {
  callers?: Callers;
  disk: MemoryDisk;
  storeId: number;
  /** Disks it has had; a new one means a new store. */
  disks: number;
  host: SimHost | undefined;
  /** Whether its disk has lost something, so that its store may stop or refuse to start until the disk is replaced. */
  isDamaged: boolean;
  /** Where its next process listens. */
  address: string;
  /** What its process reports of its disk. */
  storageError?: string;
}

interface PdMember {
  readonly name: string;
  readonly node: number;
  readonly disk: MemoryDisk;
  host?: SimHost | undefined;
  process?: PdProcess | undefined;
  /** The node of its present leadership, which the checks have seen. */
  watched?: PdNode | undefined;
  wasUp?: boolean;
}

/** A client process. */
export interface ClientProcess {
  readonly core: ClientCore;
  readonly name: string;
  readonly braid: Braid;
  readonly host: SimHost;
  /** Rejects when the process is killed: nobody will hear of what it was doing. */
  readonly died: Promise<never>;
  /** Lets the client hear what the placement service believes of all regions, which may be older than what it knows. */
  hearMap(): Promise<void>;
  kill(): void;
}

/** Every disk has a port of its own: a new store is not taken for the one before it. */
const addressOf = (id: number, disks: number): string => `store-${id}:${20_160 + disks}`;

export class ClientDiedError extends Error {}

export class FullCluster extends Cluster<Machine> {
  readonly config: SimConfig;
  readonly network: SimNetwork;
  readonly invariants: Invariants;
  readonly pdChecks: PdChecks = new PdChecks();
  /** How often each failpoint was passed. */
  readonly hits: Map<string, number> = new Map();
  readonly clients: Set<ClientProcess> = new Set();
  /** What the placement service and stores did so far that others or a later life can see: packets and writes. */
  effects = 0;
  /** Told of the k-th effect before it takes place; may crash processes. True breaks the connection of a packet. */
  onEffect: ((number: number, host: SimHost) => boolean) | undefined;
  /** Is told each command of PD when it reaches a store. */
  onCommand: ((command: RegionHeartbeatReply) => void) | undefined;
  /** The stores that an administrator has drained, and that PD may therefore remove while they run. */
  readonly drainedStores: Set<number> = new Set();
  interceptTxn: TxnInterceptor | undefined;
  /** The metrics of every incarnation of every store. */
  readonly #registries: Metrics[] = [];
  /** Tells all stores the rights of the users for whom calls are forwarded. */
  gate: AccessGate | undefined;
  readonly #callerLimits: CallerLimits | undefined;
  readonly pdMembers: readonly PdMember[];
  /** The member that was the last to become leader. Faults of PD strike this one. */
  pdLeader: PdMember;
  readonly #pdAddresses: string[];
  readonly #storages = new Map<MemoryDisk, LevelMachine>();
  /** Is told the stored key of each record that a scan of an engine returns or steps over. */
  onScanned: ((key: Uint8Array) => void) | undefined;
  /** How often a store has closed its database because people made it unavailable. */
  closedDatabases = 0;
  pdRate = 1;
  pdMayStop = false;
  /** Reports of regions are lost: the placement service goes on telling what it knew last. */
  hidesRegions = false;
  #pdIncarnation = 0;
  /** Wall clocks survive restarts. */
  readonly #wallOffsetMs: Map<number, number> = new Map();
  readonly #raftstore: RaftstoreConfig;
  readonly #oldCommands: { readonly to: number; readonly reply: RegionHeartbeatReply }[] = [];
  readonly #mailRng: Rng;
  /** In every other history stores work for clients with an outdated idea of a region, instead of telling them. */
  readonly #servesSelfRouting: boolean;
  readonly #levelAtMs: number;
  readonly #isChecked: boolean;

  constructor(seed: number, config: SimConfig) {
    const rng = createRng(seed).fork('full');
    super(rng, config.measured && { u32: () => 0 });
    this.config = config;
    this.#isChecked = config.measured === undefined;
    this.oldMail.capacity = config.oldMail;
    this.#servesSelfRouting = config.redirectsSdk ?? seed % 2 === 1;
    this.#levelAtMs = config.levelAtMs ?? levelAtMs(seed, config.durationMs);
    this.#mailRng = this.rng.fork('old-mail');
    this.network = new SimNetwork(this.scheduler, this.rng.fork('net'), {
      delayMs: config.delayMs,
      retransmitChance: config.lossChance,
      resetChance: config.lossChance / 50,
    });
    this.network.onSend = (host) => this.#effect(host);
    this.pdMembers = ['pd', 'pd2', 'pd3'].slice(0, config.pdMembers ?? 1).map((name, n) => ({
      name,
      node: PD_NODE + n,
      disk: new MemoryDisk(this.rng.fork(`disk-${name}`), { writeDelayMs: config.pdWriteDelayMs }),
    }));
    this.pdLeader = this.pdMembers[0] as PdMember;
    this.#pdAddresses = this.pdMembers.map(({ name }) => `${name}:2379`);
    this.#callerLimits = config.callerLimits;
    this.#raftstore = raftstoreConfig(config);
    this.invariants = this.newInvariants();
    this.scheduler.afterEvent = (node, kind) => {
      if (node >= PD_NODE) {
        this.#followPd(this.pdMembers[node - PD_NODE] as PdMember);
      }
      if (this.#isChecked) {
        this.invariants.afterEvent(this.machines.get(node)?.storeId ?? 0, kind);
      }
    };
    for (let id = 1; id <= config.stores; id++) {
      this.machines.set(id, {
        id,
        disk: this.#newDisk(id, 1),
        incarnation: 0,
        disks: 1,
        clock: new SimClock(this.scheduler, id),
        rate: 1,
        host: undefined,
        store: undefined,
        storeId: 0,
        wall: { type: 'true' },
        isDamaged: false,
        address: addressOf(id, 1),
      });
    }
  }

  #newDisk(id: number, number: number): MemoryDisk {
    const disk = new MemoryDisk(this.rng.fork(`disk-${id}-${number}`), {
      writeDelayMs: this.config.writeDelayMs,
      // Small segments: what a crash of the machine may leave half flushed is always some of the log.
      segmentBytes: 16 * 1024,
    });
    const { storage } = this.config;
    if (storage !== undefined) {
      const host: StorageHost = {
        count: () => {},
        inside: (check) => this.invariants.inside(check),
        onTombstone: (key) => this.onScanned?.(key),
      };
      this.#storages.set(disk, new LevelMachine(id, disk, storage, this.rng.fork(`storage-${id}-${number}`), host));
    }
    return disk;
  }

  /** Returns the number of a host among the machines and the members of PD. All clients have the number 0. */
  nodeOf(host: string): number {
    const member = this.pdMembers.find(({ name }) => name === host);
    return member?.node ?? (host.startsWith('store-') ? Number(host.slice('store-'.length)) : 0);
  }

  machineOfStore(storeId: number): Machine | undefined {
    return [...this.machines.values()].find((m) => m.storeId === storeId);
  }

  #clock(node: number, rate: number): SimClock {
    const clock = new SimClock(this.scheduler, node);
    clock.setRate(rate);
    clock.jumpWall(this.#wallOffsetMs.get(node) ?? 0);
    return clock;
  }

  /** Moves the wall clock of a machine, 100 for the placement service, for good. */
  override jumpWall(node: number, byMs: number): void {
    this.#wallOffsetMs.set(node, (this.#wallOffsetMs.get(node) ?? 0) + byMs);
    const clock = node === PD_NODE ? this.pdHost?.clock : this.machine(node).clock;
    clock?.jumpWall(byMs);
  }

  #env(host: SimHost, disk: MemoryDisk, label: string, stop: (kind: 'bug' | 'storage', reason: string) => void): Env {
    const { machines } = this;
    const prefix = `${host.node}!`;
    return {
      clock: host.clock,
      rng: this.rng.fork(label),
      net: host.net,
      engines:
        this.config.measured?.engines(host.clock) ??
        this.#countedEngines(
          this.#storages.get(disk)?.factory(host.clock) ?? createMemoryEngineFactory(disk, host.clock),
          host,
        ),
      failpoints: {
        hit: (name) => {
          this.hits.set(name, (this.hits.get(name) ?? 0) + 1);
          if (this.failpoints.size === 0) {
            return undefined;
          }
          const key = `${prefix}${name}`;
          const action = this.failpoints.get(key);
          if (action?.type !== 'crash') {
            return action;
          }
          this.failpoints.delete(key);
          if (machines.get(host.node)?.host === host) {
            this.crashStore(host.node, 'kill');
          }
          throw new FailStop(`died at ${name}`);
        },
      },
      log:
        process.env['SIM_LOG'] === undefined
          ? SILENT_LOGGER
          : consoleLogger(() => this.scheduler.nowMs, { host: host.name }),
      abort: (kind, reason, cause) => {
        // What a process does after its death, nobody sees.
        if (host.isAlive) {
          stop(kind, reason);
        }
        throw new FailStop(reason, { cause });
      },
    };
  }

  #effect(host: SimHost): boolean {
    if (!host.isAlive || host.node === 0) {
      return false;
    }
    this.effects++;
    return this.onEffect?.(this.effects, host) === true;
  }

  #countedEngines(factory: EngineFactory, host: SimHost): EngineFactory {
    return {
      open: async (options) => {
        const engine = await factory.open(options);
        const write = engine.write.bind(engine);
        engine.write = (batch) => {
          this.#effect(host);
          return write(batch);
        };
        const scan = engine.scan.bind(engine);
        engine.scan = (request) => {
          const { onScanned } = this;
          const page = scan(request);
          if (onScanned !== undefined) {
            page.then(
              ({ entries }) => entries.forEach(([key]) => onScanned(key)),
              () => undefined,
            );
          }
          return page;
        };
        return engine;
      },
    };
  }

  // ------------------------------------------------------------------------------------------ placement service

  get isPdUp(): boolean {
    return this.pdHost !== undefined;
  }

  get pdHost(): SimHost | undefined {
    return this.pdLeader.host;
  }

  get pdDisk(): MemoryDisk {
    return this.pdLeader.disk;
  }

  /** Starts the members that are down. */
  async startPd(): Promise<void> {
    await Promise.all(this.pdMembers.map((member) => this.#startMember(member)));
  }

  async #startMember(member: PdMember): Promise<void> {
    if (member.host !== undefined) {
      return;
    }
    const clock = this.#clock(member.node, this.pdRate);
    const host = new SimHost(this.network, member.name, member.node, clock);
    member.host = host;
    this.#pdIncarnation++;
    const env = this.#env(host, member.disk, `pd-${this.#pdIncarnation}`, (kind, reason) => {
      if (!(kind === 'storage' && this.pdMayStop)) {
        this.failStops.push(`pd ${kind}: ${reason}`);
      }
      this.pdMayStop = false;
      member.disk.clearFaults();
      this.crashPd('kill', member);
    });
    const { config } = this;
    const pd = await startPd({
      env,
      config: {
        dataDir: 'pd',
        createIfMissing: member.wasUp !== true,
        listenAddress: `${member.name}:2379`,
        ...(this.pdMembers.length > 1 && {
          name: member.name,
          initialCluster: this.pdMembers.map(({ name }) => `${name}=http://${name}:2379`),
        }),
        allocation: { idWindow: 20, tsoWindowMs: config.transactions?.tsoWindowMs ?? 500 },
        ...(config.transactions && { transactions: { historyMs: config.transactions.historyMs } }),
        cluster: {
          maxReplicas: 3,
          storeDisconnectedMs: 3_000,
          storeDownMs: config.storeDownMs,
          stepStoreSilentMs: 5_000,
          storeCheckMs: 1_000,
          patrolIntervalMs: 200,
          schedulerIntervalMs: 500,
          pushIntervalMs: 200,
          pushQuickMs: 500,
          pushSlowMs: 1_000,
          warmupMaxMs: 5_000,
          fastStepMs: 10_000,
          slowStepMs: 30_000,
          splitMergeIntervalMs: 2_000,
          ...config.placement,
        },
        ...(config.measured && {
          allocation: {},
          cluster: config.measured.placement,
          transactions: config.measured.transactions,
        }),
      },
    });
    if (member.host !== host) {
      return;
    }
    member.process = pd;
    member.wasUp = true;
    this.#followPd(member);
  }

  /** The checks follow the node that serves; after each loss of the lead it is another one. */
  #followPd(member: PdMember): void {
    if (!this.#isChecked) {
      return;
    }
    const node = member.process?.member.node;
    const clock = member.host?.clock;
    if (node !== member.watched) {
      member.watched = node;
      if (node !== undefined && clock !== undefined) {
        this.pdLeader = member;
        this.pdChecks.attach(node, () => clock.monoMs());
        this.#watchTimestamps(node);
      } else if (member === this.pdLeader) {
        this.pdChecks.detach();
      }
    }
    this.invariants.model.upkeep.onReloadJob(this.pdLeader.watched?.reloads.job);
  }

  #watchTimestamps({ timestamps }: PdNode): void {
    const { ledger } = this.invariants.model.txn;
    ledger.timeOf = (ts) => timeOfTs(timestamps.timeline.jumps, ts);
    const allocate = timestamps.allocate.bind(timestamps);
    timestamps.allocate = async (count, isUnclaimed) => {
      const last = await allocate(count, isUnclaimed);
      ledger.issuedTs = laterTs(ledger.issuedTs, tsAt(last.physical) + BigInt(last.logical));
      return last;
    };
  }

  crashPd(kind: CrashKind, member: PdMember = this.pdLeader): void {
    const { host } = member;
    if (host !== undefined) {
      member.host = undefined;
      member.process = undefined;
      this.#followPd(member);
      this.network.kill(host);
      host.clock.kill();
      member.disk.crash(kind);
    }
  }

  bootPd(): void {
    this.startPd().catch((error: unknown) => this.#onStartFailure('the placement service', error));
  }

  #onStartFailure(who: string, error: unknown): void {
    if (!(error instanceof FailStop)) {
      this.failStops.push(
        `${who} did not start: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`,
      );
    }
  }

  // ------------------------------------------------------------------------------------------ stores

  bootStore(id: number): void {
    if (this.machine(id).host === undefined) {
      const { isDamaged } = this.machine(id);
      this.#startStore(id).catch((error: unknown) =>
        isDamaged && isDamage(error) ? undefined : this.#onStartFailure(`machine ${id}`, error),
      );
    }
  }

  /** Starts every process that is down, now and at this interval, as a supervisor does. */
  keepUp(everyMs: number): void {
    this.bootPd();
    this.machines.forEach(({ id }) => this.bootStore(id));
    this.scheduler.at(everyMs, () => this.keepUp(everyMs), { node: 0, kind: 'supervise' });
  }

  crashStore(id: number, kind: CrashKind): void {
    const machine = this.machine(id);
    const { host } = machine;
    if (host !== undefined) {
      this.invariants.beforeDeath(machine.storeId);
      machine.host = undefined;
      machine.store = undefined;
      this.network.kill(host);
      machine.clock.kill();
      this.#storages.get(machine.disk)?.crash(kind);
      machine.disk.crash(kind);
    }
  }

  /** The machine loses its disk; what starts on it next is a new, empty store. */
  wipe(id: number): void {
    const machine = this.machine(id);
    this.crashStore(id, 'power-loss');
    machine.disks++;
    machine.disk = this.#newDisk(id, machine.disks);
    machine.storeId = 0;
    machine.isDamaged = false;
    this.mayStop.delete(id);
    machine.address = addressOf(id, machine.disks);
  }

  /** Both processes are gone; the next ones get each other's addresses, as containers without fixed ones may. */
  swapAddresses(a: Machine, b: Machine): void {
    this.crashStore(a.id, 'kill');
    this.crashStore(b.id, 'kill');
    [a.address, b.address] = [b.address, a.address];
  }

  /** The order of a store process (`server/store-process.ts`) without directory, status port and signals. */
  async #startStore(id: number): Promise<void> {
    const machine = this.machine(id);
    const clock = this.#clock(id, machine.rate);
    const host = new SimHost(this.network, `store-${id}`, id, clock);
    clock.setWallShape(machine.wall);
    machine.clock = clock;
    machine.host = host;
    machine.incarnation++;
    // What goes on after the process died in the middle of its start, nobody sees.
    const alive = (): void => {
      if (machine.host !== host) {
        throw new FailStop('it died while it started');
      }
    };
    const env = this.#env(host, machine.disk, `store-${id}-${machine.incarnation}`, (kind, reason) => {
      if (!(kind === 'storage' && (this.mayStop.has(id) || machine.isDamaged))) {
        this.failStops.push(`store ${machine.storeId} on machine ${id} ${kind}: ${reason}`);
      }
      this.mayStop.delete(id);
      // Another fault may have been injected while this one was on its way here: nobody would expect it any more.
      machine.disk.clearFaults();
      this.crashStore(id, 'kill');
    });
    const { address } = machine;
    const pd = new StorePd({ env, endpoints: this.#pdAddresses });
    await this.#retry(env, () => pd.connect(600_000));
    alive();
    const engine: Engine = await env.engines.open({ path: 'db', createIfMissing: machine.storeId === 0 });
    alive();
    engine.onPoisoned((reason) => env.abort('storage', reason));
    let ident = await readStoreIdent(engine);
    if (ident === undefined) {
      const [storeId] = await this.#retry(env, () => pd.allocIds(1));
      assert(storeId !== undefined, 'the placement service gave no store id');
      this.pdChecks.onIds([storeId], `the store on machine ${id}, disk ${machine.disks}`);
      ident = { clusterId: pd.clusterId, storeId };
      await bootstrapStore(engine, ident);
    }
    alive();
    machine.storeId = ident.storeId;
    const starts = await countStart(engine);
    alive();
    const identity = { clusterId: String(ident.clusterId), storeId: ident.storeId };
    const self: Store = {
      id: brandStoreId(ident.storeId),
      address,
      statusAddress: '',
      state: 'up',
      labels: [
        { key: 'host', value: `h${id}` },
        ...(this.config.zones === undefined ? [] : [{ key: 'zone', value: this.config.zones[id - 1]! }]),
      ],
      version: '8.5.0',
      startTimestamp: Math.floor(clock.wallMs() / 1000),
    };
    await this.#retry(env, () => joinCluster({ engine, pd, store: self, log: env.log }));
    const addresses = new Map<number, string>();
    let refreshing: Promise<void> | undefined;
    // As in `KnownStores`, a known address is used without PD, which is asked for the next attempt.
    const resolve = async (storeId: number): Promise<string> => {
      refreshing ??= pd
        .getAllStores()
        .then(
          (stores) => stores.forEach((one) => addresses.set(one.id, one.address)),
          () => undefined,
        )
        .finally(() => (refreshing = undefined));
      return addresses.get(storeId) ?? (await pd.getStore(brandStoreId(storeId))).address;
    };
    const transport = new StoreTransport({
      env,
      self: identity,
      engine,
      resolve,
      snapshotSendsMax: this.#raftstore.snapshotSendsMax,
      snapshotChunkBytes: this.#raftstore.snapshotChunkBytes,
      featureLevel: (): number => store.cluster.featureLevel,
    });
    const txn = connectTransactions(env, pd, this.#pdAddresses, ident.clusterId);
    const store = await RaftStore.open({
      env,
      config: this.#raftstore,
      ...(this.config.writeMemoryBytes !== undefined && { writeMemoryBytes: this.config.writeMemoryBytes }),
      storeId: ident.storeId,
      engine,
      transport: this.#isChecked ? this.#watched(machine, transport) : transport,
      pd,
      txn: {
        ...txn,
        timestamps: (count) => {
          if (this.#isChecked) {
            this.invariants.onTimestampsAsked(machine.storeId);
          }
          return txn.timestamps(count);
        },
      },
    });
    if (this.#isChecked) {
      const isGranted = watchGrants(store, () => this.scheduler.steps);
      watchReads(engine, (start, end) => {
        if (end !== undefined || !isGranted(start)) {
          this.invariants.onRead(machine.storeId, start, end);
        }
      });
    }
    const reportRegion = pd.regionHeartbeat.bind(pd);
    pd.regionHeartbeat = (heartbeat) => {
      if (!this.hidesRegions) {
        reportRegion(heartbeat);
      }
    };
    transport.onUnreachable = (storeId) => store.storeUnreachable(storeId);
    pd.onStep = (step) => {
      this.#keepCommand(machine, step);
      this.onCommand?.(step);
      store.onStep(step);
    };
    pd.onCluster = ({ report, tookMs }) => {
      const featureLevel = this.scheduler.nowMs < this.#levelAtMs ? FLOOR_LEVEL : report.featureLevel;
      store.cluster.observe({ ...report, featureLevel }, tookMs);
    };
    pd.onRemoved = () =>
      this.drainedStores.has(machine.storeId)
        ? this.crashStore(id, 'kill')
        : env.abort('bug', 'the placement service says that this store was removed');
    const redirector = new Redirector({
      clock,
      redirects: store,
      net: env.net,
      log: env.log,
      resolve,
      holdMs: this.#raftstore.proxyHoldMs,
      servesSelfRouting: this.#servesSelfRouting,
    });
    const kvOptions: KvOptions = {
      identity,
      clock,
      backend: store,
      cluster: store.cluster,
      enableTtl: true,
      keySizeMaxBytes: this.#raftstore.keySizeMaxBytes,
      onDamage: (error) => env.abort('storage', error.message, error),
    };
    const registry = new Metrics();
    this.#registries.push(registry);
    const metrics = new RequestMetrics(registry);
    const txnMetrics = new TransactionMetrics(registry);
    const access = new TxnAccess({
      ...kvOptions,
      onAnswer: (...answer) => txnMetrics.count(...answer),
      onPrewrite: (region, reason) => pd.noteTimestampReason(region, reason),
    });
    const backend = this.#isChecked ? watchedBackend(access, this.invariants, () => this.interceptTxn) : access;
    const callers = new Callers(clock, this.#callerLimits);
    machine.callers = callers;
    const served = { ...kvOptions, engine, callers, txn: backend, history: store, redirector, metrics };
    const calls = new CallRunner({ ...served, txnMetrics });
    const tikv = new CallService({
      calls: () => calls,
      clock,
      ownAddresses: [address],
      gate: { forwardedBy: (...call) => this.gate!.forwardedBy(...call) },
    });
    const services = new ServiceBuilder();
    tikv.addTo(services);
    new StoreStreams(served, calls).addTo(services);
    addBarrierService(services, identity, store);
    const health = new HealthService();
    health.addTo(services, () => calls.writeToken());
    addPeerService(services, {
      env,
      self: identity,
      target: {
        receive: (message) => {
          this.#keepMail(machine, message);
          this.watcher?.onArrive(message);
          if (this.#isChecked) {
            this.invariants.onReceive(message, machine.storeId);
          }
          store.receive(message);
        },
        receiveSnapshot: (message) => store.receiveSnapshot(message),
        snapshotObstacle: (region, peerId) => store.snapshotObstacle(region, peerId),
        snapshotReceived: (message, staged) => {
          this.invariants.onReceive(message, machine.storeId);
          store.snapshotReceived(message, staged);
        },
      },
    });
    await env.net.listen(address, { ...services.build(), roles: METHOD_ROLES });
    await this.#retry(env, () => pd.putStore(self, starts));
    alive();
    machine.store = store;
    store.start();
    pd.start(ident.storeId);
    health.isServing = true;
    let closing: Promise<void> | undefined;
    let isClosed = false;
    const obey = (orders: Awaited<ReturnType<StorePd['storeHeartbeat']>>): void => {
      if (machine.host !== host) {
        return;
      }
      if (orders.closeStorage && closing === undefined) {
        this.invariants.beforeDeath(machine.storeId);
        machine.store = undefined;
        store.abandon('an administrator made this store unavailable');
        closing = engine.close().then(() => {
          isClosed = true;
          this.closedDatabases++;
        });
      } else if (closing === undefined) {
        store.orderRedirects(orders);
        store.fitness.links.watch(this.config.probesStores === true ? orders.storesToProbe : []);
        store.cluster.leaderTargets = orders.leaderTargets;
      } else if (isClosed && !orders.closeStorage) {
        // It is opened and checked as at a start.
        this.crashStore(id, 'kill');
        this.bootStore(id);
      }
    };
    const report = (): void => {
      void pd
        .storeHeartbeat({
          storeId: self.id,
          capacityBytes: GIB,
          availableBytes: GIB,
          usedBytes: 1,
          regionCount: store.regionCount(),
          sendingSnapshots: transport.sendingSnapshots,
          receivingSnapshots: store.load().receiving,
          applyingSnapshots: store.load().installing,
          startTimeSeconds: self.startTimestamp,
          isBusy: false,
          isStopping: false,
          isClosed,
          ...(machine.storageError === undefined
            ? {}
            : { storageError: { reason: machine.storageError, forMs: 0, attempts: 0 } }),
          // Only a name here; the contract tests hold both engines to what the simulated one does.
          engine: id + 3 > this.machines.size ? 'lmdb' : 'level',
          storesWithoutPd: store.fitness.storesWithoutPd,
          ...(this.config.probesStores === true && { health: store.fitness.report() }),
          damagedPeers: store.damagedPeers(),
          redirectedRegions: store.redirectedRegions(),
        })
        .then(obey)
        .catch(() => {})
        .then(() => clock.setTimer(this.#raftstore.storeHeartbeatMs, report, 'store-heartbeat'));
    };
    report();
    this.invariants.onBoot(machine.storeId);
    this.watcher?.onStart(id);
  }

  /** Starting a process again after a failed start, as a supervisor does. */
  async #retry<T>(env: Env, attempt: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        if (!(error instanceof AppError)) {
          throw error;
        }
        await new Promise<void>((resolve) => env.clock.setTimer(300, resolve, 'start-again'));
      }
    }
  }

  /** The real transport; promises are noted when they leave. */
  #watched(machine: Machine, transport: StoreTransport): PeerTransport {
    return {
      send: (message) => {
        this.invariants.onSend(message, machine.storeId);
        this.watcher?.onSend(message, machine.id);
        transport.send(message);
      },
      sendSnapshot: (message, source, done) => transport.sendSnapshot(message, source, done),
      sentBytes: (storeId) => transport.sentBytes(storeId),
      flush: () => transport.flush(),
    };
  }

  // ------------------------------------------------------------------------------------------ old mail

  #keepMail(machine: Machine, message: PeerMessage): void {
    if (this.config.oldMail > 0 && this.#mailRng.chance(OLD_MAIL_SHARE)) {
      this.oldMail.offer(this.#mailRng, {
        message,
        bytes: encodeFrame([message]),
        atMs: this.scheduler.nowMs,
        incarnation: machine.incarnation,
      });
    }
  }

  #keepCommand(machine: Machine, reply: RegionHeartbeatReply): void {
    if (this.#oldCommands.length < OLD_COMMANDS_MAX) {
      this.#oldCommands.push({ to: machine.storeId, reply });
    } else {
      this.#oldCommands[this.#mailRng.below(OLD_COMMANDS_MAX)] = { to: machine.storeId, reply };
    }
  }

  /** Delivers messages between stores once more, as a connection that hung for long would. */
  replayMail(count: number): void {
    for (let i = 0; i < count; i++) {
      const mail = this.oldMail.pick(this.#mailRng);
      const machine = mail === undefined ? undefined : this.machineOfStore(mail.message.to.storeId);
      if (mail !== undefined && machine !== undefined) {
        const onReceive = (message: PeerMessage): void => this.invariants.onReceive(message, machine.storeId);
        machine.host?.run(() => this.receiveAgain(mail, machine, onReceive), 'old-mail');
      }
    }
  }

  /** Lets stores hear commands of the placement service once more. */
  replayCommands(count: number): void {
    for (let i = 0; i < count && this.#oldCommands.length > 0; i++) {
      const { to, reply } = this.#mailRng.pick(this.#oldCommands);
      const machine = this.machineOfStore(to);
      machine?.host?.run(() => machine.store?.onStep(reply), 'old-command');
    }
  }

  // ------------------------------------------------------------------------------------------ clients

  newHost(name: string): SimHost {
    return new SimHost(this.network, name, 0, new SimClock(this.scheduler, 0));
  }

  async connect(name: string, options: Partial<ConnectOptions> = {}): Promise<ClientProcess> {
    const host = this.newHost(name);
    let kill: (error: Error) => void = () => undefined;
    const died = new Promise<never>((_, reject) => {
      kill = reject;
    });
    died.catch(() => undefined);
    const core = await connectCore(
      { clock: host.clock, rng: this.rng.fork(name), net: host.net, log: SILENT_LOGGER },
      {
        pd: this.#pdAddresses,
        name,
        timeoutMs: CLIENT_TIMEOUT_MS,
        connectTimeoutMs: 600_000,
        // Whoever remembers few regions asks the placement service often, and hears of the neighbours what that believes.
        regionCacheMax: this.rng.fork(`cache-${name}`).pick(REGION_CACHES),
        ...options,
      },
    );
    if (this.#isChecked) {
      this.invariants.watchCache(name, core.router.cache);
    }
    // Only the clients for nearest reads load the stores first, so that the others still learn them with their first call.
    const braid = 'zone' in options ? await openData(core) : rootView(core);
    const client: ClientProcess = {
      name,
      braid,
      host,
      died,
      core,
      hearMap: () => core.router.locator.load(new Uint8Array(0), MAP_REGIONS, CLIENT_TIMEOUT_MS),
      kill: () => {
        this.clients.delete(client);
        this.network.kill(host);
        host.clock.kill();
        kill(new ClientDiedError(`${name} was killed`));
      },
    };
    this.clients.add(client);
    return client;
  }

  /** Whether an injected disk fault still waits for a write to strike. */
  get isFaultWaiting(): boolean {
    return this.pdMayStop || this.mayStop.size > 0;
  }

  /** Returns how many commits the stores have counted so far, by names such as `path one-region: plain`. */
  txnPaths(): Record<string, number> {
    const paths: Record<string, number> = {};
    for (const [labels, count] of this.#registries.flatMap((one) => one.valuesOf('braid_txn_paths_total'))) {
      const name = `path ${labels['path']}: ${labels['reason']}`;
      if (count > 0) {
        paths[name] = (paths[name] ?? 0) + count;
      }
    }
    return paths;
  }

  override describe(): string {
    return `placement service ${this.isPdUp ? 'up' : 'down'}\n${super.describe()}`;
  }
}

function raftstoreConfig(config: SimConfig): RaftstoreConfig {
  if (config.measured !== undefined) {
    return { ...DEFAULT_RAFTSTORE_CONFIG, ...config.measured.raftstore };
  }
  const splitKeys =
    config.splitKeys === 0
      ? {}
      : { regionMaxKeys: config.splitKeys, regionSplitKeys: Math.ceil(config.splitKeys / 2), splitCheckMs: 1_500 };
  return {
    ...DEFAULT_RAFTSTORE_CONFIG,
    pdHeartbeatMs: 1_000,
    // PD orders the garbage collection in its replies.
    storeHeartbeatMs: config.transactions === undefined ? 1_000 : 250,
    maintenanceTickMs: 300,
    splitCheckMs: 5_000,
    abnormalLeaderMissingMs: 4_000,
    maxLeaderMissingMs: 8_000,
    maxPeerDownMs: config.peerDownMs ?? config.storeDownMs,
    ...drawnRaftstore(config),
    expiryCheckMs: config.expiryCheckMs ?? DEFAULT_RAFTSTORE_CONFIG.expiryCheckMs,
    ...splitKeys,
    ...config.raftstore,
  };
}
