/** The port of the dashboard, from its opening to its end. */
import { constants } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import type { SecureContextOptions } from 'node:tls';
import { trustPartialChains } from '../../base/partial-chains.ts';
import { AppError } from '../../base/app-error.ts';
import type { AdminClient } from '../../client/admin/admin.ts';
import { briefOf } from '../../client/core/errors.ts';
import type { ClientEnv } from '../../client/core/store-conn.ts';
import { LoadMonitor, type Probe } from '../load/load-monitor.ts';
import { Observer, type Questions } from '../observe/observer.ts';
import type { AccessRules } from './access.ts';
import { loadAssets } from './assets.ts';
import { CommandCalls, type RunCommand } from './command-calls.ts';
import { KeyBrowser, type KeySource } from './key-browser.ts';
import { routes } from './routes.ts';

export interface DashboardOptions {
  /** `host:port`; port 0 takes a free one. */
  readonly address: string;
  /** Where the built page lies. */
  readonly directory: URL;
  /** Undefined serves plain text. */
  readonly tls: SecureContextOptions | undefined;
  readonly access: AccessRules;
  readonly admin: AdminClient;
  readonly data: KeySource;
  readonly clock: ClientEnv['clock'];
  /** Called once for each store. */
  readonly newProbe: () => Probe;
  /** The member that `admin` and `run` begin with. */
  readonly pd: string;
  readonly run: RunCommand;
  readonly ask: Questions;
}

export interface Dashboard {
  readonly url: string;
  renewTls(tls: SecureContextOptions): void;
  close(): void;
}

const CONNECTIONS_MAX = 512;
/** For the head of a request and for a handshake: slow senders must not collect connections. */
const OPENING_MS = 10_000;

/** No session is resumed: each connection shows its certificate anew. */
const secured = (tls: SecureContextOptions): SecureContextOptions => ({
  ...tls,
  secureOptions: constants.SSL_OP_NO_TICKET,
});

/** @throws AppError `Listen` */
export async function startDashboard(options: DashboardOptions): Promise<Dashboard> {
  const { address, tls, access, pd } = options;
  const assets = loadAssets(options.directory);
  // Whoever has no certificate may have the token, so the verdict waits for the request.
  const secure =
    tls &&
    createSecureServer({ ...secured(tls), requestCert: true, rejectUnauthorized: false, handshakeTimeout: OPENING_MS });
  if (secure !== undefined) {
    trustPartialChains(secure);
  }
  const server = secure ?? createServer();
  server.headersTimeout = OPENING_MS;
  server.maxConnections = CONNECTIONS_MAX;
  const sockets = new Set<Socket>();
  server.on('connection', (socket: Socket) => {
    sockets.add(socket.once('close', () => sockets.delete(socket)));
  });
  const colon = address.lastIndexOf(':');
  const host = address.slice(0, colon);
  try {
    await once(server.listen(Number(address.slice(colon + 1)), host.replace(/^\[(.*)\]$/, '$1')), 'listening');
  } catch (cause) {
    throw new AppError('Listen', `the dashboard cannot listen on ${address}: ${briefOf(cause)}`, {
      hint: 'stop the process that uses it, or choose another --dashboard-addr (port 0 takes a free one)',
      cause,
    });
  }
  // A connection that cannot be accepted is no reason for the member to stop.
  server.on('error', () => undefined);
  const load = new LoadMonitor(options.clock, options.newProbe);
  const keys = new KeyBrowser(options.data);
  const commands = new CommandCalls(options.run);
  const observer = new Observer(options.admin, load, options.ask);
  server.on('request', routes({ assets, observer, keys, commands, access, pd }));
  return {
    url: `${secure === undefined ? 'http' : 'https'}://${host}:${(server.address() as AddressInfo).port}/`,
    renewTls: (renewed) => {
      if (secure !== undefined) {
        secure.setSecureContext(secured(renewed));
        trustPartialChains(secure);
      }
    },
    close: () => {
      observer.close();
      load.close();
      server.close();
      for (const socket of sockets) {
        socket.destroy();
      }
    },
  };
}
