/** The files of a backup: its lock, what a later run keeps, the order of syncs, and streams that other programs packed. */
import * as fs from 'node:fs';
import * as promises from 'node:fs/promises';
import { hostname } from 'node:os';
import { basename, join } from 'node:path';
import { pack } from 'tar-stream';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { RefusedError } from '../../../src/client/core/errors.ts';
import { Repository } from '../../../src/backup/repository.ts';
import { realClock } from '../../../src/env/real/real-clock.ts';
import { DirectoryStore } from '../../../src/objectstore/index.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import type { BackupOrigin } from '../../../src/backup/format/manifest.ts';
import { TarOutput } from '../../../src/backup/tar/tar-output.ts';
import { brokenOff } from '../../support/region-fake.ts';
import { backupDirectory, ENTRIES, RULE, World } from './backup-world.ts';
import { type RunOptions, type RunOutcome, runAlone } from './harness.ts';

vi.mock('node:fs/promises', { spy: true });

const { fresh, backupOf } = backupDirectory();
const names = (dir: string): string[] => fs.readdirSync(dir).toSorted();
const rangeName = (number: number): string => `range-00000${number}.braid`;

function emptyDirectory(): string {
  const dir = fresh();
  fs.mkdirSync(dir);
  return dir;
}

/** Each of its three regions becomes one range file. */
function threeRegions(onStep?: () => void): World {
  const world = new World(ENTRIES, 7n, onStep);
  world.regions.borders = [utf8('b'), utf8('user:')];
  return world;
}

afterEach(() => {
  vi.unstubAllEnvs();
  vi.resetAllMocks();
});

describe('the lock', () => {
  /** Higher than any process id that Linux or macOS hands out. */
  const DEAD = 2 ** 30;

  test.each([
    ['a live process here', { host: hostname(), pid: process.pid }, 0, false],
    ['a dead process here', { host: hostname(), pid: DEAD }, 0, true],
    ['a host with a longer name', { host: `${hostname()}2`, pid: DEAD }, 0, false],
    ['a host with a shorter name', { host: hostname().slice(0, -1), pid: DEAD }, 0, false],
    ['this name in another domain', { host: `${hostname()}.example.org`, pid: DEAD }, 0, false],
    ['a process id that is text', { host: hostname(), pid: String(DEAD) }, 0, false],
    ['an owner that has not written its name yet', undefined, 0, false],
    ['another host, touched 30 s ago', { host: 'elsewhere', pid: 1 }, 30_000, false],
    ['another host, touched longer ago', { host: 'elsewhere', pid: 1 }, 30_001, true],
  ])('of %s', async (_, owner, ageMs, isTaken) => {
    const dir = emptyDirectory();
    const path = join(dir, 'in-use');
    const text = JSON.stringify(owner) ?? '';
    fs.writeFileSync(path, text);
    fs.utimesSync(path, 1000, 1000);
    const lock = await new DirectoryStore(dir).lock(new ManualClock(1_000_000 + ageMs));
    if (isTaken) {
      expect(JSON.parse(fs.readFileSync(path, 'utf8'))).toEqual({ host: hostname(), pid: process.pid });
      await lock?.[Symbol.asyncDispose]();
      expect(names(dir)).toEqual([]);
    } else {
      expect(lock).toBeUndefined();
      expect(fs.readFileSync(path, 'utf8')).toBe(text);
    }
  });

  test('is touched until it is released', async () => {
    const clock = new ManualClock();
    const lock = await new DirectoryStore(emptyDirectory()).lock(clock);
    await clock.step();
    await clock.step();
    await lock?.[Symbol.asyncDispose]();
    expect([clock.monoMs(), clock.pendingCount]).toEqual([10_000, 0]);
    expect(promises.utimes).toHaveBeenCalledTimes(2);
  });

  test('is taken if its owner releases it while it is examined', async () => {
    const dir = emptyDirectory();
    vi.mocked(promises.writeFile).mockRejectedValueOnce(Object.assign(new Error('exists'), { code: 'EEXIST' }));
    expect(await new DirectoryStore(dir).lock(new ManualClock())).toBeDefined();
    expect(promises.writeFile).toHaveBeenCalledTimes(2);
  });

  test('that cannot be written is an error of the output', async () => {
    vi.mocked(promises.writeFile).mockRejectedValueOnce(Object.assign(new Error('denied'), { code: 'EACCES' }));
    await expect(new DirectoryStore(fresh()).lock(new ManualClock())).rejects.toMatchObject({ code: 'Output' });
  });
});

describe('an unfinished backup', () => {
  /** It has two whole range files, and broke off inside the third. */
  async function unfinished(): Promise<string> {
    const dir = fresh();
    let steps = 0;
    const failing = threeRegions(() => {
      if (++steps > 5) {
        throw new RefusedError('Test', 'no more');
      }
    });
    await failing.run(['backup', dir, '--concurrency', '1']);
    expect(names(dir).filter((name) => !name.startsWith('unfinished-'))).toEqual([
      rangeName(1),
      rangeName(2),
      'unfinished.jsonl',
    ]);
    return dir;
  }

  const journalOf = (dir: string): string => join(dir, 'unfinished.jsonl');
  const cut = (path: string, bytes: number): void => fs.truncateSync(path, fs.statSync(path).size - bytes);

  test.each<[string, (dir: string) => void, number[]]>([
    ['nothing lost', () => {}, [1, 2, 3]],
    ['its first file gone', (dir) => fs.rmSync(join(dir, rangeName(1))), [2, 3, 4]],
    ['its first file one byte short', (dir) => cut(join(dir, rangeName(1)), 1), [2, 3, 4]],
    ['its first file one byte long', (dir) => fs.appendFileSync(join(dir, rangeName(1)), 'x'), [2, 3, 4]],
    ['its last checkpoint truncated', (dir) => cut(join(dir, names(dir).at(-2)!), 9), [1, 3, 4]],
    ['an empty origin file', (dir) => fs.writeFileSync(journalOf(dir), ''), [1, 2, 3]],
    ['a file that no checkpoint lists', (dir) => fs.writeFileSync(join(dir, rangeName(7)), 'x'), [1, 2, 8]],
    ['a half-written file', (dir) => fs.writeFileSync(join(dir, `${rangeName(9)}.part`), 'x'), [1, 2, 3]],
  ])('with %s is completed', async (_, spoil, numbers) => {
    const dir = await unfinished();
    spoil(dir);
    expect(await threeRegions().run(['backup', dir])).toMatchObject({ code: 0 });
    expect(names(dir)).toEqual(['documents.yaml', 'manifest.json', ...numbers.map(rangeName)]);
    const to = new World();
    expect(await to.run(['restore', dir])).toMatchObject({ code: 0 });
    expect(to.content()).toEqual(ENTRIES);
  });

  test('keeps its files and its start time over a second failure, and leaves other files alone', async () => {
    const dir = await unfinished();
    const journal = fs.readFileSync(journalOf(dir), 'utf8');
    fs.writeFileSync(join(dir, 'notes.txt'), 'x');
    const failing = threeRegions(() => {
      throw new RefusedError('Test', 'no more');
    });
    await failing.run(['backup', dir]);
    expect(fs.readFileSync(journalOf(dir), 'utf8')).toBe(journal);
    const world = threeRegions();
    const { stdout } = await world.run(['backup', dir, '-o', 'json']);
    expect(journal).toContain((JSON.parse(stdout) as { startedAt: string }).startedAt);
    expect(world.regions.reads).toBe(1);
    expect(names(dir)).toContain('notes.txt');
  });

  test.each(['documents.yaml', 'unfinished.jsonl.part', rangeName(7)])('may have left only %s', async (name) => {
    const dir = emptyDirectory();
    fs.writeFileSync(join(dir, name), 'x');
    expect(await new World(ENTRIES).run(['backup', dir])).toMatchObject({ code: 0 });
    expect(names(dir)).toEqual(['documents.yaml', 'manifest.json', rangeName(1)]);
  });

  test('is continued only with exactly the same cluster and ranges', async () => {
    const originOf = (clusterId: string, ...ranges: string[]): BackupOrigin => ({
      clusterId,
      braidVersion: '1',
      featureLevel: 1,
      startedAtMs: 1,
      ranges: ranges.map((range) => ({ start: utf8(range.charAt(0)), end: utf8(range.slice(1)) })),
    });
    const dir = fresh();
    const open = async (origin: BackupOrigin): Promise<void> => {
      await using repository = await Repository.open(new DirectoryStore(dir), origin, realClock());
      await repository.restart(origin);
    };
    await open(originOf('7', 'ab', 'cd'));
    const others = [
      ['70', 'ab', 'cd'],
      ['7', 'ab'],
      ['7', 'ab', 'ce'],
      ['7', 'ab', 'cd', 'ef'],
    ] as const;
    for (const [clusterId, ...ranges] of others) {
      await expect(open(originOf(clusterId, ...ranges))).rejects.toThrow(/unfinished backup of/);
    }
    await open(originOf('7', 'ab', 'cd'));
  });
});

describe('writing', () => {
  /** Records the calls on files as they complete. Writes take at most 50 bytes, as on a disk that is nearly full. */
  async function observeFiles(failing?: string): Promise<string[]> {
    const actual = await vi.importActual<typeof promises>('node:fs/promises');
    const calls: string[] = [];
    let running = 0;
    const observed = async <T>(call: string, work: () => Promise<T>): Promise<T> => {
      if (call === failing || (failing?.startsWith('link') === true && call === failing.replace('link', 'rename'))) {
        throw Object.assign(new Error('ENOSPC: no space left on device, write'), { code: 'ENOSPC' });
      }
      const isOverlapping = running++ > 0;
      const result = await work().finally(() => running--);
      if (calls.at(-1) !== call) {
        calls.push(isOverlapping ? `${call}, too early` : call);
      }
      return result;
    };
    const nameOf = (path: fs.PathLike): string =>
      basename(String(path))
        .replace(/^b\d+$/, 'directory')
        .replace(/\.\w+\.part$/, '.part');
    vi.mocked(promises.link).mockImplementation((from, to) =>
      observed(`link ${nameOf(to)}`, () => actual.link(from, to)),
    );
    vi.mocked(promises.rename).mockImplementation((from, to) =>
      observed(`rename ${nameOf(to)}`, () => actual.rename(from, to)),
    );
    vi.mocked(promises.open).mockImplementation(async (path, flags) => {
      const handle = await actual.open(path, flags);
      const on = <T>(call: string, work: () => Promise<T>): Promise<T> => observed(`${call} ${nameOf(path)}`, work);
      return {
        write: (bytes: Uint8Array, at: number) => on('write', () => handle.write(bytes.subarray(at, at + 50))),
        sync: () => on('sync', () => handle.sync()),
        close: () => on('close', () => handle.close()),
        [Symbol.asyncDispose]: () => on('close', () => handle.close()),
      } as unknown as promises.FileHandle;
    });
    return calls;
  }

  test('makes each file durable before anything names it', async () => {
    const calls = await observeFiles();
    const dir = await backupOf(new World(ENTRIES), '--no-documents');
    const whole = (name: string): string[] => [
      ...['write', 'sync', 'close'].map((call) => `${call} ${name}.part`),
      `link ${name}`,
      'sync directory',
      'close directory',
    ];
    expect(calls).toEqual([
      ...whole('unfinished.jsonl'),
      ...whole(rangeName(1)),
      ...whole('unfinished-000001.jsonl'),
      ...whole('manifest.json'),
    ]);
    expect(await runAlone(['backup', 'verify', dir])).toMatchObject({ code: 0 });
  });

  test.each([
    `write ${rangeName(1)}.part`,
    `sync ${rangeName(1)}.part`,
    `link ${rangeName(1)}`,
    'write unfinished-000001.jsonl.part',
    'sync unfinished-000001.jsonl.part',
    'sync documents.yaml.part',
    'link manifest.json',
  ])('that fails at "%s" names the full disk, and the next run completes the backup', async (call) => {
    const dir = fresh();
    await observeFiles(call);
    const { code, stderr } = await new World(ENTRIES).run(['backup', dir]);
    expect(code).toBe(1);
    expect(stderr).toContain('could not be written: no space left on device (ENOSPC)');
    expect(stderr).not.toContain('is not finished');
    expect(names(dir).filter((name) => /\.part$|manifest|in-use/.test(name))).toEqual([]);
    vi.resetAllMocks();
    expect(await new World(ENTRIES).run(['backup', dir])).toMatchObject({ code: 0 });
    expect(await runAlone(['backup', 'verify', dir])).toMatchObject({ code: 0 });
  });

  test('a stream into a full temporary directory says so, and leaves nothing open', async () => {
    const { stdoutBytes: stdin } = await new World(ENTRIES).run(['backup', '-']);
    const calls = await observeFiles(`write ${rangeName(1)}.part`);
    const { stderr } = await new World().run(['restore', '-'], { stdin });
    expect([stderr, calls]).toEqual([expect.stringMatching(/ENOSPC[^]*TMPDIR/), [`close ${rangeName(1)}.part`]]);
  });

  test('works on a file system without hard links, and still overwrites nothing', async () => {
    vi.mocked(promises.link).mockRejectedValue(Object.assign(new Error('not supported'), { code: 'EPERM' }));
    const dir = await backupOf(new World(ENTRIES));
    expect(await new DirectoryStore(dir).create('manifest.json', utf8('other'))).toBe(false);
    expect(await runAlone(['backup', 'verify', dir])).toMatchObject({ code: 0 });
  });

  test('below a file is an error of the output', async () => {
    const file = fresh();
    fs.writeFileSync(file, '');
    expect((await new World().run(['backup', join(file, 'b')])).stderr).toContain('could not be written');
  });
});

test.each(['manifest.json', 'documents.yaml', 'unfinished.jsonl'])('a %s of over 96 MiB is refused', async (name) => {
  const isResumed = name === 'unfinished.jsonl';
  const dir = isResumed ? emptyDirectory() : await backupOf(new World(ENTRIES));
  fs.writeFileSync(join(dir, name), '');
  fs.truncateSync(join(dir, name), 96 * 2 ** 20 + 1);
  const { code, stderr } = await new World().run([isResumed ? 'backup' : 'restore', dir]);
  expect([code, stderr]).toEqual([1, expect.stringContaining(`${name} exceeds the limits of a backup`)]);
});

describe('progress on a terminal', () => {
  const CLEAR = '\r\u001B[2K';

  /** Every update is drawn. @returns the share, the count and the last word of each line, and '' where it is cleared */
  async function progressOf(run: (options: RunOptions) => Promise<RunOutcome>, stdin: Uint8Array = Buffer.of()) {
    let nowMs = 0;
    const now = vi.spyOn(performance, 'now').mockImplementation(() => (nowMs += 1000));
    const { stderr } = await run({ isTerminal: true, stdin }).finally(() => now.mockRestore());
    return stderr
      .split(CLEAR)
      .slice(1)
      .map((line) => line.match(/\d+%|\d+ entries|checked|compared|restored/g)?.join(' ') ?? '');
  }

  const steps = (last: string): string[] => [
    ...['25% 1', '50% 2', '100% 4'].map((text) => `${text} entries${last}`),
    '',
  ];

  test('counts the entries of every pass, and is cleared after it', async () => {
    const dir = fresh();
    const from = threeRegions();
    const one = ['--concurrency', '1'];
    const counts = ['1 entries', '2 entries', '4 entries', ''];
    expect(await progressOf((options) => from.run(['backup', dir, ...one], options))).toEqual(counts);
    expect(await progressOf((options) => runAlone(['backup', 'verify', dir], options))).toEqual(steps(''));
    const { stdoutBytes } = await from.run(['backup', '-', ...one]);
    expect(await progressOf((options) => runAlone(['backup', 'verify', '-'], options), stdoutBytes)).toEqual(counts);
    for (const [policy, first] of [
      ['refuse', ' compared'],
      ['keep', ' checked'],
    ] as const) {
      const args = ['restore', dir, '--on-conflict', policy, ...one];
      expect(await progressOf((options) => new World().run(args, options))).toEqual([
        ...steps(first),
        ...steps(' restored'),
      ]);
    }
  });
});

test('an interruption ends the check of a backup before a corrupt file is reached', async () => {
  const dir = await backupOf(threeRegions(), '--concurrency', '1', '--no-documents');
  fs.truncateSync(join(dir, rangeName(3)), 50);
  for (const args of [
    ['backup', 'verify', dir],
    ['restore', dir, '--on-conflict', 'keep'],
  ]) {
    const { code, stdout, stderr } = await new World().run(args, { signal: AbortSignal.abort(new Error('stop')) });
    expect([code, stdout, stderr.includes(rangeName(3))]).toEqual([130, '', false]);
  }
});

test('the table of a verification says whether the backup is corrupt', async () => {
  const dir = await backupOf(new World(ENTRIES));
  expect((await runAlone(['backup', 'verify', dir])).stdout).toMatch(/verified +the backup is intact/);
  fs.rmSync(join(dir, rangeName(1)));
  expect((await runAlone(['backup', 'verify', dir])).stdout).toMatch(/verified +corrupt[^]*range-000001/);
});

test('backup and restore retry for a minute, even with a shorter --timeout', async () => {
  const dir = fresh();
  let skippedMs = 0;
  const now = vi.spyOn(performance, 'now').mockImplementation(() => process.uptime() * 1000 + skippedMs);
  onTestFinished(() => now.mockRestore());
  for (const command of ['backup', 'restore']) {
    let steps = 0;
    const world = new World(ENTRIES, 7n, () => {
      if (steps++ === 0) {
        skippedMs += 50_000;
        throw brokenOff();
      }
    });
    expect(await world.run([command, dir, '--timeout', '5s'])).toMatchObject({ code: 0 });
  }
});

test('a stream without documents is sound', async () => {
  const { stdoutBytes: stdin } = await new World(ENTRIES).run(['backup', '-', '--no-documents']);
  expect(await runAlone(['backup', 'verify', '-'], { stdin })).toMatchObject({ code: 0 });
});

test.each([false, true])('a stream is finished only when its last byte is taken (it fails: %s)', async (fails) => {
  const origin = { clusterId: '7', braidVersion: '1', featureLevel: 1, startedAtMs: 1, ranges: [] };
  let isEnded = false;
  const output = new TarOutput(origin, async (bytes) => {
    await new Promise(setImmediate);
    // An archive ends with 1,024 zeros.
    isEnded = bytes.length >= 1024 && bytes.subarray(-1024).every((byte) => byte === 0);
    if (isEnded && fails) {
      throw new Error('no room for the end');
    }
  });
  const finished = output.finish({ ...origin, finishedAtMs: 2, files: [], documents: undefined });
  expect([
    await finished.then(
      () => false,
      () => true,
    ),
    isEnded,
  ]).toEqual([fails, true]);
  await output[Symbol.asyncDispose]();
});

describe('a directory that tar packed', () => {
  async function archiveOf(change: (files: Map<string, Buffer>) => unknown = () => {}): Promise<Buffer> {
    const from = threeRegions();
    from.documents = [RULE];
    const dir = await backupOf(from, '--concurrency', '1');
    const files = new Map(names(dir).map((name) => [name, fs.readFileSync(join(dir, name))]));
    change(files);
    const archive = pack();
    archive.entry({ name: 'monday/', type: 'directory' });
    archive.entry({ name: 'monday/notes.txt' }, 'x'.repeat(100_000));
    files.forEach((content, name) => archive.entry({ name: `monday/${name}` }, content));
    archive.entry({ name: 'monday/manifest.json.bak' }, '{}');
    archive.entry({ name: 'latest/manifest.json', type: 'symlink', linkname: '../monday/manifest.json' });
    archive.finalize();
    const parts: Buffer[] = [];
    for await (const part of archive) {
      parts.push(part as Buffer);
    }
    return Buffer.concat(parts);
  }

  test('is read whatever else it holds, and leaves no temporary files', async () => {
    const stdin = await archiveOf();
    const scratch = emptyDirectory();
    vi.stubEnv('TMPDIR', scratch);
    const verified = await runAlone(['backup', 'verify', '-', '-o', 'json'], { stdin });
    expect(JSON.parse(verified.stdout)).toMatchObject({ sound: true, damage: [], entries: 4, documents: 1 });
    const to = new World();
    expect(await to.run(['restore', '-'], { stdin })).toMatchObject({ code: 0 });
    expect([to.content(), to.applied.length]).toEqual([ENTRIES, 1]);
    expect(await to.run(['restore', '-'], { stdin: stdin.subarray(0, 102_000) })).toMatchObject({ code: 1 });
    expect(names(scratch)).toEqual([]);
  });

  test.each<[string, (files: Map<string, Buffer>) => unknown, number, RegExp]>([
    ['without a range file', (files) => files.delete(rangeName(3)), 5, /range-000003.braid is missing/],
    ['with a file of noise', (files) => files.set(rangeName(2), Buffer.alloc(200_000)), 5, /is not a file of a backup/],
    ['with a file twice', (files) => files.set(rangeName(3), files.get(rangeName(1))!), 5, /but it is not the file/],
    ['without its documents', (files) => files.delete('documents.yaml'), 5, /documents.yaml is corrupt/],
    [
      'with other documents',
      (files) => files.set('documents.yaml', Buffer.from('a: 1')),
      5,
      /documents.yaml is corrupt/,
    ],
    ['without its manifest', (files) => files.delete('manifest.json'), 1, /ends without a manifest/],
  ])('%s fails verification, and restores nothing under any policy', async (_, change, code, message) => {
    const stdin = await archiveOf(change);
    const verified = await runAlone(['backup', 'verify', '-'], { stdin });
    expect(verified.code).toBe(code);
    expect(verified.stdout + verified.stderr).toMatch(message);
    for (const policy of ['refuse', 'keep']) {
      const to = new World();
      expect(await to.run(['restore', '-', '--on-conflict', policy], { stdin })).toMatchObject({ code: 1 });
      expect([to.content(), to.applied]).toEqual([{}, []]);
    }
  });
});
