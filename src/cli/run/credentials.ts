/** This is separate from `real-process.ts`, so that a process that only supervises a store does not load the engine and gRPC. */
import { loadServerTls, type TlsCredentials } from '../../rpc/grpc/tls-credentials.ts';
import type { TlsSettings } from '../../server/settings.ts';

/** Returns the certificates of a process, or undefined if it uses no TLS. @throws TlsFailure */
export const credentialsOf = (tls: TlsSettings): TlsCredentials | undefined =>
  tls.ca === '' ? undefined : loadServerTls(tls);
