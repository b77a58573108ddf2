/** Runs command lines without a process: streams in memory, clusters of the SDK's own tests. */
import { connectCore, connectWith } from '../../../src/client/connect.ts';
import { AdminClient } from '../../../src/client/admin/admin.ts';
import { COMMAND_GROUPS, type RegisterCommands } from '../../../src/cli/command-groups.ts';
import { registerComplete } from '../../../src/cli/completion.ts';
import type { CliIo, Sink } from '../../../src/cli/io.ts';
import { runCli } from '../../../src/cli/program.ts';
import type { Connector, ConnectorOptions } from '../../../src/cli/session.ts';
import type { ClientEnv } from '../../../src/client/core/store-conn.ts';
import type { FakeCluster } from '../client/fake-cluster.ts';

/** Commands that run no process and read no directory of one. Loaded here, because virtual time waits for no file. */
export const CLUSTER_COMMANDS: readonly RegisterCommands[] = [
  ...(await Promise.all(
    COMMAND_GROUPS.filter(({ commands }) => !/^(dev|offline)\b/.test(commands[0]?.usage ?? '')).map(({ load }) =>
      load(),
    ),
  )),
  registerComplete,
];

export class MemorySink implements Sink {
  readonly isTerminal: boolean;
  readonly columns: number;
  readonly #parts: Buffer[] = [];

  constructor(isTerminal = false, columns = 0) {
    this.isTerminal = isTerminal;
    this.columns = columns;
  }

  write(data: string | Uint8Array): Promise<void> {
    this.#parts.push(Buffer.from(data as Uint8Array));
    return Promise.resolve();
  }

  get bytes(): Buffer {
    return Buffer.concat(this.#parts);
  }

  get text(): string {
    return this.bytes.toString('utf8');
  }
}

export class FailingSink extends MemorySink {
  readonly #error: Error;

  constructor(error: Error) {
    super();
    this.#error = error;
  }

  override write(data: string | Uint8Array): Promise<void> {
    return data.length === 0 ? Promise.resolve() : Promise.reject(this.#error);
  }
}

export interface RunOptions {
  readonly stdin?: string | Uint8Array;
  readonly isStdinTerminal?: boolean;
  readonly env?: Readonly<Record<string, string>>;
  readonly isTerminal?: boolean;
  readonly signal?: AbortSignal;
  readonly argumentBytes?: NonNullable<CliIo['argumentBytes']>;
  /** Every write to standard output fails with it. */
  readonly outputError?: Error;
  readonly commands?: readonly RegisterCommands[];
}

export interface RunOutcome {
  readonly code: number;
  readonly stdout: string;
  readonly stdoutBytes: Buffer;
  readonly stderr: string;
}

const NO_CLUSTER: Connector = {
  data: () => Promise.reject(new Error('this command must not connect')),
  admin: () => Promise.reject(new Error('this command must not connect')),
};

export async function runWith(
  connector: Connector,
  args: readonly string[],
  options: RunOptions = {},
): Promise<RunOutcome> {
  const stdout = new MemorySink(options.isTerminal ?? false, options.isTerminal === true ? 80 : 0);
  const stderr = new MemorySink(options.isTerminal ?? false, options.isTerminal === true ? 80 : 0);
  const { outputError } = options;
  const io: CliIo = {
    env: options.env ?? {},
    stdout: outputError === undefined ? stdout : new FailingSink(outputError),
    stderr,
    stdin: (async function* () {
      yield Buffer.from((options.stdin ?? '') as Uint8Array);
    })(),
    isStdinTerminal: options.isStdinTerminal ?? false,
    ...(options.argumentBytes === undefined ? {} : { argumentBytes: options.argumentBytes }),
    signal: options.signal ?? new AbortController().signal,
  };
  const code = await runCli(args, io, connector, options.commands ?? CLUSTER_COMMANDS);
  return { code, stdout: stdout.text, stdoutBytes: stdout.bytes, stderr: stderr.text };
}

/** A command that must end before it connects. */
export const runAlone = (args: readonly string[], options?: RunOptions): Promise<RunOutcome> =>
  runWith(NO_CLUSTER, args, options);

export function connectorOf(env: ClientEnv, pd: string): Connector {
  const options = ({ timeoutMs, onTrace }: ConnectorOptions): Parameters<typeof connectWith>[1] => ({
    pd: [pd],
    name: 'braid-cli',
    timeoutMs,
    connectTimeoutMs: timeoutMs,
    ...(onTrace === undefined ? {} : { onTrace }),
  });
  return {
    data: (given) => connectWith(env, options(given)),
    admin: async (given) => new AdminClient(await connectCore(env, options(given)), { owns: true }),
  };
}

/** A command against a cluster on virtual time. It must not touch files. */
export const runOn = (cluster: FakeCluster, args: readonly string[], options?: RunOptions): Promise<RunOutcome> =>
  cluster.clock.drive(runWith(connectorOf(cluster.env, 'pd:1'), args, options));
