/**
 * The part of a store process that ends with its database: the engine, the replicas on it, their links to other stores and
 * what carries out requests. The process keeps its ports, its calls and its connection to the placement service, and may
 * open another one (`store/life.ts`).
 */
import { isDamage } from '../engine/index.ts';
import { CorruptionError, type Engine } from '../env/engine.ts';
import { type Env, StoreEndedError } from '../env/env.ts';
import type { Store } from '../meta/region.ts';
import { LostLogError } from '../raft/index.ts';
import type { ClusterView } from '../region/cluster-view.ts';
import type { LivingStore } from '../store/life.ts';
import { RaftStore } from '../store/raft-store.ts';
import type { DamageGuard } from './damage/damage-guard.ts';
import { CatchUp } from './catch-up.ts';
import { joinCluster } from './data-dir.ts';
import type { TransactionMetrics } from './figures/transaction-metrics.ts';
import type { KnownStores } from './known-stores.ts';
import type { StorePd } from './pd-client.ts';
import { memoryShares } from './memory-budget.ts';
import { Redirector } from './service/redirector.ts';
import type { KvOptions } from './service/wire-access.ts';
import type { StoreIdentity } from './service/request-context.ts';
import type { RequestMetrics } from './service/request-metrics.ts';
import type { StoreProcessConfig } from './settings.ts';
import type { Announcer } from './store-announce.ts';
import { StoreTransport } from './transport/store-transport.ts';
import { TxnAccess } from '../kv/txn/txn-access.ts';
import type { TxnServices } from '../region/txn/services.ts';
import { CallRunner } from './service/call-runner.ts';
import { StoreStreams } from './service/store-streams.ts';
import type { DeletedRanges } from './access/deleted-ranges.ts';
import type { Callers } from './callers/callers.ts';

/** The results of consistency checks do not survive a restart, so the first check runs as soon as leaders are elected. */
const FIRST_CHECK_MS = 7_000;

export interface StorePartOptions {
  readonly env: Env;
  readonly config: StoreProcessConfig;
  readonly engine: Engine;
  readonly identity: StoreIdentity;
  readonly self: Store;
  readonly pd: StorePd;
  readonly txn: TxnServices;
  readonly stores: KnownStores;
  readonly announcer: Announcer;
  readonly cluster: ClusterView;
  readonly callers: Callers;
  readonly deletions: DeletedRanges;
  readonly metrics: RequestMetrics;
  readonly txnMetrics: TransactionMetrics;
  /** Whether the process goes on without this part after a fault that may pass. Otherwise it ends with it. */
  readonly outlives: () => boolean;
  /** The disk has failed, once, in the turn in which that was found. */
  readonly onFailure: (part: StorePart, reason: string) => void;
  /** Its files are damaged, and it serves no more. The process has to end. */
  readonly onDamage: (reason: string, cause: unknown) => void;
}

export class StorePart implements LivingStore {
  readonly engine: Engine;
  readonly transport: StoreTransport;
  readonly store: RaftStore;
  readonly calls: CallRunner;
  readonly streams: StoreStreams;
  readonly catchUp: CatchUp;
  readonly #redirector: Redirector;
  readonly #disk: Disk;
  /** Aborts when the database is closed. */
  readonly #open = new AbortController();

  private constructor(
    { env, config, engine, identity, pd, stores, callers, deletions, metrics, txnMetrics }: StorePartOptions,
    made: MadeFirst,
  ) {
    const { store, transport, disk } = made;
    const { clock, net, log } = env;
    this.engine = engine;
    this.store = store;
    this.transport = transport;
    this.#disk = disk;
    this.catchUp = new CatchUp(store, clock);
    this.#redirector = new Redirector({
      clock,
      redirects: store,
      net,
      log,
      resolve: (id) => stores.addressOf(id),
      holdMs: config.raftstore.proxyHoldMs,
    });
    const options: KvOptions = {
      identity,
      clock,
      backend: store,
      cluster: store.cluster,
      enableTtl: config.storage.enableTtl,
      keySizeMaxBytes: config.raftstore.keySizeMaxBytes,
      onDamage: (error) => disk.failed(error.message, error),
    };
    const txn = new TxnAccess({
      ...options,
      onAnswer: (...answer) => txnMetrics.count(...answer),
      onPrewrite: (region, reason) => pd.noteTimestampReason(region, reason),
    });
    const served = { ...options, engine, callers, txn, history: store, redirector: this.#redirector, metrics };
    this.calls = new CallRunner({ ...served, deletions, txnMetrics });
    this.streams = new StoreStreams(served, this.calls);
  }

  /** Loads every region; nothing moves before the store is started. Closes the engine if it fails. */
  static async open(options: StorePartOptions): Promise<StorePart> {
    const { env, config, engine, identity, self, pd, stores, announcer, cluster } = options;
    const disk = new Disk(options);
    const shares = memoryShares(config.server.memoryBudgetBytes);
    const transport = new StoreTransport({
      env,
      self: identity,
      engine,
      resolve: (id) => stores.addressOf(id),
      queueBytesMax: shares.replicationBytes,
      snapshotSendsMax: config.raftstore.snapshotSendsMax,
      snapshotChunkBytes: config.raftstore.snapshotChunkBytes,
      featureLevel: () => cluster.featureLevel,
      introduce: () => announcer.introduction,
    });
    try {
      if (!announcer.hasJoined) {
        await joinCluster({ engine, pd, store: self, log: env.log });
      }
      const store = await RaftStore.open({
        expiryQueueBytes: shares.expiryQueueBytes,
        env: { ...env, abort: (kind, reason, cause) => disk.abort(kind, reason, cause) },
        config: config.raftstore,
        storeId: identity.storeId,
        engine,
        transport,
        pd,
        txn: options.txn,
        cluster,
      });
      transport.onUnreachable = (id) => store.storeUnreachable(id);
      const part = new StorePart(options, { store, transport, disk });
      disk.owner = part;
      return part;
    } catch (cause) {
      await transport.close();
      await engine.close();
      throw cause;
    }
  }

  start(guard: DamageGuard): void {
    if (this.failure === undefined) {
      this.store.start({ consistency: FIRST_CHECK_MS });
      void this.catchUp.run(this.#open.signal);
      guard.startScrub(this.engine, this.#open.signal, (error) => this.#disk.failed(error.message, error));
    }
  }

  get failure(): string | undefined {
    return this.#disk.failure;
  }

  abandon(reason: string): void {
    // Jobs that meet the closed database have found no fault.
    this.#disk.failure ??= reason;
    this.store.abandon(reason);
    this.streams.end();
  }

  release(): Promise<void> {
    this.#open.abort(new Error('the database is closed'));
    return this.engine.close();
  }

  /** Ends the replicas and the connections to other stores; the database stays open. */
  async close(): Promise<void> {
    this.#redirector.close();
    await this.store.stop();
    await this.transport.close();
  }
}

interface MadeFirst {
  readonly store: RaftStore;
  readonly transport: StoreTransport;
  readonly disk: Disk;
}

/** Decides what a fault of the disk ends: the part that uses it, or the process. */
class Disk {
  readonly #options: StorePartOptions;
  failure: string | undefined;
  owner: StorePart | undefined;

  constructor(options: StorePartOptions) {
    this.#options = options;
    options.engine.onPoisoned((reason, cause) => this.failed(reason, cause));
  }

  /** Returns only if the process outlives the part, be it just to tell of damage. */
  failed(reason: string, cause: unknown): void {
    const { env, outlives, onFailure, onDamage } = this.#options;
    if (this.failure !== undefined) {
      return;
    }
    if (isDamage(cause)) {
      this.failure = reason;
      this.owner?.abandon(reason);
      return onDamage(reason, cause);
    }
    if (!outlives()) {
      return env.abort('storage', reason, cause);
    }
    this.failure = reason;
    if (this.owner !== undefined) {
      onFailure(this.owner, reason);
    }
  }

  /** What code of a part does after its end, nobody sees. */
  abort(kind: 'bug' | 'storage', reason: string, cause: unknown): never {
    if (cause instanceof LostLogError) {
      // At the start this looked like a write that was torn before anybody was told of it.
      const lost = new CorruptionError(`acknowledged log entries are missing: ${reason}`, {});
      return this.abort('storage', lost.message, lost);
    }
    if (this.failure === undefined && kind === 'bug') {
      return this.#options.env.abort(kind, reason, cause);
    }
    this.failed(reason, cause);
    throw new StoreEndedError(reason, { cause });
  }
}
