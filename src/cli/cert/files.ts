/** Names of the files in a directory of certificates. */
import { join } from 'node:path';
import type { TlsFiles } from '../contexts.ts';
import { UsageError } from '../failure.ts';

export const AUTHORITY = 'ca';

export const filesOf = (directory: string, name: string): Required<TlsFiles> => ({
  ca: join(directory, `${AUTHORITY}.pem`),
  cert: join(directory, `${name}.pem`),
  key: join(directory, `${name}-key.pem`),
});

export const flagsOf = ({ ca, cert, key }: Required<TlsFiles>): readonly string[] => [
  '--tls-ca',
  ca,
  '--tls-cert',
  cert,
  '--tls-key',
  key,
];

/** @throws UsageError */
export function checkName(name: string): void {
  if (!/^[a-z0-9][\w.@-]{0,63}$/i.test(name) || name.toLowerCase() === AUTHORITY || /-key$/i.test(name)) {
    throw new UsageError(
      `${JSON.stringify(name)} is not a valid certificate name`,
      `use up to 64 letters, digits and . _ @ -, not ending in -key; "${AUTHORITY}" is reserved for the CA, which is created with the first certificate`,
    );
  }
}
