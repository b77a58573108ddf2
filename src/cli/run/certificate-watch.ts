/**
 * Certificates are renewed while a process runs: their files are looked at now and then, and when they have changed and
 * fit together, every new connection uses what they hold. Until they fit, and if they cannot be read, the process goes
 * on with what it has: files are often replaced one after the other.
 */
import type { Logger } from '../../env/log.ts';
import { CertificateFiles } from '../../rpc/grpc/certificate-files.ts';
import type { GrpcNet } from '../../rpc/grpc/grpc-net.ts';
import { loadServerTls } from '../../rpc/grpc/tls-credentials.ts';
import type { TlsSettings } from '../../server/settings.ts';
import { withoutPemText } from '../../base/credentials.ts';
import { messageOf } from '../failure.ts';

/** Time between two looks at the files. */
export const CERTIFICATE_CHECK_MS = 5_000;

export interface CertificateWatchOptions {
  readonly tls: Pick<TlsSettings, 'ca' | 'cert' | 'key'> & Partial<TlsSettings>;
  readonly net: Pick<GrpcNet, 'renewTls'>;
  readonly log: Logger;
}

/** Looks until the function that comes back is called. Does not keep the process alive. */
export function watchCertificates({ tls, net, log }: CertificateWatchOptions): () => void {
  const files = new CertificateFiles(tls, loadServerTls);
  const shown = { ca: withoutPemText(tls.ca), cert: withoutPemText(tls.cert), key: withoutPemText(tls.key) };
  const look = (): void => {
    const change = files.poll();
    if (change.type === 'unreadable') {
      log.warn(shown, 'cannot read the certificate files; keeping the current certificates');
    } else if (change.type === 'renewed') {
      net.renewTls(change.credentials);
      log.info({ cert: shown.cert }, 'the certificates were renewed');
    } else if (change.type === 'invalid') {
      const why = messageOf(change.cause);
      log.warn({ why }, 'the certificate files changed but are invalid; keeping the current certificates');
    }
  };
  const timer = setInterval(look, CERTIFICATE_CHECK_MS).unref();
  return () => clearInterval(timer);
}
