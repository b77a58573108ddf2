/**
 * The floods of the neighbors benchmark on virtual time, with smaller data and limits. Work takes no time here, so it is counted: the
 * keys and pages of one turn, the replies that wait for a slow line, and the bytes that a nearly full disk receives.
 */
import { afterEach, expect, test, vi } from 'vitest';
import { Flooder } from '../support/neighbors/flooder.ts';
import { FLOODS, floodsFor, NO_DATA } from '../support/neighbors/floods.ts';
import { startQuiet } from '../support/neighbors/quiet.ts';
import { regionId, storeId } from '../../src/base/ids.ts';
import { GIB, KIB, MIB } from '../../src/base/units.ts';
import { bytesIn } from '../../src/codec/batch/generated.ts';
import type { Engine } from '../../src/env/engine.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import { keysOfOp } from '../../src/region/write/operations.ts';
import { FreeSpaceWatch } from '../../src/server/free-space.ts';
import { CallRunner } from '../../src/server/service/call-runner.ts';
import { CALLS } from '../../src/server/service/calls.ts';
import { bySoak, longTest } from '../support/depth.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { Machine } from './full-cluster.ts';
import type { TxnConfig } from './transactions/case.ts';

const LIMITS = { budgetBytes: 16 * MIB, requestBytes: 2 * MIB, replyBytes: MIB };
const FORMS = {
  small: { rows: 100, value: new Uint8Array(16), batchRows: 100, loops: 40, pointLoops: 96 },
  large: { rows: 4, value: new Uint8Array(128 * KIB), batchRows: 2, loops: 24, pointLoops: 48 },
};
/** The caller's share of the pool, the read that has filled it, and one oversized reply. */
const UNSENT_BYTES_MAX = 1.25 * MIB;
/** A slice has 4,000 µs, of which a key costs at least 3. The count can include parts of two slices. */
const RECORDS_PER_TURN_MAX = 3_000;
const RESERVE_BYTES = 2 * MIB;

afterEach(() => void vi.restoreAllMocks());

test('each call that names keys has a flood', () => {
  const floods: Record<string, unknown> = { ...FLOODS, BraidTxn: 'SDK_TXN_FLOODS' };
  const missing = Object.entries(CALLS).filter(
    ([name, { keys }]) => floods[name] === undefined || (floods[name] === NO_DATA && keys.length > 0),
  );
  expect(missing.map(([name]) => name)).toEqual([]);
});

function engineOf({ store }: Machine): Engine {
  return store!.mailboxes.replicaOf(regionId(store!.regionsByKey()[0]!.id))!.ctx.engine;
}

/** It counts what the engine and the transport see, and not what the store has charged. */
function countPeaks(calm: CalmCluster, machine: Machine) {
  const [engine, store] = [engineOf(machine), machine.store!];
  const peaks = { unsentBytes: 0, keys: 0, records: 0 };
  const { scheduler } = calm.cluster;
  const { afterEvent } = scheduler;
  let turn = { keys: 0, records: 0 };
  scheduler.afterEvent = (node, kind) => {
    turn = node === machine.id && kind === 'caller-turn' ? { keys: 0, records: 0 } : turn;
    afterEvent?.(node, kind);
  };
  /** The result adds to the present turn, even if it is called later. */
  const counter =
    (own = turn) =>
    (name: keyof typeof turn, count: number) =>
      (peaks[name] = Math.max(peaks[name], (own[name] += count)));
  const [getMany, scan] = [engine.getMany.bind(engine), engine.scan.bind(engine)];
  engine.getMany = (keys, snapshot, admit) => {
    if (snapshot !== undefined) {
      counter()('records', keys.length);
    }
    return getMany(keys, snapshot, admit);
  };
  engine.scan = async (options) => {
    if (options.admit === undefined) {
      return scan(options);
    }
    const add = counter();
    const page = await scan(options);
    add('records', page.entries.length);
    return page;
  };
  const [read, write] = [store.read.bind(store), store.write.bind(store)];
  const asked = new WeakSet<object>();
  store.read = (request) => {
    // A read without memory asks for its permission again.
    counter()('keys', asked.has(request.keys) ? 0 : request.keys.length);
    asked.add(request.keys);
    read(request);
  };
  store.write = (request) => {
    counter()('keys', request.ops.flatMap(keysOfOp).length);
    write(request);
  };
  let unsentBytes = 0;
  const run = Reflect.get(CallRunner.prototype, 'run');
  const spy = vi.spyOn(CallRunner.prototype, 'run');
  spy.mockImplementation(function (this: CallRunner, name, request, arrival, respond, deny) {
    const counted: typeof respond = (reply, ticket) => {
      const [bytes, close] = [bytesIn(reply), ticket.close.bind(ticket)];
      peaks.unsentBytes = Math.max(peaks.unsentBytes, (unsentBytes += bytes));
      ticket.close = () => {
        unsentBytes -= bytes;
        close();
      };
      respond(reply, ticket);
    };
    spy.mockClear();
    run.call(this, name, request, arrival, counted, deny);
  });
  return peaks;
}

/** Leaves a store little more than its reserve. Nothing is ever reclaimed. The result ends that, and returns the free bytes. */
function fillDisk(calm: CalmCluster, machine: Machine) {
  const [engine, store] = [engineOf(machine), machine.store!];
  const endBytes = engine.bytesWritten + store.lockedBytes() + RESERVE_BYTES + 64 * KIB;
  const { measured } = store.cluster.space;
  const all = [...calm.cluster.machines.values()].map((one) => storeId(one.storeId));
  const freeBytes = () => endBytes - engine.bytesWritten;
  const watch: FreeSpaceWatch = new FreeSpaceWatch({
    env: { clock: machine.clock, log: SILENT_LOGGER },
    cluster: store.cluster,
    reserveBytes: () => RESERVE_BYTES,
    capacityBytes: 0,
    measureDisk: async () => ({ capacityBytes: GIB, availableBytes: freeBytes() }),
    part: () => ({ engine, store }),
    report: async () => watch.noteFullStores(freeBytes() < RESERVE_BYTES ? all : []),
  });
  watch.start();
  return () => {
    watch.stop();
    store.cluster.space.measured = measured;
    store.cluster.fullStores = [];
    return freeBytes();
  };
}

const CASES = (['large', 'small'] as const).flatMap((size) =>
  ['plain', 'versioned'].flatMap((kind) => ['an empty', 'a nearly full'].map((disk) => [size, kind, disk] as const)),
);

longTest.each(
  bySoak(
    CASES.filter(([size, kind, disk]) =>
      size === 'large' ? kind === 'versioned' && disk === 'a nearly full' : kind === 'plain' && disk === 'an empty',
    ),
    CASES,
  ),
)('floods of %s values in a %s region, on %s disk', async (size, kind, disk) => {
  const form = { ...FORMS[size], isVersioned: kind === 'versioned' };
  const isFull = disk === 'a nearly full';
  const floods = floodsFor(form.isVersioned);
  const script = async (calm: CalmCluster) => {
    const { cluster, admin } = calm;
    const store = (await admin.stores())[0]!;
    const machine = cluster.machineOfStore(store.id)!;
    const flooder = new Flooder((await cluster.connect('client-flood', { timeoutMs: 20_000 })).core, store, form);
    const quiet = await cluster.connect('client-quiet');
    const peaks = countPeaks(calm, machine);
    const terms = () => machine.store!.status().map(({ term }) => term);
    cluster.network.line(machine.host!.name, 'client-flood').shape = { delayMs: 0, bytesPerSecond: 50 * MIB };
    await flooder.setUp();
    for (const flood of floods.splice(0, 8)) {
      await flooder.prepare(flood);
      // The rows must be on the disks before these become full.
      await calm.sleep(isFull ? 300 : 0);
      const stopQuiet = await startQuiet(quiet.braid, quiet.host.clock);
      const disks = isFull ? [...cluster.machines.values()].map((one) => fillDisk(calm, one)) : [];
      const termsBefore = terms();
      Object.assign(peaks, { unsentBytes: 0, keys: 0, records: 0 });
      const endMs = cluster.scheduler.nowMs + 5_000;
      const { served, diskFull, problem } = await flooder.flood(
        flood,
        (result) => result.served + result.diskFull >= (isFull ? 16 : 4) || cluster.scheduler.nowMs > endMs,
      );
      // The work of a caller that has gone must end, and leave nothing charged.
      const { callers } = machine;
      const account = callers!.accounts().find(({ name }) => name === 'client-flood')!;
      await calm.until(
        async () =>
          account.openCalls + account.encodedBytes + account.requestBytes + callers!.replies.bytesOf(account) === 0,
      );
      const freeBytes = Math.min(...disks.map((end) => end()));
      const { failures, latenciesMs } = await stopQuiet();
      const check = (value: unknown, what: string) => expect.soft(value, `${flood.title}: ${what}`);
      check(served > 0 || (isFull && diskFull > 0), `served (${problem})`).toBe(true);
      check(failures, 'quiet client').toEqual([]);
      check(terms(), 'terms').toEqual(termsBefore);
      check(peaks.unsentBytes, 'unsent bytes').toBeLessThan(UNSENT_BYTES_MAX);
      check(peaks.records, 'records in one turn').toBeLessThanOrEqual(RECORDS_PER_TURN_MAX);
      check(peaks.keys, 'keys in one turn').toBeLessThanOrEqual(RECORDS_PER_TURN_MAX);
      check(freeBytes, 'free bytes').toBeGreaterThan(0);
      // On a full disk, the quiet client's puts wait for space.
      check(isFull ? 0 : latenciesMs.at(-1), 'quiet latency').toBeLessThan(50);
    }
  };
  // The invariants get slower with every region, so a cluster serves only a few floods.
  while (floods.length > 0) {
    await CalmCluster.run(['a'], script, {
      callerLimits: LIMITS,
      transactions: { tsoWindowMs: 5_000, historyMs: 600_000 } as TxnConfig,
    });
    vi.restoreAllMocks();
  }
});
