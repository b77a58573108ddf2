/** Opens connections of a real process: real clock, real chance, gRPC. The only file of the room that knows them. */
import { SILENT_LOGGER } from '../env/log.ts';
import { realAsyncContext } from '../env/real/real-async-context.ts';
import { backgroundClock, realClock } from '../env/real/real-clock.ts';
import { realOrigin } from '../env/real/real-origin.ts';
import { environmentVariables } from '../env/real/real-process.ts';
import { realRng } from '../env/real/real-rng.ts';
import { CertificateFiles } from '../rpc/grpc/certificate-files.ts';
import { createGrpcNet, type GrpcNet } from '../rpc/grpc/grpc-net.ts';
import { AdminClient } from './admin/admin.ts';
import { connectCore, openData } from './connect.ts';
import type { Braid } from './kv/kv.ts';
import { type TlsCredentials, loadTls } from '../rpc/grpc/tls-credentials.ts';
import type { ClientCore } from './core/client-core.ts';
import { withEnvironment } from './core/environment-options.ts';
import { tlsErrorOf } from './core/errors.ts';
import { type ConnectOptions, type TlsOptions, requireTlsOptions } from './core/options.ts';
import type { FunctionScope } from './core/outside-writes.ts';
import type { ClientEnv } from './core/store-conn.ts';
import { NodeTelemetry } from './telemetry/telemetry.ts';

/** @throws TlsError */
function credentialsOf(tls: TlsOptions | undefined): TlsCredentials | undefined {
  const given = requireTlsOptions(tls);
  try {
    return given === undefined ? undefined : loadTls(given);
  } catch (error) {
    throw tlsErrorOf(error) ?? error;
  }
}

function netFor(tls: TlsOptions | undefined): GrpcNet {
  // The files are remembered before they are loaded, so that a change in between is noticed.
  const files = requireTlsOptions(tls) && new CertificateFiles(tls as TlsOptions, loadTls);
  const renewedTls = (): TlsCredentials | undefined => {
    const change = files?.poll();
    return change?.type === 'renewed' ? change.credentials : undefined;
  };
  return createGrpcNet({ tls: credentialsOf(tls), renewedTls });
}

const asyncContext = realAsyncContext<FunctionScope>();

export const realClientEnv = ({ tls, tracer }: ConnectOptions): ClientEnv => ({
  clock: realClock(),
  backgroundClock: backgroundClock(),
  rng: realRng(),
  net: netFor(tls),
  log: SILENT_LOGGER,
  origin: realOrigin(),
  asyncContext,
  telemetry: new NodeTelemetry(tracer),
});

function realCore(given: ConnectOptions): Promise<ClientCore> {
  const options = withEnvironment(given, environmentVariables());
  return connectCore(realClientEnv(options ?? {}), options);
}

/**
 * Connects to a cluster. Without the option `pd`, it uses the variables `BRAID_PD` and `BRAID_TLS_*`, as the command line does. It rejects
 * if no PD endpoint answers within `connectTimeoutMs`, and the error lists each endpoint with its failure.
 * @throws TlsError, UnavailableError, ClusterMismatchError, UnsupportedError, InvalidArgumentError
 * @example
 * await using db = await connect({ pd, timeoutMs: 30_000 });
 * console.log(await db.get('absent')); // → undefined
 */
export async function connect(options: ConnectOptions = {}): Promise<Braid> {
  return openData(await realCore(options));
}

/**
 * Connects to a cluster for administration only. It takes the options of `connect`.
 * @example
 * await using admin = await connectAdmin({ pd, timeoutMs: 30_000 });
 * console.log((await admin.regions()).regions.length); // → 1
 */
export async function connectAdmin(options: ConnectOptions = {}): Promise<AdminClient> {
  return new AdminClient(await realCore(options), { owns: true });
}
