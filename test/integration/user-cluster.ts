/** A cluster with TLS and the user `shop`, which may write `shop/` and read `catalog/`. */
import { join } from 'node:path';
import { expect } from 'vitest';
import { createCertificate } from '../../src/cli/cert/directory.ts';
import { filesOf, flagsOf } from '../../src/cli/cert/files.ts';
import { type Braid, connect } from '../../src/index.ts';
import type { CertificateFiles } from '../support/certificates.ts';
import { braid, type ClusterOptions, type Ended, TestCluster, waitFor } from './cluster.ts';
import { USER_LEVEL } from '../../src/meta/feature-level.ts';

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
}

export async function startUserCluster(options: ClusterOptions = {}): Promise<UserCluster> {
  const cluster = await TestCluster.start({
    ...options,
    pdSettings: ['pd.txn-addr=127.0.0.1:0', ...(options.pdSettings ?? [])],
    tls: (directory) => {
      createCertificate(
        join(directory, 'certs'),
        { name: 'server', role: 'admin', hosts: ['127.0.0.1'] },
        { validMs: 3_600_000, replaces: false },
      );
      return filesOf(join(directory, 'certs'), 'server');
    },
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
    [Symbol.asyncDispose]: () => {
      clients.forEach((client) => client.destroy());
      return cluster[Symbol.asyncDispose]();
    },
  };
  await waitFor(
    'the feature level of users',
    async () => ((await users.root.admin().status()).processes?.featureLevel ?? 0) >= USER_LEVEL,
  );
  await users.must('ctl user add shop --write shop/ --read catalog/');
  return users;
}
