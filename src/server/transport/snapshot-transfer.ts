/**
 * Sending and receiving region snapshots, each on a call of its own. They never share the connection of Raft's messages, so that a large
 * copy does not delay heartbeats. The sender keeps a window of chunks in flight; the receiver answers each one when it has taken it.
 */
import { Semaphore } from 'async-mutex';
import type { PeerMessage } from '../../codec/peer-message.ts';
import type { SnapshotPart } from '../../codec/peer-wire.ts';
import type { SnapshotChunk } from '../../codec/snapshot-record.ts';
import type { Clock, TimerId } from '../../env/clock.ts';
import type { Engine } from '../../env/engine.ts';
import type { Logger } from '../../env/log.ts';
import { type Channel, type Net, RpcStatus } from '../../env/net.ts';
import type { SnapshotReply } from '../../gen/braid/peer/v1/peer.ts';
import type { SnapshotSource } from '../../region/context.ts';
import type { StagedSnapshot } from '../../region/messages.ts';
import { RECEIVER_IS_BUSY, type SnapshotReceiver } from '../../region/snapshot/receive.ts';
import { SnapshotSender } from '../../region/snapshot/send.ts';
import { longSlotsOf } from '../../region/snapshot/slots.ts';
import { openStream, type TypedStream } from '../../rpc/call.ts';
import { peerMethods } from '../../rpc/services/peer.ts';
import type { StoreIdentity } from '../service/request-context.ts';
import { callMetadata } from './identity.ts';
import { SharedChannels } from './shared-channels.ts';
import type { Region } from '../../meta/region.ts';
import { CHUNKS_MIN, STORE_WINDOW_BYTES, TransferWindow } from './transfer-window.ts';

/** A transfer in which nothing happens for so long is given up by both sides. */
export const TRANSFER_STALL_MS = 30_000;
/** Raft asks for the next snapshot immediately, so a refusal is reported only after this time. */
const REFUSAL_PAUSE_MS = 500;
/** The memory of a waiting chunk besides its payload. */
const CHUNK_OVERHEAD_BYTES = 1024;
const REFUSED = 'refused: ';
/** Transfers waiting for their turn; each pins a view of the engine. */
const TRANSFERS_WAITING_MAX = 32;

/** While a store is filled, dozens of snapshots wait for their turn, and each asks again twice a second. */
const levelOf = (problem: string): 'debug' | 'warn' => (problem.endsWith(RECEIVER_IS_BUSY) ? 'debug' : 'warn');

const bytesOf = (chunk: SnapshotChunk): number =>
  (chunk.type === 'data' ? chunk.payload.length : 0) + CHUNK_OVERHEAD_BYTES;

// ------------------------------------------------------------------------------------------------- sending

export interface SnapshotSendsOptions {
  readonly env: { readonly net: Net; readonly clock: Clock; readonly log: Logger };
  readonly self: StoreIdentity;
  readonly engine: Engine;
  readonly resolve: (storeId: number) => Promise<string>;
  /** Most transfers at a time. */
  readonly sendsMax: number;
  readonly chunkBytes: number;
  /** In use in the cluster. */
  readonly featureLevel: () => number;
}

export class SnapshotSends {
  readonly #options: SnapshotSendsOptions;
  readonly #slots: Semaphore;
  /** The transfers that run or wait for a slot. */
  readonly #transfers = new Set<Promise<void>>();
  readonly #channels: SharedChannels;
  readonly #cancels = new Set<() => void>();
  /** How many of the transfers are long ones. */
  #long = 0;
  #isClosed = false;

  constructor(options: SnapshotSendsOptions) {
    this.#options = options;
    this.#channels = new SharedChannels(options.env.clock, (storeId) => this.#dial(storeId));
    this.#slots = new Semaphore(options.sendsMax);
  }

  get running(): number {
    return this.#options.sendsMax - this.#slots.getValue();
  }

  /** Takes the source over. `done` is called exactly once, never before this returns. */
  send(message: PeerMessage, source: SnapshotSource, done: (ok: boolean) => void): void {
    if (this.#isClosed || this.#transfers.size - this.running >= TRANSFERS_WAITING_MAX) {
      source.close();
      this.#options.env.clock.defer(() => done(false), 'snapshot-not-sent');
      return;
    }
    const long = source.isLong === true ? 1 : 0;
    if (this.#long + long > longSlotsOf(this.#options.sendsMax)) {
      // In the queue, it would pin a view of the engine and the region's log until another long transfer has ended.
      source.close();
      this.#options.env.clock.setTimer(REFUSAL_PAUSE_MS, () => done(false), 'snapshot-refused');
      return;
    }
    this.#long += long;
    const transfer = this.#slots
      .runExclusive(() => this.#run(message, source))
      .then((problem) => {
        this.#transfers.delete(transfer);
        this.#long -= long;
        if (problem?.startsWith(REFUSED) === true && !this.#isClosed) {
          source.onRefused?.(problem.slice(REFUSED.length));
          this.#options.env.clock.setTimer(REFUSAL_PAUSE_MS, () => done(false), 'snapshot-refused');
        } else {
          done(problem === undefined);
        }
      });
    this.#transfers.add(transfer);
  }

  /** Breaks every transfer and waits until their sources are closed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const cancel of [...this.#cancels]) {
      cancel();
    }
    await Promise.all([...this.#transfers]);
    this.#channels.close();
  }

  async #dial(storeId: number): Promise<Channel> {
    return this.#options.env.net.dial(await this.#options.resolve(storeId));
  }

  /** Returns what went wrong, if anything. It never rejects. */
  async #run(message: PeerMessage, source: SnapshotSource): Promise<string | undefined> {
    if (this.#isClosed) {
      source.close();
      return 'the store is stopping';
    }
    const { env, engine, chunkBytes } = this.#options;
    const toStore = message.to.storeId;
    const fields = { region: message.regionId, toStore, index: source.index };
    const sender = new SnapshotSender({ engine, source, chunkBytes });
    const startMs = env.clock.monoMs();
    try {
      env.log.debug(fields, 'sending a region snapshot');
      const problem = await this.#transfer(message, sender, source);
      if (problem === undefined) {
        env.log.info({ ...fields, tookMs: Math.round(env.clock.monoMs() - startMs) }, 'a region snapshot was sent');
      } else {
        env.log[levelOf(problem)]({ ...fields, reason: problem }, 'a region snapshot was not sent');
      }
      return problem;
    } catch (cause) {
      env.log.warn({ ...fields, cause }, 'a region snapshot was not sent');
      return String(cause);
    } finally {
      sender.close();
    }
  }

  /** Undefined if the receiver has everything, else what went wrong. */
  async #transfer(message: PeerMessage, sender: SnapshotSender, source: SnapshotSource): Promise<string | undefined> {
    const { env, self, featureLevel, chunkBytes } = this.#options;
    const { sizeBytes = 0 } = source;
    // A direct stream moves many bytes faster, but needs a connection of its own.
    const shared =
      sizeBytes > 0 && sizeBytes <= chunkBytes ? await this.#channels.borrow(message.to.storeId) : undefined;
    const channel = shared?.channel ?? (await this.#dial(message.to.storeId));
    const stream = openStream(channel, peerMethods.snapshot, {
      metadata: callMetadata(self, message.to.storeId, featureLevel()),
      isDirect: shared === undefined,
    });
    const events = new Events(env.clock);
    let outcome: { readonly problem: string | undefined } | undefined;
    const finish = (problem: string | undefined): void => {
      outcome ??= { problem };
      events.signal();
    };
    const window = new TransferWindow();
    let grantedBytes: number | undefined;
    const hasRoom = (): boolean =>
      grantedBytes !== undefined && window.hasRoom(Math.min(grantedBytes, STORE_WINDOW_BYTES / this.running));
    stream.onMessage = ({ reply, windowBytes = 0 }) => {
      if (reply?.$case === 'staged') {
        grantedBytes = windowBytes;
        window.noteStaged(reply.value, env.clock.monoMs());
        events.signal();
      } else if (reply?.$case === 'done') {
        finish(reply.value.accepted ? undefined : REFUSED + reply.value.reason);
      }
    };
    stream.onEnd = (end) => finish(`the call ended: ${end.message === '' ? `status ${end.status}` : end.message}`);
    const cancel = (): void => finish('this store is stopping');
    this.#cancels.add(cancel);
    try {
      stream.send({ type: 'message', message, sizeBytes });
      let isAllSent = false;
      while (outcome === undefined) {
        if (!isAllSent && source.isOutdated?.() === true) {
          finish('the snapshot is outdated');
        } else if (!isAllSent && hasRoom()) {
          const chunk = await sender.next();
          if (outcome === undefined && chunk !== undefined) {
            stream.send({ type: 'chunk', chunk });
            window.noteSent(bytesOf(chunk), env.clock.monoMs());
            isAllSent = chunk.type === 'end';
          }
        } else if (!(await events.next(TRANSFER_STALL_MS))) {
          finish(`no response for ${TRANSFER_STALL_MS} ms`);
        }
      }
      return outcome.problem;
    } finally {
      this.#cancels.delete(cancel);
      stream.cancel(RpcStatus.CANCELLED, 'the transfer has ended');
      if (shared === undefined) {
        channel.close();
      }
      shared?.release(outcome?.problem?.startsWith(REFUSED) === false);
    }
  }
}

/** Waits for "something happened", with a limit. */
class Events {
  readonly #clock: Clock;
  #pending = false;
  #wake: (() => void) | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  signal(): void {
    this.#pending = true;
    this.#wake?.();
  }

  /** True as soon as there was a signal since the last call, false after `limitMs` without one. */
  async next(limitMs: number): Promise<boolean> {
    if (!this.#pending) {
      await new Promise<void>((resolve) => {
        const timer = this.#clock.setTimer(limitMs, resolve, 'snapshot-stall');
        this.#wake = (): void => {
          this.#clock.clearTimer(timer);
          resolve();
        };
      });
      this.#wake = undefined;
    }
    const happened = this.#pending;
    this.#pending = false;
    return happened;
  }
}

// ------------------------------------------------------------------------------------------------- receiving

/** The part of the raftstore that takes snapshots in. */
export interface SnapshotTarget {
  /** Throws if the snapshot is not wanted now. */
  receiveSnapshot(message: PeerMessage, sizeBytes?: number): SnapshotReceiver;
  snapshotObstacle?(region: Region, peerId: number): string | undefined;
  snapshotReceived(message: PeerMessage, staged: StagedSnapshot): void;
}

/** Serves one incoming transfer. */
export function receiveTransfer(
  stream: TypedStream<SnapshotReply, SnapshotPart>,
  options: {
    readonly env: { readonly clock: Clock; readonly log: Logger };
    readonly target: SnapshotTarget;
    readonly self: StoreIdentity;
    readonly fromStore: number;
    /** The streams of all incoming transfers of this store. */
    readonly incoming: Set<unknown>;
  },
): void {
  const { env, target, self, fromStore, incoming } = options;
  const chunks: SnapshotChunk[] = [];
  let waitingBytes = 0;
  let transfer: { readonly message: PeerMessage; readonly receiver: SnapshotReceiver } | undefined;
  let isWorking = false;
  let isOver = false;
  let staged = 0;
  let stall: TimerId | undefined;

  const over = (): void => {
    isOver = true;
    incoming.delete(stream);
    env.clock.clearTimer(stall);
    // Has no effect on a complete one.
    transfer?.receiver.abort();
  };
  const answer = (accepted: boolean, reason: string): void => {
    if (!isOver) {
      if (!accepted) {
        env.log[levelOf(reason)](
          { region: transfer?.message.regionId, fromStore, reason },
          'a region snapshot was refused',
        );
      }
      stream.send({ reply: { $case: 'done', value: { accepted, reason } } });
      stream.end();
      over();
    }
  };
  const armStall = (): void => {
    env.clock.clearTimer(stall);
    stall = env.clock.setTimer(TRANSFER_STALL_MS, () => answer(false, 'the sender stopped sending'), 'snapshot-stall');
  };
  const acknowledge = (): void => {
    stream.send({
      reply: { $case: 'staged', value: staged },
      windowBytes: Math.floor(STORE_WINDOW_BYTES / incoming.size),
    });
    armStall();
  };
  const work = async (): Promise<void> => {
    for (let chunk = chunks.shift(); chunk !== undefined && transfer !== undefined && !isOver; chunk = chunks.shift()) {
      const { message, receiver } = transfer;
      waitingBytes -= bytesOf(chunk);
      const verdict = await receiver.accept(chunk);
      if (verdict.type === 'complete') {
        // The snapshot is ours now even if the sender has gone.
        target.snapshotReceived(message, verdict.staged);
        answer(true, '');
      } else if (verdict.type === 'refused') {
        answer(false, verdict.reason);
      } else if (!isOver) {
        staged++;
        acknowledge();
      }
    }
  };

  armStall();
  stream.onMessage = (part) => {
    if (isOver) {
      return;
    }
    if (part.type === 'message') {
      if (transfer !== undefined || part.message.to.storeId !== self.storeId) {
        answer(
          false,
          transfer === undefined
            ? `this is store ${self.storeId}, not ${part.message.to.storeId}`
            : 'a transfer can carry only one snapshot',
        );
        return;
      }
      try {
        transfer = { message: part.message, receiver: target.receiveSnapshot(part.message, part.sizeBytes) };
        transfer.receiver.onStopped = () => answer(false, 'the receiving store has stopped serving');
        const obstacle = target.snapshotObstacle?.(transfer.receiver.region, part.message.to.id);
        if (obstacle === undefined) {
          incoming.add(stream);
          acknowledge();
        } else {
          answer(false, obstacle);
        }
      } catch (cause) {
        answer(false, cause instanceof Error ? cause.message : String(cause));
      }
      return;
    }
    if (transfer === undefined || (chunks.length >= 2 * CHUNKS_MIN && waitingBytes > STORE_WINDOW_BYTES)) {
      answer(false, transfer === undefined ? 'a chunk came before its snapshot' : 'too many chunks are in flight');
      return;
    }
    chunks.push(part.chunk);
    waitingBytes += bytesOf(part.chunk);
    if (!isWorking) {
      isWorking = true;
      work().then(
        () => {
          isWorking = false;
        },
        (cause: unknown) => {
          env.log.warn({ region: transfer?.message.regionId, fromStore, cause }, 'a region snapshot was not received');
          answer(false, 'the receiving store cannot write');
        },
      );
    }
  };
  stream.onEnd = over;
}
