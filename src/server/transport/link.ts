/**
 * The stream to one other store: collects messages, sends each store round as one frame, reconnects with growing
 * pauses. Messages may be dropped at any time (Raft repeats what matters); what has a limit here drops beyond it.
 */
import { unreachable } from '../../base/assert.ts';
import { exponentialMs } from '../../base/backoff.ts';
import { MIB } from '../../base/units.ts';
import type { PeerMessage } from '../../codec/peer-message.ts';
import type { Clock, TimerId } from '../../env/clock.ts';
import type { Logger } from '../../env/log.ts';
import { type Channel, type Net, RpcStatus } from '../../env/net.ts';
import type { Rng } from '../../env/rng.ts';
import { openStream, type TypedStream } from '../../rpc/call.ts';
import { peerMethods } from '../../rpc/services/peer.ts';
import type { RaftAck } from '../../gen/braid/peer/v1/peer.ts';
import type { StoreIdentity } from '../service/request-context.ts';
import { AckWatch } from './ack-watch.ts';
import { callMetadata, type Introduction, introductionMetadata } from './identity.ts';

/** Messages and bytes waiting for one store. */
export const QUEUE_MESSAGES_MAX = 8192;
const QUEUE_BYTES_MAX: number = 64 * MIB;
/** Frames are cut at about this size, so that one does not keep the receiver busy for long. */
const FRAME_BYTES_MAX: number = 1 * MIB;
const MESSAGE_OVERHEAD_BYTES = 128;
/** Frames the receiver has not acknowledged. */
const FRAMES_UNACKED_MAX = 2048;
/** Bounds of the pause after a broken connection. */
const BACKOFF_MIN_MS = 50;
const BACKOFF_MAX_MS = 2_000;
/**
 * How long a store that greets may take to do so. A connection that was begun while packets were lost may otherwise wait
 * for a minute or two after the network has healed, because the system repeats its first packet ever more seldom.
 */
const GREETING_MS = 3_000;
const GREETING_MS_MAX = 60_000;
/** A connection that lived so long was a good one: the next pause is short again. */
const GOOD_CONNECTION_MS = 5_000;

export interface LinkEnv {
  readonly net: Net;
  readonly clock: Clock;
  readonly rng: Rng;
  readonly log: Logger;
}

export interface LinkOptions {
  readonly env: LinkEnv;
  readonly self: StoreIdentity;
  readonly toStore: number;
  readonly queueBytesMax?: number | undefined;
  /** In use in the cluster. */
  readonly featureLevel: () => number;
  readonly introduce?: (() => Introduction) | undefined;
  /** Looks up the address of the store. */
  readonly resolve: (storeId: number) => Promise<string>;
  /** The connection broke or could not be made. */
  readonly onUnreachable: (storeId: number) => void;
}

type LinkState =
  | { readonly type: 'idle' }
  | { readonly type: 'resolving' }
  | {
      readonly type: 'open';
      readonly channel: Channel;
      readonly stream: TypedStream<readonly PeerMessage[], RaftAck>;
      readonly sinceMs: number;
      /** Runs until the other store says anything. */
      greeting: TimerId | undefined;
      isHeard: boolean;
    }
  /** Messages are dropped until the pause is over. */
  | { readonly type: 'pausing'; readonly timer: TimerId }
  | { readonly type: 'closed' };

export interface LinkStats {
  sentMessages: number;
  sentFrames: number;
  droppedMessages: number;
  connects: number;
}

function bytesOf(message: PeerMessage): number {
  const { body } = message;
  let bytes = MESSAGE_OVERHEAD_BYTES;
  if (body.type === 'raft') {
    for (const entry of body.message.entries) {
      bytes += entry.data.length + 16;
    }
  }
  return bytes;
}

/**
 * Orders a backlog so that all regions advance by the same number of bytes, each in its own order. The heartbeats and votes of other
 * regions then do not wait for the entries of one that catches up.
 */
function inFairOrder(queue: readonly PeerMessage[]): PeerMessage[] {
  const bytesByRegion = new Map<number, number>();
  return queue
    .map((message) => {
      const before = bytesByRegion.get(message.regionId) ?? 0;
      bytesByRegion.set(message.regionId, before + bytesOf(message));
      return { message, turn: Math.floor(before / FRAME_BYTES_MAX) };
    })
    .sort((a, b) => a.turn - b.turn)
    .map(({ message }) => message);
}

export class Link {
  readonly stats: LinkStats = { sentMessages: 0, sentFrames: 0, droppedMessages: 0, connects: 0 };
  sentBytes = 0;
  readonly #options: LinkOptions;
  readonly #acks: AckWatch;
  #state: LinkState = { type: 'idle' };
  #queue: PeerMessage[] = [];
  #queueBytes = 0;
  #isFull = false;
  #framesSent = 0;
  #framesAcked = 0;
  #failures = 0;
  #greetingMs: number = GREETING_MS;

  constructor(options: LinkOptions) {
    this.#options = options;
    this.#acks = new AckWatch(options.env.clock);
  }

  /** The other store has answered on this connection. */
  get isOpen(): boolean {
    return this.#state.type === 'open' && this.#state.isHeard;
  }

  /** Takes a message for the next flush, or drops it. */
  send(message: PeerMessage): void {
    const { type } = this.#state;
    // The first pause is short. A heartbeat that was dropped in it would let a mere reset cause elections.
    if (
      (type === 'pausing' && this.#failures > 1) ||
      type === 'closed' ||
      this.#queue.length >= QUEUE_MESSAGES_MAX ||
      this.#queueBytes >= (this.#options.queueBytesMax ?? QUEUE_BYTES_MAX)
    ) {
      this.stats.droppedMessages++;
      return;
    }
    this.#queue.push(message);
    this.#queueBytes += bytesOf(message);
  }

  /** Lets everything taken so far leave. */
  flush(): void {
    if (this.#queue.length === 0) {
      return;
    }
    switch (this.#state.type) {
      case 'idle':
        this.#connect();
        return;
      case 'open':
        if (this.#acks.givesUp(this.#framesSent - this.#framesAcked)) {
          this.#state.stream.cancel(RpcStatus.UNAVAILABLE, 'frames are not acknowledged');
        } else {
          this.#write(this.#state.stream);
        }
        return;
      case 'resolving':
      case 'pausing':
      case 'closed':
        return;
      default:
        unreachable(this.#state);
    }
  }

  close(): void {
    const state = this.#state;
    this.#state = { type: 'closed' };
    this.#dropQueue();
    if (state.type === 'open') {
      this.#stopWaiting(state);
      state.channel.close();
    } else if (state.type === 'pausing') {
      this.#options.env.clock.clearTimer(state.timer);
    }
  }

  #connect(): void {
    const { resolve, toStore } = this.#options;
    this.#state = { type: 'resolving' };
    resolve(toStore).then(
      (address) => {
        if (this.#state.type === 'resolving') {
          this.#open(address);
        }
      },
      (cause: unknown) => {
        if (this.#state.type === 'resolving') {
          this.#pause(`its address is unknown: ${cause instanceof Error ? cause.message : String(cause)}`);
        }
      },
    );
  }

  #open(address: string): void {
    const { env, self, toStore, featureLevel, introduce } = this.#options;
    const channel = env.net.dial(address);
    const stream = openStream(channel, peerMethods.raftStream, {
      metadata: { ...callMetadata(self, toStore, featureLevel()), ...(introduce && introductionMetadata(introduce())) },
      isDirect: true,
    });
    const sinceMs = env.clock.monoMs();
    const state: Extract<LinkState, { type: 'open' }> = {
      type: 'open',
      channel,
      stream,
      sinceMs,
      greeting: undefined,
      isHeard: false,
    };
    this.#state = state;
    const patienceMs = this.#greetingMs;
    const giveUp = (): void => {
      this.#greetingMs = Math.min(2 * patienceMs, GREETING_MS_MAX);
      stream.cancel(RpcStatus.UNAVAILABLE, `no response within ${Math.round(patienceMs)} ms`);
    };
    state.greeting = env.clock.setTimer(patienceMs, giveUp, 'peer-link-greeting');
    this.#isFull = false;
    this.#framesSent = 0;
    this.#framesAcked = 0;
    this.stats.connects++;
    stream.onMessage = (ack) => {
      state.isHeard = true;
      this.#stopWaiting(state);
      this.#greetingMs = GREETING_MS;
      this.#failures = 0;
      this.#framesAcked = ack.frames;
      if (ack.frames > 0) {
        this.#acks.acknowledged();
      }
      this.flush();
    };
    stream.onDrain = () => {
      this.#isFull = false;
      this.flush();
    };
    stream.onHalfClose = () => stream.cancel(RpcStatus.CANCELLED, 'the other store ended the stream');
    stream.onEnd = (end) => {
      this.#stopWaiting(state);
      if (this.#state === state) {
        channel.close();
        if (env.clock.monoMs() - sinceMs >= GOOD_CONNECTION_MS) {
          this.#failures = 0;
        }
        this.#pause(`${address}: ${end.message}`);
      }
    };
    env.log.debug({ toStore, address }, 'connecting to another store');
    this.#write(stream);
  }

  #stopWaiting(state: Extract<LinkState, { type: 'open' }>): void {
    if (state.greeting !== undefined) {
      this.#options.env.clock.clearTimer(state.greeting);
      state.greeting = undefined;
    }
  }

  #pause(reason: string): void {
    const { env, toStore, onUnreachable } = this.#options;
    this.#dropQueue();
    const limitMs = exponentialMs(BACKOFF_MIN_MS, this.#failures, BACKOFF_MAX_MS);
    this.#failures++;
    const delayMs = limitMs * (0.5 + env.rng.float() / 2);
    const timer = env.clock.setTimer(
      delayMs,
      () => {
        if (this.#state.type === 'pausing') {
          this.#state = { type: 'idle' };
          this.flush();
        }
      },
      'peer-link-pause',
    );
    this.#state = { type: 'pausing', timer };
    // One line when it starts and few afterwards: a store may be away for hours.
    const fields = { toStore, reason, failures: this.#failures };
    if (Number.isInteger(Math.log2(this.#failures))) {
      env.log.warn(fields, 'no connection to another store');
    } else {
      env.log.debug(fields, 'no connection to another store');
    }
    onUnreachable(toStore);
  }

  #write(stream: TypedStream<readonly PeerMessage[], RaftAck>): void {
    if (this.#queueBytes > FRAME_BYTES_MAX && !this.#isFull) {
      this.#queue = inFairOrder(this.#queue);
    }
    let at = 0;
    while (at < this.#queue.length && !this.#isFull && this.#framesSent - this.#framesAcked < FRAMES_UNACKED_MAX) {
      let bytes = 0;
      const from = at;
      while (at < this.#queue.length && bytes < FRAME_BYTES_MAX) {
        bytes += bytesOf(this.#queue[at] as PeerMessage);
        at++;
      }
      const frame = from === 0 && at === this.#queue.length ? this.#queue : this.#queue.slice(from, at);
      this.#framesSent++;
      this.sentBytes += bytes;
      this.stats.sentFrames++;
      this.stats.sentMessages += frame.length;
      this.#isFull = !stream.send(frame);
    }
    if (at >= this.#queue.length) {
      this.#queue = [];
      this.#queueBytes = 0;
    } else if (at > 0) {
      this.#queue = this.#queue.slice(at);
      this.#queueBytes = this.#queue.reduce((sum, message) => sum + bytesOf(message), 0);
    }
  }

  #dropQueue(): void {
    this.stats.droppedMessages += this.#queue.length;
    this.#queue = [];
    this.#queueBytes = 0;
  }
}
