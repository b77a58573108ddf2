/** Takes the cluster of a connection from the variables that the command line uses. */
import { InvalidArgumentError } from './errors.ts';
import type { ConnectOptions, TlsOptions } from './options.ts';

type Variables = Readonly<Record<string, string | undefined>>;

/** Where `braid dev` and `braid pd` listen by default. */
const LOCAL_PD = '127.0.0.1:2379';

/** The certificates in the variables belong to the cluster in the variables, so a program that gives `pd` uses neither. */
export function withEnvironment(options: ConnectOptions, variables: Variables): ConnectOptions {
  if (typeof options !== 'object' || options === null || options.pd !== undefined) {
    return options;
  }
  return { ...options, pd: variables['BRAID_PD'] || LOCAL_PD, tls: options.tls ?? tlsOf(variables) };
}

function tlsOf({ BRAID_TLS_CA: ca, BRAID_TLS_CERT: cert, BRAID_TLS_KEY: key }: Variables): TlsOptions | undefined {
  if (!ca && (cert || key)) {
    throw new InvalidArgumentError(`${cert ? 'BRAID_TLS_CERT' : 'BRAID_TLS_KEY'} requires BRAID_TLS_CA`, {
      hint: 'set BRAID_TLS_CA to the CA certificate of the cluster',
    });
  }
  return ca ? { ca, cert: cert || undefined, key: key || undefined } : undefined;
}
