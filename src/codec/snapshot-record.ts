/**
 * Records around region snapshots: the descriptor inside a Raft snapshot, the chunks of a transfer, and the notes a
 * store keeps about staged snapshots and installations.
 */
import { crc32 } from 'node:zlib';
import { Hash64 } from '../base/hash.ts';
import { EMPTY_BYTES, equalBytes } from '../base/bytes.ts';
import type { Region } from '../meta/region.ts';
import { type Revision, asRevision, NO_REVISION } from '../meta/revision.ts';
import { decodePairFrame, encodePairFrame, isPairFrame, type StoredPair } from './pair-frame.ts';
import { decodeRegion, encodeRegion } from './raft-records.ts';
import { RecordError, decodeRecord, encodeRecord, fieldArray, fieldBytes, fieldInt, fieldTs } from './record.ts';

const VERSION = 1;
/** Of descriptors with a revision. */
const VERSION_TS = 2;
/** Of staging records whose chunks are blocks of the engine. */
const VERSION_BLOCKS = 2;

/** What `Snapshot.data` says: the descriptor at the snapshot's index, and the sender's handle for the frozen data. */
export interface SnapshotDescriptor {
  readonly snapshotId: number;
  readonly region: Region;
  /** The region's newest revision at that index; 0 if it has none. */
  readonly maxRevision: Revision;
}

export function encodeSnapshotDescriptor({ snapshotId, region, maxRevision }: SnapshotDescriptor): Uint8Array {
  const fields = [snapshotId, encodeRegion(region)];
  return maxRevision === NO_REVISION
    ? encodeRecord(VERSION, fields)
    : encodeRecord(VERSION_TS, [...fields, maxRevision]);
}

export function decodeSnapshotDescriptor(bytes: Uint8Array): SnapshotDescriptor {
  const { fields: f } = decodeRecord(bytes, 'snapshot descriptor', VERSION_TS, 2);
  return {
    snapshotId: fieldInt(f[0], 'snapshot id'),
    region: decodeRegion(fieldBytes(f[1], 'region')),
    maxRevision: asRevision(fieldTs(f[2], 'commit timestamp')),
  };
}

export type { StoredPair };

/** One step of a transfer. Sequence numbers start at 0 and have no gaps; the end chunk takes the last one. */
export type SnapshotChunk =
  | {
      readonly type: 'data';
      readonly sequence: number;
      /** Encoded pairs in key order. */
      readonly payload: Uint8Array;
      /** The CRC-32 of the payload. */
      readonly digest: Uint8Array;
    }
  | {
      readonly type: 'end';
      readonly sequence: number;
      readonly keys: number;
      /** Key and value bytes of all pairs. */
      readonly sizeBytes: number;
      /** See {@link TransferHash}. */
      readonly digest: Uint8Array;
    };

/** Also reads the chunks that a version before 0.12.0 has staged. @throws RecordError */
export function decodePairs(payload: Uint8Array): StoredPair[] {
  if (isPairFrame(payload)) {
    return decodePairFrame(payload);
  }
  const { fields: f } = decodeRecord(payload, 'snapshot chunk', VERSION, 1);
  const flat = fieldArray(f[0], 'pairs');
  if (flat.length % 2 !== 0) {
    throw new RecordError('snapshot chunk holds a key without a value');
  }
  const pairs: StoredPair[] = [];
  for (let i = 0; i < flat.length; i += 2) {
    pairs.push([fieldBytes(flat[i], 'stored key'), fieldBytes(flat[i + 1], 'stored value')]);
  }
  return pairs;
}

function digestOf(payload: Uint8Array): Uint8Array {
  const digest = Buffer.alloc(4);
  digest.writeUInt32LE(crc32(payload));
  return digest;
}

/** Builds the data chunk with this sequence number. */
export function dataChunk(sequence: number, pairs: readonly StoredPair[]): Extract<SnapshotChunk, { type: 'data' }> {
  const payload = encodePairFrame(pairs);
  return { type: 'data', sequence, payload, digest: digestOf(payload) };
}

/** The running hash of a whole transfer. It covers the digest of each chunk. */
export class TransferHash {
  readonly #hash: Hash64 = new Hash64();

  add({ digest }: Extract<SnapshotChunk, { type: 'data' }>): void {
    this.#hash.update(digest);
  }

  digest(): Uint8Array {
    return this.#hash.digest();
  }
}

/** Whether the payload of a data chunk is what its sender hashed. */
export const isChunkIntact = (chunk: Extract<SnapshotChunk, { type: 'data' }>): boolean =>
  equalBytes(digestOf(chunk.payload), chunk.digest);

const KIND_DATA = 0;
const KIND_END = 1;

/** MessagePack's headers of an empty byte string, and of one with a length of 32 bits. */
const EMPTY_HEADER_BYTES = 2;
const BIN_32 = 0xc6;

/** Returns the record of a data chunk up to its payload, which follows unchanged. */
export function encodeDataChunkHead({
  sequence,
  digest,
  payload,
}: Extract<SnapshotChunk, { type: 'data' }>): Uint8Array {
  const empty = encodeRecord(VERSION, [KIND_DATA, sequence, digest, EMPTY_BYTES]);
  const head = Buffer.concat([empty.subarray(0, -EMPTY_HEADER_BYTES), Uint8Array.of(BIN_32, 0, 0, 0, 0)]);
  head.writeUInt32BE(payload.length, head.length - 4);
  return head;
}

export const encodeSnapshotChunk = (chunk: SnapshotChunk): Uint8Array =>
  chunk.type === 'data'
    ? encodeRecord(VERSION, [KIND_DATA, chunk.sequence, chunk.digest, chunk.payload])
    : encodeRecord(VERSION, [KIND_END, chunk.sequence, chunk.digest, chunk.keys, chunk.sizeBytes]);

/** The chunk shares the memory of `bytes`. @throws RecordError */
export function decodeSnapshotChunk(bytes: Uint8Array): SnapshotChunk {
  const { fields: f } = decodeRecord(bytes, 'snapshot chunk', VERSION, 4, true);
  const sequence = fieldInt(f[1], 'sequence');
  const digest = fieldBytes(f[2], 'digest');
  if (f[0] === KIND_DATA) {
    return { type: 'data', sequence, digest, payload: fieldBytes(f[3], 'payload') };
  }
  if (f[0] === KIND_END) {
    return { type: 'end', sequence, digest, keys: fieldInt(f[3], 'keys'), sizeBytes: fieldInt(f[4], 'size') };
  }
  throw new RecordError(`unknown kind of snapshot chunk ${String(f[0])}`);
}

/** Written with the end chunk: the staged snapshot is complete. */
export interface StagingRecord {
  readonly region: Region;
  readonly chunks: number;
  /** The chunks are blocks of `Engine.staging`, and not records of the database. */
  readonly hasBlocks?: boolean;
  readonly keys: number;
  readonly sizeBytes: number;
}

export const encodeStagingRecord = (record: StagingRecord): Uint8Array =>
  encodeRecord(record.hasBlocks === true ? VERSION_BLOCKS : VERSION, [
    encodeRegion(record.region),
    record.chunks,
    record.keys,
    record.sizeBytes,
  ]);

export function decodeStagingRecord(bytes: Uint8Array): StagingRecord {
  const { version, fields: f } = decodeRecord(bytes, 'staging record', VERSION_BLOCKS, 4);
  return {
    region: decodeRegion(fieldBytes(f[0], 'region')),
    chunks: fieldInt(f[1], 'chunks'),
    ...(version === VERSION_BLOCKS && { hasBlocks: true }),
    keys: fieldInt(f[2], 'keys'),
    sizeBytes: fieldInt(f[3], 'size'),
  };
}

/** Written in the batch that makes a region `applying`; deleted in the one that makes it `normal`. */
export interface InstallRecord {
  readonly stagingId: number;
}

export const encodeInstallRecord = (record: InstallRecord): Uint8Array => encodeRecord(VERSION, [record.stagingId]);

export function decodeInstallRecord(bytes: Uint8Array): InstallRecord {
  const { fields: f } = decodeRecord(bytes, 'install record', VERSION, 1);
  return { stagingId: fieldInt(f[0], 'staging id') };
}
