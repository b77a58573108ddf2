/**
 * Everything the command line needs from its process: streams, environment, size of the terminal, Ctrl-C. Commands get
 * it handed in, so that tests run them without a process.
 */
import { setMaxListeners } from 'node:events';
import { closeSync, fstatSync, writeSync } from 'node:fs';
import { isatty } from 'node:tty';
import { AppError } from '../base/app-error.ts';
import { utf8 } from '../base/bytes.ts';
import { messageOf } from './failure.ts';
import type { OperatorInfo, RegionDetails, StoreInfo } from '../client/admin/admin-wire.ts';
import type { Cells } from './output/table.ts';

/** Where text or bytes go. */
export interface Sink {
  /** Resolves when the system has taken all of it. @throws ReaderGoneError, OutputError */
  write(data: string | Uint8Array): Promise<void>;
  /** Nothing is written after it. @throws OutputError for what the system reports only at the end */
  close?(): void;
  readonly isTerminal: boolean;
  /** Width of the terminal in characters; 0 when it is none. */
  readonly columns: number;
}

export interface CliIo {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdout: Sink;
  readonly stderr: Sink;
  /** Gets whole tables instead of `stdout`, for somebody who lays them out himself. */
  readonly onTable?: (table: Cells) => void;
  /** These get the operator, store or region that a command prints, so that it can be drawn from the same answer. */
  readonly onOperator?: (operator: OperatorInfo) => void;
  readonly onStore?: (store: StoreInfo) => void;
  readonly onRegion?: (region: RegionDetails, neighbors: readonly RegionDetails[]) => void;
  readonly stdin: AsyncIterable<Uint8Array>;
  readonly isStdinTerminal: boolean;
  /** The last so many arguments as they were typed. Default: those of this process, where the system shows them. */
  readonly argumentBytes?: (count: number) => readonly Uint8Array[] | undefined;
  /** Aborts at Ctrl-C. */
  readonly signal: AbortSignal;
  /** Whether a command may make the process exit. */
  readonly ownsProcess?: boolean;
}

/** The reader of stdout went away, as in `braid scan | head`; ends the command without an error. */
export class ReaderGoneError extends Error {
  constructor() {
    super('the output pipe was closed');
    this.name = 'ReaderGoneError';
  }
}

/** What a command printed did not arrive: a full disk, a quota, a broken device. */
export class OutputError extends AppError {
  declare readonly code: 'Output';

  constructor(cause: unknown) {
    super('Output', `standard output could not be written: ${reasonOf(cause)}`, {
      hint: 'free some space or redirect the output; changes that the command made in the cluster remain in effect',
      cause,
    });
  }
}

/** `no space left on device` of `ENOSPC: no space left on device, write`. */
const reasonOf = (cause: unknown): string => messageOf(cause).replace(/^(E[A-Z0-9]+): (.*), \w+$/, '$2 ($1)');

/** What the system says when nobody reads a pipe or a socket any more. Everything else is a failure. */
const READER_GONE_CODES: ReadonlySet<unknown> = new Set(['EPIPE', 'ECONNRESET']);

const codeOf = (error: unknown): unknown => (error as { readonly code?: unknown } | undefined)?.code;

const outputErrorOf = (cause: unknown): ReaderGoneError | OutputError =>
  READER_GONE_CODES.has(codeOf(cause)) ? new ReaderGoneError() : new OutputError(cause);

/** A terminal or a pipe. */
class StreamSink implements Sink {
  readonly #stream: NodeJS.WriteStream;
  /** The first failure; later ones only say that the stream is closed. */
  #failure: ReaderGoneError | OutputError | undefined;

  constructor(stream: NodeJS.WriteStream) {
    this.#stream = stream;
    // Without a listener a closed pipe would end the process with a stack.
    stream.on('error', (error) => this.#failed(error));
  }

  get isTerminal(): boolean {
    return this.#stream.isTTY;
  }

  get columns(): number {
    return this.#stream.isTTY ? this.#stream.columns : 0;
  }

  write(data: string | Uint8Array): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) {
        reject(this.#failure);
        return;
      }
      // Only the callback tells whether the data arrived; room in the buffer does not.
      this.#stream.write(data, (error) => {
        if (error === null || error === undefined) {
          resolve();
        } else {
          reject(this.#failed(error));
        }
      });
    });
  }

  #failed(error: unknown): ReaderGoneError | OutputError {
    this.#failure ??= outputErrorOf(error);
    return this.#failure;
  }
}

/**
 * A file or a device. Node's own stream for them takes a part that was written for the whole, so that the end of the
 * output is missing on a disk that was nearly full, and nobody is told.
 */
export class FileSink implements Sink {
  readonly isTerminal = false;
  readonly columns = 0;
  readonly #fd: number;

  constructor(fd: number) {
    this.#fd = fd;
  }

  // Rejects rather than throws.
  // oxlint-disable-next-line typescript/require-await -- the system call itself waits
  async write(data: string | Uint8Array): Promise<void> {
    const bytes = typeof data === 'string' ? utf8(data) : data;
    try {
      for (let at = 0; at < bytes.length;) {
        at += writeSync(this.#fd, bytes, at);
      }
    } catch (cause) {
      throw outputErrorOf(cause);
    }
  }

  /** Some file systems, those over a network above all, report a full disk only now. */
  close(): void {
    try {
      closeSync(this.#fd);
    } catch (cause) {
      throw outputErrorOf(cause);
    }
  }
}

/** For remarks: that nobody can read them must not end the work they are about. */
const forRemarks = (sink: Sink): Sink => ({
  isTerminal: sink.isTerminal,
  get columns() {
    return sink.columns;
  },
  write: (data) => sink.write(data).catch(() => undefined),
});

/** For output that is of no use unless it is complete, such as a backup: a reader that goes away is a failure. */
export const demandingReader = (sink: Sink): Sink => ({
  isTerminal: sink.isTerminal,
  columns: sink.columns,
  write: (data) =>
    sink.write(data).catch((error: unknown) => {
      throw error instanceof ReaderGoneError
        ? new AppError('Output', 'the output is incomplete: its reader closed the pipe before the end', {
            hint: 'check the program that reads the output, then run the command again',
            cause: error,
          })
        : error;
    }),
});

const STDOUT = 1;

function stdoutSink(): Sink {
  // The plain form leaves its answer where Node looks while it resolves modules. A pipe there makes it stop following
  // symbolic links, and packages behind one then fail to load.
  const stat = fstatSync(STDOUT, { bigint: true });
  const isFile = stat.isFile() || stat.isBlockDevice() || (stat.isCharacterDevice() && !isatty(STDOUT));
  return isFile ? new FileSink(STDOUT) : new StreamSink(process.stdout);
}

/**
 * The real process. Ctrl-C aborts `signal`, a second one ends the process at once; nothing is done about Ctrl-C before
 * somebody asks for the signal, so that servers handle it in their own way.
 */
export function processIo(): CliIo {
  let controller: AbortController | undefined;
  const interruption = (): AbortController => {
    if (controller === undefined) {
      const made = new AbortController();
      controller = made;
      // Every request under way listens to it; Node would take more than ten for a leak.
      setMaxListeners(0, made.signal);
      process.once('SIGINT', () => {
        made.abort(new Error('interrupted'));
        process.once('SIGINT', () => process.exit(130));
      });
    }
    return controller;
  };
  return {
    env: process.env,
    stdout: stdoutSink(),
    stderr: forRemarks(new StreamSink(process.stderr)),
    // Read lazily: touching process.stdin keeps the process alive. So does waiting for it, which Ctrl-C must end.
    stdin: {
      [Symbol.asyncIterator]: () => {
        const { stdin } = process;
        interruption().signal.addEventListener('abort', () => stdin.destroy(), { once: true });
        return (stdin as AsyncIterable<Uint8Array>)[Symbol.asyncIterator]();
      },
    },
    get isStdinTerminal() {
      return process.stdin.isTTY;
    },
    ownsProcess: true,
    get signal() {
      return interruption().signal;
    },
  };
}

/** All bytes of a stream; undefined as soon as there are more than `maxBytes`. */
export async function readAll(source: AsyncIterable<Uint8Array>, maxBytes: number): Promise<Uint8Array | undefined> {
  const parts: Uint8Array[] = [];
  let length = 0;
  for await (const part of source) {
    length += part.length;
    if (length > maxBytes) {
      return undefined;
    }
    parts.push(part);
  }
  return new Uint8Array(Buffer.concat(parts, length));
}
