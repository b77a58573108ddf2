/** Faults that need the product's own storage layer, in which the Raft log and the database can be slow separately. */
import { keyAfter, utf8 } from '../../../src/base/bytes.ts';
import type { StoreId } from '../../../src/base/ids.ts';
import { FULL_RANGE, rangeContains } from '../../../src/base/key-range.ts';
import { dataKey, dataRange } from '../../../src/engine/index.ts';
import type { Engine, EngineSnapshot } from '../../../src/env/engine.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import { keyName, type NemesisAction } from '../case.ts';
import { violated } from '../invariants/observed.ts';
import type { Target } from '../storage/device.ts';
import { type NemesisHost, pick } from './host.ts';

/** A write takes between half of this and all of it, so the store notices a stall. */
const HANG_MS = 12_000;
const READS_OF_A_SLOW_READER = 12;

export class StorageFaults {
  readonly #host: NemesisHost;

  constructor(host: NemesisHost) {
    this.#host = host;
  }

  /** False if the action is not about the storage layer. */
  act(action: NemesisAction): boolean {
    const { cluster } = this.#host;
    const { kind, a, b, forMs } = action;
    const up = [...cluster.machines.keys()].filter((id) => cluster.isUp(id));
    const store = pick(up, a);
    if (store === undefined) {
      return false;
    }
    switch (kind) {
      case 'log-slow':
      case 'database-slow':
        this.#slowDown(store, kind === 'log-slow' ? 'log' : 'database', 20 + (b % 300), forMs);
        return true;
      case 'disk-hangs':
        this.#host.count(kind);
        this.#slowDown(store, b % 2 === 0 ? 'log' : 'database', HANG_MS, forMs);
        return true;
      case 'slow-handover':
        this.#handOver(action);
        return true;
      case 'slow-reader':
        this.#readSlowly(store, action);
        return true;
      case 'crash-starting':
        this.#crashWhileStarting(store, action);
        return true;
      default:
        return false;
    }
  }

  #slowDown(store: number, target: Target, delayMs: number, forMs: number): void {
    const { storage } = this.#host.cluster.machine(store);
    if (storage !== undefined) {
      const before = this.#host.config.storage?.delays[target] ?? [0, 0];
      this.#host.count(`${target}-slow`);
      this.#host.note(store, `the ${target} of store ${store} is slow`, forMs);
      storage.delays[target] = [delayMs / 2, delayMs];
      this.#host.later(forMs, 'disk', () => {
        storage.delays[target] = before;
      });
    }
  }

  /** Reads wait for the database of a leader while its successor commits entries that are not in its own log yet. */
  #handOver({ a, b, c }: NemesisAction): void {
    const host = this.#host;
    const region = pick(host.leaders(), a);
    const leader = region && host.cluster.leaderStore(region.id);
    const peer = pick(region?.peers.filter(({ role, storeId }) => role === 'voter' && storeId !== leader) ?? [], b);
    if (region === undefined || leader === undefined || peer === undefined || !host.cluster.isUp(peer.storeId)) {
      return;
    }
    const key = Array.from({ length: host.config.keys }, (_, i) => keyName(i)).findLast((each) =>
      rangeContains(region.range, utf8(each)),
    );
    if (key === undefined) {
      return;
    }
    const delayMs = 200 + (c % 200);
    const put = (step: number): void => host.ask({ f: 'put', key, value: `handover ${c}.${step}` });
    const get = (): void => host.ask({ f: 'get', key });
    this.#slowDown(leader, 'database', delayMs, 2 * delayMs);
    put(1);
    host.soon(35, () => put(2));
    host.soon(50, get);
    host.soon(55, () => host.fire(region.id, { type: 'transfer-leader', peer }, 'slow-handover'));
    host.soon(90 + (b % 30), () => {
      this.#slowDown(peer.storeId, 'log', 4 * delayMs, 2 * delayMs);
      put(3);
      host.soon(10, () => put(4));
    });
    for (let atMs = delayMs; atMs < 3 * delayMs; atMs += delayMs / 4) {
      host.soon(atMs, get);
    }
  }

  /** Keeps a snapshot open, as a backup does, and reads through it and beside it. The engine's checker judges the results. */
  #readSlowly(store: number, { b, forMs }: NemesisAction): void {
    const { cluster, config } = this.#host;
    const machine = cluster.machine(store);
    const { engine, clock } = machine;
    if (engine?.health().type !== 'ok') {
      return;
    }
    this.#host.count('slow-reader');
    const rng = createRng(b);
    const snapshot = engine.snapshot();
    const onFailure = (error: unknown): void => {
      if (machine.engine === engine && engine.health().type === 'ok') {
        cluster.inside(() => violated('D1', `a read from the sound disk of store ${store} fails: ${String(error)}`));
      }
    };
    const step = (left: number): void => {
      if (left === 0) {
        snapshot.close();
        return;
      }
      readSomething(engine, rng.chance(0.7) ? snapshot : undefined, config.keys, rng).catch(onFailure);
      clock.setTimer((rng.float() * 2 * forMs) / READS_OF_A_SLOW_READER, () => step(left - 1), 'slow-reader');
    };
    step(READS_OF_A_SLOW_READER);
  }

  /** The process is killed, and the power fails while the next one recovers what it left unsynced. */
  #crashWhileStarting(store: StoreId, { b, c }: NemesisAction): void {
    const host = this.#host;
    host.count('crash-starting');
    host.note(store, `store ${store} is killed, and loses its power while it starts`, 0);
    host.cluster.crash(store, 'kill');
    host.reboot(store);
    host.later((b % 2_000) / 100, 'crash-starting', () => {
      host.cluster.crash(store, c % 2 === 0 ? 'power-loss' : 'lose-unsynced');
      host.reboot(store);
    });
  }
}

function readSomething(engine: Engine, snapshot: EngineSnapshot | undefined, keys: number, rng: Rng): Promise<unknown> {
  const anyKey = (): Uint8Array => dataKey(utf8(keyName(rng.below(keys))));
  if (rng.chance(0.3)) {
    return engine.getMany([anyKey(), anyKey()], snapshot);
  }
  const whole = dataRange(FULL_RANGE);
  return engine.scan({
    range: { start: rng.pick([whole.start, anyKey()]), end: rng.pick([whole.end, keyAfter(anyKey())]) },
    limit: rng.pick([1, 3, 100]),
    maxBytes: rng.pick([100, 100_000]),
    reverse: rng.chance(0.3),
    lengthsOnly: rng.chance(0.1),
    isCacheable: true,
    ...(snapshot === undefined ? {} : { snapshot }),
  });
}
