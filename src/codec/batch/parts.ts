/** What several commands of the batch stream have in common: context, keys, pairs, region errors. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { Error as WireRegionError } from '../../gen/errorpb.ts';
import { type APIVersion, type CommandPri, type Context, KeyError, type KvPair } from '../../gen/kvrpcpb.ts';
import type { Peer, PeerRole, RegionEpoch } from '../../gen/metapb.ts';
import type { WireReader } from '../wire-reader.ts';
import type { WireWriter } from '../wire-writer.ts';

/** Tags of varints (V) and of bytes, texts and messages (S) by field number. */
export const V1: number = 1 << 3;
export const V2: number = 2 << 3;
export const V3: number = 3 << 3;
export const V4: number = 4 << 3;
export const V5: number = 5 << 3;
export const V6: number = 6 << 3;
export const S1: number = (1 << 3) | 2;
export const S2: number = (2 << 3) | 2;
export const S3: number = (3 << 3) | 2;
export const S4: number = (4 << 3) | 2;
export const S5: number = (5 << 3) | 2;
export const S6: number = (6 << 3) | 2;
export const S7: number = (7 << 3) | 2;

const varint = (field: number): number => field << 3;
const section = (field: number): number => (field << 3) | 2;

const CONTEXT_REGION_ID = varint(1);
const CONTEXT_EPOCH = section(2);
const CONTEXT_PEER = section(3);
const CONTEXT_TERM = varint(5);
const CONTEXT_PRIORITY = varint(6);
const CONTEXT_REPLICA_READ = varint(12);
const CONTEXT_MAX_EXECUTION_MS = varint(14);
const CONTEXT_STALE_READ = varint(17);
const CONTEXT_IS_RETRY = varint(20);
const CONTEXT_API_VERSION = varint(21);
const CONTEXT_REQUEST_SOURCE = section(24);
const CONTEXT_BUSY_THRESHOLD = varint(27);
const CONTEXT_KEYSPACE_ID = varint(32);
const CONTEXT_CLUSTER_ID = varint(35);
const CONTEXT_WRITE_ID = varint(250);
const CONTEXT_WRITE_TOKEN = varint(251);
const CONTEXT_MAX_STALE_MS = varint(252);

/** Tag and lengths around each pair or key. */
const PAIR_BYTES_GUESS = 12;

// ------------------------------------------------------------------------------------------------------ reading

function readEpoch(r: WireReader): RegionEpoch {
  const epoch: RegionEpoch = { confVer: 0, version: 0 };
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    if (tag === V1) {
      epoch.confVer = r.uint64();
    } else if (tag === V2) {
      epoch.version = r.uint64();
    } else {
      r.skip(tag);
    }
  }
  return epoch;
}

function readPeer(r: WireReader): Peer {
  const peer: Peer = { id: 0, storeId: 0, role: 0, isWitness: false };
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    if (tag === V1) {
      peer.id = r.uint64();
    } else if (tag === V2) {
      peer.storeId = r.uint64();
    } else if (tag === V3) {
      peer.role = r.int32() as PeerRole;
    } else if (tag === V4) {
      peer.isWitness = r.bool();
    } else {
      r.skip(tag);
    }
  }
  return peer;
}

export function readContext(r: WireReader): Context {
  const context: Context = {
    regionId: 0,
    regionEpoch: undefined,
    peer: undefined,
    term: 0,
    priority: 0,
    replicaRead: false,
    maxExecutionDurationMs: 0,
    staleRead: false,
    isRetryRequest: false,
    apiVersion: 0,
    requestSource: '',
    busyThresholdMs: 0,
    keyspaceId: 0,
    clusterId: '0',
    writeId: undefined,
    writeToken: undefined,
    maxStaleMs: undefined,
  };
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    switch (tag) {
      case CONTEXT_REGION_ID:
        context.regionId = r.uint64();
        break;
      case CONTEXT_EPOCH:
        context.regionEpoch = readEpoch(r);
        break;
      case CONTEXT_PEER:
        context.peer = readPeer(r);
        break;
      case CONTEXT_TERM:
        context.term = r.uint64Saturated();
        break;
      case CONTEXT_PRIORITY:
        context.priority = r.int32() as CommandPri;
        break;
      case CONTEXT_REPLICA_READ:
        context.replicaRead = r.bool();
        break;
      case CONTEXT_MAX_EXECUTION_MS:
        context.maxExecutionDurationMs = r.uint64Saturated();
        break;
      case CONTEXT_STALE_READ:
        context.staleRead = r.bool();
        break;
      case CONTEXT_IS_RETRY:
        context.isRetryRequest = r.bool();
        break;
      case CONTEXT_API_VERSION:
        context.apiVersion = r.int32() as APIVersion;
        break;
      case CONTEXT_REQUEST_SOURCE:
        context.requestSource = r.string();
        break;
      case CONTEXT_BUSY_THRESHOLD:
        context.busyThresholdMs = r.uint32();
        break;
      case CONTEXT_KEYSPACE_ID:
        context.keyspaceId = r.uint32();
        break;
      case CONTEXT_CLUSTER_ID:
        context.clusterId = r.uint64Text();
        break;
      case CONTEXT_WRITE_ID:
        context.writeId = r.uint64();
        break;
      case CONTEXT_WRITE_TOKEN:
        context.writeToken = r.uint64();
        break;
      case CONTEXT_MAX_STALE_MS:
        context.maxStaleMs = r.uint64();
        break;
      default:
        r.skip(tag);
    }
  }
  return context;
}

export function readPair(r: WireReader): KvPair {
  const pair: KvPair = { error: undefined, key: EMPTY_BYTES, value: EMPTY_BYTES };
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    if (tag === S2) {
      pair.key = r.bytes();
    } else if (tag === S3) {
      pair.value = r.bytes();
    } else if (tag === S1) {
      pair.error = KeyError.decode(r.bytes());
    } else {
      r.skip(tag);
    }
  }
  return pair;
}

export const readRegionError = (r: WireReader): WireRegionError => WireRegionError.decode(r.bytes());

// ------------------------------------------------------------------------------------------------------ writing

function writeEpoch(w: WireWriter, tag: number, epoch: RegionEpoch): void {
  const before = w.size;
  w.optionalNumber(V2, epoch.version);
  w.optionalNumber(V1, epoch.confVer);
  w.section(tag, before);
}

function writePeer(w: WireWriter, tag: number, peer: Peer): void {
  const before = w.size;
  w.optionalBool(V4, peer.isWitness);
  w.optionalNumber(V3, peer.role);
  w.optionalNumber(V2, peer.storeId);
  w.optionalNumber(V1, peer.id);
  w.section(tag, before);
}

export function writeContext(w: WireWriter, context: Context | undefined): void {
  if (context === undefined) {
    return;
  }
  const before = w.size;
  if (context.maxStaleMs !== undefined) {
    w.presentNumber(CONTEXT_MAX_STALE_MS, context.maxStaleMs);
  }
  w.presentNumber(CONTEXT_WRITE_TOKEN, context.writeToken);
  w.presentNumber(CONTEXT_WRITE_ID, context.writeId);
  w.optionalDecimal(CONTEXT_CLUSTER_ID, context.clusterId);
  w.optionalNumber(CONTEXT_KEYSPACE_ID, context.keyspaceId);
  w.optionalNumber(CONTEXT_BUSY_THRESHOLD, context.busyThresholdMs);
  w.optionalString(CONTEXT_REQUEST_SOURCE, context.requestSource);
  w.optionalNumber(CONTEXT_API_VERSION, context.apiVersion);
  w.optionalBool(CONTEXT_IS_RETRY, context.isRetryRequest);
  w.optionalBool(CONTEXT_STALE_READ, context.staleRead);
  w.optionalNumber(CONTEXT_MAX_EXECUTION_MS, context.maxExecutionDurationMs);
  w.optionalBool(CONTEXT_REPLICA_READ, context.replicaRead);
  w.optionalNumber(CONTEXT_PRIORITY, context.priority);
  w.optionalNumber(CONTEXT_TERM, context.term);
  if (context.peer !== undefined) {
    writePeer(w, CONTEXT_PEER, context.peer);
  }
  if (context.regionEpoch !== undefined) {
    writeEpoch(w, CONTEXT_EPOCH, context.regionEpoch);
  }
  w.optionalNumber(CONTEXT_REGION_ID, context.regionId);
  w.section(S1, before);
}

export function writeKeys(w: WireWriter, keys: readonly Uint8Array[]): void {
  for (let i = keys.length - 1; i >= 0; i--) {
    w.bytes(S2, keys[i] as Uint8Array);
  }
}

/** A list of pairs, which is field 2 wherever it occurs. */
export function writePairs(w: WireWriter, pairs: readonly KvPair[]): void {
  for (let i = pairs.length - 1; i >= 0; i--) {
    const pair = pairs[i] as KvPair;
    const before = w.size;
    w.optionalBytes(S3, pair.value);
    w.optionalBytes(S2, pair.key);
    if (pair.error !== undefined) {
      w.bytes(S1, KeyError.encode(pair.error).finish());
    }
    w.section(S2, before);
  }
}

export function writePacked(w: WireWriter, tag: number, values: readonly number[]): void {
  if (values.length > 0) {
    const before = w.size;
    for (let i = values.length - 1; i >= 0; i--) {
      w.number(values[i] as number);
    }
    w.section(tag, before);
  }
}

export function writeRegionError(w: WireWriter, error: WireRegionError | undefined): void {
  if (error !== undefined) {
    w.bytes(S1, WireRegionError.encode(error).finish());
  }
}

export const sizeOfPairs = (pairs: readonly KvPair[]): number =>
  pairs.reduce((sum, { key, value }) => sum + key.length + value.length + PAIR_BYTES_GUESS, 0);

export const sizeOfKeys = (keys: readonly Uint8Array[]): number =>
  keys.reduce((sum, key) => sum + key.length + PAIR_BYTES_GUESS, 0);
