/**
 * A gRPC client whose connection attempts end when it is closed. grpc-js leaves them to the operating system, so an address that
 * drops packets would keep the process alive for minutes. It has no hook for its sockets, so this uses internals of the pinned version.
 */
import { connect, type NetConnectOpts, type Socket } from 'node:net';
import { type ChannelCredentials, Client, type ClientOptions, connectivityState } from '@grpc/grpc-js';

/** The kernel retries ever more rarely, so a new attempt finds a host that has returned sooner. */
const CONNECT_TIMEOUT_MS = 10_000;

interface Subchannel {
  readonly connector: { tcpConnect(address: NetConnectOpts): Promise<Socket> };
  getConnectivityState(): connectivityState;
}

interface ChannelInternals {
  readonly internalChannel: { readonly subchannelPool: { getOrCreateSubchannel(...args: unknown[]): Subchannel } };
}

export class AbortableClient extends Client {
  readonly #sockets = new Map<Subchannel, Socket>();
  #isClosed = false;

  /** The options must give the client its own pool of subchannels. */
  constructor(address: string, credentials: ChannelCredentials, options: ClientOptions) {
    super(address, credentials, options);
    const pool = (this.getChannel() as unknown as ChannelInternals).internalChannel.subchannelPool;
    const create = pool.getOrCreateSubchannel.bind(pool);
    pool.getOrCreateSubchannel = (...args) => {
      const subchannel = create(...args);
      subchannel.connector.tcpConnect = (target) => this.#connect(subchannel, target);
      return subchannel;
    };
  }

  #connect(subchannel: Subchannel, target: NetConnectOpts): Promise<Socket> {
    if (this.#isClosed) {
      return Promise.reject(new Error('the client is closed'));
    }
    return new Promise((resolve, reject) => {
      const socket = connect(target, () => {
        clearTimeout(timer);
        resolve(socket);
      });
      const timer = setTimeout(() => socket.destroy(new Error('connect ETIMEDOUT')), CONNECT_TIMEOUT_MS).unref();
      this.#sockets.set(subchannel, socket);
      socket.on('error', reject).once('close', () => {
        clearTimeout(timer);
        if (this.#sockets.get(subchannel) === socket) {
          this.#sockets.delete(subchannel);
        }
        reject(new Error('Socket closed'));
      });
    });
  }

  /** Established connections still close gracefully. */
  override close(): void {
    this.#isClosed = true;
    for (const [subchannel, socket] of this.#sockets) {
      if (socket.connecting || subchannel.getConnectivityState() === connectivityState.CONNECTING) {
        socket.destroy();
      }
    }
    super.close();
  }
}
