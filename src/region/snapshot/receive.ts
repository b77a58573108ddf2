/**
 * Receives snapshots of other stores: verifies order, digests and keys of the chunks and stages them durably in the
 * engine, away from live data. A transfer that breaks off leaves chunks without a description; they are removed at once
 * or at the next start. Installing a complete one is the business of `install.ts`.
 */
import { assert } from '../../base/assert.ts';
import { compareBytes, equalBytes } from '../../base/bytes.ts';
import { type KeyRange, rangeContains, rangesOverlap } from '../../base/key-range.ts';
import { RateLimiter } from '../../base/rate-limiter.ts';
import { KIB } from '../../base/units.ts';
import type { PeerMessage } from '../../codec/peer-message.ts';
import { RecordError } from '../../codec/record.ts';
import {
  decodePairs,
  decodeSnapshotDescriptor,
  isChunkIntact,
  TransferHash,
  type SnapshotChunk,
  type StoredPair,
} from '../../codec/snapshot-record.ts';
import { familyOf, storedRanges } from '../../engine/families.ts';
import { sleep } from '../../env/clock.ts';
import type { IncomingSnapshot } from '../../meta/heartbeat.ts';
import type { Region } from '../../meta/region.ts';
import { isBiased } from '../bias.ts';
import type { StoreContext } from '../context.ts';
import type { StagedSnapshot } from '../messages.ts';
import { isOutOfSpace } from '../maintenance/room.ts';
import { isLongTransfer, longSlotsOf } from './slots.ts';
import { StagingArea } from './staging-area.ts';

/** Encoding overhead a chunk may have over its pairs. */
const CHUNK_OVERHEAD_BYTES: number = 64 * KIB;
/** Transfers may make up for this much idle time, so that a small snapshot is never delayed. */
const BURST_MS = 100;

export const RECEIVER_IS_BUSY = 'too many snapshots are being received';

const NO_SPACE = 'the disk has no space for the snapshot';

export type ChunkVerdict =
  /** Staged; send the next one. */
  | { readonly type: 'staged' }
  /** That was the end chunk: everything is staged and verified. */
  | { readonly type: 'complete'; readonly staged: StagedSnapshot }
  /** The transfer is worthless; what was staged is being removed. Answer the sender with a failure. */
  | { readonly type: 'refused'; readonly reason: string };

export type BeginVerdict =
  | { readonly type: 'accepted'; readonly receiver: SnapshotReceiver }
  | { readonly type: 'refused'; readonly reason: string };

type InboxContext = Pick<StoreContext, 'config' | 'engine' | 'write' | 'failpoints' | 'clock' | 'cluster'>;

/** What a receiver needs from the inbox it belongs to. */
interface ReceiverOwner {
  readonly ctx: InboxContext;
  readonly limiter: RateLimiter;
  /** What the installations of all that is staged will write. */
  readonly installBytes: number;
  released(receiver: SnapshotReceiver, discard: boolean): void;
}

/** One transfer. Chunks are accepted one at a time, in order. */
export class SnapshotReceiver {
  readonly stagingId: number;
  readonly region: Region;
  /** The log index of the snapshot. */
  readonly index: number;
  /** The sender's estimate of the size, if it has one. */
  announcedBytes: number | undefined;
  /** Called if the store stops serving. A chunk whose write has failed gets no verdict, so the sender must be told here. */
  onStopped: (() => void) | undefined;
  readonly #owner: ReceiverOwner;
  readonly #storeId: number;
  readonly #startMs: number;
  readonly #area: StagingArea;
  readonly #ranges: readonly KeyRange[];
  readonly #hash: TransferHash = new TransferHash();
  #state: 'open' | 'writing' | 'closed' = 'open';
  #sequence = 0;
  #keys = 0;
  #sizeBytes = 0;
  #hasTtl = false;
  #lastKey: Uint8Array | undefined;

  constructor(owner: ReceiverOwner, stagingId: number, region: Region, storeId: number, index: number) {
    this.#owner = owner;
    this.#storeId = storeId;
    this.#startMs = owner.ctx.clock.monoMs();
    this.#area = new StagingArea(owner.ctx, stagingId, region);
    this.stagingId = stagingId;
    this.region = region;
    this.index = index;
    this.#ranges = storedRanges(region.range);
  }

  get progress(): IncomingSnapshot {
    const elapsedMs = Math.round(this.#owner.ctx.clock.monoMs() - this.#startMs);
    return { regionId: this.region.id, bytes: this.#sizeBytes, elapsedMs };
  }

  get installBytes(): number {
    return this.#area.installBytes;
  }

  /** Estimates how much more this snapshot will write until it is installed, if it has at least this size. */
  bytesToCome(sizeBytes: number): number {
    const restBytes = Math.max(0, sizeBytes - this.#sizeBytes);
    const rewrittenShare = this.installBytes === 0 ? 1 : this.installBytes / this.#sizeBytes;
    return this.installBytes + restBytes * (1 + rewrittenShare);
  }

  /** Verifies and stages a chunk. The snapshot is durable when its end chunk has been accepted. */
  async accept(chunk: SnapshotChunk): Promise<ChunkVerdict> {
    if (this.#state === 'closed') {
      return { type: 'refused', reason: 'the transfer has ended' };
    }
    assert(this.#state === 'open', 'two chunks of one snapshot are staged simultaneously', { staging: this.stagingId });
    const pairs = this.#pairsOf(chunk);
    if (typeof pairs === 'string') {
      this.abort();
      return { type: 'refused', reason: pairs };
    }
    const { ctx } = this.#owner;
    const { stagingId, region } = this;
    this.#sequence++;
    this.#state = 'writing';
    ctx.failpoints.hit('snapshot::before-stage', region.id);
    if (chunk.type === 'data') {
      this.#hash.add(chunk);
      await this.#area.add(chunk.payload, pairs);
    } else {
      await this.#area.complete(this.#keys, this.#sizeBytes);
    }
    ctx.failpoints.hit('snapshot::after-stage', region.id);
    const delayMs = chunk.type === 'data' ? this.#owner.limiter.delayMs(chunk.payload.length, ctx.clock.monoMs()) : 0;
    if (delayMs > 0) {
      await sleep(ctx.clock, delayMs, 'snapshot-rate');
    }
    if (this.#isClosed()) {
      // Given up while the chunk was being written: the removal that is under way may have missed it.
      this.#owner.released(this, true);
      return { type: 'refused', reason: 'the transfer was abandoned' };
    }
    if (chunk.type === 'data') {
      this.#state = 'open';
      return { type: 'staged' };
    }
    this.#state = 'closed';
    this.#owner.released(this, false);
    return {
      type: 'complete',
      staged: {
        stagingId,
        region,
        sizeBytes: this.#sizeBytes,
        keys: this.#keys,
        installBytes: this.installBytes,
        hasTtl: this.#hasTtl,
      },
    };
  }

  /** Gives the transfer up and removes what was staged. No effect on a complete one. */
  abort(): void {
    if (this.#state !== 'closed') {
      this.#state = 'closed';
      this.#owner.released(this, true);
    }
  }

  #isClosed(): boolean {
    return this.#state === 'closed';
  }

  /** Counts and returns the pairs of a chunk, or returns why it cannot be accepted. */
  #pairsOf(chunk: SnapshotChunk): readonly StoredPair[] | string {
    if (chunk.sequence !== this.#sequence) {
      return `chunk ${chunk.sequence} came where ${this.#sequence} was expected`;
    }
    if (chunk.type === 'end') {
      const isWhole =
        chunk.keys === this.#keys &&
        chunk.sizeBytes === this.#sizeBytes &&
        equalBytes(chunk.digest, this.#hash.digest());
      return isWhole ? [] : 'the received data does not match what was sent';
    }
    const { config, cluster } = this.#owner.ctx;
    if (isOutOfSpace(this.region, cluster, this.#storeId, this.#owner.installBytes)) {
      // The next attempt starts from nothing. Without an estimate, it should get twice as far.
      cluster.space.noteNeed(this.#sizeBytes + this.bytesToCome(this.announcedBytes ?? 2 * this.#sizeBytes));
      return NO_SPACE;
    }
    // A recorded change may hold a value and the one before it.
    const pairBytesMax = 2 * config.entrySizeMaxBytes;
    if (chunk.payload.length > Math.max(config.snapshotChunkBytes, pairBytesMax) + CHUNK_OVERHEAD_BYTES) {
      return `chunk ${chunk.sequence} has ${chunk.payload.length} bytes`;
    }
    if (!isChunkIntact(chunk)) {
      return `chunk ${chunk.sequence} is corrupt`;
    }
    let pairs: readonly StoredPair[];
    try {
      pairs = decodePairs(chunk.payload);
    } catch (error) {
      if (error instanceof RecordError) {
        return `chunk ${chunk.sequence} cannot be read: ${error.message}`;
      }
      throw error;
    }
    return this.#problemOfPairs(pairs) ?? pairs;
  }

  #problemOfPairs(pairs: readonly StoredPair[]): string | undefined {
    if (pairs.length === 0) {
      return 'a chunk without keys';
    }
    for (const { 0: key, 1: value } of pairs) {
      if (this.#lastKey !== undefined && compareBytes(key, this.#lastKey) <= 0) {
        return 'keys are out of order';
      }
      if (!this.#ranges.some((range) => range.start[0] === key[0] && rangeContains(range, key))) {
        return 'a key is outside the region';
      }
      const family = familyOf(key);
      if (family?.isValidValue(value) !== true) {
        return 'a value has an unknown format';
      }
      this.#hasTtl ||= (family.expiryOf?.(value) ?? 0) !== 0;
      this.#lastKey = key;
      this.#keys++;
      this.#sizeBytes += key.length + value.length;
    }
    return undefined;
  }
}

/** All transfers of this store. */
export class SnapshotInbox implements ReceiverOwner {
  readonly ctx: InboxContext;
  readonly limiter: RateLimiter;
  readonly #discard: (stagingId: number) => void;
  readonly #waiting: ReadonlyMap<unknown, number>;
  readonly #receivers = new Set<SnapshotReceiver>();
  #nextStagingId: number | undefined;

  /** `discard` removes a staging area in the background. `waiting` has the bytes that each installation will still write. */
  constructor(ctx: InboxContext, discard: (stagingId: number) => void, waiting: ReadonlyMap<unknown, number>) {
    this.#waiting = waiting;
    this.ctx = ctx;
    this.limiter = new RateLimiter(ctx.config.snapshotRateBytes || Infinity, BURST_MS);
    this.#discard = discard;
  }

  /** Transfers under way. */
  get receiving(): number {
    return this.#receivers.size;
  }

  get incoming(): IncomingSnapshot[] {
    return [...this.#receivers].map(({ progress }) => progress);
  }

  receiverOf(region: number): SnapshotReceiver | undefined {
    return [...this.#receivers].find((receiver) => receiver.region.id === region);
  }

  get installBytes(): number {
    return this.#total((receiver) => receiver.installBytes);
  }

  /** Adds up a figure of each transfer, and the bytes that the installations will still write. */
  #total(bytesOf: (receiver: SnapshotReceiver) => number): number {
    return [...this.#waiting.values(), ...[...this.#receivers].map(bytesOf)].reduce((sum, bytes) => sum + bytes, 0);
  }

  /** Opens the inbox; `firstStagingId` is above every id on disk. */
  open(firstStagingId: number): void {
    assert(this.#nextStagingId === undefined, 'the snapshot inbox is opened twice');
    this.#nextStagingId = firstStagingId;
  }

  /** Starts a transfer announced by its MsgSnap envelope. @param sizeBytes the sender's estimate, or 0 if it has none */
  begin(message: PeerMessage, sizeBytes: number = 0): BeginVerdict {
    const refuse = (reason: string): BeginVerdict => ({ type: 'refused', reason });
    const { body, to, regionId } = message;
    if (this.#nextStagingId === undefined) {
      return refuse('the store is not ready');
    }
    if (body.type !== 'raft' || body.message.snapshot === null) {
      return refuse('the envelope holds no snapshot');
    }
    let region: Region;
    try {
      ({ region } = decodeSnapshotDescriptor(body.message.snapshot.data));
    } catch (error) {
      if (error instanceof RecordError) {
        return refuse(error.message);
      }
      throw error;
    }
    if (region.id !== regionId || !region.peers.some((peer) => peer.id === to.id && peer.storeId === to.storeId)) {
      return refuse(`the snapshot of region ${region.id} is not for peer ${to.id} of region ${regionId}`);
    }
    for (const receiver of this.#receivers) {
      // The part of a region that has split must not overtake the snapshot of the whole, whose log will create it.
      if (receiver.region.id === regionId || rangesOverlap(receiver.region.range, region.range)) {
        return refuse(`a snapshot of region ${receiver.region.id} is being received`);
      }
    }
    const { config, cluster } = this.ctx;
    if (isOutOfSpace(region, cluster, to.storeId, sizeBytes)) {
      cluster.space.noteNeed(sizeBytes);
      return refuse(NO_SPACE);
    }
    // Transfers that run out of space together would leave only garbage. This one may have to write everything twice.
    const claimedBytes = this.#total((other) => other.bytesToCome(other.announcedBytes ?? config.regionMaxSizeBytes));
    const mustWait = claimedBytes > 0 && isOutOfSpace(region, cluster, to.storeId, claimedBytes + 2 * sizeBytes);
    if (mustWait || !this.#hasSlotFor(sizeBytes)) {
      return refuse(RECEIVER_IS_BUSY);
    }
    if (isBiased(this.ctx.failpoints, 'bias::refuse-snapshot-transfer', regionId)) {
      return refuse('refused by a failpoint');
    }
    const { index } = body.message.snapshot.metadata;
    const receiver = new SnapshotReceiver(this, this.#nextStagingId++, region, to.storeId, index);
    receiver.announcedBytes = sizeBytes || undefined;
    this.#receivers.add(receiver);
    return { type: 'accepted', receiver };
  }

  #hasSlotFor(sizeBytes: number): boolean {
    const { config } = this.ctx;
    const long = [...this.#receivers].filter(({ announcedBytes = 0, progress }) =>
      isLongTransfer(config, Math.max(announcedBytes, progress.bytes)),
    );
    return (
      this.#receivers.size < config.snapshotReceivesMax &&
      (!isLongTransfer(config, sizeBytes) || long.length < longSlotsOf(config.snapshotReceivesMax))
    );
  }

  /** Called by receivers when they end. */
  released(receiver: SnapshotReceiver, discard: boolean): void {
    this.#receivers.delete(receiver);
    if (discard) {
      this.#discard(receiver.stagingId);
    }
  }

  /** Gives every transfer up. */
  close(): void {
    for (const receiver of [...this.#receivers]) {
      receiver.abort();
      receiver.onStopped?.();
    }
  }
}
