/**
 * Charges each write for its disk space. Every write of a store passes here on the way to its region, whichever call or job
 * made it.
 *
 * ```text
 * write ─► ample space? ── yes ───────────────────────────────────────────────► the region's mailbox
 *            └─ no ─► cost.ts, with the sizes of the old values ─► fits? ─ yes: charged ─► the same
 *                                                                    └─ no: marked, and refused by admit.ts
 * ```
 *
 * Stores that lead versioned or watched regions admit copies without knowing of each other. The copies of an overwrite must
 * therefore fit once for each of these stores, up to the number of voters. Those of a deletion must fit only once, if the same
 * deletion by each of these stores would still leave a quarter of the reserve free. Followers do not report their reserve, so a
 * leader with much more space than they have requires the full multiple of them. Records below 512 bytes on `level` are charged
 * three times their size, for their compaction and for the ballast. An entry that replaces more than 2 MiB writes its copies in
 * pages, before the batch that makes it visible.
 */
import type { RegionId } from '../../base/ids.ts';
import { type KeyRange, rangeCovers } from '../../base/key-range.ts';
import { isCompactLog } from '../../codec/raft-records.ts';
import type { RegionError } from '../../codec/region-error.ts';
import { sleep } from '../../env/clock.ts';
import type { Region } from '../../meta/region.ts';
import { readLengthsAhead } from '../../storage/read-ahead.ts';
import { valueBytesOf } from '../../storage/sizes.ts';
import { StateIndex } from '../../storage/state-index.ts';
import { valueCursor } from '../../storage/values.ts';
import type { StoreContext } from '../context.ts';
import { isOutOfSpace, keepsOldValues, refusedCharge } from '../maintenance/room.ts';
import type { WriteRequest } from '../messages.ts';
import { serverIsBusy } from '../refusal.ts';
import { copiesValues, WriteCost } from './cost.ts';
import { deletedRanges } from './operations.ts';
import { AMPLE_BYTES } from './space-budget.ts';
import { UnwrittenSizes } from './unwritten-sizes.ts';
import { commitInParts } from './large-commit.ts';
import type { PeerMessage } from '../../codec/peer-message.ts';
import { type Entry, EntryType, MsgType } from '../../raft/types.ts';

/** So many sizes are looked up in one turn of the event loop. */
const SLICE_KEYS = 256;
const PAGE_KEYS = 2048;
const COLD_LOOKUP_WEIGHT = 64;
/** An entry is written to the log and as data, and the engine needs as much again to compact both. */
const ENTRY_COPIES = 4;
const LEADERS_VALID_MS = 100;

const storesNothing = ({ type, data }: Entry): boolean =>
  type === EntryType.Normal && (data.length === 0 || isCompactLog(data));

export interface ChargeHost {
  /** Hands a write to its region. */
  forward(request: WriteRequest): void;
  leaderStoreOf(region: RegionId): number | undefined;
  onReadFailure(cause: unknown): void;
}

interface Unmeasured {
  readonly request: WriteRequest;
  readonly region: Region;
  readonly cost: WriteCost;
  readonly ranges: readonly KeyRange[];
}

export class WriteCharger {
  readonly #ctx: StoreContext;
  readonly #host: ChargeHost;
  /** The regions with writes that wait for a measurement. Later writes wait too, so that they keep their order. */
  readonly #queues = new Map<RegionId, Unmeasured[]>();
  readonly #commitBytes = new WeakMap<object, number>();
  readonly #unwritten = new UnwrittenSizes();
  #received = { measured: {}, bytes: 0, earlierBytes: 0 };
  #leaders = { count: 1, atMs: -Infinity };
  /** The charges of answered writes whose data may not have been handed to the engine yet. */
  #appliedBytes = 0;

  constructor(ctx: StoreContext, host: ChargeHost) {
    this.#ctx = ctx;
    this.#host = host;
    ctx.cluster.space.forgetCharges();
  }

  submit(request: WriteRequest): void {
    try {
      if (request.ops[0]?.type === 'txn' && commitInParts(this.#ctx, request, (part) => this.#submit(part))) {
        return;
      }
    } catch (cause) {
      this.#fail(request, cause);
      return;
    }
    this.#submit(request);
  }

  #submit(request: WriteRequest): void {
    const { cluster, meta, engine } = this.#ctx;
    const { regionId } = request.header;
    const isAmple = cluster.space.measured.isAmple && cluster.space.others.size === 0 && this.#queues.size === 0;
    const region = isAmple ? undefined : meta.regions.get(regionId);
    if (region === undefined || !(this.#queues.has(regionId) || this.#mayRunOut(region, request))) {
      this.#host.forward(request);
      return;
    }
    const cost = new WriteCost(engine, region);
    request.ops.forEach((op) => cost.add(op));
    const ranges = deletedRanges(request.ops);
    const lookups = cost.replaced.length;
    const isSlow = ranges.length > 0 || lookups > SLICE_KEYS || (lookups > 0 && engine.isCold?.() === true);
    if (isSlow || this.#queues.has(regionId)) {
      this.#enqueue({ request, region, cost, ranges });
      return;
    }
    try {
      cost.replaced.forEach((key) => cost.addReplaced(this.#unwritten.largestOf(key, valueBytesOf(engine, key))));
    } catch (cause) {
      this.#fail(request, cause);
      return;
    }
    this.#host.forward(this.#charged(request, region, cost));
  }

  /**
   * Returns what the commits of all locks on this store will write, whichever store leads their regions. One call measures only
   * some of the new locks, and takes the average for the others.
   */
  lockedBytes(): number {
    const { engine, meta } = this.#ctx;
    const locked = StateIndex.of(engine)?.locked;
    let [sum, known, lookups] = [0, 0, 0];
    for (const [text, lock] of locked ?? []) {
      let bytes = this.#commitBytes.get(lock);
      if (bytes === undefined && lookups < PAGE_KEYS) {
        lookups += engine.isCold?.() === true ? COLD_LOOKUP_WEIGHT : 1;
        const key = Buffer.from(text, 'latin1');
        const region = meta.regionOfKey(key);
        if (region !== undefined) {
          const cost = new WriteCost(engine, region);
          cost.addCommit(key, lock.bytes);
          cost.addReplaced(valueBytesOf(engine, key));
          bytes = cost.bytes;
          this.#commitBytes.set(lock, bytes);
        }
      }
      sum += bytes ?? 0;
      known += Number(bytes !== undefined);
    }
    return (sum * (locked?.size ?? 0)) / Math.max(1, known);
  }

  /** Whether a follower has space for the entries of a message. Their leader has checked only a majority of the disks. */
  admitsEntries(region: Region, { body }: PeerMessage): boolean {
    const { cluster, storeId } = this.#ctx;
    const { space } = cluster;
    if (space.measured.allowances.minority > AMPLE_BYTES || body.type !== 'raft' || body.message.type !== MsgType.App) {
      return true;
    }
    const bytes = ENTRY_COPIES * body.message.entries.reduce((sum, { data }) => sum + data.length, 0);
    if (this.#received.measured !== space.measured) {
      // The entries of the last period may not have been written when the disk was measured.
      this.#received = { measured: space.measured, bytes: 0, earlierBytes: this.#received.bytes };
    }
    const received = this.#received;
    if (bytes > 0 && isOutOfSpace(region, cluster, storeId, received.bytes + received.earlierBytes)) {
      space.noteNeed(bytes);
      // The log of a backlog may be what fills the disk, and only its truncation frees it.
      return bytes <= space.measured.allowances.free && body.message.entries.every(storesNothing);
    }
    received.bytes += bytes;
    return true;
  }

  #mayRunOut(region: Region, { ops }: WriteRequest): boolean {
    const { measured, others } = this.#ctx.cluster.space;
    const neededBytes =
      copiesValues(region) || ops[0]?.type === 'touch' ? Infinity : AMPLE_BYTES + measured.lockedBytes;
    return (
      (!measured.isAmple && measured.allowances.copy < neededBytes) ||
      region.peers.some(({ storeId }) => (others.get(storeId) ?? Infinity) < neededBytes)
    );
  }

  #enqueue(write: Unmeasured): void {
    const { id } = write.region;
    const queue = this.#queues.get(id);
    if (queue === undefined) {
      void this.#work(id, [write]);
    } else if (queue.length < this.#ctx.config.mailboxLimit) {
      queue.push(write);
    } else {
      write.request.respond({ type: 'refused', error: serverIsBusy(`region ${id} has too many writes waiting`) });
    }
  }

  /** It never rejects. */
  async #work(id: RegionId, queue: Unmeasured[]): Promise<void> {
    const { engine } = this.#ctx;
    this.#queues.set(id, queue);
    while (queue.length > 0) {
      const writes = queue.splice(0, SLICE_KEYS);
      if (engine.isCold?.() === true) {
        // The keys of small writes are read together, so that each does not wait for the disk in turn.
        await readLengthsAhead(
          engine,
          writes.flatMap(({ cost }) => cost.replaced.slice(0, 1)),
        );
      }
      for (const write of writes) {
        await this.#measure(write).then(
          () => this.#host.forward(this.#charged(write.request, write.region, write.cost)),
          (cause: unknown) => this.#fail(write.request, cause),
        );
      }
    }
    this.#queues.delete(id);
  }

  /** It stops at the deadline of the request, which admission then refuses. */
  async #measure({ request: { header }, region, cost, ranges }: Unmeasured): Promise<void> {
    const { engine, clock } = this.#ctx;
    const isWanted = (): boolean => clock.monoMs() < header.deadlineMonoMs;
    for (let at = 0; at < cost.replaced.length && isWanted(); at += SLICE_KEYS) {
      const keys = cost.replaced.slice(at, at + SLICE_KEYS);
      if (keys.length > 1 && engine.isCold?.() === true) {
        await readLengthsAhead(engine, keys);
      } else if (at > 0) {
        await sleep(clock, 0, 'measure-write');
      }
      keys.forEach((key) => cost.addReplaced(this.#unwritten.largestOf(key, valueBytesOf(engine, key))));
    }
    const shape = { limit: PAGE_KEYS, ...(keepsOldValues(region) ? { lengthsOnly: true } : { keysOnly: true }) };
    // Admission refuses a range that reaches beyond the region.
    const own = ranges.filter((range) => rangeCovers(region.range, range));
    for (const cursor = valueCursor(engine, own); !cursor.isDone && isWanted();) {
      (await cursor.next(shape)).entries.forEach(([key, value]) => cost.addDeletedInRange(key.length, value.length));
      await sleep(clock, 0, 'measure-write');
    }
  }

  #fail(request: WriteRequest, cause: unknown): void {
    request.respond({ type: 'refused', error: serverIsBusy('the store cannot read its disk') });
    this.#host.onReadFailure(cause);
  }

  #charged(request: WriteRequest, region: Region, cost: WriteCost): WriteRequest {
    const { cluster, storeId } = this.#ctx;
    const refusalOf = (copyBytes: number): RegionError | undefined =>
      cost.kind === 'prepaid'
        ? undefined
        : refusedCharge(region, cluster, storeId, {
            // The deletion of a tiny value, such as the release of a lock, costs hardly more with its copy.
            kind: cost.kind === 'free' && copyBytes > cost.baseBytes ? 'copy' : cost.kind,
            bytes: cost.baseBytes + copyBytes,
            copyBytes,
            leaders: copyBytes > 0 ? this.#copyingLeaders() : 1,
            isPlain: request.ops[0]?.type !== 'txn',
          });
    const noSpaceForOldValues = refusalOf(cost.copyBytes + cost.readerBytes);
    const noSpace = noSpaceForOldValues && refusalOf(cost.copyBytes);
    if (noSpace !== undefined) {
      return { ...request, noSpace };
    }
    const bytes = cost.bytes - (noSpaceForOldValues === undefined ? 0 : cost.readerBytes);
    const { space } = cluster;
    space.charge(bytes);
    const forgetSizes = this.#unwritten.add(request.ops);
    return {
      ...request,
      noSpaceForOldValues,
      respond: (outcome) => {
        if (outcome.type === 'ok') {
          this.#noteApplied(bytes);
        } else {
          space.refund(bytes);
        }
        if (forgetSizes !== undefined) {
          this.#ctx.writeLazily(() => {}, forgetSizes);
        }
        request.respond(outcome);
      },
    };
  }

  /** A write is answered before its data is written. This empty write follows that data, and so tells when it is on the disk. */
  #noteApplied(bytes: number): void {
    const isFirst = this.#appliedBytes === 0;
    this.#appliedBytes += bytes;
    if (isFirst) {
      const { space } = this.#ctx.cluster;
      let covered = 0;
      this.#ctx.writeLazily(
        () => ([covered, this.#appliedBytes] = [this.#appliedBytes, 0]),
        () => space.noteWritten(covered),
      );
    }
  }

  /** Counts the stores, including this one, that may be admitting copies to this disk at the moment. */
  #copyingLeaders(): number {
    const { clock, meta, storeId } = this.#ctx;
    const atMs = clock.monoMs();
    if (atMs - this.#leaders.atMs >= LEADERS_VALID_MS) {
      const stores = new Set([storeId]);
      meta.regions.forEach(
        (region) => copiesValues(region) && stores.add(this.#host.leaderStoreOf(region.id) ?? storeId),
      );
      this.#leaders = { count: stores.size, atMs };
    }
    return this.#leaders.count;
  }
}
