/** A client whose lock and data calls go to a `LockStore` on virtual time. A test can delay or fail each request and each answer. */
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { connectCore } from '../../../src/client/connect.ts';
import type { LimitsOf } from '../../../src/client/coordination/election.ts';
import { AWAIT_TURN, CHANGE_CLAIMS, type LockArgs } from '../../../src/client/coordination/lock-calls.ts';
import type { CallLimits } from '../../../src/client/core/call.ts';
import type { ClientCore } from '../../../src/client/core/client-core.ts';
import { DATA_GET, DATA_WRITE, GET_TIME } from '../../../src/client/kv/data-calls.ts';
import type { DataWrite } from '../../../src/client/kv/records.ts';
import { limitsOf } from '../../../src/client/txn/calls.ts';
import { sleep } from '../../../src/env/clock.ts';
import { LockStore } from '../../support/lock-store.ts';
import { FakeCluster } from './fake-cluster.ts';
import type { VirtualClock } from './virtual-clock.ts';

export type Step = 'change' | 'wait' | 'get' | 'write';
const STEPS = new Map<unknown, Step>([
  [CHANGE_CLAIMS, 'change'],
  [AWAIT_TURN, 'wait'],
  [DATA_GET, 'get'],
  [GET_TIME, 'get'],
  [DATA_WRITE, 'write'],
]);

export class CoordinationWorld {
  readonly cluster: FakeCluster;
  readonly clock: VirtualClock;
  readonly core: ClientCore;
  readonly store: LockStore;
  readonly calls: { readonly step: Step; readonly atMs: number; readonly limits: CallLimits }[] = [];
  /** Every request fails with this. */
  outage: Error | undefined;
  /** If set, the calls are served one after another, and each takes this long. */
  serviceMs = 0;
  #freeAtMs = 0;
  readonly #hooks = new Map<string, () => unknown>();

  private constructor(cluster: FakeCluster, core: ClientCore) {
    this.cluster = cluster;
    this.clock = cluster.clock;
    this.core = core;
    this.store = new LockStore(this.clock);
    const original = core.run.bind(core);
    core.run = async (kind, args, limits, map) => {
      const step = STEPS.get(kind);
      return step === undefined
        ? original(kind, args, limits, map)
        : map((await this.#call(step, args, limits)) as never, undefined as never);
    };
  }

  static async open(): Promise<CoordinationWorld> {
    const cluster = new FakeCluster();
    const { clock } = cluster;
    const core = await clock.drive(connectCore(cluster.env, { pd: 'pd:1', timeoutMs: 3_000 }));
    await clock.drive(core.locate(utf8('a'), limitsOf(core, 3_000)));
    await clock.advance(10_000 - clock.monoMs());
    return new CoordinationWorld(cluster, core);
  }

  readonly limitsOf: LimitsOf = (options) => limitsOf(this.core, options?.timeoutMs ?? 3_000, options?.signal);

  /** The hook runs once. The call waits for it, and fails if it rejects. */
  once(moment: `${'before' | 'after'} ${Step}`, hook: () => unknown): void {
    this.#hooks.set(moment, hook);
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.clock, ms, 'test');
  }

  /** Returns the calls since the last time. */
  steps(): string {
    return this.calls
      .splice(0)
      .map(({ step }) => step)
      .join(' ');
  }

  #pass(moment: string): unknown {
    const hook = this.#hooks.get(moment);
    this.#hooks.delete(moment);
    return hook?.();
  }

  async #call(step: Step, args: unknown, limits: CallLimits): Promise<unknown> {
    this.calls.push({ step, atMs: this.clock.monoMs(), limits });
    const nowMs = this.clock.monoMs();
    this.#freeAtMs = Math.max(this.#freeAtMs, nowMs) + this.serviceMs;
    await this.sleep(1 + this.#freeAtMs - nowMs);
    await this.#pass(`before ${step}`);
    if (this.outage !== undefined) {
      throw this.outage;
    }
    const answer = await this.#execute(step, args);
    await this.#pass(`after ${step}`);
    return answer;
  }

  #execute(step: Step, args: unknown): unknown {
    const { store } = this;
    if (step === 'get') {
      const entries = (args as { keys: Uint8Array[] }).keys.flatMap((key) => store.get(key) ?? []);
      return { nowMs: store.nowMs, entries: entries.map((entry) => ({ ...entry, revision: BigInt(entry.revision) })) };
    }
    if (step === 'write') {
      const ops = args as DataWrite[];
      const written = ops.every(
        ({ key, condition }) =>
          condition === undefined ||
          store.get(key)?.revision === (condition.type === 'revision' ? String(condition.revision) : undefined),
      );
      ops.forEach(({ key, value, expireAtMs }) => written && store.set(fromUtf8(key), value, expireAtMs));
      return { written };
    }
    return store.serve(args as LockArgs);
  }
}
