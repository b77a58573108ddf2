/** The systems of the part "production". Their data, certificates and archives are kept for the next run. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { BraidTarget } from '../../src/cli/bench/braid-target.ts';
import { createCertificate } from '../../src/cli/cert/directory.ts';
import { filesOf, flagsOf } from '../../src/cli/cert/files.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import type { connect } from '../../src/client/real.ts';
import { directoryAt, pointAfter, startArchiver } from '../archive/context.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { type EtcdCluster, startEtcd } from '../etcd/etcd-cluster.ts';
import { EtcdTarget } from '../etcd/etcd-target.ts';
import { GrpcSession } from '../etcd/grpc-session.ts';
import { note } from '../report.ts';
import type { Target } from '../target.ts';
import { updateInEtcd } from '../etcd/etcd-update.ts';
import { rewrite } from '../transactions/ongoing.ts';
import { type Cluster, mainSet, openBraid } from './braid.ts';
import type { Context } from './context.ts';
import { readIntoPageCache } from './page-cache.ts';
import { directoryOf, openStored } from './stored.ts';

const ETCD_CONNECTIONS = 4;
const CERTIFICATE_MS = 365 * 86_400_000;

export interface System {
  readonly label: string;
  readonly target: Target;
  /** These are undefined for etcd. */
  readonly db?: Braid;
  readonly admin?: AdminClient;
  /** The `main.js` of its build, by default this one. */
  readonly program?: string;
  readonly rewrite: (keys: readonly [Uint8Array, Uint8Array]) => Promise<void>;
  readonly recache: () => Promise<void>;
  /** Resolves when the archive has all earlier writes. */
  readonly untilArchived?: () => Promise<unknown>;
}

/** Starts a system, and stops all its parts in reverse order. */
export class Systems implements AsyncDisposable {
  readonly #context: Context;
  readonly #stops: (() => Promise<void>)[] = [];

  constructor(context: Context) {
    this.#context = context;
  }

  /** A cluster without TLS, users or an archive. */
  async bare(label: string): Promise<System> {
    const set = { ...mainSet(this.#context), name: 'production-bare' };
    const cluster = this.#own((await openStored(this.#context, set)).target);
    return { ...systemOf(label, cluster.directory, cluster.db), admin: cluster.admin };
  }

  /** A cluster with TLS and an archiver. Its client is the SDK of the same build, as a user that is limited to its prefixes. */
  async production(label: string, name: string, program: string = PROGRAM): Promise<System> {
    const context = this.#context;
    const open = (at: string): Promise<Cluster> => openBraid({ ...context, program, tls: serverCertificate(at) }, at);
    const cluster = this.#own((await openStored(context, { name, data: context.data, open })).target);
    const { directory } = cluster;
    const [certs, tls] = [certsIn(directory), serverCertificate(directory)];

    const rights = ['--write', this.#context.data.settings.keyPrefix, '--write', '\\["shop"]'];
    const addUser = ['ctl', 'user', 'add', 'shop', ...rights, '--dir', certs, '--pd', cluster.address];
    if (!existsSync(filesOf(certs, 'shop').cert)) {
      await promisify(execFile)(process.execPath, [program, ...addUser, ...flagsOf(tls)]);
    }
    const sdk = createRequire(resolve(program))('../index.js') as { connect: typeof connect };
    const db = this.#own(await sdk.connect({ pd: cluster.address, tls: filesOf(certs, 'shop') }));

    const archive = directoryAt(join(directory, 'archive'));
    const archiver = await startArchiver(
      cluster.address,
      { ...archive, args: [...archive.args, ...flagsOf(tls)] },
      program,
    );
    this.#stops.push(() => archiver.stop());
    const untilArchived = async (): Promise<void> => {
      const nowMs = Date.now();
      // An idle archive stores restore points only rarely.
      await cluster.db.put('archived', '');
      await pointAfter(archive, nowMs);
    };
    return { ...systemOf(label, directory, db), admin: cluster.admin, program, untilArchived };
  }

  /** Members and clients authenticate each other with TLS. There are no users and no backup. */
  async etcd(): Promise<System> {
    const started: EtcdCluster[] = [];
    const open = async (at: string): Promise<Target> => {
      const members = await startEtcd(at, 3, serverCertificate(at));
      started.push(members);
      this.#stops.push(() => members.stop());
      return new EtcdTarget(members.leaderEndpoint, ETCD_CONNECTIONS, serverCertificate(at));
    };
    const set = { name: 'etcd-tls', data: this.#context.data, open };
    const target = this.#own((await openStored(this.#context, set)).target);
    const directory = directoryOf(this.#context, set);
    const [etcd, tls] = [started[0] as EtcdCluster, serverCertificate(directory)];
    const session = this.#own(new GrpcSession(etcd.leaderEndpoint, ETCD_CONNECTIONS, tls));
    return {
      label: `etcd ${etcd.version}`,
      target,
      rewrite: (keys) => updateInEtcd(session, keys, (values) => values),
      recache: () => readIntoPageCache(directory),
    };
  }

  #own<T extends { close(): Promise<void> }>(part: T): T {
    this.#stops.push(() => part.close());
    return part;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const stop of this.#stops.toReversed()) {
      await stop().catch((error: unknown) => note(`a system did not stop cleanly: ${String(error)}`));
    }
  }
}

const certsIn = (directory: string): string => join(directory, 'certs');

function serverCertificate(directory: string): ReturnType<typeof filesOf> {
  const holder = { name: 'server', role: 'admin', hosts: ['127.0.0.1'] } as const;
  const files = filesOf(certsIn(directory), holder.name);
  if (!existsSync(files.cert)) {
    createCertificate(certsIn(directory), holder, { validMs: CERTIFICATE_MS, replaces: false });
  }
  return files;
}

const systemOf = (label: string, directory: string, db: Braid): System => ({
  label,
  db,
  target: new BraidTarget(db),
  rewrite: (keys) => rewrite(db, keys),
  recache: () => readIntoPageCache(directory),
});
