/** A cluster with TLS and the user `shop`, which may write `shop/` and read `catalog/`. */
import { join } from 'node:path';
import { expect } from 'vitest';
import { createCertificate } from '../../src/cli/cert/directory.ts';
import { filesOf, flagsOf } from '../../src/cli/cert/files.ts';
import { type Braid, connect } from '../../src/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { loadTls } from '../../src/rpc/grpc/tls-credentials.ts';
import { healthMethods } from '../../src/rpc/services/health.ts';
import type { CertificateFiles } from '../support/certificates.ts';
import { braid, type ClusterOptions, type Ended, TestCluster } from './cluster.ts';

export interface UserCluster extends AsyncDisposable {
  readonly cluster: TestCluster;
  readonly certs: string;
  readonly txnPd: string;
  readonly root: Braid;
  filesOf(name: string): CertificateFiles;
  connect(name: string): Promise<Braid>;
  /** Runs a command line, whose words contain no spaces, in the directory of the cluster. */
  run(line: string, name?: string): Promise<Ended>;
  /** Like `run`, but requires success, and returns the output. */
  must(line: string, name?: string): Promise<string>;
  /** Returns what a port says to a new connection: `accepted`, or the error. */
  verdictOf(name: string, address: string): Promise<string>;
}

function createServerCertificate(directory: string): CertificateFiles {
  const certs = join(directory, 'certs');
  createCertificate(
    certs,
    { name: 'server', role: 'admin', hosts: ['127.0.0.1'] },
    { validMs: 3_600_000, replaces: false },
  );
  return filesOf(certs, 'server');
}

/** A function in `options.tls` must put the CA and the certificate `server` into the folder `certs`. */
export async function startUserCluster(options: ClusterOptions = {}): Promise<UserCluster> {
  const cluster = await TestCluster.start({
    ...options,
    pdSettings: ['pd.txn-addr=127.0.0.1:0', ...(options.pdSettings ?? [])],
    tls: options.tls ?? createServerCertificate,
  });
  const certs = cluster.directory.join('certs');
  const clients: Braid[] = [];
  const users: UserCluster = {
    cluster,
    certs,
    txnPd: (await cluster.pd.line(/^TiKV's transactional clients: (\S+)/m))[1] as string,
    root: await cluster.client({ timeoutMs: 60_000 }),
    filesOf: (name) => filesOf(certs, name),
    connect: async (name) => {
      const client = await connect({
        pd: cluster.pdAddress.split(','),
        tls: filesOf(certs, name),
        timeoutMs: 30_000,
        connectTimeoutMs: 30_000,
      });
      clients.push(client);
      return client;
    },
    run: (line, name = 'server') =>
      braid([...line.split(' '), '--pd', cluster.pdAddress, '--timeout', '50s', ...flagsOf(filesOf(certs, name))], {
        cwd: cluster.directory.path,
      }),
    must: async (line, name) => {
      const { code, stdout, stderr } = await users.run(line, name);
      expect(code, stderr).toBe(0);
      return stdout;
    },
    verdictOf: (name, address) => {
      const channel = createGrpcNet({ tls: loadTls(filesOf(certs, name)) }).dial(address);
      return channel
        .unary(healthMethods.check.path, new Uint8Array(), { timeoutMs: 30_000 })
        .then(() => 'accepted', String)
        .finally(() => channel.close());
    },
    [Symbol.asyncDispose]: () => {
      clients.forEach((client) => client.destroy());
      return cluster[Symbol.asyncDispose]();
    },
  };
  await users.must('ctl user add shop --write shop/ --read catalog/');
  return users;
}
