/**
 * braid.peer.v1 frames: messages between stores as bytes. Written by hand because every Raft message of every region
 * passes here, as does a `sleep` for each follower whenever a region hibernates. Snapshots and the other bodies are
 * rare, so they go through the generated code.
 * `test/property/codec-peer-wire.test.ts` compares the bytes of both.
 *
 * Decoded byte fields are copies, unless one is most of a large frame: log entries are kept longer than frames.
 */
import { EMPTY_BYTES } from '../base/bytes.ts';
import { peerId, regionId, storeId } from '../base/ids.ts';
import type { KeyRange } from '../base/key-range.ts';
import * as wire from '../gen/braid/peer/v1/peer.ts';
import type { ProcessReport } from '../meta/heartbeat.ts';
import type { Peer, PeerRole, RegionEpoch } from '../meta/region.ts';
import { type Entry, type EntryType, type Message, MsgType, type Snapshot } from '../raft/types.ts';
import { assert, unreachable } from '../base/assert.ts';
import { BadMessageError } from './bad-message-error.ts';
import { COPY_PHASES, type PeerMessage, type PeerMessageBody } from './peer-message.ts';
import {
  type SnapshotChunk,
  decodeSnapshotChunk,
  encodeDataChunkHead,
  encodeSnapshotChunk,
} from './snapshot-record.ts';
import { WireReader } from './wire-reader.ts';
import { WireWriter } from './wire-writer.ts';
import { fromWireRegion, toWireRegion } from './meta-wire.ts';

/** First part of a snapshot transfer, and all following ones. */
export type SnapshotPart =
  | { readonly type: 'message'; readonly message: PeerMessage; readonly sizeBytes?: number }
  | { readonly type: 'chunk'; readonly chunk: SnapshotChunk };

const ROLES: readonly PeerRole[] = ['voter', 'learner', 'incoming-voter', 'demoting-voter'];

/** Messages that never leave their process. */
const LOCAL_TYPES: ReadonlySet<number> = new Set<MsgType>([
  MsgType.Hup,
  MsgType.Beat,
  MsgType.Unreachable,
  MsgType.SnapStatus,
  MsgType.CheckQuorum,
  MsgType.StorageAppend,
  MsgType.StorageAppendResp,
  MsgType.StorageApply,
  MsgType.StorageApplyResp,
  MsgType.ForgetLeader,
]);
const MSG_TYPE_MAX: number = Math.max(...Object.values(MsgType));
const ENTRY_TYPE_MAX = 2;

const varint = (field: number): number => field << 3;
const section = (field: number): number => (field << 3) | 2;

/** Field tags of RaftEnvelope, RaftMessage and their parts, as in peer.proto and metapb.proto. */
const FRAME_ENVELOPE = section(1);

const ENVELOPE_REGION_ID = varint(1);
const ENVELOPE_FROM = section(2);
const ENVELOPE_TO = section(3);
const ENVELOPE_EPOCH = section(4);
const ENVELOPE_RANGE = section(5);
const ENVELOPE_RAFT = section(10);
const ENVELOPE_GC = section(11);
const ENVELOPE_CHECK_STALE = section(12);
const ENVELOPE_CHECK_STALE_RESPONSE = section(13);
const ENVELOPE_WANT_ROLLBACK = section(14);
const ENVELOPE_WAKE_UP = section(15);
const ENVELOPE_HASH_REPORT = section(16);
const ENVELOPE_SLEEP = section(17);
const ENVELOPE_PULSE = section(18);
const ENVELOPE_PD_REACH = section(19);
const ENVELOPE_SIZE_REPORT = section(20);
const ENVELOPE_FRESHNESS_REQUEST = section(22);
const ENVELOPE_FRESHNESS_REPLY = section(23);
const ENVELOPE_COPY_PROGRESS = section(24);
const ENVELOPE_REPLICA_READS = section(25);

const FIELD_1_VARINT = varint(1);
const FIELD_2_VARINT = varint(2);
const FIELD_3_VARINT = varint(3);
const FIELD_1_SECTION = section(1);
const FIELD_2_SECTION = section(2);
const FIELD_4_SECTION = section(4);

const RAFT_TYPE = varint(1);
const RAFT_TO = varint(2);
const RAFT_FROM = varint(3);
const RAFT_TERM = varint(4);
const RAFT_LOG_TERM = varint(5);
const RAFT_INDEX = varint(6);
const RAFT_ENTRIES = section(7);
const RAFT_COMMIT = varint(8);
const RAFT_VOTE = varint(9);
const RAFT_SNAPSHOT = section(10);
const RAFT_REJECT = varint(11);
const RAFT_REJECT_HINT = varint(12);
const RAFT_CONTEXT = section(13);
const RAFT_REPORTED_COMMIT = varint(14);
const RAFT_VOTE_COMMIT = varint(15);
const RAFT_VOTE_COMMIT_TERM = varint(16);
const RAFT_PROMISE_MS = varint(17);

const GROUP_MESSAGE = section(1);
const GROUP_UNIX_MS = varint(2);
const GROUP_FEATURE_LEVEL = varint(3);
const GROUP_STALLED_SECONDS = varint(8);

const CHUNK_MESSAGE = section(1);
const CHUNK_RECORD = section(2);
const CHUNK_SIZE_BYTES = varint(3);

/** Estimates for the writer's first allocation. */
const ENVELOPE_BYTES_GUESS = 160;
const ENTRY_BYTES_GUESS = 32;

// ------------------------------------------------------------------------------------------------------------ writing

function sizeGuess(body: PeerMessageBody): number {
  let size = ENVELOPE_BYTES_GUESS;
  if (body.type === 'raft') {
    size += body.message.context.length + (body.message.snapshot?.data.length ?? 0);
    for (const entry of body.message.entries) {
      size += entry.data.length + ENTRY_BYTES_GUESS;
    }
  }
  return size;
}

function writePeer(w: WireWriter, tag: number, peer: Peer): void {
  const before = w.size;
  w.optionalNumber(FIELD_3_VARINT, ROLES.indexOf(peer.role));
  w.optionalNumber(FIELD_2_VARINT, peer.storeId);
  w.optionalNumber(FIELD_1_VARINT, peer.id);
  w.section(tag, before);
}

function writeEpoch(w: WireWriter, tag: number, epoch: RegionEpoch): void {
  const before = w.size;
  w.optionalNumber(FIELD_2_VARINT, epoch.version);
  w.optionalNumber(FIELD_1_VARINT, epoch.confVer);
  w.section(tag, before);
}

function writeRange(w: WireWriter, tag: number, range: KeyRange): void {
  const before = w.size;
  w.optionalBytes(FIELD_2_SECTION, range.end);
  w.optionalBytes(FIELD_1_SECTION, range.start);
  w.section(tag, before);
}

function writeEntry(w: WireWriter, tag: number, entry: Entry): void {
  const before = w.size;
  w.optionalBytes(FIELD_4_SECTION, entry.data);
  w.optionalNumber(FIELD_3_VARINT, entry.index);
  w.optionalNumber(FIELD_2_VARINT, entry.term);
  w.optionalNumber(FIELD_1_VARINT, entry.type);
  w.section(tag, before);
}

function encodeSnapshot({ data, metadata }: Snapshot): Uint8Array {
  // The generated code does not change the lists, although its types would allow that.
  return wire.RaftSnapshot.encode({ data, ...metadata } as wire.RaftSnapshot).finish();
}

function writeRaft(w: WireWriter, tag: number, m: Message): void {
  assert(!LOCAL_TYPES.has(m.type) && m.responses.length === 0, 'local messages are never sent', { type: m.type });
  const before = w.size;
  w.optionalNumber(RAFT_PROMISE_MS, m.promiseMs);
  w.optionalNumber(RAFT_VOTE_COMMIT_TERM, m.voteCommitTerm);
  w.optionalNumber(RAFT_VOTE_COMMIT, m.voteCommit);
  w.optionalNumber(RAFT_REPORTED_COMMIT, m.reportedCommit);
  w.optionalBytes(RAFT_CONTEXT, m.context);
  w.optionalNumber(RAFT_REJECT_HINT, m.rejectHint);
  w.optionalBool(RAFT_REJECT, m.reject);
  if (m.snapshot !== null) {
    w.bytes(RAFT_SNAPSHOT, encodeSnapshot(m.snapshot));
  }
  w.optionalNumber(RAFT_VOTE, m.vote);
  w.optionalNumber(RAFT_COMMIT, m.commit);
  for (let i = m.entries.length - 1; i >= 0; i--) {
    writeEntry(w, RAFT_ENTRIES, m.entries[i] as Entry);
  }
  w.optionalNumber(RAFT_INDEX, m.index);
  w.optionalNumber(RAFT_LOG_TERM, m.logTerm);
  w.optionalNumber(RAFT_TERM, m.term);
  w.optionalNumber(RAFT_FROM, m.from);
  w.optionalNumber(RAFT_TO, m.to);
  w.optionalNumber(RAFT_TYPE, m.type);
  w.section(tag, before);
}

function writeBody(w: WireWriter, body: PeerMessageBody): void {
  switch (body.type) {
    case 'raft':
      return writeRaft(w, ENVELOPE_RAFT, body.message);
    case 'gc': {
      const mergeTarget = body.mergeTarget && toWireRegion(body.mergeTarget);
      return w.bytes(ENVELOPE_GC, wire.Gc.encode({ mergeTarget }).finish());
    }
    case 'check-stale-peer':
      return w.bytes(ENVELOPE_CHECK_STALE, EMPTY_BYTES);
    case 'check-stale-peer-response': {
      const region = toWireRegion(body.region);
      return w.bytes(ENVELOPE_CHECK_STALE_RESPONSE, wire.CheckStalePeerResponse.encode({ region }).finish());
    }
    case 'want-rollback-merge':
      return w.bytes(ENVELOPE_WANT_ROLLBACK, wire.WantRollbackMerge.encode(body).finish());
    case 'wake-up':
      return w.bytes(ENVELOPE_WAKE_UP, EMPTY_BYTES);
    case 'hash-report':
      return w.bytes(ENVELOPE_HASH_REPORT, wire.HashReport.encode({ ...body, ...body.read }).finish());
    case 'sleep': {
      const before = w.size;
      w.optionalNumber(FIELD_3_VARINT, body.life);
      w.optionalNumber(FIELD_2_VARINT, body.index);
      w.optionalNumber(FIELD_1_VARINT, body.term);
      return w.section(ENVELOPE_SLEEP, before);
    }
    case 'pd-reach':
      return w.bytes(ENVELOPE_PD_REACH, wire.PdReach.encode(body).finish());
    case 'freshness-request':
      return w.bytes(ENVELOPE_FRESHNESS_REQUEST, wire.Freshness.encode(body).finish());
    case 'freshness-reply':
      return w.bytes(ENVELOPE_FRESHNESS_REPLY, wire.Freshness.encode(body).finish());
    case 'replica-reads':
      return w.bytes(ENVELOPE_REPLICA_READS, wire.ReplicaReads.encode(body).finish());
    case 'size-report':
      return w.bytes(ENVELOPE_SIZE_REPORT, wire.SizeReport.encode(body).finish());
    case 'copy-progress': {
      const phase = COPY_PHASES.indexOf(body.phase);
      return w.bytes(ENVELOPE_COPY_PROGRESS, wire.CopyProgress.encode({ ...body, phase }).finish());
    }
    case 'pulse':
      return w.bytes(ENVELOPE_PULSE, wire.Pulse.encode(body).finish());
    default:
      return unreachable(body);
  }
}

function writeEnvelope(w: WireWriter, tag: number, message: PeerMessage): void {
  const before = w.size;
  writeBody(w, message.body);
  if (message.range !== undefined) {
    writeRange(w, ENVELOPE_RANGE, message.range);
  }
  writeEpoch(w, ENVELOPE_EPOCH, message.epoch);
  writePeer(w, ENVELOPE_TO, message.to);
  writePeer(w, ENVELOPE_FROM, message.from);
  w.optionalNumber(ENVELOPE_REGION_ID, message.regionId);
  w.section(tag, before);
}

/** One frame with all messages, in order, behind `front`. */
export function encodeFrame(messages: readonly PeerMessage[], front: Uint8Array = EMPTY_BYTES): Uint8Array {
  const w = new WireWriter(messages.reduce((sum, { body }) => sum + sizeGuess(body), 0));
  for (let i = messages.length - 1; i >= 0; i--) {
    writeEnvelope(w, FRAME_ENVELOPE, messages[i] as PeerMessage);
  }
  w.raw(front);
  return w.finish();
}

/** Messages of a group that needs no envelope, and what the sender says of itself. */
export interface GroupFrame {
  readonly messages: readonly Message[];
  /** Undefined in a SnapshotRequest. */
  readonly sender: ProcessReport | undefined;
}

/** braid.pd.v1 GroupFrame, and SnapshotRequest with its one message. */
export function encodeGroupFrame({ messages, sender }: GroupFrame): Uint8Array {
  const w = new WireWriter(messages.reduce((sum, message) => sum + sizeGuess({ type: 'raft', message }), 0));
  if (sender !== undefined) {
    w.optionalNumber(GROUP_STALLED_SECONDS, sender.stalledSeconds ?? 0);
    w.optionalNumber(GROUP_FEATURE_LEVEL, sender.featureLevel);
    w.optionalNumber(GROUP_UNIX_MS, Math.max(0, Math.floor(sender.wallMs)));
  }
  for (let i = messages.length - 1; i >= 0; i--) {
    writeRaft(w, GROUP_MESSAGE, messages[i] as Message);
  }
  return w.finish();
}

export function encodeSnapshotPart(part: SnapshotPart): Uint8Array {
  if (part.type === 'message') {
    const w = new WireWriter(sizeGuess(part.message.body));
    w.optionalNumber(CHUNK_SIZE_BYTES, Math.round(part.sizeBytes ?? 0));
    writeEnvelope(w, CHUNK_MESSAGE, part.message);
    return w.finish();
  }
  const record = encodeSnapshotChunk(part.chunk);
  const w = new WireWriter(record.length + ENTRY_BYTES_GUESS);
  w.bytes(CHUNK_RECORD, record);
  return w.finish();
}

/** Like {@link encodeSnapshotPart}, but returns a head and the payload itself. */
export function encodeDataChunkParts(chunk: Extract<SnapshotChunk, { type: 'data' }>): readonly Uint8Array[] {
  const w = new WireWriter(ENTRY_BYTES_GUESS);
  w.raw(encodeDataChunkHead(chunk));
  w.section(CHUNK_RECORD, -chunk.payload.length);
  return [w.finish(), chunk.payload];
}

export const beginsWithChunk = (bytes: Uint8Array): boolean => bytes[0] === CHUNK_RECORD;

// ------------------------------------------------------------------------------------------------------------ reading

function readPeer(r: WireReader): Peer {
  let id = 0;
  let store = 0;
  let role = 0;
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    if (tag === FIELD_1_VARINT) {
      id = r.uint64();
    } else if (tag === FIELD_2_VARINT) {
      store = r.uint64();
    } else if (tag === FIELD_3_VARINT) {
      role = r.int32();
    } else {
      r.skip(tag);
    }
  }
  const roleName = ROLES[role];
  if (roleName === undefined) {
    throw new Error(`unknown peer role ${role}`);
  }
  return { id: peerId(id), storeId: storeId(store), role: roleName };
}

function readEpoch(r: WireReader): RegionEpoch {
  let confVer = 0;
  let version = 0;
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    if (tag === FIELD_1_VARINT) {
      confVer = r.uint64();
    } else if (tag === FIELD_2_VARINT) {
      version = r.uint64();
    } else {
      r.skip(tag);
    }
  }
  return { confVer, version };
}

function readRange(r: WireReader): KeyRange {
  let start = EMPTY_BYTES;
  let end = EMPTY_BYTES;
  for (const sectionEnd = r.sectionEnd(); r.isBefore(sectionEnd);) {
    const tag = r.tag();
    if (tag === FIELD_1_SECTION) {
      start = r.bytesCopy();
    } else if (tag === FIELD_2_SECTION) {
      end = r.bytesCopy();
    } else {
      r.skip(tag);
    }
  }
  return { start, end };
}

function readEntry(r: WireReader): Entry {
  let type = 0;
  let term = 0;
  let index = 0;
  let data = EMPTY_BYTES;
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    if (tag === FIELD_1_VARINT) {
      type = r.uint32();
    } else if (tag === FIELD_2_VARINT) {
      term = r.uint64();
    } else if (tag === FIELD_3_VARINT) {
      index = r.uint64();
    } else if (tag === FIELD_4_SECTION) {
      data = r.bytesCopy();
    } else {
      r.skip(tag);
    }
  }
  if (type > ENTRY_TYPE_MAX) {
    throw new Error(`unknown entry type ${type}`);
  }
  return { type: type as EntryType, term, index, data };
}

function readSnapshot(r: WireReader): Snapshot {
  const { data, index, term, confState = wire.ConfState.decode(EMPTY_BYTES) } = wire.RaftSnapshot.decode(r.bytesCopy());
  return { data, metadata: { index, term, confState } };
}

function readRaft(r: WireReader): Message {
  const entries: Entry[] = [];
  const m: Message = {
    type: MsgType.Hup,
    to: 0,
    from: 0,
    term: 0,
    logTerm: 0,
    index: 0,
    entries,
    commit: 0,
    vote: 0,
    snapshot: null,
    reject: false,
    rejectHint: 0,
    context: EMPTY_BYTES,
    responses: [],
    reportedCommit: 0,
    voteCommit: 0,
    voteCommitTerm: 0,
    promiseMs: 0,
  };
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    switch (tag) {
      case RAFT_TYPE:
        m.type = r.uint32() as MsgType;
        break;
      case RAFT_TO:
        m.to = r.uint64();
        break;
      case RAFT_FROM:
        m.from = r.uint64();
        break;
      case RAFT_TERM:
        m.term = r.uint64();
        break;
      case RAFT_LOG_TERM:
        m.logTerm = r.uint64();
        break;
      case RAFT_INDEX:
        m.index = r.uint64();
        break;
      case RAFT_ENTRIES:
        entries.push(readEntry(r));
        break;
      case RAFT_COMMIT:
        m.commit = r.uint64();
        break;
      case RAFT_VOTE:
        m.vote = r.uint64();
        break;
      case RAFT_SNAPSHOT:
        m.snapshot = readSnapshot(r);
        break;
      case RAFT_REJECT:
        m.reject = r.bool();
        break;
      case RAFT_REJECT_HINT:
        m.rejectHint = r.uint64();
        break;
      case RAFT_CONTEXT:
        m.context = r.bytesCopy();
        break;
      case RAFT_REPORTED_COMMIT:
        m.reportedCommit = r.uint64();
        break;
      case RAFT_VOTE_COMMIT:
        m.voteCommit = r.uint64();
        break;
      case RAFT_PROMISE_MS:
        m.promiseMs = r.uint64();
        break;
      case RAFT_VOTE_COMMIT_TERM:
        m.voteCommitTerm = r.uint64();
        break;
      default:
        r.skip(tag);
    }
  }
  if (m.type > MSG_TYPE_MAX || LOCAL_TYPES.has(m.type)) {
    throw new Error(`message type ${m.type} does not travel`);
  }
  return m;
}

function readHashReport(r: WireReader): PeerMessageBody {
  const { index, hash, keys, sizeBytes = 0 } = wire.HashReport.decode(r.bytesCopy());
  return { type: 'hash-report', index, hash, ...(keys !== undefined && { read: { keys, sizeBytes } }) };
}

/** A body type this program does not know (from a newer store) gives undefined. */
function readEnvelope(r: WireReader): PeerMessage | undefined {
  let region = 0;
  let from: Peer | undefined;
  let to: Peer | undefined;
  let epoch: RegionEpoch = { confVer: 0, version: 0 };
  let range: KeyRange | undefined;
  let body: PeerMessageBody | undefined;
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    switch (tag) {
      case ENVELOPE_REGION_ID:
        region = r.uint64();
        break;
      case ENVELOPE_FROM:
        from = readPeer(r);
        break;
      case ENVELOPE_TO:
        to = readPeer(r);
        break;
      case ENVELOPE_EPOCH:
        epoch = readEpoch(r);
        break;
      case ENVELOPE_RANGE:
        range = readRange(r);
        break;
      case ENVELOPE_RAFT:
        body = { type: 'raft', message: readRaft(r) };
        break;
      case ENVELOPE_GC: {
        const { mergeTarget } = wire.Gc.decode(r.bytes());
        body = { type: 'gc', mergeTarget: mergeTarget && fromWireRegion(mergeTarget) };
        break;
      }
      case ENVELOPE_CHECK_STALE:
        r.skip(tag);
        body = { type: 'check-stale-peer' };
        break;
      case ENVELOPE_CHECK_STALE_RESPONSE: {
        const current = wire.CheckStalePeerResponse.decode(r.bytes()).region;
        if (current === undefined) {
          throw new Error('an answer about a stale peer names no region');
        }
        body = { type: 'check-stale-peer-response', region: fromWireRegion(current) };
        break;
      }
      case ENVELOPE_WANT_ROLLBACK:
        body = { type: 'want-rollback-merge', ...wire.WantRollbackMerge.decode(r.bytes()) };
        break;
      case ENVELOPE_WAKE_UP:
        r.skip(tag);
        body = { type: 'wake-up' };
        break;
      case ENVELOPE_SLEEP:
        body = { type: 'sleep', ...wire.Sleep.decode(r.bytes()) };
        break;
      case ENVELOPE_PD_REACH:
        body = { type: 'pd-reach', ...wire.PdReach.decode(r.bytes()) };
        break;
      case ENVELOPE_FRESHNESS_REQUEST:
        body = { type: 'freshness-request', ...wire.Freshness.decode(r.bytes()) };
        break;
      case ENVELOPE_FRESHNESS_REPLY:
        body = { type: 'freshness-reply', ...wire.Freshness.decode(r.bytes()) };
        break;
      case ENVELOPE_REPLICA_READS:
        body = { type: 'replica-reads', ...wire.ReplicaReads.decode(Uint8Array.from(r.bytes())) };
        break;
      case ENVELOPE_SIZE_REPORT:
        body = { type: 'size-report', ...wire.SizeReport.decode(r.bytes()) };
        break;
      case ENVELOPE_COPY_PROGRESS: {
        const progress = wire.CopyProgress.decode(r.bytes());
        const phase = COPY_PHASES[progress.phase];
        body = phase && { type: 'copy-progress', ...progress, phase };
        break;
      }
      case ENVELOPE_PULSE:
        body = { type: 'pulse', ...wire.Pulse.decode(r.bytes()) };
        break;
      case ENVELOPE_HASH_REPORT:
        body = readHashReport(r);
        break;
      default:
        r.skip(tag);
    }
  }
  if (from === undefined || to === undefined) {
    throw new Error('a message names no sender or no receiver');
  }
  return body === undefined ? undefined : { regionId: regionId(region), from, to, epoch, range, body };
}

/** @throws BadMessageError */
export function decodeGroupFrame(bytes: Uint8Array): GroupFrame {
  const messages: Message[] = [];
  let wallMs = 0;
  let featureLevel = 0;
  let stalledSeconds: number | undefined;
  try {
    const r = new WireReader(bytes);
    while (r.isBefore(r.length)) {
      const tag = r.tag();
      if (tag === GROUP_MESSAGE) {
        messages.push(readRaft(r));
      } else if (tag === GROUP_UNIX_MS) {
        wallMs = r.uint64();
      } else if (tag === GROUP_FEATURE_LEVEL) {
        featureLevel = r.uint64();
      } else if (tag === GROUP_STALLED_SECONDS) {
        stalledSeconds = r.uint64();
      } else {
        r.skip(tag);
      }
    }
  } catch (cause) {
    throw new BadMessageError('braid.pd.v1.GroupFrame', cause);
  }
  return { messages, sender: featureLevel === 0 ? undefined : { wallMs, featureLevel, version: '', stalledSeconds } };
}

/** Messages with a body that only newer stores know are left out. @throws BadMessageError */
export function decodeFrame(bytes: Uint8Array): PeerMessage[] {
  const messages: PeerMessage[] = [];
  try {
    const r = new WireReader(bytes);
    while (r.isBefore(r.length)) {
      const tag = r.tag();
      if (tag === FRAME_ENVELOPE) {
        const message = readEnvelope(r);
        if (message !== undefined) {
          messages.push(message);
        }
      } else {
        r.skip(tag);
      }
    }
  } catch (cause) {
    throw new BadMessageError('braid.peer.v1.RaftFrame', cause);
  }
  return messages;
}

/** @throws BadMessageError, also for a part that is neither a message nor a chunk */
export function decodeSnapshotPart(bytes: Uint8Array): SnapshotPart {
  let part: SnapshotPart | undefined;
  try {
    const r = new WireReader(bytes);
    while (r.isBefore(r.length)) {
      const tag = r.tag();
      if (tag === CHUNK_MESSAGE) {
        const message = readEnvelope(r);
        part = message === undefined ? undefined : { type: 'message', message };
      } else if (tag === CHUNK_SIZE_BYTES && part?.type === 'message') {
        part = { ...part, sizeBytes: r.uint64() };
      } else if (tag === CHUNK_RECORD) {
        part = { type: 'chunk', chunk: decodeSnapshotChunk(r.bytes()) };
      } else {
        r.skip(tag);
      }
    }
  } catch (cause) {
    throw new BadMessageError('braid.peer.v1.SnapshotChunk', cause);
  }
  if (part === undefined) {
    throw new BadMessageError('braid.peer.v1.SnapshotChunk', new Error('empty'));
  }
  return part;
}
