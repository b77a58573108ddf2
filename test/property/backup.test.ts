/** Backup and restore with the real format over regions in memory, and a reader that meets damaged files. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { AppError } from '../../src/base/app-error.ts';
import { compareBytes, equalBytes, prefixEnd, startsWith, utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE, type KeyRange, subtractRange } from '../../src/base/key-range.ts';
import { Repository } from '../../src/backup/repository.ts';
import type { BackupEntry } from '../../src/backup/format/entry-block.ts';
import { type BackupOrigin, type Manifest, inKeyOrder, requireTiling } from '../../src/backup/format/manifest.ts';
import { RangeReader } from '../../src/backup/format/range-reader.ts';
import { RangeWriter } from '../../src/backup/format/range-writer.ts';
import { BackupReader } from '../../src/backup/reader.ts';
import { KeyMapping } from '../../src/backup/restore/key-mapping.ts';
import type { BackupOutput } from '../../src/backup/output.ts';
import { Throttle } from '../../src/backup/create/throttle.ts';
import { RetryBudget } from '../../src/backup/retry-budget.ts';
import { type ConflictPolicy, EntryRestorer } from '../../src/backup/restore/entry-restorer.ts';
import { TarOutput } from '../../src/backup/tar/tar-output.ts';
import { RangeCopier } from '../../src/backup/create/range-copier.ts';
import { BackupError } from '../../src/backup/errors.ts';
import { DirectoryStore } from '../../src/objectstore/index.ts';
import { InstantClock } from '../support/instant-clock.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { RegionFake, brokenOff } from '../support/region-fake.ts';

let directory = '';
let count = 0;
const fresh = (): string => join(directory, `backup-${++count}`);

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), 'braid-backup-'));
});
afterAll(() => {
  rmSync(directory, { recursive: true, force: true });
});

const never = new AbortController().signal;
const retryBudget = (): RetryBudget => new RetryBudget(new InstantClock(), Infinity);
const openDirectory = (path: string, origin: BackupOrigin): Promise<Repository> =>
  Repository.open(new DirectoryStore(path), origin, new ManualClock());

const originOf = (ranges: readonly KeyRange[]): BackupOrigin => ({
  clusterId: '7',
  braidVersion: '0.0.0',
  featureLevel: 0,
  startedAtMs: 1_000,
  ranges,
});

async function backUp(cluster: RegionFake, output: BackupOutput): Promise<Manifest> {
  if (output.earlierFiles.length === 0) {
    await output.restart(output.origin);
  }
  const todo = output.earlierFiles.reduce<readonly KeyRange[]>(
    (left, { range }) => left.flatMap((one) => subtractRange(one, range)),
    output.origin.ranges,
  );
  const copier = new RangeCopier(todo, {
    cluster,
    clusterId: '7',
    output,
    concurrency: 3,
    throttle: new Throttle(new InstantClock(), Number.POSITIVE_INFINITY),
    retryBudget: retryBudget(),
    signal: never,
    onProgress: () => Promise.resolve(),
    onCopied: (_, files) => void output.checkpoint(files),
  });
  const files = inKeyOrder([...output.earlierFiles, ...(await copier.run())]);
  requireTiling('backup', output.origin.ranges, files);
  const manifest = { ...output.origin, finishedAtMs: 2_000, files, documents: undefined };
  await output.finish(manifest);
  return manifest;
}

async function restoreInto(
  cluster: RegionFake,
  backup: BackupReader,
  onConflict: ConflictPolicy = 'refuse',
  keys: KeyMapping = new KeyMapping(new Uint8Array(0)),
  deletesOthers = false,
): Promise<EntryRestorer> {
  const restorer = new EntryRestorer({
    backup,
    files: backup.manifest.files,
    cluster,
    keys,
    onConflict,
    deletesOthers,
    isDryRun: false,
    concurrency: 3,
    retryBudget: retryBudget(),
    signal: never,
    onProgress: () => Promise.resolve(),
  });
  await restorer.run();
  return restorer;
}

const withoutRevisions = (entries: readonly BackupEntry[]): object[] =>
  entries.map(({ key, value, expireAtMs }) => ({
    key: Buffer.from(key).toString('hex'),
    value: Buffer.from(value).toString('hex'),
    expireAtMs,
  }));

const whole = (entries: readonly BackupEntry[]): object[] =>
  withoutRevisions(entries).map((entry, i) => ({ ...entry, revision: entries[i]?.revision }));

const keyArb = fc.uint8Array({ minLength: 1, maxLength: 6 });
const entryArb = fc.record({
  // Clients of TiKV and older programs store the empty key, too.
  key: fc.uint8Array({ maxLength: 6 }),
  value: fc.uint8Array({ maxLength: 40 }),
  expireAtMs: fc.option(fc.integer({ min: 900_000, max: 2 ** 48 }), { nil: undefined }),
});
const entriesArb = fc.array(entryArb, { maxLength: 60 });
const bordersArb = fc.uniqueArray(keyArb, { maxLength: 5, selector: (key) => Buffer.from(key).toString('hex') });

/** A cluster whose regions change and whose connections break at the given steps. */
function faultyCluster(
  entries: readonly { key: Uint8Array; value: Uint8Array; expireAtMs: number | undefined }[],
  steps: readonly (readonly Uint8Array[] | 'break')[],
): RegionFake {
  let at = 0;
  const fake = new RegionFake({
    onStep: (one) => {
      const step = steps[at++];
      if (step === 'break') {
        throw brokenOff();
      }
      one.borders = step ?? one.borders;
    },
  });
  for (const { key, value, expireAtMs } of entries) {
    fake.put(key, value, expireAtMs);
  }
  return fake;
}

const stepsArb = fc.array(
  fc.oneof({ weight: 4, arbitrary: bordersArb }, { weight: 1, arbitrary: fc.constant('break' as const) }),
  {
    maxLength: 12,
  },
);

describe('any entries, backed up and restored, are the same', () => {
  test('through a directory, while regions split and merge and connections break', async () => {
    await fc.assert(
      fc.property(entriesArb, stepsArb, stepsArb, async (entries, steps, laterSteps) => {
        const from = faultyCluster(entries, steps);
        const path = fresh();
        const output = await openDirectory(path, originOf([FULL_RANGE]));
        await backUp(from, output);
        await output[Symbol.asyncDispose]();
        const to = faultyCluster([], laterSteps);
        const done = await restoreInto(to, await BackupReader.open(path));
        expect(withoutRevisions(to.content())).toEqual(withoutRevisions(from.content()));
        expect(done.counts.conflicts).toBe(0);
        // A second time there is nothing left to do.
        const { writes } = to;
        await restoreInto(to, await BackupReader.open(path));
        expect(to.writes).toBe(writes);
        rmSync(path, { recursive: true });
      }),
      { numRuns: 30 },
    );
  });

  test('exactly, within a prefix of a cluster that has other entries', async () => {
    const crowded = entriesArb.map((entries) =>
      entries.map((one) => ({ ...one, key: one.key.slice(0, 3).map((byte) => byte % 3) })),
    );
    await fc.assert(
      fc.property(
        crowded,
        crowded,
        stepsArb,
        fc.uint8Array({ maxLength: 1, max: 2 }),
        async (saved, present, steps, prefix) => {
          const from = faultyCluster(saved, [[Uint8Array.of(1, 1)]]);
          const path = fresh();
          const output = await openDirectory(path, originOf([FULL_RANGE]));
          await backUp(from, output);
          await output[Symbol.asyncDispose]();
          const to = faultyCluster(present, steps);
          // Some of the saved values have expired by now.
          from.nowMs = to.nowMs = 2 ** 47;
          const isSelected = ({ key }: BackupEntry): boolean => startsWith(key, prefix);
          const [inside, outside] = [from.content().filter(isSelected), to.content().filter((one) => !isSelected(one))];
          const others = to
            .content()
            .filter((one) => isSelected(one) && !inside.some(({ key }) => equalBytes(key, one.key)));
          const { counts } = await restoreInto(
            to,
            await BackupReader.open(path),
            'replace',
            new KeyMapping(prefix),
            true,
          );
          const valuesOf = (entries: readonly BackupEntry[]): object[] =>
            withoutRevisions(entries.map((one) => ({ ...one, expireAtMs: 0 })));
          expect(valuesOf(to.content())).toEqual(
            valuesOf([...inside, ...outside].sort((a, b) => compareBytes(a.key, b.key))),
          );
          expect(counts.deleted).toBe(others.length);
          rmSync(path, { recursive: true });
        },
      ),
      { numRuns: 40 },
    );
  });

  test('through a stream', async () => {
    await fc.assert(
      fc.property(entriesArb, stepsArb, async (entries, steps) => {
        const from = faultyCluster(entries, steps);
        const parts: Uint8Array[] = [];
        const output = new TarOutput(originOf([FULL_RANGE]), (bytes) => {
          parts.push(Uint8Array.from(bytes));
          return Promise.resolve();
        });
        await backUp(from, output);
        await output[Symbol.asyncDispose]();
        await using backup = await BackupReader.open({ tar: inPieces(parts, 700) });
        const to = new RegionFake();
        await restoreInto(to, backup);
        expect(withoutRevisions(to.content())).toEqual(withoutRevisions(from.content()));
      }),
      { numRuns: 20 },
    );
  });

  test('with one prefix, under another one', async () => {
    await fc.assert(
      fc.property(entriesArb, bordersArb, keyArb, keyArb, async (entries, borders, prefix, other) => {
        const from = faultyCluster(
          [...entries, ...entries.map((one) => ({ ...one, key: Uint8Array.of(...prefix, ...one.key) }))],
          [borders],
        );
        const path = fresh();
        const output = await openDirectory(path, originOf([{ start: prefix, end: prefixEnd(prefix) }]));
        await backUp(from, output);
        await output[Symbol.asyncDispose]();
        const to = new RegionFake();
        await restoreInto(to, await BackupReader.open(path), 'refuse', new KeyMapping(prefix, other));
        const moved = from
          .content()
          .filter(({ key }) => startsWith(key, prefix))
          .map((entry) => ({ ...entry, key: Uint8Array.of(...other, ...entry.key.subarray(prefix.length)) }));
        expect(withoutRevisions(to.content())).toEqual(withoutRevisions(moved));
        rmSync(path, { recursive: true });
      }),
      { numRuns: 20 },
    );
  });
});

async function* inPieces(parts: readonly Uint8Array[], size: number): AsyncGenerator<Uint8Array, void, undefined> {
  const all = Buffer.concat(parts);
  for (let at = 0; at < all.length; at += size) {
    yield all.subarray(at, at + size);
  }
}

test('every key of a filled cluster is treated by the policy', async () => {
  await fc.assert(
    fc.property(
      entriesArb,
      entriesArb,
      fc.constantFrom<ConflictPolicy>('keep', 'replace', 'newer'),
      async (entries, later, policy) => {
        const from = faultyCluster(entries, []);
        const path = fresh();
        const output = await openDirectory(path, originOf([FULL_RANGE]));
        await backUp(from, output);
        await output[Symbol.asyncDispose]();
        // Revisions of both grow from the same number on: some are newer here, some there.
        const to = faultyCluster(later, []);
        const before = new Map(to.content().map((entry) => [Buffer.from(entry.key).toString('hex'), entry]));
        await restoreInto(to, await BackupReader.open(path), policy);
        const after = new Map(to.content().map((entry) => [Buffer.from(entry.key).toString('hex'), entry]));
        for (const entry of from.content()) {
          const id = Buffer.from(entry.key).toString('hex');
          const there = before.get(id);
          const wins =
            there === undefined || policy === 'replace' || (policy === 'newer' && entry.revision > there.revision);
          expect(withoutRevisions([after.get(id) as BackupEntry])).toEqual(withoutRevisions([wins ? entry : there]));
          before.delete(id);
        }
        expect(after.size).toBe(before.size + from.content().length);
        rmSync(path, { recursive: true });
      },
    ),
    { numRuns: 30 },
  );
});

async function rangeFile(entries: readonly BackupEntry[]): Promise<Buffer> {
  const parts: Uint8Array[] = [];
  const writer = await RangeWriter.open(
    (bytes) => {
      parts.push(bytes);
      return Promise.resolve();
    },
    { clusterId: '7', regionId: 2, start: new Uint8Array(0), readAtMs: 5 },
  );
  await writer.add(entries);
  await writer.finish(new Uint8Array(0));
  return Buffer.concat(parts);
}

async function readBack(bytes: Uint8Array): Promise<BackupEntry[]> {
  const reader = await RangeReader.open(inPieces([bytes], 100), 'f');
  const all: BackupEntry[] = [];
  for await (const block of reader.blocks()) {
    all.push(...block);
  }
  return all;
}

describe('a damaged file', () => {
  const sorted = (entries: readonly BackupEntry[]): BackupEntry[] =>
    entries
      .toSorted((a, b) => compareBytes(a.key, b.key))
      .filter((entry, i, all) => i === 0 || !equalBytes(entry.key, (all[i - 1] as BackupEntry).key));
  const fullEntryArb = fc.record({
    key: keyArb,
    value: fc.uint8Array({ maxLength: 300 }),
    expireAtMs: fc.maxSafeNat(),
    revision: fc.bigInt(0n, 2n ** 64n - 1n),
  });

  test('is refused with its name and the place, whatever was done to it', async () => {
    await fc.assert(
      fc.property(
        fc.array(fullEntryArb, { maxLength: 20 }),
        fc.array(
          fc.record({
            type: fc.constantFrom('flip', 'cut', 'insert', 'remove', 'append'),
            at: fc.double({ min: 0, max: 1, maxExcluded: true, noNaN: true }),
            bytes: fc.uint8Array({ minLength: 1, maxLength: 20 }),
          }),
          { minLength: 1, maxLength: 3 },
        ),
        async (some, changes) => {
          const entries = sorted(some);
          const sound = await rangeFile(entries);
          expect(whole(await readBack(sound))).toEqual(whole(entries));
          let damaged = Buffer.from(sound);
          for (const { type, at, bytes } of changes) {
            const place = Math.floor(at * damaged.length);
            const [before, behind] = [damaged.subarray(0, place), damaged.subarray(place)];
            damaged =
              type === 'flip'
                ? Buffer.concat([before, Buffer.from([(behind[0] ?? 0) ^ (bytes[0] as number)]), behind.subarray(1)])
                : type === 'cut'
                  ? Buffer.from(before)
                  : type === 'insert'
                    ? Buffer.concat([before, bytes, behind])
                    : type === 'remove'
                      ? Buffer.concat([before, behind.subarray(bytes.length)])
                      : Buffer.concat([damaged, bytes]);
          }
          if (!damaged.equals(sound)) {
            const error: unknown = await readBack(damaged).catch((reason: unknown) => reason);
            expect(error).toBeInstanceOf(BackupError);
            expect((error as Error).message).toMatch(
              /^f (is corrupt: byte \d+: |is not a file of a backup|has format version \d+)/,
            );
          }
        },
      ),
      { numRuns: 200 },
    );
  });

  test('of random bytes behind a right beginning is refused as well', async () => {
    const start = (await rangeFile([])).subarray(0, 10);
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), async (noise) => {
        await expect(readBack(Buffer.concat([start, noise]))).rejects.toThrow(BackupError);
      }),
      { numRuns: 300 },
    );
  });
});

test('a manifest with any change to its values is refused', async () => {
  const path = fresh();
  const output = await openDirectory(path, originOf([FULL_RANGE]));
  await backUp(faultyCluster([{ key: utf8('k'), value: utf8('v'), expireAtMs: undefined }], []), output);
  await output[Symbol.asyncDispose]();
  const file = join(path, 'manifest.json');
  const text = readFileSync(file, 'utf8');
  // Another form of the same values is no change.
  writeFileSync(file, JSON.stringify(JSON.parse(text)));
  expect((await BackupReader.open(path)).manifest.files).toHaveLength(1);
  await fc.assert(
    fc.property(fc.nat(text.length - 1), fc.integer({ min: 32, max: 126 }), async (at, code) => {
      const changed = text.slice(0, at) + String.fromCharCode(code) + text.slice(at + 1);
      writeFileSync(file, changed);
      const isSame = ((): boolean => {
        try {
          return JSON.stringify(JSON.parse(changed)) === JSON.stringify(JSON.parse(text));
        } catch {
          return false;
        }
      })();
      if (!isSame) {
        await expect(BackupReader.open(path)).rejects.toThrow(BackupError);
      }
    }),
    { numRuns: 500 },
  );
});

test('a backup that fails at any point is resumed there, and counts every key once', async () => {
  await fc.assert(
    fc.property(entriesArb, bordersArb, fc.array(fc.nat(12), { maxLength: 4 }), async (entries, borders, deaths) => {
      const path = fresh();
      const from = faultyCluster(entries, []);
      from.borders = borders;
      for (const death of deaths) {
        let steps = 0;
        const dying = new RegionFake({
          onStep: () => {
            if (steps++ >= death) {
              throw new AppError('Internal', 'killed');
            }
          },
        });
        dying.borders = borders;
        entries.forEach(({ key, value, expireAtMs }) => dying.put(key, value, expireAtMs));
        const output = await openDirectory(path, originOf([FULL_RANGE]));
        const isDone = await backUp(dying, output).then(
          () => true,
          () => false,
        );
        await output[Symbol.asyncDispose]();
        if (isDone) {
          break;
        }
        await expect(BackupReader.open(path)).rejects.toThrow(/not finished/);
      }
      if (!existsSync(join(path, 'manifest.json'))) {
        const output = await openDirectory(path, originOf([FULL_RANGE]));
        await backUp(from, output);
        await output[Symbol.asyncDispose]();
      }
      const backup = await BackupReader.open(path);
      let read = 0;
      for (const file of backup.manifest.files) {
        for await (const block of backup.blocks(file)) {
          read += block.length;
        }
      }
      expect(read).toBe(from.content().length);
      rmSync(path, { recursive: true });
    }),
    { numRuns: 20 },
  );
});
