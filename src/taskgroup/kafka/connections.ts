/**
 * Connections to brokers. Each serves one request at a time: a broker answers in order, so a fetch or a join that waits
 * would hold up the heartbeat behind it, and a request can only be called off by closing its connection.
 */
import { isIP } from 'node:net';
import type { Connection, ConnectionOptions } from '@platformatic/kafka';
import { onAbort } from '../../base/abort.ts';
import { readSecretFile } from '../../env/real/secret-file.ts';
import { type BrokerAddress, brokerText, type KafkaAddress } from './address.ts';
import { reasonOf } from './failure.ts';
import type { KafkaLibrary } from './library.ts';
import { type KafkaRequests, negotiate } from './versions.ts';

/** The library's own time-outs leave a connection unusable, so the signal of the caller has to come first. */
const NEVER_MS = 2 ** 31 - 1;
const IDLE_MAX = 4;

/** Read for every connection, so that renewed certificates and passwords need no restart. */
async function accessTo(host: string, { tls, sasl }: KafkaAddress): Promise<ConnectionOptions> {
  const access: ConnectionOptions = { requestTimeout: NEVER_MS, connectTimeout: NEVER_MS };
  if (tls !== undefined) {
    const read = async (path: string | undefined): Promise<string | undefined> =>
      path === undefined ? undefined : readSecretFile(path);
    access.tls = { ca: await read(tls.ca), cert: await read(tls.cert), key: await read(tls.key) };
    access.tlsServerName = isIP(host) === 0;
  }
  if (sasl !== undefined) {
    access.sasl = { mechanism: sasl.mechanism, username: sasl.user, password: await readSecretFile(sasl.passwordFile) };
  }
  return access;
}

function discard(connection: Connection): void {
  connection.close(() => {});
  // There is no socket if the certificate could not be used; the event ends the library's wait for one.
  connection.socket?.destroy();
  connection.emit('close');
}

export type Request<T> = (connection: Connection, api: KafkaRequests) => Promise<T>;

export class Connections {
  readonly #library: KafkaLibrary;
  readonly #address: KafkaAddress;
  readonly #idle = new Map<string, Connection[]>();
  /** Kept for each connection, because a broker can be upgraded or downgraded between two. */
  readonly #requests = new WeakMap<Connection, KafkaRequests>();

  constructor(library: KafkaLibrary, address: KafkaAddress) {
    this.#library = library;
    this.#address = address;
  }

  async use<T>(broker: BrokerAddress, signal: AbortSignal, request: Request<T>): Promise<T> {
    const idle = this.#idle.getOrInsert(brokerText(broker), []);
    while (idle.at(-1)?.isConnected() === false) {
      discard(idle.pop() as Connection);
    }
    // Errors reach the request that meets them; as events without a listener they would end the process.
    const connection =
      idle.pop() ??
      new this.#library.Connection('braid', await accessTo(broker.host, this.#address)).on('error', () => {});
    const forget = onAbort(signal, () => discard(connection));
    let isSound = true;
    try {
      signal.throwIfAborted();
      await new Promise<void>((resolve, reject) => {
        void connection.connect(broker.host, broker.port, (error) => (error === null ? resolve() : reject(error)));
      });
      const api = this.#requests.get(connection) ?? (await negotiate(this.#library, connection, brokerText(broker)));
      this.#requests.set(connection, api);
      return await request(connection, api);
    } catch (error) {
      isSound = reasonOf(error) !== undefined;
      throw error;
    } finally {
      forget();
      if (isSound && connection.isConnected() && idle.length < IDLE_MAX) {
        idle.push(connection);
      } else {
        discard(connection);
      }
    }
  }

  /** Those in use end with the signals of their requests. */
  closeIdle(): void {
    for (const idle of this.#idle.values()) {
      idle.splice(0).forEach(discard);
    }
  }
}
