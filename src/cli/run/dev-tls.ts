/** `braid dev --tls`: an authority in `<data-dir>/certs`, a certificate for all processes, and one for each role. */
import { resolve } from 'node:path';
import { shellWord } from '../../base/shell-word.ts';
import { ROLES } from '../../rpc/roles.ts';
import { filesOf, flagsOf } from '../cert/files.ts';
import { span } from '../common-options.ts';
import type { TlsFiles } from '../contexts.ts';
import type { DevRecord } from './dev-directory.ts';

const PROCESSES = 'cluster';

const directoryIn = (dataDir: string): string => resolve(dataDir, 'certs');

/** Anew at every start, so that none has expired. The authority stays, and with it copies stay valid. */
export async function writeCertificates(dataDir: string, host: string): Promise<void> {
  const { createCertificate } = await import('../cert/directory.ts');
  const clients = ROLES.map((role) => ({ name: role, role, hosts: [] }));
  for (const holder of [{ name: PROCESSES, role: 'admin', hosts: [host, 'localhost'] } as const, ...clients]) {
    createCertificate(directoryIn(dataDir), holder, { validMs: span('1y'), replaces: true });
  }
}

export const memberTlsFlags = (dataDir: string, { tls }: DevRecord): readonly string[] =>
  tls ? flagsOf(filesOf(directoryIn(dataDir), PROCESSES)) : [];

/** To be spread into the options of `connect`. */
export const devTls = (dataDir: string, { tls }: DevRecord): { readonly tls?: TlsFiles } =>
  tls ? { tls: filesOf(directoryIn(dataDir), 'admin') } : {};

/** What makes the commands of the welcome work. */
export function tlsAdvice(dataDir: string): string {
  const { ca, cert, key } = filesOf(directoryIn(dataDir), 'admin');
  return `first: export BRAID_TLS_CA=${shellWord(ca)} BRAID_TLS_CERT=${shellWord(cert)} BRAID_TLS_KEY=${shellWord(key)}\n       (read.pem and write.pem in the same directory have fewer permissions)`;
}
