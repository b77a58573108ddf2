/** With the verifying binding, a flipped bit in a table of LevelDB gives the right answer or an error, whatever reads it. */
import { createHash } from 'node:crypto';
import { cpSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { beforeAll, expect, test, vi } from 'vitest';
import { writeRangeFiles } from '../../src/backup/format/range-files.ts';
import { createBackup } from '../../src/backup/index.ts';
import { utf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { createLevelEngineFactory, dataKey, dataRange } from '../../src/engine/index.ts';
import type { LevelEngine } from '../../src/engine/level/level-engine.ts';
import { type Table, tablesOf } from '../../src/engine/level/tables/manifest.ts';
import { verifyingBinding } from '../../src/engine/level-binding.ts';
import { type Engine, EngineOpenError, isStorageFault, type ScanOptions } from '../../src/env/engine.ts';
import { createRng, type Rng } from '../../src/env/rng.ts';
import { all, type Braid } from '../../src/index.ts';
import { walkValues } from '../../src/storage/record-walk.ts';
import { bySoak } from '../support/depth.ts';
import { flipBit } from '../support/flip-bit.ts';
import { ensureBuilt, TemporaryDirectory, TestCluster } from './cluster.ts';

vi.setConfig({ testTimeout: bySoak(300_000, 3_600_000), hookTimeout: 300_000 });

const FLIPS = 300;
const KEYS = 600;
const PAGE_KEYS = 70;
const DATA = dataRange(FULL_RANGE);

beforeAll(() => {
  ensureBuilt();
  expect(verifyingBinding().problem, 'these tests need a C++ compiler').toBe('');
});

const nameOf = (i: number): string => `key/${String(i).padStart(5, '0')}`;
const NAMES = Array.from({ length: KEYS }, (_, i) => nameOf(i));
const STORED_KEYS = NAMES.map((name) => dataKey(utf8(name)));

/** LevelDB compresses the blocks in the first half of the keys, and stores the others as they are. */
const valueOf = (rng: Rng, i: number): Uint8Array =>
  Uint8Array.from({ length: 100 }, (_, at) => (i < KEYS / 2 && at > 20 ? 0 : rng.below(256)));

function digestOf(parts: readonly (Uint8Array | undefined)[]): string {
  const hash = createHash('sha256');
  parts.forEach((part) => hash.update(`${part?.length};`).update(part ?? ''));
  return hash.digest('hex');
}

/** Chooses a bit of one of the tables. A fifth of the bits are near the end, where the filter, the index and the footer are. */
async function chooseBit(rng: Rng, directory: string): Promise<[table: string, byte: number, bit: number]> {
  const { path, bytes } = rng.pick(await tablesOf(directory));
  return [basename(path), bytes - 1 - rng.below(rng.chance(0.2) ? Math.min(bytes, 1000) : bytes), rng.below(8)];
}

const open = async (path: string, createIfMissing = false): Promise<LevelEngine> =>
  (await createLevelEngineFactory({ blockCacheBytes: 0 }).open({ path, createIfMissing })) as LevelEngine;

/** Leaves two tables. The newer one replaces and deletes keys of the older one, so a skipped block would bring those back. */
async function writeTables(rng: Rng, path: string): Promise<void> {
  for (const step of [1, 3]) {
    const engine = await open(path, true);
    const batch = engine.createBatch();
    for (let i = 0; i < KEYS; i += step) {
      const key = STORED_KEYS[i] as Uint8Array;
      if (step > 1 && rng.chance(0.3)) {
        batch.del(key);
      } else {
        batch.put(key, valueOf(rng, i));
      }
    }
    await engine.write(batch);
    await engine.close();
  }
  await (await open(path)).close();
}

async function* backupPages(engine: Engine) {
  const snapshot = engine.snapshot();
  for (let start = DATA.start, more = true, pages = 0; more && pages <= KEYS; pages++) {
    const page = await engine.scan({ range: { start, end: DATA.end }, limit: PAGE_KEYS, snapshot });
    if (page.entries.length > 0) {
      yield page.entries.map(([key, value]) => ({ key, value, expireAtMs: 0, revision: 0n }));
    }
    start = Uint8Array.of(...(page.entries.at(-1)?.[0] ?? []), 0);
    more = page.more;
  }
  snapshot.close();
}

/** Returns the bytes of the range file that a backup writes from a snapshot of the engine. */
async function backUp(engine: Engine): Promise<Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  const writeRange = async (content: AsyncIterable<Uint8Array>): Promise<string> => {
    chunks.push(...(await Array.fromAsync(content, (chunk) => chunk.slice())));
    return 'file';
  };
  const origin = { clusterId: '1', regionId: regionId(1), readAtMs: 0, revision: undefined };
  await writeRangeFiles({ fileBytesTarget: Infinity, writeRange }, origin, DATA, backupPages(engine));
  return chunks;
}

type Read = (engine: Engine) => Promise<(Uint8Array | undefined)[]>;

const scan =
  (options: ScanOptions): Read =>
  async (engine) =>
    (await engine.scan(options)).entries.flat();

/** Each read is judged alone, because an error of a later one does not take back a wrong answer. */
const READS: readonly (readonly [kind: string, read: Read])[] = [
  ...Array.from({ length: Math.ceil(KEYS / PAGE_KEYS) }, (_, page): [string, Read][] => {
    const keys = STORED_KEYS.slice(page * PAGE_KEYS, (page + 1) * PAGE_KEYS);
    const [first, last] = [keys[0], keys.at(-1)] as [Uint8Array, Uint8Array];
    return [
      ['get', (engine) => engine.getMany(keys)],
      ['get', async (engine) => keys.map((key) => engine.getSync(key))],
      ['scan', scan({ range: { start: first, end: DATA.end }, limit: PAGE_KEYS })],
      ['scan', scan({ range: { start: DATA.start, end: last }, limit: PAGE_KEYS, reverse: true, keysOnly: true })],
    ];
  }).flat(),
  ['backup', backUp],
];

const isRefusal = (error: unknown): boolean => isStorageFault(error) || error instanceof EngineOpenError;

test(`each of ${FLIPS} flipped bits gives the right answer or an error, also after a compaction`, async () => {
  using directory = new TemporaryDirectory();
  const [sound, path] = [directory.join('sound'), directory.join('flipped')];
  const rng = createRng(1);
  await writeTables(rng, sound);
  cpSync(sound, path, { recursive: true });
  const reference = await open(path);
  const expected = await Array.fromAsync(READS, async ([, read]) => digestOf(await read(reference)));
  await reference.close();

  const wrong = new Set<string>();
  const refused = new Set<string>();
  const attempt = <T>(kind: string, action: Promise<T>): Promise<T | undefined> =>
    action.catch((error: unknown) => {
      expect(error).toSatisfy(isRefusal);
      refused.add(kind);
      return undefined;
    });
  const judge = async (engine: Engine, flip: string): Promise<void> => {
    for (const [i, [kind, read]] of READS.entries()) {
      const answer = await attempt(kind, read(engine));
      if (answer !== undefined && digestOf(answer) !== expected[i]) {
        wrong.add(flip);
      }
    }
  };

  for (let flip = 0; flip < FLIPS; flip++) {
    rmSync(path, { recursive: true });
    cpSync(sound, path, { recursive: true });
    const [table, byte, bit] = await chooseBit(rng, sound);
    // Every other bit flips after LevelDB has opened the table and read its filter and index.
    const isLate = flip % 2 === 1;
    if (!isLate) {
      flipBit(join(path, table), byte, bit);
    }
    const engine = await attempt('open', open(path));
    if (engine === undefined) {
      continue;
    }
    if (isLate) {
      await engine.scan({ range: DATA, limit: 1 });
      flipBit(join(path, table), byte, bit);
    }
    const name = `bit ${bit} of byte ${byte} of ${table}`;
    await judge(engine, name);
    await attempt('compaction', engine.compact(DATA));
    // LevelDB reports a failed compaction to the next write.
    const batch = engine.createBatch();
    batch.del(dataKey(utf8('other')));
    await attempt('compaction', engine.write(batch));
    await judge(engine, name);
    await engine.close();
  }
  expect([...wrong]).toEqual([]);
  expect([...refused]).toEqual(expect.arrayContaining(['get', 'scan', 'backup', 'compaction']));
});

test('the walk of "offline dump" loses only the rows of corrupt blocks', async () => {
  using directory = new TemporaryDirectory();
  await writeTables(createRng(3), directory.path);
  const walk = async (): Promise<string[]> => {
    const engine = await open(directory.path);
    const records = (await Array.fromAsync(walkValues(engine, FULL_RANGE))).flat();
    await engine.close();
    return records.map((record) => (record.type === 'record' ? digestOf([record.key, record.value]) : record.type));
  };
  const sound = await walk();
  const { path, bytes } = (await tablesOf(directory.path)).at(-1) as Table;
  flipBit(path, Math.floor(0.4 * bytes));
  flipBit(path, Math.floor(0.7 * bytes));
  const rescued = await walk();
  expect(rescued.filter((row) => !sound.includes(row))).toEqual(['unreadable', 'unreadable']);
  expect(new Set(rescued).size).toBe(rescued.length - 1);
  // A block has fewer than 40 of these rows.
  expect(rescued.length).toBeGreaterThan(sound.length - 2 * 40);
});

const CLIENT_READS: readonly ((db: Braid, target: string, signal: AbortSignal) => Promise<unknown>)[] = [
  async (db, _, signal) => digestOf(await db.getMany(NAMES, { signal })),
  async (db, _, signal) =>
    digestOf((await db.scan(all(), { signal }).toArray()).flatMap(({ key, value }) => [key, value])),
  async (db, target, signal) => {
    const { files } = await createBackup(db, target, { signal });
    return files.map(({ entries }) => entries);
  },
];

test('a store with a flipped bit gives its client the right answer, or exits', async () => {
  // The store must meet the block in a read, and not in a check of its files.
  const storeSettings = ['storage.verify-at-start=0', 'storage.scrub-interval=0s', 'storage.block-cache=1KiB'];
  await using cluster = await TestCluster.start({ stores: 1, pdSettings: ['placement.max-replicas=1'], storeSettings });
  const { directory } = cluster;
  const store = cluster.store(1);
  const rng = createRng(2);
  const writer = await cluster.client({ timeoutMs: 60_000 });
  await Promise.all(NAMES.map((name, i) => writer.put(name, valueOf(rng, i))));
  const never = new AbortController().signal;
  const expected = await Array.fromAsync(CLIENT_READS, (read) => read(writer, directory.join('reference'), never));
  await writer.close();
  // A restart writes the memtable to a table.
  await store.restart();
  await Promise.all([store.kill(), cluster.pd.kill()]);
  // PD is reset too, because it would recognize an older copy of the store.
  const folders = [store.dataDir, directory.join('pd')];
  folders.forEach((folder) => cpSync(folder, `${folder}.sound`, { recursive: true }));

  let exits = 0;
  for (let flip = 0; flip < bySoak(6, FLIPS); flip++) {
    for (const folder of folders) {
      rmSync(folder, { recursive: true });
      cpSync(`${folder}.sound`, folder, { recursive: true });
    }
    const [table, byte, bit] = await chooseBit(rng, join(store.dataDir, 'db'));
    await cluster.startPd();
    await store.start();
    await using db = await cluster.client({ timeoutMs: 60_000 });
    await db.get('other');
    flipBit(join(store.dataDir, 'db', table), byte, bit);
    const exit = new AbortController();
    void store.program.ended.then(() => exit.abort());
    const kind = flip % CLIENT_READS.length;
    await CLIENT_READS[kind]?.(db, directory.join(`backup-${flip}`), exit.signal).then(
      (answer) => expect(answer, `bit ${bit} of byte ${byte}`).toEqual(expected[kind]),
      (error: unknown) => {
        expect(store.program.child.exitCode, String(error)).toBe(74);
        exits++;
      },
    );
    await Promise.all([store.kill(), cluster.pd.kill()]);
  }
  expect(exits).toBeGreaterThan(0);
});
