/** The Env of a server process. */
import { createEngineFactory, type EngineChoice } from '../../engine/index.ts';
import type { Env } from '../../env/env.ts';
import { abortOnUncaught, createPinoLogger, parseFailpoints, type RealLogger, realEnv } from '../../env/real/index.ts';
import { createGrpcNet, type GrpcNet } from '../../rpc/grpc/grpc-net.ts';
import { expiryOf, loadServerTls, type TlsCredentials } from '../../rpc/grpc/tls-credentials.ts';
import { addProcessMetrics } from '../../server/figures/process-metrics.ts';
import { by, Metrics } from '../../server/metrics.ts';
import { packageVersion } from '../package-version.ts';
import type { LogSettings, TlsSettings } from '../../server/settings.ts';
import { watchCertificates } from './certificate-watch.ts';

/** Failpoints of a process under test, as `name=action;…`. */
const FAILPOINTS_VARIABLE = 'BRAID_FAILPOINTS';

export interface RealProcess {
  readonly env: Env;
  readonly metrics: Metrics;
  readonly log: RealLogger;
  /** Closes connections, removes handlers, writes the log out. */
  close(): Promise<void>;
}

/** Certificates of a process; undefined for one that speaks plain text. @throws TlsFailure */
export const credentialsOf = (tls: TlsSettings): TlsCredentials | undefined =>
  tls.ca === '' ? undefined : loadServerTls(tls);

/** Connections that are turned away because of TLS are logged no more often than this. */
const REFUSAL_LOG_INTERVAL_MS = 1_000;

/** One line for many refusals: whoever dials wrongly dials again and again. */
function refusalLogger(log: RealLogger): (peer: string, why: string) => void {
  let lastMs = -Infinity;
  let unlogged = 0;
  return (peer, why) => {
    const nowMs = performance.now();
    if (nowMs - lastMs < REFUSAL_LOG_INTERVAL_MS) {
      unlogged++;
      return;
    }
    log.warn({ peer, why, ...(unlogged === 0 ? {} : { unlogged }) }, 'a connection was turned away by TLS');
    lastMs = nowMs;
    unlogged = 0;
  };
}

const DETOUR_LOG_INTERVAL_MS = 60_000;

function detourLogger(log: RealLogger): (address: string) => void {
  const lastMs = new Map<string, number>();
  return (address) => {
    const nowMs = performance.now();
    if (nowMs - (lastMs.get(address) ?? -Infinity) >= DETOUR_LOG_INTERVAL_MS) {
      lastMs.set(address, nowMs);
      log.info({ address }, 'a direct stream was not accepted and goes over gRPC, as to an earlier release or a proxy');
    }
  };
}

/** @throws TlsFailure */
export function createRealProcess(options: {
  readonly log: LogSettings;
  readonly fields: { readonly role: string };
  /** Default: plain text. Its files are followed while the process runs. */
  readonly tls?: TlsSettings;
  /** Default: whatever keeps the directory, LevelDB for a new one. */
  readonly engine?: EngineChoice;
}): RealProcess {
  const { level, file } = options.log;
  const log = createPinoLogger({ level, fields: options.fields, ...(file === '' ? {} : { destination: file }) });
  const failpoints = process.env[FAILPOINTS_VARIABLE];
  let onInvariantError: (error: unknown) => void = () => undefined;
  const net: GrpcNet = createGrpcNet({
    tls: options.tls === undefined ? undefined : credentialsOf(options.tls),
    onTlsRefused: refusalLogger(log),
    onNotDirect: detourLogger(log),
    onInvariantError: (error) => onInvariantError(error),
  });
  const env = realEnv({
    net,
    engines: createEngineFactory(options.engine),
    log,
    ...(failpoints === undefined ? {} : { failpoints: parseFailpoints(failpoints) }),
  });
  onInvariantError = (error): never => env.abort('bug', 'an invariant is broken in a request', error);
  const removeHandlers = abortOnUncaught(env);
  const { tls } = options;
  const stopWatching = tls === undefined || tls.ca === '' ? undefined : watchCertificates({ tls, net, log });
  const metrics = new Metrics();
  const stopMeasuring = addProcessMetrics(metrics, { role: options.fields.role, version: packageVersion() });
  metrics.gauge('braid_tls_expiry_time_seconds', 'Unix time at which a certificate in use expires.', () =>
    by('certificate', expiryOf(net.tls)),
  );
  return {
    env,
    metrics,
    log,
    close: async () => {
      stopWatching?.();
      stopMeasuring();
      await net.close(0);
      removeHandlers();
      env.clock.stop();
      log.flush();
    },
  };
}
