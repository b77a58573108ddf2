/** The systems of the part "production". Each is loaded into a new directory, so that every run begins with an empty archive. */
import { execFile } from 'node:child_process';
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
import { startEtcd } from '../etcd/etcd-cluster.ts';
import { EtcdTarget } from '../etcd/etcd-target.ts';
import { GrpcSession } from '../etcd/grpc-session.ts';
import { note } from '../report.ts';
import type { Target } from '../target.ts';
import { updateInEtcd } from '../transactions/accounts.ts';
import { swap } from '../transactions/ongoing.ts';
import { openBraid } from './braid.ts';
import type { Context } from './context.ts';
import { fill } from './fill.ts';
import { readIntoPageCache } from './page-cache.ts';

const ETCD_CONNECTIONS = 4;
const CERTIFICATE_MS = 7 * 86_400_000;

export interface System {
  readonly label: string;
  readonly target: Target;
  /** These are undefined for etcd. */
  readonly db?: Braid;
  readonly admin?: AdminClient;
  /** The `main.js` of its build, by default this one. */
  readonly program?: string;
  readonly swap: (keys: readonly [Uint8Array, Uint8Array]) => Promise<void>;
  readonly recache: () => Promise<void>;
  /** Resolves when the archive has all earlier writes. */
  readonly untilArchived?: () => Promise<unknown>;
}

/** Starts systems in one directory, and stops all their parts in reverse order. */
export class Systems implements AsyncDisposable {
  readonly #context: Context;
  readonly #directory: string;
  readonly #stops: (() => Promise<void>)[] = [];

  constructor(context: Context, directory: string) {
    this.#context = context;
    this.#directory = directory;
  }

  /** A cluster without TLS, users or an archive. */
  async bare(label: string): Promise<System> {
    const directory = join(this.#directory, label);
    const cluster = this.#own(await openBraid(this.#context, directory));
    await this.#fill(cluster);
    return { ...systemOf(label, directory, cluster.db), admin: cluster.admin };
  }

  /** A cluster with TLS and an archiver. Its client is the SDK of the same build, as a user that is limited to its prefixes. */
  async production(label: string, program: string = PROGRAM): Promise<System> {
    const directory = join(this.#directory, label);
    const certs = join(directory, 'certs');
    const tls = serverCertificate(certs);
    const cluster = this.#own(await openBraid({ ...this.#context, program, tls }, directory));
    await this.#fill(cluster);

    const rights = ['--write', this.#context.data.settings.keyPrefix, '--write', '\\["shop"]'];
    const addUser = ['ctl', 'user', 'add', 'shop', ...rights, '--dir', certs, '--pd', cluster.address];
    await promisify(execFile)(process.execPath, [program, ...addUser, ...flagsOf(tls)]);
    const sdk = createRequire(resolve(program))('../index.js') as { connect: typeof connect };
    const db = this.#own(await sdk.connect({ pd: cluster.address, tls: filesOf(certs, 'shop') }));

    const archive = directoryAt(`${directory}-archive`);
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
    const directory = join(this.#directory, 'etcd');
    const tls = serverCertificate(join(directory, 'certs'));
    const etcd = await startEtcd(directory, 3, tls);
    this.#stops.push(() => etcd.stop());
    const target = this.#own(new EtcdTarget(etcd.leaderEndpoint, ETCD_CONNECTIONS, tls));
    const session = this.#own(new GrpcSession(etcd.leaderEndpoint, ETCD_CONNECTIONS, tls));
    await this.#fill(target);
    return {
      label: `etcd ${etcd.version}`,
      target,
      swap: (keys) => updateInEtcd(session, keys, (values) => values.toReversed()),
      recache: () => readIntoPageCache(directory),
    };
  }

  #own<T extends { close(): Promise<void> }>(part: T): T {
    this.#stops.push(() => part.close());
    return part;
  }

  async #fill(target: Target): Promise<void> {
    const { data, signal } = this.#context;
    await fill(target, data, signal, {});
    signal.throwIfAborted();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const stop of this.#stops.toReversed()) {
      await stop().catch((error: unknown) => note(`a system did not stop cleanly: ${String(error)}`));
    }
  }
}

function serverCertificate(directory: string): ReturnType<typeof filesOf> {
  const holder = { name: 'server', role: 'admin', hosts: ['127.0.0.1'] } as const;
  createCertificate(directory, holder, { validMs: CERTIFICATE_MS, replaces: false });
  return filesOf(directory, holder.name);
}

const systemOf = (label: string, directory: string, db: Braid): System => ({
  label,
  db,
  target: new BraidTarget(db),
  swap: (keys) => swap(db, keys),
  recache: () => readIntoPageCache(directory),
});
