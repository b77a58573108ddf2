/**
 * A whole cluster in the calling process, for tests of programs that use the SDK: real stores and a real placement
 * service on loopback ports, with their data in a temporary directory that `close` removes. Only the process borders
 * are missing. Must never be used for data that matters.
 */
import { Mutex } from 'async-mutex';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { assert } from '../base/assert.ts';
import { brandClasses } from '../base/brand.ts';
import { AppError } from '../base/app-error.ts';
import type { AdminClient } from '../client/admin/admin.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';
import type { RegionDetails } from '../client/admin/admin-wire.ts';
import { encodeRawKey, type RawKey } from '../client/kv/array-key.ts';
import type { Channel } from '../env/net.ts';
import type { Braid } from '../client/kv/kv.ts';
import { type ConnectOptions, requireKnownOptions } from '../client/core/options.ts';
import { requireFlag } from '../client/core/stray-fields.ts';
import { connect, connectAdmin } from '../client/real.ts';
import { sleep } from '../env/clock.ts';
import type { Env } from '../env/env.ts';
import type { LogLevel } from '../env/log.ts';
import { createPinoLogger, realClock, realEnv } from '../env/real/index.ts';
import { createEngineFactory } from '../engine/index.ts';
import {
  DEFAULT_PLACEMENT_CONFIG,
  DEFAULT_TRANSACTIONS_CONFIG,
  type PlacementConfig,
  type TransactionsConfig,
} from '../pd/defaults.ts';
import { type GrpcNet, createGrpcNet } from '../rpc/grpc/grpc-net.ts';
import { type PdProcess, startPd } from '../server/pd/pd-process.ts';
import { SPLIT_SIZE_SHARE } from '../meta/region-size.ts';
import { DEFAULT_STORE_CONFIG, type StoreProcessConfig } from '../server/settings.ts';
import { type StoreProcess, startStore } from '../server/store-process.ts';
import { definedOf, type Optional } from '../base/optional.ts';
import { MIB } from '../base/units.ts';
import { FEATURE_LEVEL } from '../meta/feature-level.ts';
import { loadServerTls } from '../rpc/grpc/tls-credentials.ts';
import type { TestCertificates, TestTlsFiles } from './certificates.ts';
import {
  type MergeHold,
  type MergeHoldOptions,
  type MergeHoldPhase,
  type TestHold,
  type TestMergePath,
  TestMerges,
} from './merges.ts';
import { readReplica, splitAtLeader } from './store-calls.ts';
import { requireUser, type TestUser, userDocument } from './users.ts';

export interface StartClusterOptions {
  /** Number of stores, 1 to 9. Default 3. */
  readonly stores?: number | undefined;
  /** The number of PD members, 1 to 5. Default: 1. */
  readonly pdMembers?: number | undefined;
  /** Replicas of each region. Default: one per store, at most 3. */
  readonly replicas?: number | undefined;
  /** The servers write log lines of this level and above to standard error. Default: `error`. */
  readonly logLevel?: LogLevel | undefined;
  /** How long the start may take until every region has its replicas, ms. Default 60000. */
  readonly startTimeoutMs?: number | undefined;
  /** Overrides settings of PD, for tests of its scheduling. */
  readonly placement?: Optional<PlacementConfig> | undefined;
  /** The setting `transactions.history`: how long old values stay readable. Default 10 minutes. */
  readonly transactions?: TransactionsConfig | undefined;
  /** Overrides settings of the stores. */
  readonly raftstore?: Optional<StoreProcessConfig['raftstore']> | undefined;
  /** Uses mutual TLS, with a CA that exists only for this cluster. Default: true if `users` is given. */
  readonly tls?: boolean | undefined;
  /** The users of the cluster by their names. Connect as one with `connectAs`. */
  readonly users?: Readonly<Record<string, TestUser>> | undefined;
}

export interface TestPdMember {
  /** 1, 2, 3 … in order of start. */
  readonly number: number;
  readonly name: string;
  readonly address: string;
  readonly isRunning: boolean;
  /** Whether it is the PD leader. */
  readonly isLeader: boolean;
}

export interface TestStore {
  /** 1, 2, 3 … in order of start; not the store's id in the cluster. */
  readonly number: number;
  /** Id in the cluster. */
  readonly id: number;
  /** Undefined while stopped. */
  readonly address: string | undefined;
  readonly isRunning: boolean;
}

/** The cluster did not become ready in time. */
export class TestClusterError extends AppError {
  constructor(message: string) {
    super('TestCluster', message, { hint: "start it with logLevel: 'info' to see what the servers do" });
  }
}

const STORES_MAX = 9;
const PD_MEMBERS_MAX = 5;
const START_TIMEOUT_MS = 60_000;
/** Interval of looks at a condition that nobody announces. */
const POLL_MS = 50;
/** A test cluster decides quickly: there is no network that could delay its messages. */
const TICK_MS = 50;
const STORE_HEARTBEAT_MS = 500;
const REGION_HEARTBEAT_MS = 1000;

type LedRegion = RegionDetails & { readonly leader: NonNullable<RegionDetails['leader']> };

interface PdSlot {
  readonly number: number;
  readonly dataDir: string;
  /** Fixed after the first start. */
  address: string;
  txnAddress: string;
  running: { readonly process: PdProcess; readonly net: GrpcNet } | undefined;
}

interface Slot {
  readonly number: number;
  readonly dataDir: string;
  /** Fixed after the first start, so that a store comes back where it was. */
  address: string;
  id: number;
  running: { readonly process: StoreProcess; readonly net: GrpcNet } | undefined;
}

export class TestCluster implements AsyncDisposable {
  /** Starting and stopping share directories and addresses: one change of a store at a time. */
  readonly #changes: Mutex = new Mutex();
  readonly #options: StartClusterOptions;
  readonly #root: string;
  readonly #pds: PdSlot[] = [];
  readonly #slots: Slot[] = [];
  readonly #clients: (Braid | AdminClient)[] = [];
  readonly #merges: TestMerges = new TestMerges();
  #certificates: TestCertificates | undefined;
  #closing: Promise<void> | undefined;

  /** @internal `startCluster` calls it. */
  constructor(root: string, options: StartClusterOptions) {
    this.#root = root;
    this.#options = options;
  }

  /** The PD endpoints, for the option `pd` of `connect`. */
  get pd(): string[] {
    assert(this.#pds.length > 0, 'the cluster runs');
    return this.#pds.map(({ address }) => address);
  }

  /** The PD endpoints for TiKV's transactional clients. `connect` does not take them. */
  get txnPd(): string[] {
    return this.#pds.map(({ txnAddress }) => txnAddress);
  }

  /** The PD members in the order of their start. `pd1` is the first. */
  get pdMembers(): readonly TestPdMember[] {
    return this.#pds.map(({ number, address, running }) => ({
      number,
      name: `pd${number}`,
      address,
      isRunning: running !== undefined,
      isLeader: running?.process.member.node?.isLeading === true,
    }));
  }

  /** Stops a PD member. PD keeps working while a majority is running. */
  stopPdMember(number: number): Promise<void> {
    return this.#changes.runExclusive(() => this.#stopPd(this.#pdSlot(number)));
  }

  /** Starts a stopped member again with its data, at the same address. */
  startPdMember(number: number): Promise<void> {
    return this.#changes.runExclusive(async () => {
      const slot = this.#pdSlot(number);
      if (slot.running === undefined) {
        await this.#startPd(slot);
      }
    });
  }

  get stores(): readonly TestStore[] {
    return this.#slots.map(({ number, id, running }) => ({
      number,
      id,
      address: running?.process.address,
      isRunning: running !== undefined,
    }));
  }

  /** Opens a connection, which is closed with the cluster. With TLS, it has the role `admin`. */
  async connect(options: Omit<ConnectOptions, 'pd'> = {}): Promise<Braid> {
    const db = await connect({ ...this.#adminOptions, ...definedOf<ConnectOptions>(options), pd: this.pd });
    this.#clients.push(db);
    return db;
  }

  /** Opens a connection with the rights of a user, which is closed with the cluster. */
  async connectAs(user: string, options: Omit<ConnectOptions, 'pd' | 'tls'> = {}): Promise<Braid> {
    return this.connect({ ...options, tls: this.tlsFiles(user) });
  }

  /** Returns the certificate files of a user, for a program that opens its own connection. Without a name, they have the role `admin`. */
  tlsFiles(user?: string): TestTlsFiles {
    const certificates = this.#requireCertificates();
    return user === undefined ? certificates.admin : certificates.ofUser(user);
  }

  /** Creates a user or replaces all of its rights. Resolves when every running store enforces them. */
  async setUser(name: string, user: TestUser): Promise<void> {
    requireUser(name, user);
    await this.#applyUsers({ [name]: user });
  }

  /** Opens an administration client, which is closed with the cluster. */
  async admin(): Promise<AdminClient> {
    const admin = await connectAdmin({ ...this.#adminOptions, name: 'test-cluster' });
    this.#clients.push(admin);
    return admin;
  }

  /** Stops a store. With `graceful`, its leaders move to other stores first. Otherwise the others see a crash. */
  stopStore(number: number, options: { readonly graceful?: boolean | undefined } = {}): Promise<void> {
    return this.#changes.runExclusive(async () => {
      const slot = this.#slot(number);
      const { running } = slot;
      if (running !== undefined) {
        slot.running = undefined;
        await running.process.close({ graceful: options.graceful ?? false });
        await running.net.close(0);
      }
    });
  }

  /** Starts a stopped store again with its data, at the same address. */
  startStore(number: number): Promise<void> {
    return this.#changes.runExclusive(async () => {
      const slot = this.#slot(number);
      if (slot.running === undefined) {
        await this.#start(slot);
      }
    });
  }

  /** Adds an empty store and returns it. */
  addStore(): Promise<TestStore> {
    return this.#changes.runExclusive(async () => {
      const number = this.#slots.length + 1;
      const slot: Slot = {
        number,
        dataDir: join(this.#root, `store-${number}`),
        address: '127.0.0.1:0',
        id: 0,
        running: undefined,
      };
      await this.#start(slot);
      this.#slots.push(slot);
      return this.stores[number - 1] as TestStore;
    });
  }

  /** Makes every merge wait at a phase until the hold is released. The hold also applies to a store that restarts. */
  holdMerge(phase: MergeHoldPhase, options: MergeHoldOptions = {}): MergeHold {
    requireKnownOptions('holdMerge', options, ['store']);
    const store = options.store === undefined ? undefined : this.#slot(options.store).number;
    return this.#merges.hold(phase, store, (failure, holds) => this.#waitUntil(failure, holds));
  }

  /**
   * Keeps new entries of a region from its follower on one store, so that a merge must supply them through CommitMerge. It first waits
   * until the follower is up to date. A region merges only while it lags by at most `raftstore.merge-max-log-gap` entries.
   */
  async holdLog(regionId: number, options: { readonly store: number }): Promise<TestHold> {
    requireKnownOptions('holdLog', options, ['store']);
    const { number, id } = this.#slot(options.store);
    const { leader, peers } = await this.#ledRegion(regionId);
    if (leader.storeId === id || !peers.some(({ storeId }) => storeId === id)) {
      throw new InvalidArgumentError(`store ${number} has no follower of region ${regionId}`, {
        hint: 'name a store that has a replica of the region, and does not lead it',
      });
    }
    const logOn = (store: number): ReturnType<typeof readReplica> =>
      this.#callStore(store, (channel) => readReplica(channel, regionId, this.#timeoutMs));
    const lastIndex = (await logOn(leader.storeId))?.lastIndex ?? 0;
    await this.#waitUntil(
      `region ${regionId} did not catch up on store ${number} in time`,
      async () => ((await logOn(id))?.appliedIndex ?? -1) >= lastIndex,
    );
    return this.#merges.holdLog(regionId, number);
  }

  /**
   * Makes a store begin to split its region at a key, and keeps all splits from being applied. PD does not know of the split, so it
   * starts a merge into that region. If the hold is released while the source is frozen, the stores roll the merge back.
   */
  async holdSplit(key: RawKey): Promise<TestHold> {
    const splitKey = encodeRawKey(key);
    const region = await this.#ledRegion({ key: splitKey });
    const failure = `region ${region.id} did not begin to split`;
    let hasAnswered = false;
    const hold = this.#merges.holdAt({ pauseAt: 'apply::before-split' }, undefined, (isReached) =>
      this.#waitUntil(`${failure} in time`, () => isReached() || hasAnswered),
    );
    // The store answers a held split only after the release, so an earlier answer is a refusal.
    const onAnswer = (): void => {
      hasAnswered = true;
    };
    void this.#callStore(region.leader.storeId, (channel) =>
      splitAtLeader(channel, region, splitKey, this.#timeoutMs),
    ).then(onAnswer, onAnswer);
    try {
      await hold.reached();
      if (hasAnswered) {
        throw new TestClusterError(`${failure}: the key may be a boundary already, or the region may be merging`);
      }
      return hold;
    } catch (error) {
      hold.release();
      throw error;
    }
  }

  /** Returns the path of each store through each merge so far, oldest first. It first waits until there are `count` of them. */
  async mergePaths(count: number = 0): Promise<TestMergePath[]> {
    const { paths } = this.#merges;
    await this.#waitUntil(
      `the stores did not report ${count} paths through merges in time`,
      () => paths.length >= count,
    );
    return [...paths];
  }

  /** Closes all connections, stops the servers and removes their data. It is idempotent. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** For `startCluster`. */
  async start(): Promise<void> {
    const { stores: count = 3, users, tls = users !== undefined } = this.#options;
    if (tls) {
      // The code that issues certificates is large, and most clusters do not need it.
      const { TestCertificates } = await import('./certificates.ts');
      this.#certificates = new TestCertificates(join(this.#root, 'certs'));
    }
    await this.#startPds(this.#options.pdMembers ?? 1);
    for (let i = 0; i < count; i++) {
      await this.addStore();
    }
    await this.#waitForReplicas(Math.min(this.#replicas, count));
    if (Object.keys(users ?? {}).length > 0) {
      await this.#applyUsers(users ?? {});
    }
  }

  get #adminOptions(): Pick<ConnectOptions, 'pd' | 'tls'> {
    return { pd: this.pd, ...(this.#certificates && { tls: this.#certificates.admin }) };
  }

  #requireCertificates(): TestCertificates {
    if (this.#certificates === undefined) {
      throw new InvalidArgumentError('this test cluster does not use TLS, so it has no users or certificates', {
        hint: 'start it with tls: true, or with users',
      });
    }
    return this.#certificates;
  }

  async #applyUsers(users: Readonly<Record<string, TestUser>>): Promise<void> {
    const certificates = this.#requireCertificates();
    const documents = Object.entries(users).map(([name, user]) => userDocument(name, user, certificates.issue(name)));
    await using admin = await connectAdmin({ ...this.#adminOptions, timeoutMs: this.#timeoutMs });
    await this.#waitUntil(
      'the cluster did not reach its feature level in time',
      async () => (await admin.status()).processes?.featureLevel === FEATURE_LEVEL,
    );
    await admin.documents.apply(documents);
    await this.#waitUntil('the stores did not confirm the users in time', async () => {
      const listed = await admin.documents.list({ kind: 'User' });
      const unconfirmed = listed.documents.flatMap(({ observed }) => observed?.['unconfirmedStores']);
      return this.stores.every(({ id, isRunning }) => !isRunning || !unconfirmed.includes(id));
    });
  }

  get #timeoutMs(): number {
    return this.#options.startTimeoutMs ?? START_TIMEOUT_MS;
  }

  async #waitUntil(failure: string | (() => string), holds: () => Promise<boolean> | boolean): Promise<void> {
    const clock = realClock();
    const deadlineMs = clock.monoMs() + this.#timeoutMs;
    while (!(await holds())) {
      if (clock.monoMs() >= deadlineMs || this.#closing !== undefined) {
        throw new TestClusterError(typeof failure === 'string' ? failure : failure());
      }
      await sleep(clock, POLL_MS, 'test-cluster');
    }
  }

  async #ledRegion(which: number | { readonly key: Uint8Array }): Promise<LedRegion> {
    await using admin = await connectAdmin(this.#adminOptions);
    let region: RegionDetails | undefined;
    await this.#waitUntil('the region did not get a leader in time', async () => {
      region = (await admin.region(which)).region;
      return region.leader !== undefined;
    });
    return region as LedRegion;
  }

  async #callStore<T>(id: number, call: (channel: Channel) => Promise<T>): Promise<T> {
    const { running } = this.#slots.find((slot) => slot.id === id) ?? {};
    if (running === undefined) {
      throw new TestClusterError(`the store with the id ${id} is not running`);
    }
    const channel = running.net.dial(running.process.address);
    try {
      return await call(channel);
    } finally {
      channel.close();
    }
  }

  #newNet(): GrpcNet {
    return createGrpcNet({ tls: this.#certificates && loadServerTls(this.#certificates.admin) });
  }

  get #replicas(): number {
    return this.#options.replicas ?? Math.min(3, this.#options.stores ?? 3);
  }

  /** The first one founds the cluster; each further one joins and votes before the next one comes. */
  async #startPds(count: number): Promise<void> {
    for (let number = 1; number <= count; number++) {
      const slot: PdSlot = {
        number,
        dataDir: join(this.#root, `pd-${number}`),
        address: '127.0.0.1:0',
        txnAddress: '127.0.0.1:0',
        running: undefined,
      };
      await this.#startPd(slot);
      this.#pds.push(slot);
      const voters = (): number => slot.running?.process.member.group.membership.confState.voters.length ?? 0;
      await this.#waitUntil(`PD member ${number} did not join in time`, () => voters() >= number);
    }
  }

  async #startPd(slot: PdSlot): Promise<void> {
    const net = this.#newNet();
    try {
      const process = await startPd({
        env: this.#env(net),
        config: {
          name: `pd${slot.number}`,
          dataDir: slot.dataDir,
          listenAddress: slot.address,
          scheme: this.#certificates === undefined ? 'http' : 'https',
          txnPort: { listenAddress: slot.txnAddress, advertiseAddress: '', reserved: [] },
          transactions: { ...DEFAULT_TRANSACTIONS_CONFIG, ...this.#options.transactions },
          join: this.#pds.filter((other) => other !== slot).map(({ address }) => address),
          cluster: { maxReplicas: this.#replicas, ...definedOf<PlacementConfig>(this.#options.placement) },
        },
      });
      slot.running = { process, net };
      slot.address = process.address;
      slot.txnAddress = process.txnAddress ?? slot.txnAddress;
    } catch (cause) {
      await net.close(0);
      throw cause;
    }
  }

  async #stopPd(slot: PdSlot): Promise<void> {
    const { running } = slot;
    if (running !== undefined) {
      slot.running = undefined;
      await running.process.close();
      await running.net.close(0);
    }
  }

  #pdSlot(number: number): PdSlot {
    const slot = this.#pds[number - 1];
    if (slot === undefined) {
      throw new TestClusterError(`there is no PD member ${number}, only 1 to ${this.#pds.length}`);
    }
    return slot;
  }

  async #start(slot: Slot): Promise<void> {
    const net = this.#newNet();
    const { server, storage, raftstore, tls, log } = DEFAULT_STORE_CONFIG;
    const overrides = definedOf<StoreProcessConfig['raftstore']>(this.#options.raftstore);
    const given = { ...raftstore, ...overrides };
    try {
      const process = await startStore({
        env: this.#merges.attach(this.#env(net), slot.number),
        config: {
          server: { ...server, addr: slot.address, statusAddr: '', dataDir: slot.dataDir, pd: this.pd },
          storage: { ...storage, ballastMaxBytes: MIB },
          raftstore: {
            ...raftstore,
            tickMs: TICK_MS,
            storeHeartbeatMs: STORE_HEARTBEAT_MS,
            pdHeartbeatMs: REGION_HEARTBEAT_MS,
            regionSplitSizeBytes: Math.round(SPLIT_SIZE_SHARE * given.regionMaxSizeBytes),
            regionSplitKeys: Math.round(SPLIT_SIZE_SHARE * given.regionMaxKeys),
            ...overrides,
          },
          tls: { ...tls, ...this.#certificates?.admin },
          log,
        },
        dropsMessage: (message) => this.#merges.drops(slot.number, message),
        // A store that was removed from the cluster cannot go on; its slot stays, as a stopped store.
        onFatal: () => void this.stopStore(slot.number),
      });
      slot.running = { process, net };
      slot.address = process.address;
      slot.id = process.storeId;
    } catch (cause) {
      await net.close(0);
      throw cause;
    }
  }

  #env(net: GrpcNet): Env {
    return realEnv({
      net,
      engines: createEngineFactory(),
      log: createPinoLogger({ level: this.#options.logLevel ?? 'error' }),
    });
  }

  #slot(number: number): Slot {
    const slot = this.#slots[number - 1];
    if (slot === undefined) {
      throw new TestClusterError(`there is no store number ${number}, only 1 to ${this.#slots.length}`);
    }
    return slot;
  }

  /** Every region has its replicas and a leader. */
  async #waitForReplicas(replicas: number): Promise<void> {
    await using admin = await connectAdmin(this.#adminOptions);
    let regions: readonly RegionDetails[] = [];
    const isReady = ({ leader, pendingPeers, peers }: RegionDetails): boolean =>
      leader !== undefined &&
      pendingPeers.length === 0 &&
      peers.filter(({ role }) => role === 'voter').length === replicas;
    const stateOf = ({ id, peers, leader }: RegionDetails): string =>
      `region ${id}: ${peers.length} replicas, leader ${leader?.id ?? 'unknown'}`;
    const failure = (): string =>
      `the regions did not get their ${replicas} replicas in time: ${regions.map(stateOf).join('; ')}`;
    await this.#waitUntil(failure, async () => {
      ({ regions } = await admin.regions());
      return regions.length > 0 && regions.every(isReady);
    });
  }

  async #close(): Promise<void> {
    for (const client of this.#clients) {
      await client.close({ drainMs: 0 });
    }
    await Promise.all(this.#slots.map((slot) => this.stopStore(slot.number)));
    await Promise.all(this.#pds.map((slot) => this.#stopPd(slot)));
    await rm(this.#root, { recursive: true, force: true });
  }
}

const OPTION_NAMES: readonly (keyof StartClusterOptions)[] = [
  'stores',
  'pdMembers',
  'replicas',
  'logLevel',
  'startTimeoutMs',
  'placement',
  'transactions',
  'raftstore',
  'tls',
  'users',
];

/**
 * Starts a cluster and resolves when every region has its replicas and a leader:
 * `await using cluster = await startCluster({ stores: 3 }); const db = await cluster.connect();`
 * @example
 * await using cluster = await startCluster({ stores: 1 });
 * const db = await cluster.connect({ timeoutMs: 30_000 });
 * await db.put('kept', 'yes');
 * await cluster.stopStore(1);
 * await cluster.startStore(1);
 * console.log(await db.has('kept')); // → true
 */
export async function startCluster(options: StartClusterOptions = {}): Promise<TestCluster> {
  requireKnownOptions('startCluster', options, OPTION_NAMES);
  requireKnownOptions('startCluster in raftstore', options.raftstore, Object.keys(DEFAULT_STORE_CONFIG.raftstore));
  requireKnownOptions('startCluster in placement', options.placement, Object.keys(DEFAULT_PLACEMENT_CONFIG));
  requireKnownOptions('startCluster in transactions', options.transactions, Object.keys(DEFAULT_TRANSACTIONS_CONFIG));
  const { stores } = options;
  if (stores !== undefined && !(Number.isSafeInteger(stores) && stores >= 1 && stores <= STORES_MAX)) {
    throw new TestClusterError(`stores must be 1 to ${STORES_MAX}, got ${stores}`);
  }
  const { pdMembers } = options;
  if (pdMembers !== undefined && !(Number.isSafeInteger(pdMembers) && pdMembers >= 1 && pdMembers <= PD_MEMBERS_MAX)) {
    throw new TestClusterError(`pdMembers must be 1 to ${PD_MEMBERS_MAX}, got ${pdMembers}`);
  }
  requireFlag(options.tls, 'tls');
  if (options.tls === false && options.users !== undefined) {
    throw new InvalidArgumentError('users need a cluster with TLS', { hint: 'leave out tls: false' });
  }
  Object.entries(options.users ?? {}).forEach(([name, user]) => requireUser(name, user));
  const cluster = new TestCluster(await mkdtemp(join(tmpdir(), 'braid-test-')), options);
  try {
    await cluster.start();
  } catch (error) {
    await cluster.close();
    throw error;
  }
  return cluster;
}

brandClasses({ TestClusterError });
