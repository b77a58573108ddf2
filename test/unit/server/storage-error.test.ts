/**
 * Stores whose disks fail while they serve: real processes in one, with real connections and directories, on disks that fail
 * when they are told to.
 */
import { mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { AppError } from '../../../src/base/app-error.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { connect } from '../../../src/client/real.ts';
import { dataKey } from '../../../src/engine/index.ts';
import type { Engine } from '../../../src/env/engine.ts';
import type { Env } from '../../../src/env/env.ts';
import { NO_FAILPOINTS } from '../../../src/env/failpoints.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { realClock } from '../../../src/env/real/index.ts';
import { createRng } from '../../../src/env/rng.ts';
import { createGrpcNet, type GrpcNet } from '../../../src/rpc/grpc/grpc-net.ts';
import { startPd, type PdProcess } from '../../../src/server/pd/pd-process.ts';
import { DEFAULT_STORE_CONFIG, type StorageSettings } from '../../../src/server/settings.ts';
import { startStore, type StoreProcess } from '../../../src/server/store-process.ts';
import { MemoryDisk } from '../../sim/memory/crash-model.ts';
import { createMemoryEngineFactory } from '../../sim/memory/memory-engine.ts';

const WAIT = { timeout: 20_000, interval: 10 };
vi.setConfig({ testTimeout: 60_000 });
const clock = realClock();

/** One store process with its disk. */
interface Machine {
  readonly disk: MemoryDisk;
  readonly directory: string;
  readonly process: StoreProcess;
  /** In the order in which they were opened. */
  readonly engines: readonly Engine[];
  /** How the process would have ended. */
  readonly ends: readonly string[];
}

interface Status {
  readonly serving: boolean;
  readonly leaders: number;
  readonly regions: number;
  readonly storageError: { readonly reason: string; readonly attempts: number } | null;
}

let root: string;
let net: GrpcNet;
let pd: PdProcess;
let machines: Machine[];
let db: Braid;

const newDisk = (seed: number): MemoryDisk =>
  new MemoryDisk(createRng(seed), { readDelayMs: [0, 0], writeDelayMs: [0, 0] });

function envOn(disk: MemoryDisk, seed: number, engines: Engine[], ends: string[]): Env {
  const factory = createMemoryEngineFactory(disk, clock);
  return {
    clock,
    rng: createRng(seed),
    net,
    engines: {
      open: async (options) => {
        const engine = await factory.open(options);
        engines.push(engine);
        return engine;
      },
    },
    failpoints: NO_FAILPOINTS,
    log: SILENT_LOGGER,
    abort: (kind, reason) => {
      ends.push(`${kind}: ${reason}`);
      return undefined as never;
    },
  };
}

async function startMachine(number: number, storage: Partial<StorageSettings> = {}): Promise<Machine> {
  const disk = newDisk(number);
  const directory = join(root, `store-${number}`);
  const engines: Engine[] = [];
  const ends: string[] = [];
  const { server, raftstore } = DEFAULT_STORE_CONFIG;
  const process = await startStore({
    env: envOn(disk, number, engines, ends),
    config: {
      ...DEFAULT_STORE_CONFIG,
      server: { ...server, addr: '127.0.0.1:0', statusAddr: '127.0.0.1:0', dataDir: directory, pd: [pd.address] },
      storage: { ...DEFAULT_STORE_CONFIG.storage, ...storage },
      raftstore: { ...raftstore, tickMs: 20, leaderLeaseMs: 100, storeHeartbeatMs: 200, pdHeartbeatMs: 300 },
    },
    onFatal: (error: AppError) => ends.push(`${error.code}: ${error.message}`),
  });
  return { disk, directory, process, engines, ends };
}

const statusOf = async ({ process }: Machine): Promise<Status> =>
  (await (await fetch(`http://${process.statusAddress}/status`)).json()) as Status;

async function leader(): Promise<Machine> {
  for (const machine of machines) {
    if ((await statusOf(machine)).leaders > 0) {
      return machine;
    }
  }
  throw new Error('no store leads');
}

async function startCluster(stores: number, storage?: Partial<StorageSettings>): Promise<void> {
  pd = await startPd({
    env: envOn(newDisk(100), 100, [], []),
    config: {
      dataDir: 'pd',
      listenAddress: '127.0.0.1:0',
      closeGraceMs: 20,
      cluster: { maxReplicas: stores, patrolIntervalMs: 20, warmupMaxMs: 0, splitMergeIntervalMs: 60_000 },
    },
  });
  for (let n = 1; n <= stores; n++) {
    machines.push(await startMachine(n, storage));
  }
  db = await connect({ pd: [pd.address], timeoutMs: 15_000 });
  await db.put('first', 'value');
  await vi.waitFor(async () => {
    for (const machine of machines) {
      expect((await statusOf(machine)).regions).toBe(1);
    }
    const { regions } = await db.admin().regions();
    expect(regions[0]?.peers.filter(({ role }) => role === 'voter')).toHaveLength(stores);
  }, WAIT);
}

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'braid-storage-'));
  net = createGrpcNet();
  machines = [];
});

afterEach(async () => {
  await db.close();
  for (const { disk, process } of machines) {
    disk.setBehavior({ writeErrorChance: 0 });
    await process.close({ graceful: false });
  }
  await pd.close();
  await net.close(0);
  rmSync(root, { recursive: true, force: true });
});

test('a write that fails once: the others serve, and the store comes back by itself with everything', async () => {
  await startCluster(3);
  const struck = await leader();
  const written = new Map<string, string>();
  let isOver = false;
  const load = async (worker: number): Promise<void> => {
    for (let i = 0; !isOver; i++) {
      const key = `k${worker}/${i}`;
      // Whatever was under way when the disk failed may have an open outcome.
      await db.put(key, String(i)).then(
        () => written.set(key, String(i)),
        (error: AppError) => expect(error.outcome).toBe('unknown'),
      );
    }
  };
  const workers = [1, 2, 3, 4].map(load);
  await vi.waitFor(() => expect(written.size).toBeGreaterThan(50), WAIT);
  const [engine] = struck.engines;
  struck.disk.failNextWrite('sync-error');
  await vi.waitFor(() => expect(engine?.health().type).toBe('poisoned'), WAIT);
  const bytes = engine?.bytesWritten;
  const before = written.size;
  await vi.waitFor(() => expect(written.size).toBeGreaterThan(before + 100), WAIT);
  await vi.waitFor(
    async () => expect(await statusOf(struck)).toMatchObject({ serving: true, storageError: null }),
    WAIT,
  );
  isOver = true;
  await Promise.all(workers);
  expect(struck.engines).toHaveLength(2);
  expect(engine?.bytesWritten).toBe(bytes);
  expect(struck.ends).toEqual([]);
  for (const [key, value] of written) {
    expect(new TextDecoder().decode(await db.get(key))).toBe(value);
  }
});

test('a disk that fails for long: the store says so, the others serve, and it is back soon after', async () => {
  await startCluster(3);
  const struck = await leader();
  struck.disk.setBehavior({ writeErrorChance: 1 });
  await db.put('second', 'value').catch((error: AppError) => expect(error.outcome).toBe('unknown'));
  await vi.waitFor(async () => {
    const { storageError, serving } = await statusOf(struck);
    expect(serving).toBe(false);
    expect(storageError?.attempts).toBeGreaterThanOrEqual(2);
  }, WAIT);
  await vi.waitFor(async () => {
    const found = await db.admin().store(struck.process.storeId);
    expect(found).toMatchObject({ state: 'disconnected', storageError: { reason: expect.stringMatching(/write/) } });
  }, WAIT);
  expect((await db.admin().status()).problems).toContainEqual(
    expect.objectContaining({ code: 'StorageError', storeId: struck.process.storeId }),
  );
  expect((await fetch(`http://${struck.process.statusAddress}/readyz`)).status).toBe(503);
  await db.put('third', 'value');
  expect(await leader()).not.toBe(struck);
  struck.disk.setBehavior({ writeErrorChance: 0 });
  await vi.waitFor(
    async () => expect(await statusOf(struck)).toMatchObject({ serving: true, storageError: null }),
    WAIT,
  );
  // Only with its replica is there a majority now.
  const other = machines.find((machine) => machine !== struck);
  await other?.process.close({ graceful: false });
  await db.put('fourth', 'value');
  expect(struck.ends).toEqual([]);
});

test('a store whose directory is away opens it when it is there again, and creates nothing in its place', async () => {
  await startCluster(1);
  const [store] = machines as [Machine];
  const away = `${store.directory}-away`;
  renameSync(store.directory, away);
  store.disk.failNextWrite('write-error');
  // Any write of the store may be the one that fails: this one is lost with it, or waits for the directory.
  const waiting = db.put('k', 'v').catch((error: AppError) => expect(error.outcome).toBe('unknown'));
  await vi.waitFor(
    async () => expect((await statusOf(store)).storageError?.reason).toMatch(/there is currently no store in .*/),
    WAIT,
  );
  renameSync(away, store.directory);
  await waiting;
  await db.put('k', 'w');
  expect(new TextDecoder().decode(await db.get('first'))).toBe('value');
  expect(store.ends).toEqual([]);
});

test('a process that is told to stop while its disk fails stops at once', async () => {
  await startCluster(1);
  const [store] = machines as [Machine];
  store.disk.setBehavior({ writeErrorChance: 1 });
  await db.put('k', 'v', { timeoutMs: 500 }).catch(() => undefined);
  await vi.waitFor(async () => expect((await statusOf(store)).storageError).not.toBeNull(), WAIT);
  const startMs = clock.monoMs();
  await store.process.close({ graceful: true });
  expect(clock.monoMs() - startMs).toBeLessThan(3_000);
  expect(store.ends).toEqual([]);
});

test('damaged data end the process', async () => {
  await startCluster(1);
  const [store] = machines as [Machine];
  // A write is acknowledged from the log, before its value is among the data.
  await vi.waitFor(
    () => expect(store.disk.database(join(store.directory, 'db'))?.damageValue(dataKey(utf8('first')))).toBe(true),
    WAIT,
  );
  await expect(db.get('first', { timeoutMs: 500 })).rejects.toBeDefined();
  await vi.waitFor(() => expect(store.ends).toEqual(['storage: the stored value does not match its checksum']), WAIT);
  expect(store.engines).toHaveLength(1);
});

test('a database that is found damaged when it is opened anew ends the process as at a start', async () => {
  await startCluster(1);
  const [store] = machines as [Machine];
  store.disk.database(join(store.directory, 'db'))?.damageFiles('a table file is missing');
  store.disk.failNextWrite('write-error');
  await db.put('k', 'v', { timeoutMs: 500 }).catch(() => undefined);
  await vi.waitFor(() => expect(store.ends).toHaveLength(1), WAIT);
  expect(store.ends[0]).toMatch(/^EngineOpen: .*a table file is missing/);
});

test('a failed write ends the process if that is wished', async () => {
  await startCluster(1, { onFailure: 'exit' });
  const [store] = machines as [Machine];
  store.disk.failNextWrite('write-error');
  await db.put('k', 'v', { timeoutMs: 500 }).catch(() => undefined);
  await vi.waitFor(() => expect(store.ends[0]).toMatch(/^storage: a write to the database failed/), WAIT);
  expect(store.engines).toHaveLength(1);
});
