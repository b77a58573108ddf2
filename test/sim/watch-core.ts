/**
 * What a watch needs of its client, in the lite world: its calls reach the store's own service as bytes, after a network delay.
 * Which store is asked is chosen without knowing better, as for other clients, and followers are asked, too.
 */
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { storeId } from '../../src/base/ids.ts';
import type { CallKind, WireContext } from '../../src/client/core/call-kind.ts';
import type { CallLimits } from '../../src/client/core/call.ts';
import type { ClientCore } from '../../src/client/core/client-core.ts';
import { AbortError, UnavailableError } from '../../src/client/core/errors.ts';
import { CAPTURE, READ_CHANGES } from '../../src/client/watch/history-calls.ts';
import type { ReadPage } from '../../src/client/watch/read-stream.ts';
import { RUNNING_WATCH_STARTS } from '../../src/client/core/defaults.ts';
import { RegionQueues } from '../../src/client/core/region-queues.ts';
import { SharedPages } from '../../src/client/watch/shared-pages.ts';
import { SharedRenewals } from '../../src/client/watch/shared-renewals.ts';
import { toWirePeer } from '../../src/codec/meta-wire.ts';
import type { Channel, ServiceTable } from '../../src/env/net.ts';
import type { Rng } from '../../src/env/rng.ts';
import type { Peer, Region } from '../../src/meta/region.ts';
import { unaryCall } from '../../src/rpc/call.ts';
import { changesMethods } from '../../src/rpc/services/changes.ts';
import { ServiceBuilder } from '../../src/rpc/service-builder.ts';
import type { RaftStore } from '../../src/store/raft-store.ts';
import { SimClock } from './sim-clock.ts';
import type { StoreCluster } from './store-cluster.ts';
import { CallRunner } from '../../src/server/service/call-runner.ts';
import { StoreStreams } from '../../src/server/service/store-streams.ts';
import { CallService } from '../../src/server/service/call-service.ts';
import { callOptions } from '../support/call-options.ts';

/** A lost answer is given up after so long. */
const ANSWER_MS = 2_500;
const RETRY_MS = 60;
const FOLLOWER_SHARE = 0.25;
const CLUSTER_ID = '1';
const KEY_MAX_BYTES = 1_024;
/** How long stores hold an empty answer back; the client's own time is longer than a whole history. */
const WAITS_MS = [100, 400, 1_500] as const;

export interface WatchedStore {
  readonly store: number;
  readonly region: Region;
  readonly peer: Peer;
}

export interface WatchHost {
  readonly cluster: StoreCluster;
  /** A store that might serve the key; undefined if nobody seems to. */
  target(key: Uint8Array, rng: Rng, needsLeader: boolean): WatchedStore | undefined;
  isReachable(store: number): boolean;
  /** Answers of this store get lost. */
  isMute(store: number): boolean;
  /** How long history is kept, and recorded, whatever the client asks for. */
  readonly terms: { readonly retentionMs: number; readonly forMs: number };
}

export class WatchCore {
  readonly #host: WatchHost;
  readonly #rng: Rng;
  readonly #services: WeakMap<RaftStore, ServiceTable> = new WeakMap();
  readonly pages: SharedPages;
  readonly watchStarts: RegionQueues;
  readonly router = { cache: { locate: (): undefined => undefined } };
  readonly renewals: SharedRenewals = new SharedRenewals();
  readonly env: { readonly clock: SimClock; readonly rng: Rng };

  constructor(host: WatchHost, rng: Rng) {
    this.#host = host;
    this.#rng = rng;
    this.env = { clock: new SimClock(host.cluster.scheduler, 0, rng.fork('clock')), rng };
    this.watchStarts = new RegionQueues(this.env.clock, RUNNING_WATCH_STARTS);
    this.pages = new SharedPages(this.env.clock);
  }

  /** Like a cache that knows of no split yet. */
  locate(): Promise<{ readonly region: Pick<Region, 'range'> }> {
    return Promise.resolve({ region: { range: FULL_RANGE } });
  }

  /** As the client's own parts take it. */
  get asClient(): ClientCore {
    return this as unknown as ClientCore;
  }

  /** Asks until somebody answers or the time is over. */
  async run<R>(kind: CallKind, args: object, limits: CallLimits, map: (answer: unknown) => R): Promise<R> {
    const { clock } = this.env;
    for (;;) {
      if (limits.signal?.aborted === true) {
        throw new AbortError('the watch was closed');
      }
      if (clock.monoMs() >= limits.dueMs) {
        throw new UnavailableError('nobody answers');
      }
      const answer = await this.#try(kind, args);
      if (answer !== undefined) {
        return map(answer);
      }
      await this.#host.cluster.sleep(this.#rng.float() * RETRY_MS);
    }
  }

  async #try(kind: CallKind, args: object): Promise<unknown> {
    const { cluster, terms } = this.#host;
    const isFollower = kind === READ_CHANGES && this.#rng.chance(FOLLOWER_SHARE);
    const target = this.#host.target(kind.routingKey(args), this.#rng, !isFollower);
    if (target === undefined) {
      return undefined;
    }
    const { region, peer, store } = target;
    const context: WireContext = {
      regionId: region.id,
      regionEpoch: { ...region.epoch },
      peer: toWirePeer(peer),
      term: 0,
      priority: 0,
      replicaRead: isFollower,
      maxExecutionDurationMs: ANSWER_MS,
      staleRead: false,
      isRetryRequest: false,
      apiVersion: 0,
      requestSource: 'braid',
      busyThresholdMs: 0,
      keyspaceId: 0,
      clusterId: CLUSTER_ID,
    };
    const asked =
      kind === CAPTURE
        ? { ...args, ...terms }
        : kind === READ_CHANGES
          ? { ...args, waitMs: this.#rng.pick(WAITS_MS) }
          : args;
    const channel = this.#channel(store);
    const readPage: ReadPage = (read, timeoutMs) => unaryCall(channel, changesMethods.read, read, { timeoutMs });
    const shared = <T>(): T => readPage as T;
    const to = { context, regionRange: region.range, channel, clock: this.env.clock, timeoutMs: ANSWER_MS, shared };
    const reply = await Promise.race([
      kind.transport.type === 'unary' ? kind.transport.send(asked, to).catch(() => undefined) : undefined,
      cluster.sleep(ANSWER_MS).then(() => undefined),
    ]);
    await cluster.sleep(this.#rng.float() * 2);
    return reply?.type === 'answer' ? reply.answer : undefined;
  }

  #channel(id: number): Channel {
    const { cluster } = this.#host;
    const unary = async (path: string, request: Uint8Array): Promise<Uint8Array> => {
      await cluster.sleep(this.#rng.float() * 2);
      const { store, clock } = cluster.machine(id);
      const handle = store === undefined ? undefined : this.#serviceOf(id, store).unary.get(path);
      if (handle === undefined || !this.#host.isReachable(id)) {
        throw new UnavailableError('the store is not there');
      }
      // A store that dies never answers.
      const answer = await new Promise<Uint8Array>((resolve, reject) => {
        clock.deliver(() => {
          let close = (): void => {};
          const onClose = (listener: () => void): void => void (close = listener);
          handle(request, { peer: 'watcher', metadata: {}, timeoutMs: ANSWER_MS, onClose })
            .finally(() => close())
            .then(resolve, reject);
        }, 'client');
      });
      return this.#host.isMute(id) ? new Promise<never>(() => {}) : answer;
    };
    return { unary } as unknown as Channel;
  }

  #serviceOf(id: number, store: RaftStore): ServiceTable {
    const known = this.#services.get(store);
    if (known !== undefined) {
      return known;
    }
    const { cluster } = this.#host;
    const { clock, engine } = cluster.machine(id);
    if (engine === undefined) {
      throw new UnavailableError('the store is starting');
    }
    const builder = new ServiceBuilder();
    const options = callOptions({
      identity: { clusterId: CLUSTER_ID, storeId: storeId(id) },
      clock,
      engine,
      backend: store,
      cluster: store.cluster,
      enableTtl: true,
      keySizeMaxBytes: KEY_MAX_BYTES,
      onDamage: (error) => cluster.stopDamaged(id, error),
      history: store,
    });
    const calls = new CallRunner(options);
    new CallService({ calls: () => calls, clock, ownAddresses: [] }).addTo(builder);
    new StoreStreams(options, calls).addTo(builder);
    const table = builder.build();
    this.#services.set(store, table);
    return table;
  }
}
