/** The format of a backup: every check of its readers alone, on files whose checksums are right. */
import { createHash } from 'node:crypto';
import { brotliCompressSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { EMPTY_BYTES, fromUtf8, toHex, utf8 } from '../../../src/base/bytes.ts';
import { MIB } from '../../../src/base/units.ts';
import { type BackupEntry, decodeBlock, encodeBlock, storedBytes } from '../../../src/backup/format/entry-block.ts';
import {
  CONTENT_BYTES_MAX,
  type FrameType,
  packFrame,
  preamble,
  preambleChecksum,
  readFrameHead,
  seal,
  unpackContent,
  versionIn,
} from '../../../src/backup/format/frame.ts';
import {
  type Manifest,
  manifestText,
  parseManifest,
  type RangeFile,
  requireTiling,
} from '../../../src/backup/format/manifest.ts';
import { isRangeFileName, numberOf, rangeFileName } from '../../../src/backup/format/names.ts';
import { RangeReader } from '../../../src/backup/format/range-reader.ts';
import { parseEnd, parseFields, parseHead } from '../../../src/backup/format/range-text.ts';
import { RangeWriter } from '../../../src/backup/format/range-writer.ts';
import { requireListedRange } from '../../../src/backup/reader.ts';
import { BackupError } from '../../../src/backup/errors.ts';
import { createRng } from '../../../src/env/rng.ts';

type Json = Record<string, unknown>;

const entry = (key: string, value: Uint8Array = utf8('v'), revision = 1n): BackupEntry => ({
  key: utf8(key),
  value,
  expireAtMs: 0,
  revision,
});
const blockOf = (...entries: BackupEntry[]): Uint8Array =>
  encodeBlock(
    entries,
    entries.reduce((sum, one) => sum + storedBytes(one), 0),
  );
const rangeOf = (start: string, end: string) => ({ start: utf8(start), end: utf8(end) });
const sha256 = (content: string | Uint8Array): string => createHash('sha256').update(content).digest('hex');

const HEAD = { clusterId: '7', regionId: 2, start: 'b', readAtMs: 5 };
const END = { end: 'y', entries: 2, bytes: 4, revision: '9' };
const json = (fields: Json): Uint8Array => utf8(JSON.stringify(fields));

async function fileOf(...frames: readonly (readonly [FrameType, Uint8Array])[]): Promise<Buffer> {
  const parts = [preamble()];
  let checksum = preambleChecksum(preamble());
  for (const [type, content] of frames) {
    const frame = await packFrame(type, content);
    checksum = seal(frame, checksum);
    parts.push(frame.head, frame.content);
  }
  return Buffer.concat(parts);
}

const withKeys = (blocks: readonly string[], end: Json = {}): Promise<Buffer> =>
  fileOf(
    ['head', json(HEAD)],
    ...blocks.map((keys) => ['entries', blockOf(...keys.split(' ').map((key) => entry(key)))] as const),
    ['end', json({ ...END, ...end })],
  );

async function read(bytes: Uint8Array, pieceBytes = 1000, onClose = (): void => {}) {
  async function* pieces() {
    try {
      for (let at = 0; at < bytes.length; at += pieceBytes) {
        yield bytes.subarray(at, at + pieceBytes);
      }
    } finally {
      onClose();
    }
  }
  await using reader = await RangeReader.open(pieces(), 'f');
  const blocks: (readonly BackupEntry[])[] = [];
  for await (const block of reader.blocks()) {
    blocks.push(block);
  }
  return { reader, blocks };
}

/** The fields with each one missing, and with each one replaced by values of the wrong kind. */
function* spoiled(fields: Json): Generator<[string, Json]> {
  for (const [name, value] of Object.entries(fields)) {
    for (const wrong of [undefined, true, ...(typeof value === 'number' ? [-1, 0.5, '1', 2 ** 53] : [5])]) {
      yield [`${name}: ${wrong}`, { ...fields, [name]: wrong }];
    }
  }
}

describe('the stored bytes', () => {
  test('of an entry do not change', () => {
    const one = { key: utf8('k'), value: utf8('vv'), expireAtMs: 3 * 2 ** 32 + 2 ** 31 + 1, revision: 2n ** 63n + 5n };
    expect(toHex(blockOf(one))).toBe('00000001' + '00000002' + '0000000380000001' + '8000000000000005' + '6b7676');
    expect(decodeBlock(blockOf(one))).toEqual([one]);
  });

  test('of a frame do not change', async () => {
    expect(toHex(await fileOf(['head', utf8('a')], ['entries', utf8('b')], ['end', utf8('c')]))).toMatchInlineSnapshot(
      `"627261696462616b0001010000000000000100000001296da33d6102000000000000010000000179e609c562030000000000000100000001ecff02c263"`,
    );
  });
});

describe('a block', () => {
  test('may end with an entry that has neither key nor value', () => {
    expect(decodeBlock(blockOf(entry('a'), entry('', EMPTY_BYTES)))).toHaveLength(2);
  });

  test('is refused if it ends inside an entry', () => {
    const block = blockOf(entry('a'), entry('b'));
    const sound = [...block.keys()].filter((length) => decodeBlock(block.slice(0, length)) !== undefined);
    expect(sound).toEqual([0, block.length / 2]);
  });

  test('is refused with an expiry that no number holds', () => {
    const withExpiry = (expireAtMs: number) => decodeBlock(blockOf({ ...entry('a'), expireAtMs }));
    expect(withExpiry(2 ** 53 - 1)).toHaveLength(1);
    expect(withExpiry(2 ** 53)).toBeUndefined();
  });
});

describe('a frame', () => {
  const headOf = (type: number, packing: number, stored: number, content: number, reserved = 0) => {
    const head = Buffer.alloc(16);
    head.set([type, packing, 0, reserved]);
    head.writeUInt32BE(stored, 4);
    head.writeUInt32BE(content, 8);
    return readFrameHead(head);
  };

  test('has a known type and packing, and lengths that fit them', () => {
    expect([0, 1, 2, 3, 4].map((type) => headOf(type, 0, 5, 5)?.type).join()).toBe(',head,entries,end,');
    expect([4, 5, 6].map((stored) => headOf(1, 0, stored, 5)?.isPacked)).toEqual([undefined, false, undefined]);
    expect([4, 5, 6].map((stored) => headOf(1, 1, stored, 5)?.isPacked)).toEqual([true, undefined, undefined]);
    expect([headOf(1, 2, 4, 5), headOf(1, 0, 5, 5, 1)]).toEqual([undefined, undefined]);
    expect(headOf(2, 1, 4, CONTENT_BYTES_MAX)).toBeDefined();
    expect(headOf(2, 1, 4, CONTENT_BYTES_MAX + 1)).toBeUndefined();
  });

  test('is packed only if that makes it shorter, and is readable at every length', async () => {
    const packed: boolean[] = [];
    for (let length = 0; length < 120; length++) {
      const { head, content } = await packFrame('entries', new Uint8Array(length));
      const found = readFrameHead(head);
      expect(found && (await unpackContent(found, content))?.length).toBe(length);
      packed.push(found?.isPacked === true);
    }
    expect([packed[0], packed.at(-1)]).toEqual([false, true]);
  });

  test('must unpack to the length that it states', async () => {
    const stored = brotliCompressSync(new Uint8Array(100));
    const unpacked = (length: number) => unpackContent(headOf(2, 1, stored.length, length)!, stored);
    expect((await Promise.all([99, 100, 101].map(unpacked))).map((bytes) => bytes?.length)).toEqual([
      undefined,
      100,
      undefined,
    ]);
  });
});

describe('a range file', () => {
  test('begins with all eight letters and a version', () => {
    expect([versionIn(preamble()), versionIn(preamble().slice(0, 9))]).toEqual([1, undefined]);
    expect([0, 7].map((at) => versionIn(preamble().with(at, 0x41)))).toEqual([undefined, undefined]);
  });

  test.each([0, 2, 257])('of version %i is refused with that version', async (version) => {
    const bytes = await withKeys(['b c']);
    bytes.writeUInt16BE(version, 8);
    await expect(read(bytes)).rejects.toThrow(`has format version ${version}`);
  });

  test.each([1, 7, 1000])('is read from pieces of %i bytes', async (pieceBytes) => {
    const bytes = await withKeys(['b', 'x']);
    const { reader, blocks } = await read(bytes, pieceBytes);
    expect(blocks.map((block) => block.map(({ key }) => fromUtf8(key)))).toEqual([['b'], ['x']]);
    expect(reader.head).toEqual({ ...HEAD, start: utf8('b') });
    expect(reader.end).toEqual({
      ...END,
      end: utf8('y'),
      revision: 9n,
      fileBytes: bytes.length,
      sha256: sha256(bytes),
    });
  });

  test.each([
    ['a key before its start', ['a c'], {}, /out of order/],
    ['a key twice', ['c c'], {}, /out of order/],
    ['a key twice in two blocks', ['c', 'c'], {}, /out of order/],
    ['descending keys', ['d', 'c'], {}, /out of order/],
    ['a key at its end', ['c y'], {}, /not match the counts in the trailer/],
    ['another number of entries', ['c d'], { entries: 3 }, /not match the counts in the trailer/],
    ['another number of bytes', ['c d'], { bytes: 5 }, /not match the counts in the trailer/],
    ['an end without a revision', ['c d'], { revision: undefined }, /not match the counts in the trailer/],
  ])('is refused with %s', async (_, blocks, end, message) => {
    await expect(read(await withKeys(blocks, end))).rejects.toThrow(message);
  });

  test('is refused with frames in the wrong places', async () => {
    const [head, end] = [json(HEAD), json({ ...END, entries: 0, bytes: 0 })];
    await expect(read(await fileOf(['entries', head], ['end', end]))).rejects.toThrow(/byte 10: the header cannot/);
    await expect(read(await fileOf(['head', end], ['end', end]))).rejects.toThrow(/byte 10: the header cannot/);
    for (const middle of [['head', blockOf(entry('c'))] as const, ['entries', utf8('x')] as const]) {
      await expect(read(await fileOf(['head', head], middle, ['end', end]))).rejects.toThrow(/not a block of entries/);
    }
    const sound = await fileOf(['head', head], ['end', end]);
    await expect(read(Buffer.concat([sound, Buffer.of(0)]))).rejects.toThrow(
      `byte ${sound.length}: there is data after`,
    );
  });

  test('that is cut anywhere says where, and a flipped bit is found anywhere', async () => {
    const bytes = await withKeys(['b', 'x']);
    for (let at = 10; at < bytes.length; at++) {
      await expect(read(bytes.subarray(0, at))).rejects.toThrow(`byte ${at}: the file is truncated`);
      await expect(read(bytes.with(at, bytes.readUInt8(at) ^ 1))).rejects.toThrow(/is corrupt: byte/);
    }
  });

  test('closes its source when it is refused, at the head or later', async () => {
    let closed = 0;
    for (const bytes of [Buffer.alloc(100), await withKeys(['c c', 'd', 'e', 'f'])]) {
      await expect(read(bytes, 1, () => closed++)).rejects.toThrow(BackupError);
    }
    expect(closed).toBe(2);
  });

  test('has a head and an end with all their fields', () => {
    expect(parseHead(JSON.stringify({ ...HEAD, readAtMs: 0 }))).toBeDefined();
    expect([...spoiled(HEAD)].filter(([, fields]) => parseHead(JSON.stringify(fields)) !== undefined)).toEqual([]);
    expect([...spoiled(END)].filter(([, fields]) => parseEnd(JSON.stringify(fields)) !== undefined)).toEqual([]);
    const revisions = ['0', '9'.repeat(20), '9'.repeat(21), '', '-1', '1x'];
    expect(revisions.filter((revision) => parseEnd(JSON.stringify({ ...END, revision })))).toEqual(
      revisions.slice(0, 2),
    );
    expect(['[]', 'null', '5', '{', '{}'].map(parseFields)).toEqual([undefined, undefined, undefined, undefined, {}]);
  });

  test('must be the one that the manifest lists', async () => {
    const bytes = await withKeys(['b x']);
    const { reader } = await read(bytes);
    const file = { file: 'f', range: rangeOf('b', 'y'), entries: 2, sha256: sha256(bytes) } as RangeFile;
    requireListedRange(reader, file);
    const others = [{ sha256: sha256('') }, { entries: 3 }, { range: rangeOf('a', 'y') }, { range: rangeOf('b', '') }];
    for (const other of others) {
      expect(() => requireListedRange(reader, { ...file, ...other })).toThrow(/not the file that the manifest lists/);
    }
  });
});

describe('the writer', () => {
  async function write(entries: readonly BackupEntry[], revision?: bigint) {
    const parts: Uint8Array[] = [];
    let isWriting = false;
    const out = async (bytes: Uint8Array): Promise<void> => {
      expect(isWriting).toBe(false);
      isWriting = true;
      await new Promise(setImmediate);
      parts.push(bytes);
      isWriting = false;
    };
    const writer = await RangeWriter.open(out, { ...HEAD, start: utf8('b') });
    await writer.add(entries);
    const early = writer.fileBytes;
    const sum = await writer.finish(utf8('y'), revision);
    return { sum, early, bytes: Buffer.concat(parts) };
  }

  test.each([
    [MIB - 1, [2, 1]],
    [MIB, [1, 2]],
  ])('closes a block once it has 1 MiB: a first entry of %i bytes', async (bytes, lengths) => {
    const written = await write([entry('b', new Uint8Array(bytes - 25)), entry('c'), entry('d')]);
    expect((await read(written.bytes)).blocks.map((block) => block.length)).toEqual(lengths);
  });

  test('writes blocks in order while it takes more, and sums them up', async () => {
    const rng = createRng(1);
    const noise = Uint8Array.from({ length: MIB }, () => rng.below(256));
    const entries = [3n, 8n, 5n, 1n, 2n].map((revision, i) => entry(`k${i}`, noise, revision));
    const { sum, early, bytes } = await write(entries);
    expect(early).toBeGreaterThan(3 * MIB);
    expect(sum).toEqual({
      entries: 5,
      bytes: 5 * (MIB + 2),
      revision: 8n,
      fileBytes: bytes.length,
      sha256: sha256(bytes),
    });
    const { blocks } = await read(bytes, 100_000);
    expect(blocks.map((block) => block.map(({ revision }) => revision))).toEqual([[3n], [8n], [5n], [1n], [2n]]);
  });

  test('prefers the revision of the region to that of its entries', async () => {
    expect((await write([entry('b')], 77n)).sum.revision).toBe(77n);
    expect((await write([])).sum.revision).toBe(0n);
  });
});

describe('a manifest', () => {
  const fileFor = (start: string, end: string): RangeFile => ({
    file: rangeFileName(1),
    range: rangeOf(start, end),
    regionId: 2,
    readAtMs: 3,
    revision: 4n,
    entries: 5,
    bytes: 6,
    fileBytes: 7,
    sha256: 'x',
  });
  const MANIFEST: Manifest = {
    clusterId: '7',
    braidVersion: '1.2.3',
    featureLevel: 4,
    startedAtMs: 1000,
    finishedAtMs: 2000,
    ranges: [rangeOf('a', 'c')],
    files: [fileFor('a', 'c')],
    documents: { file: 'documents.yaml', documents: 0, sha256: 'y' },
  };
  const { sha256: _, ...VALUES } = JSON.parse(manifestText(MANIFEST)) as Json;
  const parse = (values: Json): Manifest =>
    parseManifest(JSON.stringify({ ...values, sha256: sha256(JSON.stringify(values)) }), 'm');

  test('is read as it was written', () => {
    const two = { ...MANIFEST, files: [fileFor('a', 'b'), fileFor('b', 'c')], documents: undefined };
    for (const manifest of [MANIFEST, two, { ...MANIFEST, ranges: [], files: [] }]) {
      expect(parseManifest(manifestText(manifest), 'm')).toEqual(manifest);
    }
    expect(parse(VALUES)).toEqual(MANIFEST);
  });

  test('is refused if any field is missing or of the wrong kind, although its checksum is right', () => {
    const [file, range] = ['files', 'ranges'].map((name) => (VALUES[name] as Json[])[0]) as [Json, Json];
    const cases: (readonly [string, Json])[] = [
      ...spoiled(VALUES),
      ...[...spoiled(file)].map(([name, one]) => [`file ${name}`, { ...VALUES, files: [one] }] as const),
      ...[...spoiled(file)].map(([name, one]) => [`second ${name}`, { ...VALUES, files: [file, one] }] as const),
      ...[...spoiled(range)].map(([name, one]) => [`range ${name}`, { ...VALUES, ranges: [range, one] }] as const),
      ...[...spoiled(VALUES['documents'] as Json)].map(
        ([name, documents]) => [name, { ...VALUES, documents }] as const,
      ),
      ['a path', { ...VALUES, files: [{ ...file, file: '../range-000001.braid' }] }],
      ['null', { ...VALUES, files: [null] }],
      ['no time', { ...VALUES, startedAt: 'noon' }],
      ['version 0', { ...VALUES, formatVersion: 0 }],
    ];
    for (const [name, values] of cases) {
      expect(() => parse(values), name).toThrow(/missing or invalid|is not the manifest|has format version 0/);
    }
  });

  test.each([
    ['a-c', 'a-c', true],
    ['a-', 'a-b b-', true],
    ['a-c e-g', 'a-b b-c e-f f-g', true],
    ['a-c', '', false],
    ['a-c', 'aa-c', false],
    ['a-c', 'a-b', false],
    ['a-c', 'a-d', false],
    ['a-c', 'a-b ba-c', false],
    ['a-c', 'a-ba b-c', false],
    ['a-c', 'a-c c-d', false],
    ['a-c e-g', 'a-c', false],
    ['a-c e-g', 'a-c f-g', false],
  ])('of the ranges %s with the files "%s" is whole: %s', (asked, files, isWhole) => {
    const filesOf = (text: string): RangeFile[] =>
      (text.match(/\S+/g) ?? []).map((one) => fileFor(...(one.split('-') as [string, string])));
    const manifest = { ...MANIFEST, ranges: filesOf(asked).map(({ range }) => range), files: filesOf(files) };
    const checks = [
      () => requireTiling('m', manifest.ranges, manifest.files),
      () => parseManifest(manifestText(manifest), 'm'),
    ];
    for (const check of checks) {
      (isWhole ? expect(check).not : expect(check)).toThrow(isWhole ? undefined : BackupError);
    }
  });

  test('is refused before it is parsed if it is more complex than any backup', () => {
    const nested = (depth: number): string => `{"a":${'['.repeat(depth - 1)}${']'.repeat(depth - 1)}}`;
    const listOf = (count: number, item: string): string => `{"a":[${Array(count).fill(item).join()}]}`;
    const within = [nested(8), listOf(9998, '{}'), listOf(220_042, '0')];
    const beyond = [nested(9), listOf(9999, '{}'), listOf(220_043, '0')];
    expect([...within, ...beyond].map((text) => parseFields(text) !== undefined).join()).toBe(
      'true,true,true,false,false,false',
    );
    expect(() => parseManifest(listOf(420_000, '{}'), 'm')).toThrow(/m exceeds the limits .* 400000 range files/);
  });

  test('that could not be read is not written', () => {
    expect(() => manifestText({ ...MANIFEST, braidVersion: 'x'.repeat(96 * MIB) })).toThrow(/exceeds the limits/);
  });

  test('names range files by numbers of six digits or more', () => {
    const numbers = [1, 999_999, 1_000_000];
    expect(numbers.map(rangeFileName).map(numberOf)).toEqual(numbers);
    const nearMisses = ['range-00001.braid', 'range-000001.braid.part', 'xrange-000001.braid', 'range-000001xbraid'];
    expect(nearMisses.filter(isRangeFileName)).toEqual([]);
  });
});
