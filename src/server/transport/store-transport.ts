/**
 * Store-to-store traffic of one store: a link to each other store for Raft messages, transfers for snapshots, and the
 * service other stores call. Decides nothing about regions.
 */
import type { PeerMessage } from '../../codec/peer-message.ts';
import type { Engine } from '../../env/engine.ts';
import { RpcStatus } from '../../env/net.ts';
import { FLOOR_LEVEL } from '../../meta/feature-level.ts';
import type { PeerTransport, SnapshotSource } from '../../region/context.ts';
import { type ServiceBuilder, toRpcError } from '../../rpc/service-builder.ts';
import { peerMethods } from '../../rpc/services/peer.ts';
import type { StoreIdentity } from '../service/request-context.ts';
import { ACK_EVERY_FRAMES } from './ack-watch.ts';
import { checkCaller, type Introduction, introductionOf } from './identity.ts';
import { Link, type LinkEnv, type LinkStats } from './link.ts';
import { receiveTransfer, SnapshotSends, type SnapshotTarget } from './snapshot-transfer.ts';
import { sumOf } from '../../base/sum.ts';

export interface TransportOptions {
  readonly env: LinkEnv;
  readonly self: StoreIdentity;
  readonly engine: Engine;
  readonly introduce?: () => Introduction;
  /** Returns the last known `host:port` of a store. */
  readonly resolve: (storeId: number) => Promise<string>;
  /** The bytes of the messages that may wait for one other store. */
  readonly queueBytesMax?: number;
  readonly snapshotSendsMax: number;
  readonly snapshotChunkBytes: number;
  /** In use in the cluster: what is sent may need it. Default: the floor. */
  readonly featureLevel?: () => number;
}

export interface TransportStats extends Readonly<LinkStats> {
  readonly openLinks: number;
}

export class StoreTransport implements PeerTransport {
  readonly #options: TransportOptions;
  readonly #featureLevel: () => number;
  readonly #links = new Map<number, Link>();
  readonly #dirty = new Set<Link>();
  readonly #snapshots: SnapshotSends;
  /** Told when a connection broke; set once, before the first message. */
  onUnreachable: (storeId: number) => void = () => undefined;
  #isClosed = false;

  constructor(options: TransportOptions) {
    this.#options = options;
    this.#featureLevel = options.featureLevel ?? (() => FLOOR_LEVEL);
    this.#snapshots = new SnapshotSends({
      ...options,
      sendsMax: options.snapshotSendsMax,
      chunkBytes: options.snapshotChunkBytes,
      featureLevel: this.#featureLevel,
    });
  }

  get sendingSnapshots(): number {
    return this.#snapshots.running;
  }

  send(message: PeerMessage): void {
    const link = this.#linkTo(message.to.storeId);
    link.send(message);
    this.#dirty.add(link);
  }

  sendSnapshot(message: PeerMessage, source: SnapshotSource, done: (ok: boolean) => void): void {
    this.#snapshots.send(message, source, done);
  }

  sentBytes(storeId: number): number {
    return this.#links.get(storeId)?.sentBytes ?? 0;
  }

  flush(): void {
    for (const link of this.#dirty) {
      link.flush();
    }
    this.#dirty.clear();
  }

  stats(): TransportStats {
    const links = [...this.#links.values()];
    return {
      sentMessages: sumOf(links, ({ stats }) => stats.sentMessages),
      sentFrames: sumOf(links, ({ stats }) => stats.sentFrames),
      droppedMessages: sumOf(links, ({ stats }) => stats.droppedMessages),
      connects: sumOf(links, ({ stats }) => stats.connects),
      openLinks: links.filter(({ isOpen }) => isOpen).length,
    };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const link of this.#links.values()) {
      link.close();
    }
    await this.#snapshots.close();
  }

  #linkTo(toStore: number): Link {
    let link = this.#links.get(toStore);
    if (link === undefined) {
      const onUnreachable = (storeId: number): void => this.onUnreachable(storeId);
      link = new Link({ ...this.#options, toStore, featureLevel: this.#featureLevel, onUnreachable });
      if (this.#isClosed) {
        link.close();
      }
      this.#links.set(toStore, link);
    }
    return link;
  }
}

/** What incoming messages are given to. */
export interface PeerTarget extends SnapshotTarget {
  receive(message: PeerMessage): void;
}

/** Adds the service that other stores call. */
export function addPeerService(
  builder: ServiceBuilder,
  options: {
    readonly env: Pick<LinkEnv, 'clock' | 'log'>;
    readonly self: StoreIdentity;
    readonly target: PeerTarget;
    /** Called for each store that connects. It refuses the store by rejecting with an RpcError. */
    readonly admit?: (storeId: number, introduction: Introduction) => Promise<void>;
  },
): void {
  const { env, self, target } = options;
  builder.stream(peerMethods.raftStream, (stream, call) => {
    const fromStore = checkCaller(call, self);
    const introduction = introductionOf(call);
    let frames = 0;
    const receive = (messages: readonly PeerMessage[]): void => {
      for (const message of messages) {
        if (message.to.storeId !== self.storeId) {
          stream.cancel(
            RpcStatus.INVALID_ARGUMENT,
            `a message is for store ${message.to.storeId}, this is store ${self.storeId}`,
          );
          return;
        }
        target.receive(message);
      }
      frames++;
      if (frames % ACK_EVERY_FRAMES === 0) {
        stream.send({ frames });
      }
    };
    const open = (): void => {
      // Tells the sender that somebody is there, long before there is something to acknowledge.
      stream.send({ frames });
      stream.onMessage = receive;
    };
    const admission = introduction && options.admit?.(fromStore, introduction);
    if (admission === undefined) {
      open();
    } else {
      const early: (readonly PeerMessage[])[] = [];
      stream.onMessage = (messages) => void early.push(messages);
      void admission.then(
        () => {
          open();
          early.splice(0).forEach(receive);
        },
        (cause: unknown) => {
          const { status, message } = toRpcError(cause);
          stream.cancel(status, message);
        },
      );
    }
    stream.onHalfClose = () => stream.end();
    stream.onEnd = (end) => {
      env.log.debug({ fromStore, status: end.status, reason: end.message }, 'the stream of another store ended');
    };
  });
  const incoming = new Set<unknown>();
  builder.stream(peerMethods.snapshot, (stream, call) => {
    receiveTransfer(stream, { env, target, self, incoming, fromStore: checkCaller(call, self) });
  });
}
