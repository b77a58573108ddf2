import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { toHex, utf8 } from '../../../src/base/bytes.ts';
import { encodeRecord, RecordError } from '../../../src/codec/record.ts';
import {
  dataChunk,
  decodeInstallRecord,
  decodePairs,
  decodeSnapshotChunk,
  decodeSnapshotDescriptor,
  decodeStagingRecord,
  encodeInstallRecord,
  encodeSnapshotChunk,
  encodeSnapshotDescriptor,
  encodeStagingRecord,
  isChunkIntact,
} from '../../../src/codec/snapshot-record.ts';
import { NO_REVISION, asRevision } from '../../../src/meta/revision.ts';
import { plain, sketchRegion } from '../../support/store-harness.ts';

const region = sketchRegion({ id: 4, start: 'b', end: 'y', epoch: { confVer: 3, version: 8 } });

describe('records around snapshots', () => {
  it('are read back as they were written', () => {
    const descriptor = { snapshotId: 77, region, maxRevision: NO_REVISION };
    expect(plain(decodeSnapshotDescriptor(encodeSnapshotDescriptor(descriptor)))).toEqual(descriptor);
    const revised = { ...descriptor, maxRevision: asRevision(2n ** 60n + 1n) };
    expect(plain(decodeSnapshotDescriptor(encodeSnapshotDescriptor(revised)))).toEqual(revised);
    const staging = { region, chunks: 3, keys: 12, sizeBytes: 2 ** 40 };
    expect(plain(decodeStagingRecord(encodeStagingRecord(staging)))).toEqual(staging);
    expect(decodeInstallRecord(encodeInstallRecord({ stagingId: 9 }))).toEqual({ stagingId: 9 });
    const data = dataChunk(5, [[utf8('k'), utf8('v')]]);
    expect(plain(decodeSnapshotChunk(encodeSnapshotChunk(data)))).toEqual(plain(data));
    const end = { type: 'end', sequence: 6, keys: 1, sizeBytes: 2, digest: utf8('12345678') } as const;
    expect(plain(decodeSnapshotChunk(encodeSnapshotChunk(end)))).toEqual(end);
  });

  it('keep their bytes', () => {
    expect(toHex(encodeSnapshotDescriptor({ snapshotId: 1, region, maxRevision: NO_REVISION }))).toMatchInlineSnapshot(
      `"930101c418970104c40162c4017903089393290100932a0200932b0300"`,
    );
    expect(toHex(encodeStagingRecord({ region, chunks: 1, keys: 2, sizeBytes: 3 }))).toMatchInlineSnapshot(
      `"9501c418970104c40162c4017903089393290100932a0200932b0300010203"`,
    );
    expect(toHex(encodeInstallRecord({ stagingId: 9 }))).toMatchInlineSnapshot(`"920109"`);
    expect(toHex(encodeSnapshotChunk(dataChunk(0, [[utf8('k'), utf8('v')]])))).toMatchInlineSnapshot(
      `"95010000c404126f7670c40b0001000000010000006b76"`,
    );
  });

  it('that an old version has staged carry any pairs', async () => {
    const pair = fc.tuple(fc.uint8Array({ maxLength: 20 }), fc.uint8Array({ maxLength: 300 }));
    await fc.assert(
      fc.property(fc.array(pair), (pairs) => {
        expect(plain(decodePairs(encodeRecord(1, [pairs.flat()])))).toEqual(pairs);
      }),
    );
  });

  it('notice damage to a chunk', () => {
    const chunk = dataChunk(0, [[utf8('key'), utf8('value')]]);
    expect(isChunkIntact(chunk)).toBe(true);
    const payload = new Uint8Array(chunk.payload);
    payload[4] = (payload[4] as number) ^ 1;
    expect(isChunkIntact({ ...chunk, payload })).toBe(false);
    expect(isChunkIntact({ ...chunk, digest: utf8('') })).toBe(false);
  });

  it.each<[string, () => unknown]>([
    ['noise', () => decodeSnapshotChunk(utf8('noise'))],
    ['an unknown kind', () => decodeSnapshotChunk(encodeRecord(1, [7, 0, utf8('d'), utf8('p')]))],
    ['a newer version', () => decodeSnapshotChunk(encodeRecord(2, [0, 0, utf8('d'), utf8('p')]))],
    ['a payload of another type', () => decodeSnapshotChunk(encodeRecord(1, [0, 0, utf8('d'), 'text']))],
    ['a key without a value', () => decodePairs(encodeRecord(1, [[utf8('k')]]))],
    ['a pair that is no bytes', () => decodePairs(encodeRecord(1, [[1, 2]]))],
    ['no region', () => decodeSnapshotDescriptor(encodeRecord(1, [1, utf8('')]))],
  ])('refuse %s', (_name, decode) => {
    expect(decode).toThrow(RecordError);
  });
});

describe('flat frames', () => {
  const pairs = fc.array(fc.tuple(fc.uint8Array(), fc.uint8Array()));

  it('hold their pairs, and no flipped bit passes', async () => {
    await fc.assert(
      fc.property(pairs, fc.nat(), (list, bit) => {
        const chunk = dataChunk(0, list);
        expect([decodePairs(chunk.payload), isChunkIntact(chunk)]).toEqual([list, true]);
        chunk.payload[(bit >> 3) % chunk.payload.length]! ^= 1 << (bit & 7);
        expect(isChunkIntact(chunk)).toBe(false);
      }),
      { seed: 1 },
    );
  });

  it('are refused or decoded exactly, whatever their bytes', async () => {
    await fc.assert(
      fc.property(pairs, fc.nat(), fc.uint8Array(), (list, cut, tail) => {
        const { payload } = dataChunk(0, list);
        const bytes = Buffer.concat([payload.subarray(0, 1 + (cut % payload.length)), tail]);
        let again: Uint8Array;
        try {
          again = dataChunk(0, decodePairs(bytes)).payload;
        } catch (error) {
          expect(error).toBeInstanceOf(RecordError);
          return;
        }
        expect(toHex(again)).toBe(toHex(bytes));
      }),
      { seed: 1, numRuns: 1_000 },
    );
  });
});
