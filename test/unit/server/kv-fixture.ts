/** One store with one region over the memory engine; writes take effect at once, without Raft. */
import { runSteps } from '../../../src/base/steps.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import { rangeContains, rangeCovers } from '../../../src/base/key-range.ts';
import { peerId, regionId, storeId } from '../../../src/base/ids.ts';
import type { WriteCommand } from '../../../src/codec/command.ts';
import { encodeDataValue } from '../../../src/codec/data-value.ts';
import { decodeRaftCommand, encodeApplyState, encodeRaftCommand } from '../../../src/codec/raft-records.ts';
import type { RegionError } from '../../../src/codec/region-error.ts';
import { applyStateKey, dataKey, dataRange } from '../../../src/engine/keyspace.ts';
import type { CorruptionError, Engine } from '../../../src/env/engine.ts';
import { createRng } from '../../../src/env/rng.ts';
import type { Context } from '../../../src/gen/kvrpcpb.ts';
import { FLOOR_LEVEL } from '../../../src/meta/feature-level.ts';
import type { Region } from '../../../src/meta/region.ts';
import { asRevision, revisionBits } from '../../../src/meta/revision.ts';
import { initialApplyState } from '../../../src/region/log/storage.ts';
import { WriteBuffer } from '../../../src/storage/values.ts';
import { commandOf } from '../../../src/region/write/propose.ts';
import { executeWrite } from '../../../src/region/write/execute.ts';
import { ClusterView } from '../../../src/region/cluster-view.ts';
import type {
  AdminOutcome,
  AdminRequest,
  OpenWrites,
  ReadRequest,
  WriteRequest,
} from '../../../src/region/messages.ts';
import type { CallName, Replies, Requests } from '../../../src/server/service/call.ts';
import type { KvBackend } from '../../../src/kv/region-access.ts';
import { MemoryDisk } from '../../sim/memory/crash-model.ts';
import { createMemoryEngineFactory } from '../../sim/memory/memory-engine.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { LockWaits } from '../../../src/region/txn/lock-waits.ts';
import { NO_TXN_SERVICES, type TxnServices } from '../../../src/region/txn/services.ts';
import type { KvOptions } from '../../../src/server/service/wire-access.ts';
import { CallRunner } from '../../../src/server/service/call-runner.ts';
import { arrival, callOptions } from '../../support/call-options.ts';

export const CLUSTER = '77';
export const STORE = 4;

export const REGION: Region = {
  id: regionId(2),
  range: { start: utf8('b'), end: utf8('y') },
  epoch: { confVer: 3, version: 5 },
  peers: [{ id: peerId(9), storeId: storeId(STORE), role: 'voter' }],
};

export const context = (change: Partial<Context> = {}): Context => ({
  regionId: REGION.id,
  regionEpoch: { ...REGION.epoch },
  peer: { id: 9, storeId: STORE, role: 0, isWitness: false },
  term: 0,
  priority: 0,
  replicaRead: false,
  maxExecutionDurationMs: 0,
  staleRead: false,
  isRetryRequest: false,
  apiVersion: 0,
  requestSource: '',
  busyThresholdMs: 0,
  keyspaceId: 0,
  clusterId: '0',
  ...change,
});

export class KvFixture implements KvBackend {
  readonly clock: ManualClock;
  readonly engine: Engine;
  /** Its time is that of the clock. */
  readonly cluster: ClusterView;
  readonly options: KvOptions & { readonly engine: Engine };
  readonly kv: CallRunner;
  readonly writes: WriteRequest[] = [];
  readonly reads: ReadRequest[] = [];
  readonly admins: AdminRequest[] = [];
  readonly damage: CorruptionError[] = [];
  readonly txn: TxnServices = NO_TXN_SERVICES;
  readonly locks: LockWaits;
  region: Region = REGION;
  /** Refuses everything with this error. */
  refusal: RegionError | undefined;
  /** Requests stay unanswered until {@link release}. */
  isHolding = false;
  adminOutcome: AdminOutcome = { type: 'ok', regions: [REGION] };
  #held: (() => void)[] = [];
  #maxRevision = 0n;

  private constructor(clock: ManualClock, engine: Engine, enableTtl: boolean, isTold: boolean) {
    this.clock = clock;
    this.engine = engine;
    this.locks = new LockWaits(clock, this.txn.resolver);
    this.cluster = new ClusterView(clock);
    if (isTold) {
      this.tellTime();
    }
    this.options = {
      identity: { clusterId: CLUSTER, storeId: STORE },
      clock,
      engine,
      backend: this,
      cluster: this.cluster,
      enableTtl,
      keySizeMaxBytes: 16,
      onDamage: (error) => this.damage.push(error),
    };
    this.kv = new CallRunner(callOptions(this.options));
  }

  regionById(): Region {
    return this.region;
  }

  isUnusedSince(): boolean {
    return true;
  }

  /** The placement service answers a report. */
  tellTime(): void {
    this.cluster.observe({ timeMs: this.clock.wallMs(), featureLevel: FLOOR_LEVEL });
  }

  /** @param options.isTold false: the store has just started and does not know the time */
  static async open(options: { readonly enableTtl?: boolean; readonly isTold?: boolean } = {}): Promise<KvFixture> {
    const clock = new ManualClock();
    const disk = new MemoryDisk(createRng(1), { readDelayMs: [0, 0], writeDelayMs: [0, 0] });
    const engine = await clock.settle(
      createMemoryEngineFactory(disk, clock).open({ path: 'db', createIfMissing: true }),
    );
    return new KvFixture(clock, engine, options.enableTtl ?? true, options.isTold ?? true);
  }

  /** Sends one request and lets everything happen. */
  async ask<Name extends CallName>(name: Name, request: Requests[Name]): Promise<Replies[Name]> {
    const reply = new Promise<Replies[Name]>((resolve) => {
      this.kv.run(name, request, arrival(this.kv), (value, ticket) => {
        ticket.close();
        resolve(value);
      });
    });
    return this.clock.settle(reply);
  }

  async put(key: string, value: string, expireAtMs = 0): Promise<void> {
    const batch = this.engine.createBatch();
    batch.put(dataKey(utf8(key)), encodeDataValue(utf8(value), expireAtMs));
    await this.clock.settle(this.engine.write(batch));
  }

  async putRaw(key: string, stored: Uint8Array): Promise<void> {
    const batch = this.engine.createBatch();
    batch.put(dataKey(utf8(key)), stored);
    await this.clock.settle(this.engine.write(batch));
  }

  release(): void {
    this.isHolding = false;
    for (const go of this.#held.splice(0)) {
      go();
    }
  }

  // ------------------------------------------------------------------------------------------------- KvBackend

  regionsIn(): readonly Region[] {
    return [this.region];
  }

  openWrites(): OpenWrites {
    return { ms: this.cluster.nowMs() ?? 0, isSameTerm: () => true };
  }

  read(request: ReadRequest): void {
    this.reads.push(request);
    this.#go(() => {
      const outside = request.keys.find((key) => !rangeContains(this.region.range, key));
      if (this.refusal !== undefined) {
        request.respond({ type: 'refused', error: this.refusal });
      } else if (outside !== undefined) {
        request.respond({
          type: 'refused',
          error: { type: 'key-not-in-region', key: outside, regionId: this.region.id, range: this.region.range },
        });
      } else {
        request.respond({ type: 'ok', region: this.region });
      }
    });
  }

  write(request: WriteRequest): void {
    this.writes.push(request);
    this.#go(() => {
      if (this.refusal !== undefined) {
        request.respond({ type: 'refused', error: this.refusal });
        return;
      }
      void this.#apply(request);
    });
  }

  admin(request: AdminRequest): void {
    this.admins.push(request);
    request.respond(this.adminOutcome);
  }

  #go(handle: () => void): void {
    if (this.isHolding) {
      this.#held.push(handle);
    } else {
      handle();
    }
  }

  async #apply(request: WriteRequest): Promise<void> {
    const { ops, respond } = request;
    const outside = ops.find((op) => op.type === 'delete-range' && !rangeCovers(this.region.range, op.range));
    if (outside?.type === 'delete-range') {
      const { id, range } = this.region;
      respond({ type: 'refused', error: { type: 'key-not-in-region', key: outside.range.start, regionId: id, range } });
      return;
    }
    const stamp = { nowMs: this.cluster.nowMs() ?? 0 };
    const command = decodeRaftCommand(encodeRaftCommand(commandOf([request], this.region.epoch, stamp)));
    const buffer = new WriteBuffer(this.engine);
    const { results, firstRevision, maxRevision } = runSteps(
      executeWrite(command as WriteCommand, buffer, asRevision(this.#maxRevision)),
    );
    this.#maxRevision = revisionBits(maxRevision);
    const batch = this.engine.createBatch();
    for (const op of ops) {
      if (op.type === 'delete-range') {
        const { entries } = await this.engine.scan({ range: dataRange(op.range), limit: 1000, keysOnly: true });
        for (const [key] of entries) {
          batch.del(key);
        }
      }
    }
    buffer.drainTo(batch);
    batch.put(applyStateKey(this.region.id), encodeApplyState(initialApplyState(maxRevision)));
    await this.engine.write(batch);
    respond({ type: 'ok', results, revision: firstRevision });
  }
}
