/** The second format of the engine on LevelDB: its journal and its large values, on real files. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp, mkdtemp, readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { bundled } from '../../scripts/bundled-program.ts';
import { fromHex, fromUtf8, keyAfter, toHex, utf8 } from '../../src/base/bytes.ts';
import { logIndex, regionId } from '../../src/base/ids.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { FrozenCopy } from '../../src/offline/frozen-copy.ts';
import { createLevelEngineFactory, dataKey, raftLogKey } from '../../src/engine/index.ts';
import { Directory } from '../../src/engine/level/directory.ts';
import { Journal } from '../../src/engine/level/journal/journal.ts';
import { DEFAULT_LIMITS } from '../../src/engine/level/limits.ts';
import { realPlatform } from '../../src/engine/level/platform.ts';
import { CorruptionError, type Engine } from '../../src/env/engine.ts';
import { createRng } from '../../src/env/rng.ts';
import { buildLedger, cutPower, parseLedger } from '../support/sync-ledger.ts';
import { applyStep, LAST_APPEND, LAST_OTHER, openBusyEngine, stepOf, writeStep } from '../support/journal-script.ts';
import { bySoak } from '../support/depth.ts';

const PATIENCE = { timeout: 30_000, interval: 10 };
const KILLS = Number(process.env['JOURNAL_KILLS'] ?? bySoak(3, 8));
const KILLS_LIMIT_MS = KILLS * 75_000;
let root: string;
let path: string;
let engine: Engine;

beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'braid-journal-'));
  path = join(root, 'db');
});

afterEach(async () => {
  await engine.close();
  await rm(root, { recursive: true, force: true });
});

const open = () => createLevelEngineFactory().open({ path, createIfMissing: true });
const files = async (ending: string) => (await readdir(path)).filter((name) => name.endsWith(ending)).sort();
const write = (key: Uint8Array, value?: Uint8Array) =>
  writeStep(engine, { kind: 'ordered', operations: [[key, value]] });
const entryKey = (index: number) => raftLogKey(regionId(1), logIndex(index));
const large = (i: number) => new Uint8Array(5000).fill(i);
const userKey = (i: number) => dataKey(Uint8Array.of(i));

async function content(from: Engine, reverse = false) {
  const rows: [string, string][] = [];
  for (let range = FULL_RANGE, more = true; more && rows.length < 1000;) {
    const page = await from.scan({ range, reverse, limit: 17, maxBytes: reverse ? 2000 : 20_000 });
    for (const [key, value] of page.entries) {
      rows.push([toHex(key), fromUtf8(value)]);
      range = reverse ? { ...range, end: key } : { ...range, start: keyAfter(key) };
    }
    more = page.more;
  }
  return rows;
}

async function expectContent(model: Map<string, string>, from = engine) {
  const rows = [...model].sort(([a], [b]) => (a < b ? -1 : 1));
  const keys = rows.map(([key]) => fromHex(key) as Uint8Array);
  const values = rows.map(([, value]) => value);
  expect(await content(from)).toEqual(rows);
  expect(await content(from, true)).toEqual(rows.toReversed());
  expect((await from.getMany(keys)).map((value) => value && fromUtf8(value))).toEqual(values);
  expect(keys.map((key) => fromUtf8(from.getSync(key) as Uint8Array))).toEqual(values);
}

async function verifiedBytes() {
  let bytes = 0;
  for await (const step of engine.verifyBeside?.() ?? []) {
    bytes += step;
  }
  return bytes;
}

async function flip(name: string | undefined, at: number) {
  const bytes = await readFile(join(path, name as string));
  bytes[at] = (bytes[at] as number) ^ 1;
  await writeFile(join(path, name as string), bytes);
}

test('a quiet journal gives up its last segment if thousands of regions have something in it', async () => {
  engine = await createLevelEngineFactory({ quietMs: 20 }).open({ path, createIfMissing: true });
  await engine.raiseFormat?.();
  const keys = Array.from({ length: 3000 }, (_, i) => raftLogKey(regionId(i + 1), logIndex(7)));
  await writeStep(engine, { kind: 'ordered', operations: keys.map((key) => [key, utf8('old')]) });
  await expect.poll(() => files('.raft'), PATIENCE).toEqual(['0000000000000002.raft']);
  await write(entryKey(7), utf8('new'));
  await write(raftLogKey(regionId(2), logIndex(7)));
  await engine.close();
  engine = await open();
  const values = (await engine.getMany(keys)).map((value) => value && fromUtf8(value));
  expect(values).toEqual(['new', undefined, ...keys.slice(2).map(() => 'old')]);
});

test('holds what a map holds: in the first format, over the change, and over restarts', async () => {
  const model = new Map<string, string>();
  engine = await open();
  for (let round = 1, number = 0; round <= 400; round++) {
    const steps = Array.from({ length: 1 + (round % 7) }, () => stepOf(number++));
    const written = Promise.all(steps.map((step) => writeStep(engine, step)));
    steps.forEach((step) => applyStep(model, step));
    if (round % 100 === 30) {
      await engine.close();
      expect((await files('.raft')).length > 0).toBe(round > 30);
      expect((await files('.values')).length > 0).toBe(round > 30);
      engine = await openBusyEngine(path);
    }
    // Files come and go meanwhile.
    await Promise.all([written, round % 5 === 0 && verifiedBytes()]);
    if (round % 10 === 0) {
      await expectContent(model);
    }
  }
  await expect.poll(async () => (await files('.raft')).length, PATIENCE).toBeLessThanOrEqual(30);
  await engine.close();
  const before = await files('');
  {
    await using copy = await FrozenCopy.open(path);
    await expectContent(model, copy.engine);
  }
  expect(await files('')).toEqual(before);
}, 120_000);

test(
  'a writer that is killed, loses its power, or whose disk is full, leaves all it acknowledged, in an order that may be',
  async () => {
    const program = await bundled('test/support/journal-writer.ts');
    const model = new Map<string, string>();
    const [library, ledger] = [buildLedger(root), join(root, 'ledger')];
    for (let run = 0; run < KILLS; run++) {
      const first = run * 10_000;
      const shell = `ulimit -f ${['unlimited', 'unlimited', 300, 'unlimited', 200][run % 5]}; exec "$0" "$@"`;
      const losesPower = library !== undefined && run % 5 < 2;
      const child = spawn('bash', ['-c', shell, process.execPath, program, path, String(first)], {
        env: {
          ...process.env,
          ...(losesPower ? { LD_PRELOAD: library, SYNC_LEDGER: ledger, SYNC_LEDGER_DIR: path } : {}),
        },
      });
      const ended = once(child, 'exit');
      const acknowledged: number[] = [];
      for await (const line of createInterface({ input: child.stdout })) {
        if (acknowledged.push(Number(line)) === 100 + ((run * 337) % 900)) {
          child.kill('SIGKILL');
        }
      }
      await ended;
      if (losesPower) {
        cutPower(path, parseLedger(await readFile(ledger, 'utf8')), createRng(run));
        await rm(ledger);
      }
      engine = await open();
      const numberAt = (key: Uint8Array) => Number.parseInt(fromUtf8(engine.getSync(key) as Uint8Array), 10);
      const [lastAppend, lastOther] = [numberAt(LAST_APPEND), numberAt(LAST_OTHER)];
      for (let number = first; number <= Math.max(lastAppend, lastOther, ...acknowledged); number++) {
        const step = stepOf(number);
        if (number <= (step.kind === 'append' ? lastAppend : lastOther)) {
          applyStep(model, step);
        } else {
          expect(step.kind).toBe('yields');
          expect(acknowledged).not.toContain(number);
        }
      }
      await expectContent(model);
      await engine.close();
    }
  },
  KILLS_LIMIT_MS,
);

test('a segment stays if the write that would move the head behind it fails', async () => {
  engine = await open();
  const failures: unknown[] = [];
  const fullDisk = { put() {}, del() {}, commit: () => Promise.reject(new Error('no space left')) };
  const { files: realFiles, clock } = realPlatform();
  const journal = new Journal({
    directory: new Directory(realFiles, root),
    clock,
    head: { salt: 1, first: 1, last: 0 },
    limits: { ...DEFAULT_LIMITS, segmentBytes: 1, quietMs: 60_000 },
    exclusively: (work) => work(fullDisk),
    betweenAppends: (work) => work(),
    onFailure: (error) => failures.push(error),
  });
  // Each record has a segment of its own, and leaves nothing that counts in the one before.
  for (let i = 0; i < 5; i++) {
    await journal.append([{ keys: [entryKey(1)], values: [utf8('x')], bytes: entryKey(1).length + 1 }], 0);
  }
  await journal.close();
  expect(failures.length).toBeGreaterThan(1);
  const segments = (await readdir(root)).filter((name) => name.endsWith('.raft'));
  expect(segments.map(Number.parseFloat).sort((a, b) => a - b)).toEqual([1, 2, 3, 4, 5]);
});

describe('a journal of three records', () => {
  let segment: string;

  beforeEach(async () => {
    engine = await open();
    await engine.raiseFormat?.();
    for (const index of [0, 1, 2]) {
      await write(entryKey(index), utf8(`entry ${index}`));
    }
    segment = (await files('.raft'))[0] as string;
  });

  test('goes on behind a torn last one', async () => {
    await engine.close();
    await flip(segment, 1024 + 56);
    engine = await open();
    await write(entryKey(3), utf8('later'));
    await engine.close();
    engine = await open();
    expect((await content(engine)).map(([, value]) => value)).toEqual(['entry 0', 'entry 1', 'later']);
  });

  test.each([0, 5, 30, 40, 56])('is refused for good with byte %i of the second one damaged', async (at) => {
    await engine.close();
    await flip(segment, 512 + at);
    await expect(open()).rejects.toThrow(/lost writes.*record 2 of the journal/);
    await flip(segment, 512 + at);
    await expect(open()).rejects.toThrow(/lost writes/);
  });

  test.each([
    ['its end', (file: string) => truncate(file, 1024)],
    ['its file', (file: string) => rm(file)],
  ])('is refused without %s, of which the database knows', async (_what, damage) => {
    await write(utf8('applied'), utf8('2'));
    await engine.close();
    await damage(join(path, segment));
    await expect(open()).rejects.toThrow(/of the journal is corrupt or missing/);
  });

  test('shows that the database has lost its last batch', async () => {
    const log = join(path, (await files('.log'))[0] as string);
    await cp(log, join(root, 'earlier'));
    await write(utf8('applied'), utf8('2'));
    await write(entryKey(3), utf8('later'));
    await engine.close();
    await cp(join(root, 'earlier'), log);
    await expect(open()).rejects.toThrow(/the last 1 write batches are missing/);
  });

  test('does not show an entry that was damaged meanwhile', async () => {
    await flip(segment, 56);
    expect(() => engine.getSync(entryKey(0))).toThrow(CorruptionError);
  });

  test('counts its records as writes, also behind a restart', async () => {
    expect(engine.lastWrite).toBe(4);
    await engine.close();
    engine = await open();
    expect(engine.lastWrite).toBe(4);
  });
});

describe('large values', () => {
  const numbers = Array.from({ length: 32 }, (_, i) => i);

  beforeEach(async () => {
    engine = await openBusyEngine(path);
    for (const i of numbers) {
      await write(userKey(i), large(i));
    }
  });

  test('give their space back, but not while a snapshot shows them', async () => {
    expect(await engine.approximateSize(FULL_RANGE)).toBe(32 * 5004);
    const snapshot = engine.snapshot();
    await Promise.all(numbers.filter((i) => i % 4 > 0).map((i) => write(userKey(i))));
    await expect.poll(() => engine.approximateSize(FULL_RANGE), PATIENCE).toBe(8 * 5004);
    expect((await engine.getMany(numbers.map(userKey), snapshot)).map((value) => value?.[4999])).toEqual(numbers);
    snapshot.close();
    await expect.poll(() => files('.values'), PATIENCE).toEqual(['000005.values']);
    expect(await engine.get(userKey(28))).toEqual(large(28));
  });

  test('are measured without their files', async () => {
    await rm(join(path, '000001.values'));
    const range = { start: userKey(2), end: userKey(5) };
    const { entries } = await engine.scan({ range, limit: 9, lengthsOnly: true });
    expect(entries.map(([, value]) => value.length)).toEqual([5000, 5000, 5000]);
    expect((await engine.approximateSize(range, 'thorough')) - (await engine.approximateSize(range))).toBe(3 * 5004);
  });

  test('that are damaged or gone are errors of their keys alone', async () => {
    await flip('000001.values', 100);
    await truncate(join(path, '000002.values'), 100);
    await rm(join(path, '000003.values'));
    for (const key of [0, 8, 16].map(userKey)) {
      expect(() => engine.getSync(key)).toThrow(CorruptionError);
      await expect(engine.get(key)).rejects.toThrow(CorruptionError);
      await expect(engine.scan({ range: { ...FULL_RANGE, start: key }, limit: 1 })).rejects.toThrow(CorruptionError);
    }
    expect(await engine.get(userKey(1))).toEqual(large(1));
  });
});

test('damage to a large value that nobody reads is found, also to a replaced one', async () => {
  engine = await createLevelEngineFactory({ patrolRestMs: Infinity }).open({ path, createIfMissing: true });
  await engine.raiseFormat?.();
  await write(userKey(1), large(1));
  await write(userKey(1), large(2));
  expect(await verifiedBytes()).toBe(10_000);
  await flip((await files('.values'))[0], 100);
  expect(await engine.get(userKey(1))).toEqual(large(2));
  await expect(verifiedBytes()).rejects.toThrow(CorruptionError);
  await truncate(join(path, (await files('.values'))[0] as string), 0);
  await expect(verifiedBytes()).rejects.toThrow(CorruptionError);
});
