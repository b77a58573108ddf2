/** The Env of a server process. */
import { FAILPOINTS_VARIABLE } from '../../env/failpoints.ts';
import { createEngineFactory, type EngineChoice } from '../../engine/index.ts';
import type { Env } from '../../env/env.ts';
import { abortOnUncaught, createPinoLogger, parseFailpoints, type RealLogger, realEnv } from '../../env/real/index.ts';
import { connectionLimit } from '../../rpc/grpc/connection-limit.ts';
import { createGrpcNet, type GrpcNet } from '../../rpc/grpc/grpc-net.ts';
import { GRPC_NET_DEFAULTS } from '../../rpc/grpc/options.ts';
import { addProcessMetrics } from '../../server/figures/process-metrics.ts';
import { by, Metrics } from '../../server/metrics.ts';
import { packageVersion } from '../package-version.ts';
import type { LogSettings, TlsSettings } from '../../server/settings.ts';
import { watchCertificates } from './certificate-watch.ts';
import { detourLogger, refusalLogger } from './connection-log.ts';
import { credentialsOf } from './credentials.ts';

export interface RealProcess {
  readonly env: Env;
  readonly metrics: Metrics;
  readonly log: RealLogger;
  /** Closes connections, removes handlers, writes the log out. */
  close(): Promise<void>;
}

/** @throws TlsFailure */
export function createRealProcess(options: {
  readonly log: LogSettings;
  readonly fields: { readonly role: string };
  /** Default: plain text. Its files are followed while the process runs. */
  readonly tls?: TlsSettings;
  /** Default: whatever keeps the directory, LevelDB for a new one. */
  readonly engine?: EngineChoice;
  /** The largest entry or snapshot chunk that the settings allow. The limit of requests leaves room for it. */
  readonly payloadBytesMax?: number;
}): RealProcess {
  const { level, file } = options.log;
  const log = createPinoLogger({ level, fields: options.fields, ...(file === '' ? {} : { destination: file }) });
  // The data directory may belong to another account, as a mounted volume does, and then stays open.
  process.umask(0o077);
  // A process under test gets its failpoints as `name=action;…` or `parent`.
  const failpoints = process.env[FAILPOINTS_VARIABLE];
  if (failpoints) {
    log.warn(
      { failpoints },
      `${FAILPOINTS_VARIABLE} is set, so this process injects faults; unset it outside of tests`,
    );
  }
  let onInvariantError: (error: unknown) => void = () => undefined;
  const monoMs = (): number => performance.now();
  const net: GrpcNet = createGrpcNet({
    tls: options.tls === undefined ? undefined : credentialsOf(options.tls),
    onTlsRefused: refusalLogger(log, monoMs),
    connectionsMax: connectionLimit(),
    onTooManyConnections: refusalLogger(log, monoMs, 'a connection was refused'),
    requestBytesMax: Math.max(GRPC_NET_DEFAULTS.requestBytesMax, 2 * (options.payloadBytesMax ?? 0)),
    onNotDirect: detourLogger(log, monoMs),
    onInvariantError: (error) => onInvariantError(error),
  });
  const env = realEnv({
    net,
    engines: createEngineFactory(options.engine),
    log,
    ...(failpoints === undefined
      ? {}
      : { failpoints: failpoints === 'parent' ? failpoints : parseFailpoints(failpoints) }),
  });
  onInvariantError = (error): never => env.abort('bug', 'a request violated an invariant', error);
  const removeHandlers = abortOnUncaught(env);
  const { tls } = options;
  const stopWatching = tls === undefined || tls.ca === '' ? undefined : watchCertificates({ tls, net, log });
  const metrics = new Metrics();
  const stopMeasuring = addProcessMetrics(metrics, { role: options.fields.role, version: packageVersion() });
  metrics.gauge('braid_tls_expiry_time_seconds', 'Unix time at which a certificate in use expires.', () =>
    by('certificate', { ...net.certificateExpiry() }),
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
