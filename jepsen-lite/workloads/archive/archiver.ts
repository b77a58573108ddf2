/** The processes of `braid archive run`, and the storage that they write to. */
import { join } from 'node:path';
import type { ObjectStore } from '../../../src/objectstore/index.ts';
import { openLocation } from '../../../src/objectstore/location.ts';
import { type Fault as RequestFault, startS3Proxy } from '../../../test/support/s3-proxy.ts';
import { hasS3Server, S3Server } from '../../../test/support/s3-server.ts';
import { logFileOf } from '../../cluster/logs.ts';
import { NODE } from '../../cluster/member.ts';
import { Service } from '../../cluster/service.ts';
import { CLIENTS } from '../../network/network.ts';
import { dataOf } from '../../run/record.ts';
import type { Stage } from '../../run/stage.ts';
import { demand } from '../../run/waiting.ts';

/**
 * Even a short run has several bases and many restore points, and the default retention keeps all of them. Checking a point reads
 * all data, so a long run gets longer intervals.
 */
const runFlags = ({ plan }: Stage): string[] => [
  ...['--interval', `${Math.max(200, Math.round(plan.faultsMs / 600))}ms`],
  ...['--base-every', `${Math.max(8000, Math.round(plan.faultsMs / 30))}ms`],
];

export interface Storage {
  /** The location and its flags, as arguments of a command. They lead through the proxy. */
  readonly args: readonly string[];
  /** It bypasses the proxy. */
  readonly store: ObjectStore;
  /** While it is set, the proxy passes every request to it. */
  fault: RequestFault | undefined;
  readonly close: () => Promise<void>;
}

/** Starts the S3 server behind a proxy. Without that server, the archive is a directory. */
export async function openStorage({ cluster }: Stage): Promise<Storage> {
  const data = dataOf(cluster.directory);
  // The files of the server and of restores are then removed with the run's data.
  process.env['TMPDIR'] = data;
  if (!hasS3Server('archives on S3')) {
    const path = join(data, 'archive');
    return { args: [path], store: await openLocation(path), fault: undefined, close: () => Promise.resolve() };
  }
  const server = await S3Server.start();
  const location = server.newLocation();
  const proxy = await startS3Proxy(
    server.endpoint,
    (request, forward) => storage.fault?.(request, forward) ?? forward(),
  );
  const storage: Storage = {
    args: [location, '--endpoint', proxy.endpoint],
    store: await openLocation(location, { endpoint: server.endpoint }),
    fault: undefined,
    close: () => {
      proxy[Symbol.dispose]();
      return server[Symbol.asyncDispose]();
    },
  };
  return storage;
}

/** A command of the program, on the links of the clients. */
export class Command extends Service {
  readonly #stage: Stage;
  readonly #args: readonly string[];

  constructor(stage: Stage, name: string, args: readonly string[]) {
    super(name, stage.fail);
    this.#stage = stage;
    this.#args = args;
  }

  override async start(): Promise<void> {
    const { cluster } = this.#stage;
    this.launch({
      command: [...NODE, cluster.program, ...this.#args, '--pd', cluster.endpoints.join(), '--timeout', '10s'],
      env: { JEPSEN_DETOURS: JSON.stringify(cluster.network.detoursOf(CLIENTS)) },
      logFile: logFileOf(cluster.directory, this.name),
    });
  }
}

/** A failure may end an archiver only while it starts. It is then started again, as a service manager would do. */
export async function startArchiver(stage: Stage, storage: Storage): Promise<Service> {
  const archiver = new Command(stage, 'archiver', ['archive', 'run', ...storage.args, ...runFlags(stage)]);
  archiver.mayEnd = true;
  await demand('the archiver to start', async () => {
    if (/ (created|continuing) the archive /.test(archiver.output) && archiver.isRunning) {
      return true;
    }
    const { output } = archiver;
    if (!archiver.isRunning) {
      await archiver.start();
    }
    throw new Error(output);
  });
  archiver.mayEnd = false;
  return archiver;
}
