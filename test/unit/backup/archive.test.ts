/** The formats of an archive, the rule that cuts its log, the folding of changes, and the protection against a second writer. */
import { readFileSync } from 'node:fs';
import { brotliCompressSync } from 'node:zlib';
import { generateHybridIdentity, generateX25519Identity } from 'age-encryption';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { Cut } from '../../../src/backup/archive/cut.ts';
import { presenceProbes } from '../../../src/backup/archive/damage.ts';
import { Deletions } from '../../../src/backup/archive/deletions.ts';
import { Fold } from '../../../src/backup/archive/fold.ts';
import {
  decodeManifest,
  encodeManifest,
  firstManifest,
  type RestorePoint,
} from '../../../src/backup/archive/manifest.ts';
import { removeOldManifests } from '../../../src/backup/archive/garbage.ts';
import { verifyArchive } from '../../../src/backup/archive/inspect.ts';
import { isManifestKept, listManifests, manifestName } from '../../../src/backup/archive/manifest-names.ts';
import { findPoint } from '../../../src/backup/archive/points.ts';
import { assemble } from '../../../src/backup/archive/restore.ts';
import { ArchiveReader } from '../../../src/backup/archive/reader.ts';
import { type ArchivedChange, batchesIn, encodeBatch } from '../../../src/backup/archive/segment.ts';
import { ArchiveTakenOverError, ArchiveWriter } from '../../../src/backup/archive/writer.ts';
import { sha256Of } from '../../../src/backup/format/sha256.ts';
import { fromUtf8, toHex, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { exactTime } from '../../../src/cli/archive/time.ts';
import { encryptedStore } from '../../../src/objectstore/encrypted.ts';
import { keyFileOf } from '../../support/key-file.ts';
import { MemoryObjectStore } from '../../support/memory-object-store.ts';

const MANIFEST = firstManifest({
  clusterId: '7',
  featureLevel: 9,
  range: ['', ''],
  stream: 'braid-archive-0123456789ab',
});

const put = (key: string, revision: number, commitTs = 0): ArchivedChange => ({
  type: 'put',
  key: utf8(key),
  value: utf8(`${key}${revision}`),
  expireAtMs: 0,
  revision: BigInt(revision),
  number: 0,
  commitTs: BigInt(commitTs),
});

const deleteRange = (start: string, end: string, revision: number, commitTs = 0): ArchivedChange => ({
  ...put(start, revision, commitTs),
  type: 'delete-range',
  value: utf8(end),
});

const plain = (change: ArchivedChange) => ({ ...change, key: toHex(change.key), value: toHex(change.value) });
const anyKey = fc.stringMatching(/^[a-d]{1,3}$/);

describe('formats', () => {
  const anyChange = fc.record({
    type: fc.constantFrom('put', 'delete', 'expire', 'delete-range'),
    key: fc.uint8Array(),
    value: fc.uint8Array(),
    expireAtMs: fc.maxSafeNat(),
    revision: fc.bigInt(0n, 2n ** 64n - 1n),
    number: fc.nat(),
    commitTs: fc.bigInt(0n, 2n ** 64n - 1n),
  });

  test('concatenated segments return their batches', async () => {
    await fc.assert(
      fc.property(fc.array(fc.array(anyChange), { maxLength: 4 }), (lists) => {
        const segment = Buffer.concat(lists.map((changes, sequence) => encodeBatch({ sequence, changes, points: [] })));
        expect([...batchesIn(segment)].map(({ changes }) => changes.map(plain))).toEqual(
          lists.map((changes) => changes.map(plain)),
        );
      }),
    );
  });

  test('a malformed batch fails, or yields only changes within its bytes', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200, max: 3 }), (bytes) => {
        const packed = brotliCompressSync(Buffer.concat([Uint8Array.of(0, 0, 0, 2), utf8('{}'), bytes]));
        const segment = Buffer.concat([Uint8Array.of(0, 0, 0, packed.length), packed]);
        const sizeOrError = (): unknown => {
          try {
            return [...batchesIn(segment)][0]!.changes.reduce(
              (sum, { key, value }) => sum + 37 + key.length + value.length,
              0,
            );
          } catch (error) {
            return (error as Error).name;
          }
        };
        expect([bytes.length, 'RangeError']).toContain(sizeOrError());
      }),
    );
  });

  test('any changed byte makes a manifest corrupt', async () => {
    const bytes = encodeManifest(MANIFEST);
    expect(decodeManifest(bytes, 'm')).toEqual(MANIFEST);
    await fc.assert(
      fc.property(fc.nat(bytes.length - 1), fc.integer({ min: 1, max: 255 }), (at, bits) => {
        expect(
          decodeManifest(
            bytes.map((byte, i) => (i === at ? byte ^ bits : byte)),
            'm',
          ),
        ).toBeUndefined();
      }),
    );
  });

  test('an archive that was stored in format version 1 returns its first and its last point', async () => {
    const stored = JSON.parse(readFileSync(new URL('stored/archive-1.json', import.meta.url), 'utf8')) as Record<
      string,
      string
    >;
    const store = new MemoryObjectStore(
      Object.entries(stored).map(([name, text]) => [name, Buffer.from(text, 'base64')]),
    );
    const { problems, restorable } = await verifyArchive(store);
    expect(problems).toEqual([]);
    const contentAt = async (time: number | 'latest'): Promise<string> => {
      const archive = await ArchiveReader.open(store);
      const workspace = { store: new MemoryObjectStore(), memoryBytes: Infinity };
      const source = await assemble(archive, await findPoint(archive, time), FULL_RANGE, workspace, {});
      const entries: string[] = [];
      for await (const block of source.blocks(source.manifest.files[0]!)) {
        entries.push(
          ...block.map(
            ({ key, value, expireAtMs }) => `${fromUtf8(key)}=${fromUtf8(value)}${expireAtMs > 0 ? '*' : ''}`,
          ),
        );
      }
      return entries.join(' ');
    };
    expect(await contentAt(restorable[0]!.fromMs)).toBe('shop/base=1 shop/deleted=1 shop/expiring=1* shop/range/1=1');
    expect(await contentAt('latest')).toBe('shop/base=1 shop/expiring=1* shop/put=2 shop/txn/1=3 shop/txn/2=3');
  });

  test('a newer format is refused with its version', () => {
    const text = '{"format":"braid-archive","version":2}\n';
    expect(() => decodeManifest(utf8(`${sha256Of(text)}\n${text}`), 'm')).toThrow('m has format version 2');
  });
});

describe('the cut', () => {
  /** Its timestamp is 100. The keys before "m" have the revision 10, and the others 20. */
  const point = {
    ts: '100',
    revisions: [
      ['', '6d', '10'],
      ['6d', '', '20'],
    ],
  } as unknown as RestorePoint;

  test.each<[string, ArchivedChange[], boolean[]]>([
    [
      'plain changes by the revision of their range',
      [put('a', 10), put('a', 11), put('z', 20), put('z', 21)],
      [true, false, true, false],
    ],
    ['commits only by their timestamp', [put('a', 50, 100), put('z', 5, 101)], [true, false]],
    [
      'no plain change after an omitted commit of its key',
      [put('a', 5, 101), put('a', 6), put('b', 7)],
      [false, false, true],
    ],
    [
      'no plain change within an omitted range deletion',
      [deleteRange('a', 'c', 5, 101), put('b', 6), put('c', 7)],
      [false, false, true],
    ],
    [
      'no plain range deletion over an omitted commit',
      [put('b', 5, 101), deleteRange('a', 'c', 6), put('a', 7)],
      [false, false, false],
    ],
  ])('keeps %s', (_, changes, kept) => {
    const cut = new Cut(point);
    expect(changes.map((change) => cut.keeps(change))).toEqual(kept);
  });
});

test('folding returns the last change of each key in key order, whatever the order, the repeats and the memory', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(anyKey, fc.nat(50)), { maxLength: 120, size: 'max' }),
      fc.constantFrom(1, 3_000, Infinity),
      async (log, bytes) => {
        const temporary = new MemoryObjectStore();
        const fold = new Fold(temporary, bytes);
        for (const [key, revision] of log) {
          await fold.add([put(key, revision)]);
        }
        const values: string[] = [];
        for (const cursor = await fold.finish(); cursor.current !== undefined; await cursor.advance()) {
          values.push(fromUtf8(cursor.current.value));
        }
        const newest = new Map(log.toSorted((a, b) => a[1] - b[1]));
        expect(values).toEqual([...newest.keys()].sort().map((key) => `${key}${newest.get(key)}`));
        expect(temporary.objects.size).toBe(0);
      },
    ),
    { numRuns: 30 },
  );
});

test('the last deletion of a key is the latest range that covers it', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(anyKey, fc.oneof(anyKey, fc.constant('')), fc.nat(20))),
      fc.array(anyKey),
      (ranges, keys) => {
        const deletions = new Deletions();
        ranges.forEach(([start, end, revision]) => deletions.add(deleteRange(start, end, revision)));
        for (const key of keys.toSorted()) {
          const covering = ranges.filter(([start, end]) => start <= key && (end === '' || key < end));
          expect(Number(deletions.lastOf(utf8(key))?.revision ?? -1)).toBe(
            Math.max(-1, ...covering.map((range) => range[2])),
          );
        }
      },
    ),
  );
});

test('the newest manifest is found although a listing ends after 1,000 numbers', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 40_000 }), async (number) => {
      const newest = { ...MANIFEST, number };
      const store = Object.assign(new MemoryObjectStore(), {
        mayListPartly: true,
        async *list(prefix: string, after = prefix) {
          const first = Number(after.slice(prefix.length)) + 1;
          for (let one = first; one < first + 1_000 && one <= number; one++) {
            if (isManifestKept(one, newest)) {
              yield { name: manifestName(one), sizeBytes: 1 };
            }
          }
        },
      });
      expect((await listManifests(store)).at(-1)).toBe(number);
    }),
  );
});

describe('writers', () => {
  let nonce = 0;
  const takeOver = (store: MemoryObjectStore): Promise<ArchiveWriter> =>
    ArchiveWriter.takeOver(store, ++nonce, (newest) => newest ?? MANIFEST);

  test.each([0, 20])('a paused writer fails after its successor has written %i more manifests', async (count) => {
    const store = new MemoryObjectStore();
    const [paused, successor] = [await takeOver(store), await takeOver(store)];
    for (let i = 0; i < count; i++) {
      await successor.commit();
      await removeOldManifests(successor);
    }
    paused.update({ sequence: 99 });
    await expect(paused.commit()).rejects.toThrow(ArchiveTakenOverError);
    await successor.commit();
    expect((await ArchiveReader.open(store)).manifest).toEqual(successor.committed);
  });

  test.each([
    [25_000, 200, 10_000],
    [6 * 3_600_000, 20_000, 300_000],
  ])(
    'a copy of %i ms, with a manifest every %i ms and restarts, loses at most %i ms',
    async (copyMs, stepMs, lostMs) => {
      const store = new MemoryObjectStore();
      let writer = await takeOver(store);
      const times = new Map<number, number>();
      for (let step = 1; step <= (2 * copyMs) / stepMs; step++) {
        const untilMs = 1e12 + step * stepMs;
        writer = step % 100 === 0 ? await takeOver(store) : writer;
        writer.update({ newest: { fromMs: untilMs, untilMs, ts: '1' } });
        await writer.commit();
        times.set(writer.committed.number, untilMs);
        await removeOldManifests(writer);
        if (step * stepMs > copyMs) {
          const ages = (await listManifests(store)).map((number) => untilMs - copyMs - (times.get(number) ?? 0));
          expect(Math.min(...ages.filter((ms) => ms >= 0))).toBeLessThanOrEqual(lostMs);
          expect(ages.length).toBeLessThan(120);
        }
      }
    },
  );

  test('of two writers that start together, at most one continues', async () => {
    const store = new MemoryObjectStore();
    const writers = await Promise.all([takeOver(store), takeOver(store)]);
    expect(writers[0].id).not.toBe(writers[1].id);
    const outcomes = await Promise.allSettled(writers.map((writer) => writer.commit()));
    expect(outcomes.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
  });

  test('a writer continues after a commit whose outcome it has not learned', async () => {
    const store = new MemoryObjectStore();
    const writer = await takeOver(store);
    store.after = () => Promise.reject(new Error('lost'));
    await expect(writer.commit()).rejects.toThrow('lost');
    store.after = () => {};
    writer.update({ sequence: 7 });
    await writer.commit();
    expect((await ArchiveReader.open(store)).manifest).toMatchObject({ number: 3, sequence: 7 });
  });

  test('a writer recognizes its own manifest after a lost reply', async () => {
    const store = new MemoryObjectStore();
    const writer = await takeOver(store);
    writer.attempt = (call) => call().catch(call);
    store.after = () => Promise.reject(new Error('lost'));
    await writer.commit();
    expect(writer.committed.number).toBe(2);
  });

  test('a writer recognizes its own manifest if the store has repeated the request itself', async () => {
    const store = new MemoryObjectStore();
    const writer = await takeOver(store);
    const create = store.create.bind(store);
    store.create = (name, content) => create(name, content).then(() => create(name, content));
    await writer.commit();
    expect(writer.committed.number).toBe(2);
  });
});

describe('times', () => {
  test.each([
    '2030-01-31T12:00:00Z',
    '2030-01-31t12:00z',
    '2030-01-31T13:00:00.000+01:00',
    '2030-01-31 13:00:00 +0100',
    '2030-01-31 07:00:00-05',
    '2030-01-31 12:00:00 UTC',
  ])('%s is noon in UTC', (text) => {
    expect(exactTime(text)).toBe(Date.UTC(2030, 0, 31, 12));
  });

  test.each(['10m', '10m ago'])('%s is ten minutes before now', (text) => {
    const beforeMs = Date.now();
    const nowMs = exactTime(text) + 600_000;
    expect([nowMs >= beforeMs, nowMs <= Date.now()]).toEqual([true, true]);
  });

  test.each([
    '2030-01-31',
    '2030-01-31T12:00:00',
    '12:00',
    '03/04/2030 12:00Z',
    '2030-02-30T12:00Z',
    '2030-01-31 12:00 CST',
    '600',
    '',
  ])('"%s" is refused', (text) => {
    expect(() => exactTime(text)).toThrow('Write a time such as');
  });
});

test.each(
  [0, 1, 65_535, 65_536, 65_537, 131_072].flatMap(
    (bytes) =>
      [
        [bytes, generateX25519Identity],
        [bytes, generateHybridIdentity],
      ] as const,
  ),
)(
  'the status notices that an encrypted object of %i bytes was truncated, with a key of %o',
  async (bytes, generate) => {
    const [disk, name] = [new MemoryObjectStore(), 'data/1-1.segment'];
    const store = await encryptedStore(disk, await keyFileOf([await generate()]));
    const probe = async (): Promise<unknown> => (await presenceProbes(store)).object({ name, bytes, sha256: '' });
    await store.create(name, new Uint8Array(bytes));
    await probe();
    for (const end of [-1, 0]) {
      disk.objects.set(name, disk.objects.get(name)!.subarray(0, end));
      await expect(probe()).rejects.toThrow('corrupt');
    }
  },
);
