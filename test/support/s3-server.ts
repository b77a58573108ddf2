/**
 * A real S3 server for tests: SeaweedFS on free loopback ports. It is found in `TEST_WEED`, in `.tmp/seaweedfs`, where `.ci/run`
 * installs it, or on the `PATH`.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { devNull, tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { S3 } from '@aws-sdk/client-s3';
import { freePortBase, waitFor } from '../integration/cluster.ts';

const WEED: string | undefined = [
  process.env['TEST_WEED'] ?? '',
  fileURLToPath(new URL('../../.tmp/seaweedfs/bin/weed', import.meta.url)),
  ...(process.env['PATH'] ?? '').split(delimiter).map((folder) => join(folder, 'weed')),
].find((path) => existsSync(path));

const SERVICES = ['master', 'volume', 'filer', 's3'] as const;
const BUCKET = 'backups';

/** Dummy credentials. The other variables keep the AWS SDK away from the developer's profile and from the metadata service. */
export const S3_ENVIRONMENT: Readonly<Record<string, string>> = {
  AWS_ACCESS_KEY_ID: 'test',
  AWS_SECRET_ACCESS_KEY: 'dummy-secret-of-tests',
  AWS_EC2_METADATA_DISABLED: 'true',
  AWS_CONFIG_FILE: devNull,
  AWS_SHARED_CREDENTIALS_FILE: devNull,
};

/** Replaces all AWS variables of this process, and so of the programs that it starts afterwards. */
export function useS3Environment(): void {
  for (const name of Object.keys(process.env).filter((one) => one.startsWith('AWS_'))) {
    delete process.env[name];
  }
  Object.assign(process.env, S3_ENVIRONMENT);
}

/** Whether the server is installed. If not, this prints a notice that `what` is skipped. */
export function hasS3Server(what: string): boolean {
  if (WEED === undefined) {
    process.stderr.write(`${what} are skipped, because SeaweedFS is not installed; .ci/run shows how to install it\n`);
  }
  return WEED !== undefined;
}

export class S3Server implements AsyncDisposable {
  /** The value for `--endpoint`. */
  readonly endpoint: string;
  readonly bucket: string = BUCKET;
  readonly #directory: string = mkdtempSync(join(tmpdir(), 'braid-s3-'));
  readonly #portBase: number;
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;
  readonly #kill = (): void => void this.#child.kill('SIGKILL');
  #locations = 0;

  private constructor(weed: string, portBase: number) {
    this.#portBase = portBase;
    this.endpoint = `http://127.0.0.1:${portBase + 2 * SERVICES.indexOf('s3')}`;
    const flags = [
      ...['-dir=.', '-ip=127.0.0.1', '-ip.bind=127.0.0.1', '-master.telemetry=false', '-s3', '-s3.port.iceberg=0'],
      ...SERVICES.flatMap((name, i) => [
        `-${name}.port=${portBase + 2 * i}`,
        `-${name}.port.grpc=${portBase + 2 * i + 1}`,
      ]),
      ...['-filer.localSocket=filer.sock', '-s3.localSocket=s3.sock'],
      ...['-master.volumeSizeLimitMB=64', '-volume.max=64', '-volume.preStopSeconds=0'],
    ];
    const log = openSync(join(this.#directory, 'server.log'), 'w');
    this.#child = spawn(weed, ['server', ...flags], {
      cwd: this.#directory,
      env: { ...S3_ENVIRONMENT, HOME: this.#directory, TMPDIR: this.#directory },
      stdio: ['ignore', log, log],
    });
    closeSync(log);
    this.#exited = once(this.#child, 'exit');
    process.once('exit', this.#kill);
  }

  /** Resolves when the bucket accepts objects. It also calls {@link useS3Environment}. */
  static async start(): Promise<S3Server> {
    if (WEED === undefined) {
      throw new Error('SeaweedFS is not installed; .ci/run shows how to install it');
    }
    useS3Environment();
    const server = new S3Server(WEED, await freePortBase(2 * SERVICES.length));
    const client = await server.client();
    try {
      await waitFor('the S3 server', () => client.createBucket({ Bucket: BUCKET }));
      // After its first object, the server delays writes for about twenty seconds while it warms up.
      for (const Key of ['first', 'second']) {
        await waitFor(`the ${Key} object`, () => client.putObject({ Bucket: BUCKET, Key, Body: Key }));
      }
      return server;
    } catch (cause) {
      const log = readFileSync(join(server.#directory, 'server.log'), 'utf8').slice(-2_000);
      await server[Symbol.asyncDispose]();
      throw new Error(`SeaweedFS did not start:\n${log}`, { cause });
    } finally {
      client.destroy();
    }
  }

  /** Returns an `s3://` URL under which nothing is stored yet. */
  newLocation(): string {
    return `s3://${BUCKET}/location-${++this.#locations}`;
  }

  /** Returns a client for tests that inspect or corrupt objects. */
  async client(): Promise<S3> {
    const { S3 } = await import('@aws-sdk/client-s3');
    return new S3({
      endpoint: this.endpoint,
      region: 'us-east-1',
      forcePathStyle: true,
      requestChecksumCalculation: 'WHEN_REQUIRED',
    });
  }

  /** The server is killed, because an orderly stop takes half a minute. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#kill();
    await this.#exited;
    process.off('exit', this.#kill);
    rmSync(this.#directory, { recursive: true, force: true });
    // No flag moves these sockets.
    SERVICES.forEach((name, i) =>
      rmSync(`/tmp/seaweedfs-${name}-grpc-${this.#portBase + 2 * i + 1}.sock`, { force: true }),
    );
  }
}
