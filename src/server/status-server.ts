/** HTTP for people and monitoring: read-only, answers at once, never holds up the store. */
import { createServer, type Server, type ServerResponse } from 'node:http';
import { AppError } from '../base/app-error.ts';
import { isTrustedHost, untrustedHostMessage } from '../base/host-header.ts';
import type { AddressInfo } from 'node:net';

export interface StatusPage {
  readonly contentType: 'application/json' | 'text/plain; version=0.0.4; charset=utf-8' | 'text/plain; charset=utf-8';
  readonly status?: number;
  readonly body: string;
}

/** Pages by path; a path ending in `/` also gets everything below it as its argument. */
export type StatusRoutes = Readonly<Record<string, (rest: string, query: URLSearchParams) => StatusPage | undefined>>;

export const jsonPage = (value: unknown, status = 200): StatusPage => ({
  contentType: 'application/json',
  status,
  // 64-bit numbers travel as decimal text.
  body: `${JSON.stringify(value, (_key, part: unknown) => (typeof part === 'bigint' ? String(part) : part), 2)}\n`,
});

/** Time for the head of a request; slow senders must not collect connections. */
const HEADERS_TIMEOUT_MS = 5_000;
const CONNECTIONS_MAX = 64;

export interface StatusServer {
  /** `host:port` as bound. */
  readonly address: string;
  close(): Promise<void>;
}

export class StatusListenError extends AppError {
  constructor(address: string, cause: unknown) {
    super(
      'Listen',
      `cannot listen on the status address ${address}: ${cause instanceof Error ? cause.message : String(cause)}`,
      {
        hint: 'stop the process that uses it, or choose another --status-addr (an empty address disables the status port)',
        cause,
      },
    );
  }
}

function answer(response: ServerResponse, page: StatusPage): void {
  response.writeHead(page.status ?? 200, { 'content-type': page.contentType, 'cache-control': 'no-store' });
  response.end(page.body);
}

/** @param target path and query as they were sent */
export function findPage(routes: StatusRoutes, target: string): StatusPage | undefined {
  const [path = '/', query] = target.split('?');
  const route = Object.hasOwn(routes, path) ? path : path.slice(0, path.lastIndexOf('/') + 1);
  try {
    return routes[route]?.(path.slice(route.length), new URLSearchParams(query));
  } catch (cause) {
    // Looking at a process must not end it.
    return jsonPage({ error: String(cause) }, 500);
  }
}

/** Monitoring systems reach these under any name, and they show no keys or settings. */
export const isProbe = (path: string): boolean => ['/metrics', '/livez', '/readyz'].includes(path);

/**
 * @param allowedHosts see `isTrustedHost`
 * @throws StatusListenError
 */
export async function startStatusServer(
  address: string,
  routes: StatusRoutes,
  allowedHosts: readonly string[] = [],
): Promise<StatusServer> {
  const colon = address.lastIndexOf(':');
  const host = address.slice(0, colon).replace(/^\[(.*)\]$/, '$1');
  const server = createServer((request, response) => {
    if (request.method !== 'GET' && request.method !== 'HEAD') {
      answer(response, jsonPage({ error: 'only GET is served here' }, 405));
      return;
    }
    const [path = '/'] = (request.url ?? '/').split('?');
    if (!isProbe(path) && !isTrustedHost(request.headers.host, [address, ...allowedHosts])) {
      answer(response, jsonPage({ error: untrustedHostMessage('server.allowed-hosts') }, 403));
      return;
    }
    const page = findPage(routes, request.url ?? '/');
    answer(
      response,
      page ??
        jsonPage({ error: `no page ${path}; "braid ctl" shows settings and regions`, pages: Object.keys(routes) }, 404),
    );
  });
  server.headersTimeout = HEADERS_TIMEOUT_MS;
  server.maxConnections = CONNECTIONS_MAX;
  await new Promise<void>((resolve, reject) => {
    server.once('error', (cause) => reject(new StatusListenError(address, cause)));
    server.listen(Number(address.slice(colon + 1)), host, resolve);
  });
  return {
    address: `${address.slice(0, colon)}:${(server.address() as AddressInfo).port}`,
    close: () => closeServer(server),
  };
}

function closeServer(server: Server): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
    server.closeAllConnections();
  });
}
