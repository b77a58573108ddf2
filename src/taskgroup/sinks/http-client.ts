/** Connections to one HTTP server. `fetch` is not used, because it has time limits of its own and refuses some ports. */
import { once } from 'node:events';
import * as http from 'node:http';
import * as https from 'node:https';
import { connect as connectTcp, isIP } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { urlToHttpOptions } from 'node:url';

/** An unused connection is closed before the server or a firewall drops it. This does not limit a request. */
const IDLE_MS = 4_000;

export interface HttpAnswer {
  readonly status: number;
  readonly retryAfter: string | undefined;
}

/** Sends one request at a time, keeps its connection open, and follows no redirect. Only the caller's signal limits the time. */
export class HttpClient {
  readonly #url: URL;
  readonly #isTls: boolean;
  readonly #agent: http.Agent;
  /** The last request, until its connection is free for the next one. */
  #unfinished: http.ClientRequest | undefined;

  constructor(url: string) {
    this.#url = new URL(url);
    this.#isTls = this.#url.protocol === 'https:';
    this.#agent = new (this.#isTls ? https : http).Agent({ keepAlive: true, timeout: IDLE_MS });
  }

  /** Resolves when the server has accepted a connection, including its TLS handshake. No request is sent. */
  async reach(signal: AbortSignal): Promise<void> {
    const { hostname, port } = urlToHttpOptions(this.#url);
    const host = hostname ?? '';
    const socket = this.#isTls
      ? connectTls({ host, port: Number(port ?? 443), ...(isIP(host) === 0 ? { servername: host } : {}) })
      : connectTcp({ host, port: Number(port ?? 80) });
    try {
      await once(socket, this.#isTls ? 'secureConnect' : 'connect', { signal });
    } finally {
      socket.destroy();
    }
  }

  /** Resolves with the head of the response. Its body is discarded. */
  post(body: string, headers: Readonly<Record<string, string>>, signal: AbortSignal): Promise<HttpAnswer> {
    // A server may answer before it has read the request, or never end its response.
    this.#unfinished?.destroy();
    return new Promise((resolve, reject) => {
      const options = { method: 'POST', headers, agent: this.#agent, signal };
      const request = (this.#isTls ? https : http).request(this.#url, options, (response) => {
        response.on('error', () => {}).resume();
        // By then a short body has been read, so the next request can use the same connection.
        setImmediate(resolve, { status: response.statusCode ?? 0, retryAfter: response.headers['retry-after'] });
        request.off('error', reject).on('error', () => {});
      });
      this.#unfinished = request;
      request.on('error', reject).on('close', () => {
        this.#unfinished = this.#unfinished === request ? undefined : this.#unfinished;
      });
      request.end(body);
    });
  }

  close(): void {
    this.#agent.destroy();
  }
}
