/** What a store and a PD member check before they write or listen. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Option } from 'commander';
import {
  ConfigError,
  type PdProcessConfig,
  type Role,
  type StoreProcessConfig,
  type TlsSettings,
} from '../../server/settings.ts';
import type { CliIo } from '../io.ts';

const INSECURE_VARIABLE = 'BRAID_INSECURE';
const LOOPBACK = /^(127(\.\d{1,3}){3}|localhost|\[::1\]):\d+$/;

/** A file or folder that only this role keeps at the top of its data directory. */
const MARKS: Readonly<Record<Role, string>> = { store: 'db', pd: 'CURRENT' };

/** Commander would turn the flag on for any value of its variable, so {@link refuseOpenPorts} reads that. */
export const insecureFlag = (): Option =>
  new Option(
    '--insecure',
    `serve other machines without TLS; anyone who reaches a port has full access (${INSECURE_VARIABLE}=true)`,
  );

/** Returns the addresses on which a process accepts calls or shows keys. An empty one is not used. */
export const servedAddresses = (config: StoreProcessConfig | PdProcessConfig): string[] =>
  'dashboard' in config
    ? [config.pd.addr, config.pd.txnAddr, config.dashboard.addr]
    : [config.server.addr, config.server.statusProbesOnly ? '' : config.server.statusAddr];

export function refuseOpenPorts(
  addresses: readonly string[],
  tls: TlsSettings,
  { insecure }: { readonly insecure?: true },
  env: CliIo['env'],
): void {
  const open = addresses.find((address) => address !== '' && !LOOPBACK.test(address));
  if (open !== undefined && tls.ca === '' && !insecure && !['true', '1'].includes(env[INSECURE_VARIABLE] ?? '')) {
    throw new ConfigError(
      `${open} is not a loopback address, and without TLS anyone who reaches it could see keys or change data`,
      `create certificates with "braid cert create" and pass --tls-ca, --tls-cert and --tls-key; on a closed network, pass --insecure or set ${INSECURE_VARIABLE}=true`,
    );
  }
}

/** A process in the directory of the other role would create a new, empty cluster or store. */
export function refuseOtherRole(dataDir: string, role: Role): void {
  const other = role === 'pd' ? 'store' : 'pd';
  if (existsSync(join(dataDir, MARKS[other])) && !existsSync(join(dataDir, MARKS[role]))) {
    const [owner, command] = other === 'pd' ? ['a PD member', 'braid pd'] : ['a store', 'braid server'];
    throw new ConfigError(
      `${dataDir} is the data directory of ${owner}`,
      `start "${command}" with it, or choose another --data-dir`,
    );
  }
}
