/**
 * Finds the moment of a restore point: a timestamp, and the position of every region at the instant when PD issued it.
 *
 * ```text
 * prepare ─► ping ─► hold, the slowest stores first ─► timestamp ─► release ─► positions
 *                    └────────────── new writes wait (store/write-hold.ts) ──┘
 * ```
 *
 * All leaders hold their new writes at that instant. A change within the barrier therefore began before it, and every change that was
 * visible before it is within the barrier. Any failure only ends the attempt, because each store limits its own hold.
 */
import { Mutex } from 'async-mutex';
import { onAbort } from '../../base/abort.ts';
import { compareBytes, copyBytes } from '../../base/bytes.ts';
import { storeId } from '../../base/ids.ts';
import { compareEnds, isEmptyRange, type KeyRange, rangeContains } from '../../base/key-range.ts';
import { sleep } from '../../env/clock.ts';
import { RpcError, RpcStatus } from '../../env/net.ts';
import type { TakeBarrierResponse } from '../../gen/braid/admin/v1/admin.ts';
import type { HoldReply, HoldRequest, RangePosition } from '../../gen/braid/peer/v1/barrier.ts';
import { composeTimestamp } from '../../pd/tso/timestamp-oracle.ts';
import { openStream, type TypedStream } from '../../rpc/call.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { barrierMethods, HoldStep } from '../../rpc/services/barrier.ts';
import { HOLD_MS_MAX } from '../service/barrier-service.ts';
import { type BorrowedChannel, SharedChannels } from '../transport/shared-channels.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';

const ATTEMPT_MS_MAX = 2_500;
/** The first pause before the stores are asked again for a region that has no leader. */
const PREPARE_PAUSE_MS = 10;
/** A hold may last this much longer than its round trips. The slack doubles while attempts fail, because busy stores answer unevenly. */
const SLACK_MS_MIN = 10;
const SLACK_MS_MAX = 80;
/** Stores with a shorter round trip are asked together. */
const NEAR_MS = 4;
/** After a hold, the writes run freely for this many times its length, however many callers wait. */
const PAUSE_FACTOR = 4;

const failed = (failure: string): TakeBarrierResponse => ({ failure, ts: '0', positions: [] });

/** Returns the parts that cover the range, in key order, or undefined if a key is in none of them. */
function coverOf(range: KeyRange, parts: readonly RangePosition[]): RangePosition[] | undefined {
  const cover: RangePosition[] = [];
  let { start } = range;
  for (const part of parts.toSorted((a, b) => compareBytes(a.start, b.start))) {
    if (rangeContains(part, start)) {
      cover.push({ ...part, start });
      if (compareEnds(part.end, range.end) >= 0) {
        return cover;
      }
      start = part.end;
    }
  }
  return undefined;
}

/** One store in one attempt. */
class Participant {
  /** Its latest answer to PREPARE or RELEASE. */
  positions: readonly RangePosition[] | undefined;
  roundTripMs = 0;
  readonly id: number;
  readonly #borrowed: BorrowedChannel;
  readonly #stream: TypedStream<HoldRequest, HoldReply>;
  readonly #waiting: ((reply: HoldReply | undefined) => void)[] = [];
  #isEnded = false;

  constructor(id: number, borrowed: BorrowedChannel) {
    this.id = id;
    this.#borrowed = borrowed;
    this.#stream = openStream(borrowed.channel, barrierMethods.hold);
    this.#stream.onMessage = (reply) => this.#waiting.shift()?.(reply);
    this.#stream.onEnd = () => this.#end(true);
  }

  /** Returns undefined if the stream ends first. */
  ask(request: Partial<HoldRequest>): Promise<HoldReply | undefined> {
    if (this.#isEnded) {
      return Promise.resolve(undefined);
    }
    this.#stream.send({ ...barrierMethods.hold.request.decode(new Uint8Array()), ...request });
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** @param isOverdue a store that still owes an answer gets a new connection, because its address may have changed */
  close(isOverdue: boolean): void {
    if (!this.#isEnded) {
      const stream = this.#stream;
      stream.onEnd = () => {};
      stream.cancel(RpcStatus.CANCELLED, 'the barrier is over');
      this.#end(isOverdue && this.#waiting.length > 0);
    }
  }

  #end(isBroken: boolean): void {
    this.#isEnded = true;
    this.#borrowed.release(isBroken);
    this.#waiting.splice(0).forEach((resolve) => resolve(undefined));
  }
}

/** Runs a task for each store, and returns as soon as their positions cover the range, so that no other store is waited for. */
function untilCovered(
  range: KeyRange,
  stores: readonly Participant[],
  task: (store: Participant, check: () => void) => Promise<void>,
): Promise<RangePosition[] | undefined> {
  return new Promise((resolve) => {
    const check = (): void => {
      const cover = coverOf(
        range,
        stores.flatMap(({ positions = [] }) => positions),
      );
      if (cover !== undefined) {
        resolve(cover);
      }
    };
    stores.forEach((store) => (store.positions = undefined));
    void Promise.allSettled(stores.map((store) => task(store, check))).then(() => resolve(undefined));
  });
}

export class Barriers {
  readonly #context: ServiceContext;
  readonly #channels: SharedChannels;
  readonly #turn = new Mutex();
  readonly #closed = new AbortController();
  #slackMs = SLACK_MS_MIN;
  #pausedUntilMs = 0;

  constructor(context: ServiceContext) {
    const { clock, node } = context;
    this.#context = context;
    this.#channels = new SharedChannels(clock, (id) =>
      Promise.resolve(node.env.net.dial(node.placement.cluster.store(storeId(id))?.record.store.address ?? '')),
    );
  }

  addTo(builder: LeaderServiceBuilder): void {
    const context = this.#context;
    const { clock, node } = context;
    builder.checked(adminMethods.takeBarrier, ({ startKey, endKey }, call) => {
      const range = { start: copyBytes(startKey), end: copyBytes(endKey) };
      if (isEmptyRange(range)) {
        throw new RpcError(RpcStatus.INVALID_ARGUMENT, 'the range of a barrier is empty');
      }
      const checkCaller = context.watchCaller(call);
      return this.#turn.runExclusive(async () => {
        const pauseMs = Math.ceil(this.#pausedUntilMs - clock.monoMs());
        if (pauseMs > 0) {
          await sleep(clock, pauseMs, 'barrier', this.#closed.signal).catch(() => {});
        }
        checkCaller();
        node.requireLead();
        return this.#attempt(range);
      });
    });
  }

  close(): void {
    this.#closed.abort();
    this.#channels.close();
  }

  async #attempt(range: KeyRange): Promise<TakeBarrierResponse> {
    const { clock, node } = this.#context;
    const stores = await Promise.all(
      node.placement.cluster
        .stores()
        .map(({ record }) => record.store)
        .filter(({ state }) => state !== 'tombstone')
        .map(async ({ id }) => new Participant(id, await this.#channels.borrow(id))),
    );
    const giveUp = (): void => stores.forEach((store) => store.close(true));
    const timer = clock.setTimer(ATTEMPT_MS_MAX, giveUp, 'barrier');
    const forget = onAbort(this.#closed.signal, giveUp);
    try {
      const leaders = await this.#prepare(range, stores);
      return leaders === undefined
        ? failed('a region has no leader on a store that PD can reach')
        : await this.#hold(range, leaders);
    } finally {
      forget();
      clock.clearTimer(timer);
      stores.forEach((store) => store.close(this.#closed.signal.aborted));
    }
  }

  /** Returns the stores that lead the regions of the range, the slowest first. */
  async #prepare(range: KeyRange, stores: readonly Participant[]): Promise<Participant[] | undefined> {
    const { clock, node } = this.#context;
    const request = {
      step: HoldStep.PREPARE,
      clusterId: String(node.clusterId),
      startKey: range.start,
      endKey: range.end,
    };
    const over = new AbortController();
    const cover = await untilCovered(range, stores, async (store, check) => {
      for (let pauseMs = PREPARE_PAUSE_MS; pauseMs < ATTEMPT_MS_MAX / 2; pauseMs *= 2) {
        const reply = await store.ask({ ...request, storeId: store.id });
        if (reply === undefined || over.signal.aborted) {
          return;
        }
        store.positions = reply.positions;
        check();
        await sleep(clock, pauseMs, 'barrier', over.signal);
      }
    });
    over.abort();
    if (cover === undefined) {
      return undefined;
    }
    const leaders = stores.filter(({ positions = [] }) => positions.length > 0);
    const startMs = clock.monoMs();
    const ping = async (store: Participant): Promise<void> => {
      await store.ask({ step: HoldStep.PING });
      store.roundTripMs = clock.monoMs() - startMs;
    };
    await Promise.all(leaders.map(ping));
    return leaders.sort((a, b) => b.roundTripMs - a.roundTripMs);
  }

  async #hold(range: KeyRange, leaders: readonly Participant[]): Promise<TakeBarrierResponse> {
    const { clock, node } = this.#context;
    // Each group is asked when the slower ones are holding, so that only its own writers wait for a slow store.
    // The round trips of all later groups together are at most as long as that of this group.
    const limitOf = ({ roundTripMs }: Participant): number => Math.ceil(3 * roundTripMs + this.#slackMs);
    const startMs = clock.monoMs();
    for (let rest = leaders; rest[0] !== undefined;) {
      const [slowest] = rest;
      const group = rest.filter(
        ({ roundTripMs }) => slowest.roundTripMs < NEAR_MS || 2 * roundTripMs >= slowest.roundTripMs,
      );
      await Promise.all(group.map((store) => store.ask({ step: HoldStep.HOLD, limitMs: limitOf(slowest) })));
      rest = rest.slice(group.length);
    }
    const ts = composeTimestamp(await node.timestamps.allocate(1));
    const heldMs = Math.min(clock.monoMs() - startMs, limitOf(leaders[0] as Participant), HOLD_MS_MAX);
    const positions = await untilCovered(range, leaders, async (store, check) => {
      store.positions = (await store.ask({ step: HoldStep.RELEASE }))?.positions;
      check();
    });
    this.#pausedUntilMs = clock.monoMs() + PAUSE_FACTOR * Math.max(heldMs, NEAR_MS);
    this.#slackMs = positions === undefined ? Math.min(2 * this.#slackMs, SLACK_MS_MAX) : SLACK_MS_MIN;
    return positions === undefined
      ? failed('a store has answered too slowly, or a region has changed its leader or its keys')
      : { failure: '', ts: String(ts), positions };
  }
}
