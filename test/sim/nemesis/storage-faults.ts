/** Faults that need the product's own storage layer, in which the Raft log and the database can be slow separately. */
import { keyAfter, utf8 } from '../../../src/base/bytes.ts';
import type { StoreId } from '../../../src/base/ids.ts';
import { FULL_RANGE, rangeContains } from '../../../src/base/key-range.ts';
import { dataKey, dataRange } from '../../../src/engine/index.ts';
import type { Engine, EngineSnapshot } from '../../../src/env/engine.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import { keyName } from '../case.ts';
import { violated } from '../invariants/observed.ts';
import type { Target } from '../storage/device.ts';
import type { Action } from './faults.ts';
import { type ScriptedHost, pick } from './host.ts';

const KINDS = ['log-slow', 'database-slow', 'disk-hangs', 'slow-handover', 'slow-reader', 'crash-starting'];
/** A write takes between half of this and all of it, so the store notices a stall. */
const HANG_MS = 12_000;
const READS_OF_A_SLOW_READER = 12;

/** Returns false if the action is of another kind. */
export function actOnStorage(host: ScriptedHost, action: Action): boolean {
  const { cluster } = host;
  const { kind, a, b, forMs } = action;
  const up = [...cluster.machines.keys()].filter((id) => cluster.isUp(id));
  const store = pick(up, a);
  if (store === undefined) {
    return KINDS.includes(kind);
  }
  switch (kind) {
    case 'log-slow':
    case 'database-slow':
      slowDown(host, store, kind === 'log-slow' ? 'log' : 'database', 20 + (b % 300), forMs);
      return true;
    case 'disk-hangs':
      host.count(kind);
      slowDown(host, store, b % 2 === 0 ? 'log' : 'database', HANG_MS, forMs);
      return true;
    case 'slow-handover':
      handOver(host, action);
      return true;
    case 'slow-reader':
      readSlowly(host, store, action);
      return true;
    case 'crash-starting':
      crashWhileStarting(host, store, action);
      return true;
    default:
      return false;
  }
}

function slowDown(host: ScriptedHost, store: number, target: Target, delayMs: number, forMs: number): void {
  const { storage } = host.cluster.machine(store);
  if (storage !== undefined) {
    const before = host.config.storage?.delays[target] ?? [0, 0];
    host.say({ kind: `${target}-slow`, forMs }, `the ${target} of store ${store} is slow`, store);
    storage.delays[target] = [delayMs / 2, delayMs];
    host.later(forMs, () => {
      storage.delays[target] = before;
    });
  }
}

/** Reads wait for the database of a leader while its successor commits entries that are not in its own log yet. */
function handOver(host: ScriptedHost, { a, b, c }: Action): void {
  const region = pick(host.cluster.ledRegions(), a);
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
  slowDown(host, leader, 'database', delayMs, 2 * delayMs);
  put(1);
  host.soon(35, () => put(2));
  host.soon(50, get);
  host.soon(55, () => host.fire(region.id, { type: 'transfer-leader', peer }, 'slow-handover'));
  host.soon(90 + (b % 30), () => {
    slowDown(host, peer.storeId, 'log', 4 * delayMs, 2 * delayMs);
    put(3);
    host.soon(10, () => put(4));
  });
  for (let atMs = delayMs; atMs < 3 * delayMs; atMs += delayMs / 4) {
    host.soon(atMs, get);
  }
}

/** Keeps a snapshot open, as a backup does, and reads through it and beside it. The engine's checker judges the results. */
function readSlowly(host: ScriptedHost, store: number, { b, forMs }: Action): void {
  const { cluster, config } = host;
  const machine = cluster.machine(store);
  const { engine, clock } = machine;
  if (engine?.health().type !== 'ok') {
    return;
  }
  host.count('slow-reader');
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
function crashWhileStarting(host: ScriptedHost, store: StoreId, { b, c }: Action): void {
  host.say({ kind: 'crash-starting', forMs: 0 }, `store ${store} is killed, and loses power while it starts`, store);
  host.cluster.crash(store, 'kill');
  host.reboot(store);
  host.later((b % 2_000) / 100, () => {
    host.cluster.crash(store, c % 2 === 0 ? 'power-loss' : 'lose-unsynced');
    host.reboot(store);
  });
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
