/** Backup and restore with the real format over regions in memory, and a reader that meets damaged files. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { AppError } from '../../src/base/app-error.ts';
import { compareBytes, equalBytes, prefixEnd, startsWith, utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE, type KeyRange, subtractRange } from '../../src/base/key-range.ts';
import { DirectoryOutput } from '../../src/cli/backup/directory-output.ts';
import type { BackupEntry } from '../../src/cli/backup/format/entry-block.ts';
import { type BackupOrigin, type Manifest, inKeyOrder, requireTiling } from '../../src/cli/backup/format/manifest.ts';
import { RangeReader } from '../../src/cli/backup/format/range-reader.ts';
import { RangeWriter } from '../../src/cli/backup/format/range-writer.ts';
import { BackupInput, checkRange } from '../../src/cli/backup/input.ts';
import { KeyMapping } from '../../src/cli/backup/key-mapping.ts';
import type { BackupOutput } from '../../src/cli/backup/output.ts';
import { Throttle } from '../../src/cli/backup/throttle.ts';
import { Patience } from '../../src/cli/backup/patience.ts';
import { type ConflictPolicy, PuttingBack } from '../../src/cli/backup/put-back.ts';
import { StreamOutput } from '../../src/cli/backup/stream-output.ts';
import { Taking } from '../../src/cli/backup/take.ts';
import { InputFileError } from '../../src/cli/failure.ts';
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
const patience = (): Patience => new Patience(10_000, never, { nowMs: () => 0, wait: () => Promise.resolve() });

const originOf = (ranges: readonly KeyRange[]): BackupOrigin => ({
  clusterId: '7',
  braidVersion: '0.0.0',
  featureLevel: 0,
  startedAtMs: 1_000,
  ranges,
});

async function take(cluster: RegionFake, output: BackupOutput): Promise<Manifest> {
  const todo = output.files.reduce<readonly KeyRange[]>(
    (left, { range }) => left.flatMap((one) => subtractRange(one, range)),
    output.origin.ranges,
  );
  const taking = new Taking(todo, {
    cluster,
    clusterId: '7',
    output,
    concurrency: 3,
    throttle: new Throttle(Number.POSITIVE_INFINITY),
    patience: patience(),
    signal: never,
    onProgress: () => Promise.resolve(),
  });
  const files = inKeyOrder([...output.files, ...(await taking.run())]);
  requireTiling('backup', output.origin.ranges, files);
  const manifest = { ...output.origin, finishedAtMs: 2_000, files, documents: undefined };
  await output.finish(manifest);
  return manifest;
}

async function putBack(
  cluster: RegionFake,
  input: BackupInput,
  onConflict: ConflictPolicy = 'refuse',
  keys: KeyMapping = new KeyMapping(new Uint8Array(0)),
): Promise<PuttingBack> {
  const putting = new PuttingBack({
    input,
    files: input.manifest.files,
    cluster,
    keys,
    onConflict,
    isGuarded: true,
    isDryRun: false,
    concurrency: 3,
    patience: patience(),
    signal: never,
    onProgress: () => Promise.resolve(),
  });
  await putting.run();
  return putting;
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
function troubled(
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
      fc.asyncProperty(entriesArb, stepsArb, stepsArb, async (entries, steps, laterSteps) => {
        const from = troubled(entries, steps);
        const path = fresh();
        const output = await DirectoryOutput.open(path, originOf([FULL_RANGE]));
        await take(from, output);
        await output.close();
        const to = troubled([], laterSteps);
        const done = await putBack(to, await BackupInput.open(path));
        expect(withoutRevisions(to.content())).toEqual(withoutRevisions(from.content()));
        expect(done.counts.conflicts).toBe(0);
        // A second time there is nothing left to do.
        const { writes } = to;
        await putBack(to, await BackupInput.open(path));
        expect(to.writes).toBe(writes);
        rmSync(path, { recursive: true });
      }),
      { numRuns: 30 },
    );
  });

  test('through a stream', async () => {
    await fc.assert(
      fc.asyncProperty(entriesArb, stepsArb, async (entries, steps) => {
        const from = troubled(entries, steps);
        const parts: Uint8Array[] = [];
        const output = new StreamOutput(originOf([FULL_RANGE]), (bytes) => {
          parts.push(Uint8Array.from(bytes));
          return Promise.resolve();
        });
        await take(from, output);
        await output.close();
        await using input = await BackupInput.spool(inPieces(parts, 700));
        const to = new RegionFake();
        await putBack(to, input);
        expect(withoutRevisions(to.content())).toEqual(withoutRevisions(from.content()));
      }),
      { numRuns: 20 },
    );
  });

  test('with one prefix, under another one', async () => {
    await fc.assert(
      fc.asyncProperty(entriesArb, bordersArb, keyArb, keyArb, async (entries, borders, prefix, other) => {
        const from = troubled(
          [...entries, ...entries.map((one) => ({ ...one, key: Uint8Array.of(...prefix, ...one.key) }))],
          [borders],
        );
        const path = fresh();
        const output = await DirectoryOutput.open(path, originOf([{ start: prefix, end: prefixEnd(prefix) }]));
        await take(from, output);
        await output.close();
        const to = new RegionFake();
        await putBack(to, await BackupInput.open(path), 'refuse', new KeyMapping(prefix, other));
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
    fc.asyncProperty(
      entriesArb,
      entriesArb,
      fc.constantFrom<ConflictPolicy>('keep', 'replace', 'newer'),
      async (entries, later, policy) => {
        const from = troubled(entries, []);
        const path = fresh();
        const output = await DirectoryOutput.open(path, originOf([FULL_RANGE]));
        await take(from, output);
        await output.close();
        // Revisions of both grow from the same number on: some are newer here, some there.
        const to = troubled(later, []);
        const before = new Map(to.content().map((entry) => [Buffer.from(entry.key).toString('hex'), entry]));
        await putBack(to, await BackupInput.open(path), policy);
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
      fc.asyncProperty(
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
            expect(error).toBeInstanceOf(InputFileError);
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
      fc.asyncProperty(fc.uint8Array({ maxLength: 200 }), async (noise) => {
        await expect(readBack(Buffer.concat([start, noise]))).rejects.toThrow(InputFileError);
      }),
      { numRuns: 300 },
    );
  });
});

test('a manifest with any change to its values is refused', async () => {
  const path = fresh();
  const output = await DirectoryOutput.open(path, originOf([FULL_RANGE]));
  await take(troubled([{ key: utf8('k'), value: utf8('v'), expireAtMs: undefined }], []), output);
  await output.close();
  const file = join(path, 'manifest.json');
  const text = readFileSync(file, 'utf8');
  // Another form of the same values is no change.
  writeFileSync(file, JSON.stringify(JSON.parse(text)));
  expect((await BackupInput.open(path)).manifest.files).toHaveLength(1);
  await fc.assert(
    fc.asyncProperty(fc.nat(text.length - 1), fc.integer({ min: 32, max: 126 }), async (at, code) => {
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
        await expect(BackupInput.open(path)).rejects.toThrow(InputFileError);
      }
    }),
    { numRuns: 500 },
  );
});

test('a backup that breaks off at any place goes on there, and counts every key once', async () => {
  await fc.assert(
    fc.asyncProperty(
      entriesArb,
      bordersArb,
      fc.array(fc.nat(12), { maxLength: 4 }),
      async (entries, borders, deaths) => {
        const path = fresh();
        const from = troubled(entries, []);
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
          const output = await DirectoryOutput.open(path, originOf([FULL_RANGE]));
          const isDone = await take(dying, output).then(
            () => true,
            () => false,
          );
          await output.close();
          if (isDone) {
            break;
          }
          await expect(BackupInput.open(path)).rejects.toThrow(/not finished/);
        }
        if (!existsSync(join(path, 'manifest.json'))) {
          const output = await DirectoryOutput.open(path, originOf([FULL_RANGE]));
          await take(from, output);
          await output.close();
        }
        const input = await BackupInput.open(path);
        let read = 0;
        for (const file of input.manifest.files) {
          await using reader = await input.openRange(file);
          await checkRange(reader, file, (some) => {
            read += some;
            return Promise.resolve();
          });
        }
        expect(read).toBe(from.content().length);
        rmSync(path, { recursive: true });
      },
    ),
    { numRuns: 20 },
  );
});
