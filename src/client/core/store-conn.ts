/**
 * The connection to one store. It runs a health probe first, and then opens one stream on which all commands issued in one turn of
 * the event loop are sent together. It must never decide where a command goes or whether it is retried. It only tells its owner how
 * each command ended: answered, never sent, or sent without an answer.
 *
 *        first call            probe served                     stream ends, answers stop
 *   idle ──────────► connecting ────────────► open ───────────────────────────────────► down
 *                        │ probe failed                                                  │ next probe due and wanted
 *                        └──────────────► down ◄── failed ── probing ◄───────────────────┘
 *                                                              └── served ──► open
 *
 * Calls are accepted in the states idle, connecting and open. A message is written to a stream only after a probe has shown that
 * the connection works, so that a write that never left this process is rarely reported as sent.
 */
import { onAbort } from '../../base/abort.ts';
import { BoundedQueue } from '../../base/bounded-queue.ts';
import type { StoreId } from '../../base/ids.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import { sleep, type TimerId } from '../../env/clock.ts';
import type { Env } from '../../env/env.ts';
import { type ByteStream, type Channel, RpcError, RpcStatus, type StreamEnd } from '../../env/net.ts';
import { writeIdBase, writeIdOf } from '../../meta/write-id.ts';
import { type ClientProcess, withClientId } from '../../rpc/client-id.ts';
import type { FunctionScope } from './outside-writes.ts';
import { backoffCeilingMs } from './backoff.ts';
import type { CallKind, Reply, Target } from './call-kind.ts';
import type { Call } from './call.ts';
import {
  BATCH_BYTES_TARGET,
  BATCH_COMMANDS_MAX,
  PROBE_TIMEOUT_MS,
  PROBE_TIMEOUT_MS_MAX,
  REPLICA_SILENCE_MS,
  STALL_MS,
  STORE_BACKOFF_CAP_MS,
} from './defaults.ts';
import { ServerRefusedError, briefOf } from './errors.ts';
import type { CachedRegion } from './region-cache.ts';
import { SendWindow } from './send-window.ts';
import type { Telemetry, Tracer } from './trace.ts';
import {
  ANY_CLUSTER,
  BATCH_METHOD,
  contextOf,
  decodeReplies,
  encodeCalls,
  HEALTH_METHOD,
  probeHealth,
} from './wire.ts';
import type { AsyncContext } from '../../env/async-context.ts';

/** Released calls are removed from the queue once they outnumber both this limit and the calls that are still wanted. */
const RELEASED_MAX = 256;

/**
 * When this many reads are queued for an idle store, they are sent before the event loop turn ends. Otherwise the client and the
 * store would never work in parallel. Writes stay together, because each message of writes costs a sync on every replica. So do
 * follower reads, of which each message costs a read index.
 */
const READS_AHEAD = 32;

/** The transport's deadline of a unary call is this much later than the call's own deadline. */
const UNARY_MARGIN_MS = 100;

/** The least time that a stalled connection gets to answer after a new one has, and the pause between two such checks. */
const RECHECK_MS = 250;

export type ClientEnv = Pick<Env, 'clock' | 'rng' | 'net' | 'log'> & {
  /** A clock whose timers do not keep the process alive. Without it, an idle client does no periodic work. */
  readonly backgroundClock?: Env['clock'];
  readonly origin?: ClientProcess;
  readonly telemetry?: Telemetry;
  /** All clients of a process share it, because Node copies every context that a caller has ever used for each new scope. */
  readonly asyncContext?: AsyncContext<FunctionScope>;
};

/** Receives the outcome of calls. Every call given to `enqueue` is reported exactly once, unless it is released first. */
export interface StoreConnOwner {
  onReply(call: Call, reply: Reply): void;
  /** The store certainly never saw the call. */
  onUnsent(call: Call, cause: unknown): void;
  /** The call was sent and no answer will come. */
  onLost(call: Call, cause: unknown): void;
  /** The store may be frozen, so the follower read or nearest read should try another replica. */
  onSilent(call: Call, cause: unknown): void;
  /** The store is overloaded, and the call is not sent because the answer would come too late. */
  onTooLate(call: Call): void;
  /** Resolves when an available store has answered as the leader of the call's region, or when the search has failed. */
  findLeader(call: Call, signal: AbortSignal): Promise<unknown>;
  /** Calls `onElected` if another replica soon reports that the region's leader is not on the silent store. */
  awaitSuccessor(entry: CachedRegion, silent: StoreId, onElected: () => void): void;
  /** Returns the `host:port` of the store. `refresh` means that the address returned last time did not work. */
  addressOf(store: StoreId, refresh: boolean): Promise<string>;
}

export interface StoreConnOptions {
  readonly env: ClientEnv;
  readonly storeId: StoreId;
  readonly maxInFlight: number;
  /** The maximum number of calls that the owner has in total. */
  readonly queueMax: number;
  readonly tracer?: Tracer | undefined;
  readonly clientId: string;
  readonly clusterId: () => string;
  readonly owner: StoreConnOwner;
}

type State =
  | { readonly type: 'idle' }
  | { readonly type: 'connecting'; readonly sinceMs: number }
  | { readonly type: 'open'; readonly channel: Channel }
  /** The store is unresponsive, but the connection is intact. Sent calls keep waiting for their answers; new calls are rerouted. */
  | { readonly type: 'stalled'; readonly channel: Channel; readonly cause: unknown }
  | { readonly type: 'down'; readonly untilMs: number; readonly attempt: number; readonly cause: unknown }
  | { readonly type: 'probing'; readonly attempt: number; readonly cause: unknown }
  | { readonly type: 'closed' };

export class StoreConn {
  readonly storeId: StoreId;
  readonly #env: ClientEnv;
  readonly #owner: StoreConnOwner;
  readonly #window: SendWindow;
  readonly #clientId: string;
  readonly #clusterId: () => string;
  readonly #tracer: Tracer | undefined;
  #state: State = { type: 'idle' };
  #address: string | undefined;
  #reconnect: Promise<void> | undefined;
  #channel: Channel | undefined;
  /** The channel of the latest attempt to connect. Its probe would keep the process alive after `close`. */
  #dialed: Channel | undefined;
  #stream: ByteStream | undefined;
  #streamIsFull = false;
  /** The store has served a command of this stream. A process never changes its cluster, so later commands omit the id. */
  #isClusterConfirmed = false;
  /** Why the address is wrong. The connection is closed once everything in flight has been answered. */
  #distrust: { readonly cause: unknown } | undefined;
  /** The objects that calls have created for the current channel, keyed by the function that created each. */
  readonly #shared = new Map<unknown, unknown>();
  readonly #queue: BoundedQueue<Call>;
  #inFlight = new Map<number, Call>();
  #sentSinceCopy = 0;
  #nextRequestId = 1;
  /** The newest token that the store has given out. With 0, writes have no ids. */
  #writeToken = 0;
  #writeIdBase = 0;
  /** An upper bound on the number of calls in the queue that the owner has released. */
  #released = 0;
  #flushScheduled = false;
  /** The number of reads queued since the last write or flush. */
  #readsInRow = 0;
  #lastHeardMs = 0;
  /** Unlike `#lastHeardMs`, this does not move when a call is sent. */
  #lastReplyMs = 0;
  #stallTimer: TimerId | undefined;
  #stallProbeRuns = false;
  #silenceTimer: TimerId | undefined;
  #silenceProbe: 'none' | 'running' | 'overdue' = 'none';
  /** The shortest time that a probe has taken. */
  #roundTripMs = Infinity;
  /** Aborts when the store is no longer stalled. */
  #stallEnded: AbortController | undefined;
  /** The request ids of long polls, which the store holds until something changes. They do not count against the send window. */
  readonly #longPolls = new Set<number>();

  constructor(options: StoreConnOptions) {
    this.storeId = options.storeId;
    this.#env = options.env;
    this.#owner = options.owner;
    this.#window = new SendWindow(options.maxInFlight);
    this.#clientId = options.clientId;
    this.#clusterId = options.clusterId;
    this.#tracer = options.tracer;
    this.#queue = new BoundedQueue(options.queueMax);
  }

  /** Whether calls may be enqueued now. */
  get isAvailable(): boolean {
    const { type } = this.#state;
    return type === 'open' || type === 'idle' || type === 'connecting';
  }

  get isOpen(): boolean {
    return this.#state.type === 'open';
  }

  /** Whether reads that can choose their replica should avoid the store, although it does not count as stalled yet. */
  get isSilent(): boolean {
    return this.#silenceProbe === 'overdue';
  }

  /** Whether a message will leave in this turn of the event loop, which further calls can share. */
  get isAboutToSend(): boolean {
    return this.#queue.length > 0 && this.#flushScheduled && this.#hasRoom;
  }

  get address(): string | undefined {
    return this.#address;
  }

  /** The reason why the store is unavailable, or undefined while it is available. */
  get downCause(): unknown {
    const { type } = this.#state;
    return type === 'down' || type === 'probing' || type === 'stalled' ? this.#state.cause : undefined;
  }

  enqueue(call: Call): void {
    if (!this.isAvailable) {
      this.#owner.onUnsent(call, this.downCause);
      return;
    }
    call.phase = this.#state.type === 'open' ? 'queued' : 'connecting';
    call.conn = this;
    // The owner admits no more calls than the queue holds.
    this.#queue.forcePush(call);
    if (call.isReplicaRead) {
      this.#armSilenceTimer(REPLICA_SILENCE_MS);
    }
    if (this.#state.type === 'open') {
      this.#scheduleFlush();
      this.#readsInRow = call.isWrite || call.read === 'follower' ? 0 : this.#readsInRow + 1;
      if (this.#readsInRow >= READS_AHEAD && this.#busy === 0) {
        this.#flush();
      }
    } else if (this.#state.type === 'idle') {
      this.#connectFirst();
    }
  }

  #connectFirst(): void {
    this.#state = { type: 'connecting', sinceMs: this.#env.clock.monoMs() };
    this.#reconnect = this.#connect(0);
  }

  /** Connects if necessary, for a request outside the router. Returns undefined if the store is not available. */
  async open(): Promise<Channel | undefined> {
    if (this.#state.type === 'idle') {
      this.#connectFirst();
    }
    await this.recheck();
    return this.#state.type === 'open' ? this.#state.channel : undefined;
  }

  /** Returns undefined if the store does not answer. */
  async measureRoundTrip(): Promise<number | undefined> {
    const channel = await this.open();
    const { clock } = this.#env;
    const sentMs = clock.monoMs();
    return (
      channel &&
      this.#probe(channel, PROBE_TIMEOUT_MS).then(
        () => clock.monoMs() - sentMs,
        () => undefined,
      )
    );
  }

  /** Called when the owner ends a call itself (deadline, abort), before it changes the call's phase. A late answer is dropped. */
  release(call: Call): void {
    if (call.phase === 'in-flight') {
      this.#noteEnded(call, this.#env.clock.monoMs());
      this.#forget(call.requestId);
      this.#leaveIfUseless();
    } else {
      // It stays in the queue until a flush skips it, because its phase is no longer `queued`.
      this.#released++;
      if (this.#released > RELEASED_MAX && this.#released * 2 > this.#queue.length) {
        this.#released = 0;
        for (const queued of this.#queue.drain()) {
          if (queued !== call && this.#isHeld(queued)) {
            this.#queue.forcePush(queued);
          }
        }
      }
    }
    if (this.#queue.length > 0 && this.#state.type === 'open') {
      this.#scheduleFlush();
    }
  }

  /** Probes a store that is down, once its backoff delay has passed. The router calls this when it wants to use the store. */
  probeIfDue(): void {
    if (this.#state.type === 'down' && this.#env.clock.monoMs() >= this.#state.untilMs) {
      const { attempt, cause } = this.#state;
      this.#state = { type: 'probing', attempt: attempt + 1, cause };
      this.#reconnect = this.#connect(attempt + 1);
    }
  }

  /** Like `probeIfDue`, and resolves when no such probe is running. */
  async recheck(): Promise<void> {
    this.probeIfDue();
    await this.#reconnect;
  }

  /**
   * The address turned out to belong to another store. Closing the connection now would make the outcome of the writes in
   * flight unknown, although that store is about to refuse them.
   */
  distrustAddress(cause: unknown): void {
    if (this.#state.type === 'open') {
      this.#distrust = { cause };
      this.#leaveIfUseless();
    }
  }

  close(cause: unknown): void {
    if (this.#state.type === 'closed') {
      return;
    }
    if (this.#state.type === 'connecting' || this.#state.type === 'probing') {
      this.#dialed?.close();
    }
    this.#state = { type: 'closed' };
    this.#disconnect();
    this.#returnAll(cause);
  }

  async #connect(attempt: number): Promise<void> {
    let channel: Channel | undefined;
    try {
      const address = await this.#owner.addressOf(this.storeId, attempt > 0);
      if (this.#isClosed()) {
        return;
      }
      this.#address = address;
      // Every attempt uses a new channel, so that the transport's own reconnect delays do not add to ours.
      channel = this.#dial(address);
      this.#dialed = channel;
      this.#writeToken = await this.#probe(
        channel,
        Math.min(PROBE_TIMEOUT_MS * Math.max(1, attempt), PROBE_TIMEOUT_MS_MAX),
      );
    } catch (cause) {
      channel?.close();
      if (!this.#isClosed()) {
        this.#goDown(cause, attempt);
      }
      return;
    }
    if (this.#isClosed()) {
      channel.close();
      return;
    }
    if (attempt > 0) {
      this.#env.log.info({ storeId: this.storeId, address: this.#address }, 'store is reachable again');
    }
    const { rng, clock } = this.#env;
    // Processes that were restored from one memory image draw the same random numbers, so the time is added.
    const ids = rng.fork(`write ids ${rng.u32()} ${clock.wallMs()}`);
    this.#writeIdBase = writeIdBase(ids.u32(), ids.u32());
    this.#channel = channel;
    this.#state = { type: 'open', channel };
    this.#lastHeardMs = this.#env.clock.monoMs();
    this.#flush();
  }

  #dial(address: string): Channel {
    return withClientId(this.#env.net.dial(address), this.#clientId);
  }

  async #probe(channel: Channel, timeoutMs: number): Promise<number> {
    const sentMs = this.#env.clock.monoMs();
    const probe = (): Promise<number> => probeHealth(channel, timeoutMs);
    const token = await (this.#tracer?.call({ method: HEALTH_METHOD, endpoint: channel.address }, probe) ?? probe());
    this.#roundTripMs = Math.min(this.#roundTripMs, this.#env.clock.monoMs() - sentMs);
    return token;
  }

  #isClosed(): boolean {
    return this.#state.type === 'closed';
  }

  /**
   * Handles a store that does not respond, not even to a probe. It may only be slow, and sending its calls again would make it
   * slower. A recoverable call is therefore handed back only when it has a better route. Any other write can only be answered on
   * this connection, and closing it would make the write's outcome unknown before its deadline.
   */
  #stall(channel: Channel, cause: unknown): void {
    this.#env.log.warn(
      { storeId: this.storeId, address: this.#address, cause: briefOf(cause) },
      'store is not responding',
    );
    this.#state = { type: 'stalled', channel, cause };
    const { signal } = (this.#stallEnded = new AbortController());
    // A watch must learn that it is disconnected, and follower reads and nearest reads can go to any replica.
    this.#handBack(
      ({ kind, read, maxStaleMs }) =>
        kind.isLongPoll === true || kind.isLeaderSearch === true || read === 'follower' || maxStaleMs !== undefined,
    );
    if (signal.aborted) {
      return;
    }
    this.#armStallTimer(STALL_MS);
    const waiting = [...this.#inFlight.values()].filter((call) => call.isRecoverable).sort((a, b) => a.dueMs - b.dueMs);
    // The search for each region lasts as long as the call with the latest deadline.
    for (const [entry, last] of new Map(waiting.map((call) => [call.entry, call]))) {
      void this.#owner
        .findLeader(last, signal)
        .then(() => signal.aborted || this.#handBack((call) => call.entry === entry));
    }
    if (waiting.length > 0) {
      void this.#checkConnection(channel, signal);
    }
  }

  /** A store that answers on a new connection, and then still not on this one, is not slow: the network has dropped this one. */
  async #checkConnection(channel: Channel, stallEnded: AbortSignal): Promise<void> {
    const answers = (on: Channel, timeoutMs: number): Promise<boolean> =>
      this.#probe(on, timeoutMs).then(
        () => true,
        () => false,
      );
    const { clock } = this.#env;
    while (!stallEnded.aborted) {
      const startedMs = clock.monoMs();
      const fresh = this.#dial(channel.address);
      const forget = onAbort(stallEnded, () => fresh.close());
      const isUp = await answers(fresh, PROBE_TIMEOUT_MS_MAX);
      forget();
      fresh.close();
      const timeoutMs = Math.ceil(2 * (clock.monoMs() - startedMs)) + RECHECK_MS;
      if (isUp && !stallEnded.aborted && !(await answers(channel, timeoutMs)) && !stallEnded.aborted) {
        this.#handBack(() => true);
        return;
      }
      await sleep(clock, RECHECK_MS, 'client-stall', stallEnded).catch(() => {});
    }
  }

  /** Stops waiting for some of the recoverable calls that a stalled store has received. */
  #handBack(matches: (call: Call) => boolean): void {
    const calls = [...this.#inFlight.values()].filter((call) => call.isRecoverable && matches(call));
    calls.forEach(({ requestId }) => this.#forget(requestId));
    this.#returnCalls(calls, this.downCause);
    this.#leaveIfUseless();
  }

  #leaveIfUseless(): void {
    if (this.#state.type === 'stalled' && this.#inFlight.size === 0) {
      this.#goDown(this.#state.cause, 0);
    } else if (this.#distrust !== undefined && this.#inFlight.size === 0) {
      this.#address = undefined;
      this.#goDown(this.#distrust.cause, 0);
    }
  }

  /** Records that the store has responded, either on the stream or to a unary call. */
  #onHeard(): void {
    this.#lastHeardMs = this.#env.clock.monoMs();
    this.#lastReplyMs = this.#lastHeardMs;
    if (this.#state.type === 'stalled') {
      this.#resume(this.#state.channel);
    }
  }

  #resume(channel: Channel): void {
    this.#env.log.info({ storeId: this.storeId, address: this.#address }, 'store is responding again');
    this.#stallEnded?.abort();
    this.#state = { type: 'open', channel };
    this.#lastHeardMs = this.#env.clock.monoMs();
    this.#flush();
  }

  /** Marks the store as down and hands all calls back to the owner, which finds other routes. */
  #goDown(cause: unknown, attempt: number): void {
    const ceiling = backoffCeilingMs(attempt, STORE_BACKOFF_CAP_MS);
    const untilMs = this.#env.clock.monoMs() + (ceiling / 2) * (1 + this.#env.rng.float());
    if (attempt === 0) {
      this.#env.log.warn(
        { storeId: this.storeId, address: this.#address, cause: briefOf(cause) },
        'store is not reachable',
      );
    }
    this.#state = { type: 'down', untilMs, attempt, cause };
    this.#disconnect();
    this.#returnAll(cause);
  }

  #disconnect(): void {
    this.#stallEnded?.abort();
    const stream = this.#stream;
    this.#stream = undefined;
    this.#streamIsFull = false;
    this.#isClusterConfirmed = false;
    this.#distrust = undefined;
    stream?.cancel(RpcStatus.CANCELLED, 'connection abandoned');
    this.#channel?.close();
    this.#channel = undefined;
    this.#shared.clear();
    if (this.#stallTimer !== undefined) {
      this.#env.clock.clearTimer(this.#stallTimer);
      this.#stallTimer = undefined;
    }
    if (this.#silenceTimer !== undefined) {
      this.#env.clock.clearTimer(this.#silenceTimer);
      this.#silenceTimer = undefined;
    }
  }

  #returnAll(cause: unknown): void {
    const lost = [...this.#inFlight.values()];
    this.#inFlight.clear();
    this.#longPolls.clear();
    this.#returnCalls(lost, cause);
  }

  /** Hands back the sent calls that will get no answer here, and all calls that have not been sent yet. */
  #returnCalls(lost: readonly Call[], cause: unknown): void {
    const unsent = this.#queue.drain().filter((call) => this.#isHeld(call));
    this.#released = 0;
    for (const call of lost) {
      call.conn = undefined;
      this.#owner.onLost(call, cause);
    }
    for (const call of unsent) {
      // A handler of an earlier call may have ended this one.
      if (this.#isHeld(call)) {
        call.conn = undefined;
        this.#owner.onUnsent(call, cause);
      }
    }
  }

  #isHeld(call: Call): boolean {
    return call.conn === this && (call.phase === 'queued' || call.phase === 'connecting');
  }

  #scheduleFlush(): void {
    if (!this.#flushScheduled) {
      this.#flushScheduled = true;
      this.#env.clock.defer(this.#runFlush, 'client-flush');
    }
  }

  readonly #runFlush = (): void => {
    this.#flushScheduled = false;
    this.#flush();
  };

  #noteEnded(call: Call, nowMs: number): void {
    if (call.kind.isLongPoll !== true) {
      this.#window.noteEnded(call, nowMs);
    }
  }

  get #busy(): number {
    return this.#inFlight.size - this.#longPolls.size;
  }

  #forget(requestId: number): void {
    this.#inFlight.delete(requestId);
    this.#longPolls.delete(requestId);
  }

  get #hasRoom(): boolean {
    return this.#window.hasRoom(this.#busy);
  }

  /**
   * Replaces the map of in-flight calls with a copy from time to time. Once a map has reached V8's old generation, its discarded
   * hash tables keep answered calls alive until the next full collection, and every minor collection takes ten times as long. A
   * copy starts in the young generation again.
   */
  #keepYoung(): void {
    if (++this.#sentSinceCopy > 16 * this.#inFlight.size) {
      this.#inFlight = new Map(this.#inFlight);
      this.#sentSinceCopy = 0;
    }
  }

  #flush(): void {
    const state = this.#state;
    this.#readsInRow = 0;
    if (state.type !== 'open' || this.#distrust !== undefined) {
      return;
    }
    let late: Call[] | undefined;
    while (this.#queue.length > 0 && this.#hasRoom && !this.#streamIsFull) {
      const batch: Call[] = [];
      let bytes = 0;
      while (batch.length < BATCH_COMMANDS_MAX && bytes < BATCH_BYTES_TARGET && this.#hasRoom) {
        const call = this.#queue.shift();
        if (call === undefined) {
          break;
        }
        if (!this.#isHeld(call)) {
          this.#released = Math.max(0, this.#released - 1);
          continue;
        }
        const nowMs = this.#env.clock.monoMs();
        if (this.#window.isTooLate(call, nowMs, this.#busy, this.#queue.length)) {
          call.conn = undefined;
          (late ??= []).push(call);
          continue;
        }
        const size = call.kind.payloadBytes(call.args);
        this.#window.noteSent(size);
        call.phase = 'in-flight';
        call.sentMs = nowMs;
        call.requestId = this.#nextRequestId++;
        this.#inFlight.set(call.requestId, call);
        if (call.kind.recover !== undefined) {
          this.#identify(call);
        }
        if (call.kind.isLongPoll === true) {
          this.#longPolls.add(call.requestId);
        }
        this.#keepYoung();
        const { transport } = call.kind;
        if (transport.type === 'unary') {
          void this.#sendUnary(state.channel, call, transport);
        } else {
          batch.push(call);
          bytes += size;
        }
      }
      if (batch.length > 0) {
        const clusterId = this.#isClusterConfirmed ? ANY_CLUSTER : this.#clusterId();
        const message = encodeCalls(batch, clusterId, this.#env.clock.monoMs());
        this.#streamIsFull = !this.#openStream(state.channel).send(message);
      }
    }
    this.#watchForStall();
    for (const call of late ?? NO_ITEMS) {
      // A handler of an earlier call may have ended this one.
      if (call.phase !== 'done') {
        this.#owner.onTooLate(call);
      }
    }
  }

  #identify(write: Call): void {
    // A store refuses the token 0 and sends a valid one.
    const hasId = this.#writeToken !== 0 || write.kind.storedAfter !== undefined;
    write.writeId = hasId
      ? writeIdOf(this.#writeIdBase, write.requestId, write.kind.needsPrevious === true)
      : undefined;
    write.writeToken = hasId ? this.#writeToken : undefined;
    write.sentWallMs = this.#env.clock.wallMs();
  }

  readonly noteWriteToken = (token: number): void => {
    this.#writeToken = token;
  };

  #openStream(channel: Channel): ByteStream {
    if (this.#stream !== undefined) {
      return this.#stream;
    }
    const stream = channel.stream(BATCH_METHOD, { isDirect: true, isPaced: true });
    this.#stream = stream;
    // A store that stops sends an empty message after its last reply.
    let isComplete = false;
    stream.onMessage = (message) => {
      isComplete = message.length === 0;
      if (this.#stream === stream) {
        this.#onMessage(message);
      }
    };
    stream.onDrain = () => {
      if (this.#stream === stream) {
        this.#streamIsFull = false;
        this.#flush();
      }
    };
    stream.onHalfClose = () => {};
    stream.onEnd = (end) => {
      if (this.#stream === stream) {
        this.#stream = undefined;
        if (isComplete) {
          this.#takeBackUnanswered();
        }
        this.#goDown(endCause(end), 0);
      }
    };
    return stream;
  }

  /** The store has not run the commands of the stream that it has not answered, so they count as unsent. */
  #takeBackUnanswered(): void {
    const unanswered = [...this.#inFlight.values()].filter((call) => call.kind.transport.type !== 'unary');
    const queued = this.#queue.drain().filter((call) => this.#isHeld(call));
    for (const call of unanswered) {
      this.#forget(call.requestId);
      call.phase = 'queued';
    }
    [...unanswered, ...queued].forEach((call) => this.#queue.forcePush(call));
  }

  #onMessage(message: Uint8Array): void {
    this.#onHeard();
    try {
      decodeReplies(message, this.#callOf, this.#onReply, this.#onWasted, this.noteWriteToken);
    } catch (cause) {
      // The rest of the stream cannot be trusted, so the calls in flight are reported as lost.
      this.#goDown(cause, 0);
      return;
    }
    this.#leaveIfUseless();
    if (this.#queue.length > 0) {
      this.#scheduleFlush();
    }
  }

  readonly #callOf = (id: number): Call | undefined => this.#inFlight.get(id);

  readonly #onWasted = (): void => {
    if (this.#queue.length > 0 && (!this.#hasRoom || this.#streamIsFull)) {
      this.#window.noteWastedInCrowd(this.#lastHeardMs);
    }
  };

  readonly #onReply = (call: Call, reply: Reply): void => {
    this.#noteEnded(call, this.#lastHeardMs);
    if (this.#queue.length > 0 && call.isWrite && (!this.#hasRoom || this.#streamIsFull)) {
      this.#window.noteAnsweredInCrowd(call, this.#lastHeardMs);
    }
    this.#isClusterConfirmed ||= reply.type === 'answer';
    this.#forget(call.requestId);
    call.conn = undefined;
    this.#owner.onReply(call, reply);
  };

  #targetOf(channel: Channel, call: Call, timeoutMs: number): Target {
    const { clock } = this.#env;
    const context = contextOf(call, this.#clusterId(), clock.monoMs());
    const shared = <T>(create: (channel: Channel) => T): T =>
      this.#shared.getOrInsertComputed(create, () => create(channel)) as T;
    return { context, regionRange: (call.entry as CachedRegion).region.range, channel, clock, timeoutMs, shared };
  }

  async #sendUnary(
    channel: Channel,
    call: Call,
    transport: Extract<CallKind['transport'], { type: 'unary' }>,
  ): Promise<void> {
    const id = call.requestId;
    // The call's own deadline expires first, so that it determines the error message.
    const timeoutMs = Math.max(0, Math.ceil(call.dueMs - this.#env.clock.monoMs())) + UNARY_MARGIN_MS;
    let reply: Reply | undefined;
    let cause: unknown;
    try {
      reply = await transport.send(call.args, this.#targetOf(channel, call, timeoutMs));
    } catch (error) {
      cause = error;
    }
    if (this.#inFlight.get(id) !== call) {
      if (reply?.type === 'answer') {
        transport.discard?.(reply.answer);
      }
      return;
    }
    this.#noteEnded(call, this.#env.clock.monoMs());
    this.#forget(id);
    call.conn = undefined;
    if (reply !== undefined || (cause instanceof RpcError && isRefusal(cause))) {
      this.#onHeard();
    }
    if (reply !== undefined) {
      this.#owner.onReply(call, reply);
    } else if (cause instanceof RpcError && !cause.sent) {
      this.#owner.onUnsent(call, cause);
      this.#breakIfCurrent(channel, cause);
    } else if (cause instanceof RpcError && isRefusal(cause)) {
      this.#owner.onReply(call, { type: 'failed', message: cause.message });
    } else {
      this.#owner.onLost(call, cause);
      if (cause instanceof RpcError && cause.status === RpcStatus.UNAVAILABLE) {
        this.#breakIfCurrent(channel, cause);
      }
    }
    this.#leaveIfUseless();
    if (this.#queue.length > 0) {
      this.#scheduleFlush();
    }
  }

  #breakIfCurrent(channel: Channel, cause: unknown): void {
    if ((this.#state.type === 'open' || this.#state.type === 'stalled') && this.#state.channel === channel) {
      this.#goDown(cause, 0);
    }
  }

  get #awaitsStore(): boolean {
    return this.#inFlight.size > 0 || this.#streamIsFull;
  }

  /** Arms the stall timer while the store owes an answer. If the store sends nothing it is probed, and a failed probe marks it as stalled. */
  #watchForStall(): void {
    if (this.#stallTimer === undefined && this.#awaitsStore) {
      this.#lastHeardMs = Math.max(this.#lastHeardMs, this.#env.clock.monoMs());
      this.#armStallTimer(this.#lastHeardMs + STALL_MS - this.#env.clock.monoMs());
    }
  }

  #armStallTimer(afterMs: number): void {
    if (this.#stallTimer !== undefined) {
      this.#env.clock.clearTimer(this.#stallTimer);
    }
    const waitMs = Math.max(1, afterMs);
    this.#stallTimer = this.#env.clock.setTimer(waitMs, this.#onStallTimer, 'client-stall');
  }

  readonly #onStallTimer = (): void => {
    this.#stallTimer = undefined;
    if ((this.#state.type !== 'open' && this.#state.type !== 'stalled') || !this.#awaitsStore) {
      return;
    }
    const quietMs = this.#env.clock.monoMs() - this.#lastHeardMs;
    if (quietMs < STALL_MS) {
      this.#armStallTimer(STALL_MS - quietMs);
    } else if (!this.#stallProbeRuns) {
      void this.#probeStalled(this.#state.channel);
    }
  };

  #armSilenceTimer(afterMs: number): void {
    this.#silenceTimer ??= this.#env.clock.setTimer(Math.max(1, afterMs), this.#onSilenceTimer, 'client-silence');
  }

  readonly #onSilenceTimer = (): void => {
    this.#silenceTimer = undefined;
    const [state, nowMs] = [this.#state, this.#env.clock.monoMs()];
    if (state.type === 'connecting') {
      this.#armSilenceTimer(REPLICA_SILENCE_MS);
      // A distant store needs long to connect, so only the reads leave that cannot wait for the attempt to fail.
      if (nowMs - state.sinceMs > 1.5 * REPLICA_SILENCE_MS) {
        this.#handBackReplicaReads(({ dueMs }) => dueMs - nowMs < PROBE_TIMEOUT_MS);
      }
    } else if (state.type === 'open' && this.#silenceProbe === 'none') {
      const oldest = [...this.#inFlight.values()].find((call) => call.isReplicaRead);
      const leftMs = Math.max(this.#lastReplyMs, oldest?.sentMs ?? 0) + REPLICA_SILENCE_MS - nowMs;
      if (oldest === undefined && this.#queue.length === 0) {
        return;
      }
      if (leftMs > 0) {
        this.#armSilenceTimer(leftMs);
      } else {
        void this.#probeSilent(state.channel);
      }
    }
  };

  /** Tells a frozen store from a slow read, which would be as slow at another replica. */
  async #probeSilent(channel: Channel): Promise<void> {
    const { clock } = this.#env;
    const heardMs = this.#lastReplyMs;
    const isUnheard = (): boolean => this.isOpen && this.#channel === channel && this.#lastReplyMs === heardMs;
    const onOverdue = (): void => {
      if (isUnheard()) {
        this.#silenceProbe = 'overdue';
        this.#handBackReplicaReads(() => true);
      }
    };
    this.#silenceProbe = 'running';
    const timer = clock.setTimer(REPLICA_SILENCE_MS + this.#roundTripMs, onOverdue, 'client-silence');
    try {
      // The store counts as stalled no sooner than for any other call.
      await this.#probe(channel, STALL_MS + PROBE_TIMEOUT_MS - REPLICA_SILENCE_MS);
    } catch (failure) {
      if (this.isSilent && isUnheard()) {
        this.#stall(channel, new RpcError(RpcStatus.UNAVAILABLE, `no responses, and ${briefOf(failure)}`));
      }
    }
    clock.clearTimer(timer);
    this.#silenceProbe = 'none';
    if (this.isOpen) {
      this.#armSilenceTimer(REPLICA_SILENCE_MS);
    }
  }

  #handBackReplicaReads(matches: (call: Call) => boolean): void {
    const leaves = (call: Call): boolean => call.isReplicaRead && matches(call);
    const [sent, queued] = [[...this.#inFlight.values()], this.#queue.drain().filter((call) => this.#isHeld(call))];
    sent.filter(leaves).forEach(({ requestId }) => this.#forget(requestId));
    queued.filter((call) => !leaves(call)).forEach((call) => this.#queue.forcePush(call));
    const cause = new RpcError(RpcStatus.UNAVAILABLE, `store ${this.storeId} is not responding`);
    for (const call of [...sent, ...queued].filter(leaves)) {
      // A handler of an earlier call may have ended this one.
      if (call.conn === this) {
        call.conn = undefined;
        this.#owner.onSilent(call, cause);
      }
    }
    this.#scheduleFlush();
    this.#leaveIfUseless();
  }

  /** A silent store that has lost a leadership counts as stalled without waiting for the timeout of its probe. */
  #stallIfReplaced(channel: Channel): void {
    const heardMs = this.#lastReplyMs;
    const onElected = (): void => {
      if (this.isOpen && this.#channel === channel && this.#stallProbeRuns && this.#lastReplyMs === heardMs) {
        const text = `no responses for ${STALL_MS} ms, and another store has become the leader`;
        this.#stall(channel, new RpcError(RpcStatus.UNAVAILABLE, text));
      }
    };
    // A healthy store is silent during long polls, and asking would wake the followers of idle regions.
    const late = [...this.#inFlight.values()].filter(({ kind, read }) => kind.isLongPoll !== true && read === 'leader');
    for (const entry of new Set(late.map((call) => call.entry as CachedRegion))) {
      this.#owner.awaitSuccessor(entry, this.storeId, onElected);
    }
  }

  async #probeStalled(channel: Channel): Promise<void> {
    this.#stallProbeRuns = true;
    const heardMs = this.#lastReplyMs;
    if (this.isOpen) {
      this.#stallIfReplaced(channel);
    }
    let failure: unknown;
    try {
      await this.#probe(channel, PROBE_TIMEOUT_MS);
    } catch (cause) {
      failure = cause;
    }
    this.#stallProbeRuns = false;
    const state = this.#state;
    if ((state.type !== 'open' && state.type !== 'stalled') || state.channel !== channel) {
      return;
    }
    // A probe may wait behind the load, so a reply that has arrived in the meantime counts for more than its failure.
    if (failure === undefined || this.#lastReplyMs > heardMs) {
      this.#lastHeardMs = this.#env.clock.monoMs();
      if (state.type === 'stalled') {
        this.#resume(channel);
      }
      this.#watchForStall();
    } else if (state.type === 'stalled') {
      this.#armStallTimer(STALL_MS);
    } else {
      this.#stall(
        channel,
        new RpcError(RpcStatus.UNAVAILABLE, `no responses for ${STALL_MS} ms, and ${briefOf(failure)}`),
      );
    }
  }
}

/** Whether the status is one with which a server rejects a call before it executes anything. */
function isRefusal(error: RpcError): boolean {
  return (
    error.status === RpcStatus.INVALID_ARGUMENT ||
    error.status === RpcStatus.UNIMPLEMENTED ||
    error.status === RpcStatus.PERMISSION_DENIED ||
    error.status === RpcStatus.FAILED_PRECONDITION
  );
}

function endCause(end: StreamEnd): unknown {
  if (end.status === RpcStatus.INVALID_ARGUMENT || end.status === RpcStatus.UNIMPLEMENTED) {
    return new ServerRefusedError(`the store ended the stream: ${end.message}`);
  }
  return new RpcError(
    end.status === RpcStatus.OK ? RpcStatus.UNAVAILABLE : end.status,
    end.status === RpcStatus.OK ? 'the store ended the stream' : `the stream broke: ${end.message}`,
  );
}
