/** Reading from and writing to a cluster that fails, splits and is slow: retries, rate, concurrency and clean-up. */
import { setImmediate } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../../../src/base/key-range.ts';
import { RateLimiter } from '../../../src/base/rate-limiter.ts';
import { MIB } from '../../../src/base/units.ts';
import { RefusedError, UndeterminedResultError } from '../../../src/client/core/errors.ts';
import { ClusterCursor } from '../../../src/backup/restore/cluster-cursor.ts';
import { inKeyOrder } from '../../../src/backup/format/manifest.ts';
import { BackupReader } from '../../../src/backup/reader.ts';
import { KeyMapping } from '../../../src/backup/restore/key-mapping.ts';
import { Throttle } from '../../../src/backup/create/throttle.ts';
import { RetryBudget } from '../../../src/backup/retry-budget.ts';
import { type EntryRestorerOptions, EntryRestorer } from '../../../src/backup/restore/entry-restorer.ts';
import { type CopyOptions, RangeCopier } from '../../../src/backup/create/range-copier.ts';
import { readWhole } from '../../../src/objectstore/index.ts';
import { createRng } from '../../../src/env/rng.ts';
import { InstantClock } from '../../support/instant-clock.ts';
import { brokenOff, RegionFake, type RegionFakeOptions } from '../../support/region-fake.ts';
import { backupDirectory, endlessRetries, NEVER, World } from '../cli/backup-world.ts';

const { backupOf } = backupDirectory();
const FATAL = new RefusedError('Test', 'no more');
const rangeOf = (start: string, end: string): KeyRange => ({ start: utf8(start), end: utf8(end) });
const textOf = ({ start, end }: KeyRange): string => `${fromUtf8(start)}-${fromUtf8(end)}`;

/** Counts the parts that are open. Each letter of `keys` is one key. */
function clusterOf(keys: string, borders: string, options: RegionFakeOptions = {}) {
  const cluster = Object.assign(new RegionFake({ pageEntries: 2, ...options }), { open: 0, openMax: 0 });
  keys.split('').forEach((key) => cluster.put(utf8(key), utf8('v')));
  cluster.borders = borders.split('').map(utf8);
  const read = cluster.read.bind(cluster);
  cluster.read = async (range) => {
    const part = await read(range);
    cluster.openMax = Math.max(cluster.openMax, ++cluster.open);
    return { ...part, close: () => void cluster.open-- };
  };
  return cluster;
}

/** Throws at the given calls, counted from 1. */
function failingAt(calls: readonly number[], error: Error = brokenOff()): () => void {
  let call = 0;
  return () => {
    if (calls.includes(++call)) {
      throw error;
    }
  };
}

/** Its time passes only by waiting, and by `time.nowMs += ...`. */
function virtualRetries(limitMs: number, signal = NEVER) {
  const time = new InstantClock();
  return { time, retryBudget: new RetryBudget(time, limitMs, signal) };
}

describe('the rate limit', () => {
  test('adds up what all readers took, and saves nothing up while they are idle', () => {
    let nowMs = 500;
    const limiter = new RateLimiter(2000);
    expect([limiter.delayMs(100, nowMs), limiter.delayMs(100, nowMs)]).toEqual([50, 100]);
    nowMs += 60;
    expect(limiter.delayMs(100, nowMs)).toBe(90);
    nowMs += 10_000;
    expect(limiter.delayMs(100, nowMs)).toBe(50);
    expect(new RateLimiter(Infinity).delayMs(1e12, nowMs)).toBe(0);
  });

  test('waits from one millisecond on, until it is interrupted', async () => {
    const take = (bytes: number) => new Throttle(new InstantClock(), 1e6).take(bytes, AbortSignal.abort());
    await take(999);
    await expect(take(1000)).rejects.toThrow(/abort/);
  });
});

describe('retries', () => {
  test('wait twice as long each time, up to five seconds, until the limit has passed', async () => {
    const { time, retryBudget } = virtualRetries(11_300);
    const error = brokenOff();
    await expect(retryBudget.retrying(() => Promise.reject(error))).rejects.toBe(error);
    expect(time.waits).toEqual([100, 200, 400, 800, 1600, 3200, 5000, 5000]);
    expect(retryBudget.retries).toBe(8);
  });

  test('count the limit from the last success', async () => {
    const { time, retryBudget } = virtualRetries(1000);
    time.nowMs += 5000;
    expect(await retryBudget.retrying(() => Promise.resolve(7))).toBe(7);
    await retryBudget.afterFailure(brokenOff(), 0);
    time.nowMs += 901;
    await expect(retryBudget.afterFailure(brokenOff(), 0)).rejects.toThrow(/went away/);
  });

  test('are for errors that are temporary or have an unknown outcome, and stop at an interruption', async () => {
    await virtualRetries(1).retryBudget.afterFailure(new UndeterminedResultError('lost'), 0);
    for (const error of [FATAL, Object.assign(new Error('a bug'), { retryable: true })]) {
      await expect(virtualRetries(1).retryBudget.afterFailure(error, 0)).rejects.toBe(error);
    }
    const { retryBudget } = virtualRetries(1, AbortSignal.abort(FATAL));
    await expect(retryBudget.afterFailure(brokenOff(), 0)).rejects.toBe(FATAL);
  });
});

describe('the cursor over a cluster', () => {
  async function lookUp(cursor: ClusterCursor, keys: readonly string[]): Promise<string> {
    let found = '';
    for (const key of keys.map(utf8)) {
      for (let reads = 0; !cursor.seek(key); reads++) {
        expect(reads).toBeLessThan(20);
        await cursor.read();
      }
      found += fromUtf8(cursor.take(key)?.key ?? EMPTY_BYTES);
    }
    cursor.close();
    return found;
  }

  test.each(['', 'h', 'i', 'h\0'])('finds exactly the keys below "%s", wherever a connection breaks', async (end) => {
    for (let failure = 0; failure < 12; failure++) {
      const cluster = clusterOf('abcdegh', 'dfghi', { onStep: failingAt([failure]) });
      const cursor = new ClusterCursor(cluster, rangeOf('b', end), endlessRetries());
      const found = await lookUp(cursor, ['b', 'b\0', 'c', 'd', 'e', 'f', 'g', 'h', 'z']);
      expect([found, cluster.open]).toEqual([end === 'h' ? 'bcdeg' : 'bcdegh', 0]);
    }
  });

  test('opens a region that broke off after the last key that it has read', async () => {
    const cluster = clusterOf('abcde', '', { onStep: failingAt([3]) });
    const read = cluster.read.bind(cluster);
    const asked: string[] = [];
    cluster.read = (range) => (asked.push(textOf(range)), read(range));
    await lookUp(new ClusterCursor(cluster, rangeOf('a', 'x'), endlessRetries()), ['e']);
    expect(asked).toEqual(['a-x', 'b\0-x']);
  });

  test('asks once for an empty region, and not at all for an empty range', async () => {
    const cluster = clusterOf('', '');
    await lookUp(new ClusterCursor(cluster, rangeOf('b', 'b'), endlessRetries()), ['b']);
    expect(cluster.reads).toBe(0);
    await lookUp(new ClusterCursor(cluster, rangeOf('a', 'x'), endlessRetries()), ['a', 'b', 'c']);
    expect(cluster.reads).toBe(1);
  });

  test('keeps the last time that a region told', async () => {
    const times = [5, 9, undefined];
    const cluster = clusterOf('', 'bc', { onStep: (fake) => void (fake.nowMs = times.shift()) });
    const cursor = new ClusterCursor(cluster, FULL_RANGE, endlessRetries());
    await lookUp(cursor, ['z']);
    expect(cursor.nowMs).toBe(9);
  });
});

describe('copying ranges', () => {
  function copierOf(cluster: RegionFake, more: Partial<CopyOptions> = {}, fileBytesTarget = Infinity) {
    const outputs = { opened: 0, kept: 0, discarded: 0 };
    const output: CopyOptions['output'] = {
      fileBytesTarget,
      async writeRange(content) {
        const name = `file ${++outputs.opened}`;
        await setImmediate();
        await readWhole(content, Infinity).catch((error: unknown) => {
          outputs.discarded++;
          throw error;
        });
        outputs.kept++;
        return name;
      },
    };
    const copier = new RangeCopier([FULL_RANGE], {
      cluster,
      clusterId: '7',
      output,
      concurrency: 1,
      throttle: new Throttle(new InstantClock(), Infinity),
      retryBudget: endlessRetries(),
      signal: NEVER,
      onProgress: () => Promise.resolve(),
      ...more,
    });
    return { copier, outputs };
  }

  test.each([1, 2, 3])('reads %i regions at a time', async (concurrency) => {
    const cluster = clusterOf('abcdef', 'bcdef');
    const files = inKeyOrder(await copierOf(cluster, { concurrency }).copier.run());
    expect(files.map(({ range }) => textOf(range))).toEqual(['-b', 'b-c', 'c-d', 'd-e', 'e-f', 'f-']);
    expect(files[1]).toMatchObject({ regionId: 2, readAtMs: 1_000_000, revision: 1005n, entries: 1, bytes: 2 });
    expect([cluster.openMax, cluster.open]).toEqual([concurrency, 0]);
  });

  test.each(['', 'b', 'bf'])(
    'reads a region again that broke off, with the boundaries "%s" by then',
    async (borders) => {
      const fail = failingAt([4]);
      const cluster = clusterOf('abcdefg', 'f', {
        onStep(fake) {
          fake.borders = fake.reads > 1 ? borders.split('').map(utf8) : fake.borders;
          fail();
        },
      });
      const { copier, outputs } = copierOf(cluster);
      const ranges = inKeyOrder(await copier.run()).map(({ range }) => textOf(range));
      expect(ranges).toEqual(borders === '' ? ['-f', 'f-'] : ['-b', 'b-f', 'f-']);
      expect(copier.progress).toEqual({ entries: 7, bytes: 7 * 26 });
      expect([outputs.kept, outputs.discarded, cluster.open]).toEqual([ranges.length, 1, 0]);
    },
  );

  test('pays for every page and reports it', async () => {
    const events: string[] = [];
    const throttle = new Throttle(new InstantClock(), 1);
    throttle.take = async (bytes) => {
      await setImmediate();
      events.push(`paid ${bytes}`);
    };
    const onProgress = async ({ entries }: { entries: number }): Promise<void> => void events.push(`read ${entries}`);
    await copierOf(clusterOf('abc', ''), { throttle, onProgress }).copier.run();
    expect(events).toEqual(['read 2', 'paid 52', 'read 3', 'paid 26']);
  });

  test.each([
    ['page', 'abcdef', '', 4],
    ['empty region', '', 'bcd', 3],
  ])('counts every %s as a success', async (_, keys, borders, failure) => {
    const { time, retryBudget } = virtualRetries(1500);
    const fail = failingAt([failure]);
    const cluster = clusterOf(keys, borders, { onStep: () => ((time.nowMs += 1000), fail()) });
    await copierOf(cluster, { retryBudget }).copier.run();
    expect(time.waits).toEqual([100]);
  });

  test('ends all workers at the first error that is permanent', async () => {
    const cluster = clusterOf('abcdefghijkl', 'cegik', { onStep: failingAt([3], FATAL) });
    const { copier, outputs } = copierOf(cluster, { concurrency: 2 });
    await expect(copier.run()).rejects.toBe(FATAL);
    expect([cluster.open, outputs.opened - outputs.kept - outputs.discarded]).toEqual([0, 0]);
    expect(cluster.reads).toBeLessThan(5);
  });

  test('stops within a region when it is interrupted', async () => {
    const stop = new AbortController();
    const onProgress = async (): Promise<void> => stop.abort(FATAL);
    const { copier, outputs } = copierOf(clusterOf('abcdef', ''), { signal: stop.signal, onProgress });
    await expect(copier.run()).rejects.toBe(FATAL);
    expect(outputs).toEqual({ opened: 1, kept: 0, discarded: 1 });
  });

  test.each([[[]], [[4]]])('splits a region whose file is full, also with failures at %j', async (failures) => {
    // The ten bytes that open a file fill it.
    const { copier } = copierOf(clusterOf('abcde', '', { onStep: failingAt(failures) }), {}, 10);
    const files = (await copier.run()).map(({ range, entries }) => `${textOf(range)} ${entries}`);
    expect(files).toEqual(['-c 2', 'c-e 2', 'e- 1']);
  });

  test('as a stream holds a large region in several files, which restore as one', async () => {
    const rng = createRng(1);
    const noise = new Uint8Array(Uint32Array.from({ length: MIB / 4 }, () => rng.below(2 ** 32)).buffer);
    const from = new World();
    'abcdefghijklmn'.split('').forEach((key) => from.regions.put(utf8(key), noise));
    const { stdoutBytes: stdin } = await from.run(['backup', '-']);
    const { stdout } = await from.run(['backup', 'verify', '-', '-o', 'json'], { stdin });
    expect(JSON.parse(stdout)).toMatchObject({ sound: true, files: [{ entries: 12 }, { entries: 2 }] });
    const to = new World();
    await to.run(['restore', '-'], { stdin });
    expect(to.regions.content().filter(({ value }) => Buffer.compare(value, noise) === 0)).toHaveLength(14);
  });
});

describe('restoring entries', () => {
  /** @param valueBytes from 1 MiB on, each entry has a block of its own */
  async function restorerOf(
    cluster: RegionFake,
    more: Partial<EntryRestorerOptions> = {},
    valueBytes = 1,
    borders = '',
  ) {
    const from = new World(Object.fromEntries('abcde'.split('').map((key) => [key, 'v'.repeat(valueBytes)])));
    from.regions.borders = borders.split('').map(utf8);
    const backup = await BackupReader.open(await backupOf(from));
    return new EntryRestorer({
      backup,
      files: backup.manifest.files,
      cluster,
      keys: new KeyMapping(EMPTY_BYTES),
      onConflict: 'refuse',
      isDryRun: false,
      concurrency: 1,
      retryBudget: endlessRetries(),
      signal: NEVER,
      onProgress: () => Promise.resolve(),
      ...more,
    });
  }

  test('sends again only what failed, and a partial success renews the time limit', async () => {
    const { time, retryBudget } = virtualRetries(1500);
    const cluster = clusterOf('', '');
    const write = cluster.write.bind(cluster);
    const sent: string[] = [];
    cluster.write = async (entries, options) => {
      time.nowMs += 1000;
      sent.push(entries.map(({ key }) => fromUtf8(key)).join(''));
      const failures = entries.slice(0, -1).map(() => ({ type: 'failed' as const, error: brokenOff() }));
      return [...failures, ...(await write(entries.slice(-1), options))];
    };
    const restorer = await restorerOf(cluster, { retryBudget });
    await restorer.run();
    expect(sent).toEqual(['abcde', 'abcd', 'abc', 'ab', 'a']);
    expect(time.waits).toEqual([100, 200, 400, 800]);
    expect(restorer.counts).toMatchObject({ entries: 5, bytes: 10, written: 5, writtenBytes: 10 });
  });

  test('gives up when no write succeeds, and does not count what failed', async () => {
    const cluster = clusterOf('', '');
    cluster.write = async (entries) => entries.map(() => ({ type: 'failed', error: brokenOff() }));
    const restorer = await restorerOf(cluster, { retryBudget: virtualRetries(1000).retryBudget });
    await expect(restorer.run()).rejects.toThrow(/went away/);
    expect(restorer.counts).toMatchObject({ written: 0, writtenBytes: 0 });
  });

  test('finds its own entries after a write whose outcome was unknown', async () => {
    const cluster = clusterOf('', 'c');
    const write = cluster.write.bind(cluster);
    const lost = { type: 'failed' as const, error: new UndeterminedResultError('lost') };
    cluster.write = async (entries, options) =>
      (await write(entries, options)).map((outcome) => (cluster.writes === 1 ? lost : outcome));
    const restorer = await restorerOf(cluster);
    await restorer.run();
    expect(restorer.counts).toMatchObject({ written: 0, same: 5, conflicts: 0, kept: 0 });
    expect(cluster.open).toBe(0);
  });

  test('has at most two writes of a file in flight, and ends after the last', async () => {
    const cluster = clusterOf('', '');
    const write = cluster.write.bind(cluster);
    const waiting: (() => void)[] = [];
    cluster.write = async (entries, options) => {
      await new Promise<void>((resolve) => waiting.push(resolve));
      return write(entries, options);
    };
    let isDone = false;
    const running = (await restorerOf(cluster, {}, MIB)).run().then(() => (isDone = true));
    for (const inFlight of [2, 2, 2, 2, 1]) {
      await expect.poll(() => waiting.length).toBe(inFlight);
      expect(isDone).toBe(false);
      waiting.shift()?.();
    }
    await running;
    expect(cluster.content()).toHaveLength(5);
  });

  test.each([
    ['blocks', MIB, ''],
    ['files', 1, 'bcde'],
  ])('writes no further %s after an error that is permanent', async (_, valueBytes, borders) => {
    const cluster = clusterOf('z', '');
    cluster.write = () => (cluster.writes++, Promise.reject(FATAL));
    const restorer = await restorerOf(cluster, {}, valueBytes, borders);
    await expect(restorer.run()).rejects.toBe(FATAL);
    expect(restorer.counts.entries).toBeLessThanOrEqual(2);
    expect([cluster.writes, cluster.open]).toEqual([1, 0]);
  });

  test('stops comparing when it is interrupted', async () => {
    const stop = new AbortController();
    const onProgress = async (): Promise<void> => stop.abort(FATAL);
    const restorer = await restorerOf(clusterOf('', ''), { signal: stop.signal, onProgress, isDryRun: true }, MIB);
    await expect(restorer.run()).rejects.toBe(FATAL);
    expect(restorer.counts.entries).toBe(1);
  });
});

describe('a prefix', () => {
  test('takes the keys that begin with it, and no neighbour', () => {
    const keys = ['a', 'aa', 'ab', 'ab\0', 'abz', 'ac', 'b'];
    const mapped = (mapping: KeyMapping) => keys.flatMap((key) => mapping.keyOf(utf8(key)) ?? []).map(fromUtf8);
    expect(mapped(new KeyMapping(utf8('ab')))).toEqual(['ab', 'ab\0', 'abz']);
    expect(mapped(new KeyMapping(utf8('ab'), utf8('x')))).toEqual(['x', 'x\0', 'xz']);
    expect(mapped(new KeyMapping(utf8('ab'), EMPTY_BYTES))).toEqual(['', '\0', 'z']);
    expect(mapped(new KeyMapping(EMPTY_BYTES, utf8('x')))).toEqual(keys.map((key) => `x${key}`));
  });

  test.each([
    ['ab', 'x', '-', 'x-y'],
    ['ab', 'x', 'abc-abd', 'xc-xd'],
    ['ab', 'x', 'abc-ac', 'xc-y'],
    ['ab', 'x', 'a-ab', undefined],
    ['ab', 'x', 'ac-', undefined],
    ['ab', '', 'abc-', 'c-'],
    ['', 'x', 'c-', 'xc-y'],
    ['', 'x', '-c', 'x-xc'],
  ])('"%s" under "%s" maps the range %s to %s', (from, to, range, mapped) => {
    const found = new KeyMapping(utf8(from), utf8(to)).rangeOf(rangeOf(...(range.split('-') as [string, string])));
    expect(found && textOf(found)).toBe(mapped);
  });
});
