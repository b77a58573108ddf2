/** A program through all its lives: started, stopped, killed and started again. An end that nobody asked for ends the run. */
import { type ChildProcess, spawn } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { isEndingMessage } from '../../src/env/real/end-process.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand } from '../run/waiting.ts';

const OUTPUT_CHARS_MAX = 8000;
const LAST_LINES = 8;

export interface Launch {
  readonly command: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  /** Gets what the program writes to its standard error. */
  readonly logFile: string;
  /** Whole lines of its standard output. */
  readonly onLine?: (line: string) => void;
  readonly onMessage?: (message: unknown) => void;
}

const services = new Set<Service>();
let isOver = false;

/** None starts afterwards. */
export async function killServices(): Promise<void> {
  isOver = true;
  await Promise.all([...services].map((service) => service.kill()));
}

/** Variables such as `BRAID_PD` could lead a process of the run to somebody's real cluster. */
const inherited = (): NodeJS.ProcessEnv =>
  Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('BRAID_')));

export abstract class Service {
  readonly name: string;
  /** While a fault gives it a reason to end by itself. */
  mayEnd = false;
  /** Exit code or signal of its last life, and the last that it said. */
  lastEnd: number | string = '';
  output = '';
  readonly #fail: (error: unknown) => void;
  #child: ChildProcess | undefined;
  #closed: Promise<void> = Promise.resolve();
  #expectedEnd: number | string | undefined;

  constructor(name: string, fail: (error: unknown) => void) {
    this.name = name;
    this.#fail = fail;
    services.add(this);
  }

  get isRunning(): boolean {
    return this.#child !== undefined;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  abstract start(): Promise<void>;

  protected launch({ command, env, logFile, onLine, onMessage }: Launch): void {
    if (isOver) {
      return;
    }
    const child = spawn(command[0] as string, command.slice(1), {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      env: { ...inherited(), ...env },
    });
    this.#child = child;
    this.#expectedEnd = undefined;
    this.output = '';
    let halfLine = '';
    // A process whose disk hangs cannot exit: it says its code and kills itself.
    let announced: number | undefined;
    child.on('error', this.#fail).on('message', (message) => {
      announced = isEndingMessage(message) ? message.code : announced;
      onMessage?.(message);
    });
    child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      const lines = (halfLine + text).split('\n');
      halfLine = lines.pop() ?? '';
      lines.forEach((line) => onLine?.(line));
    });
    child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.output += text;
      if (this.output.length > OUTPUT_CHARS_MAX) {
        this.output = this.output.slice(this.output.lastIndexOf('\n', this.output.length - OUTPUT_CHARS_MAX) + 1);
      }
      appendFileSync(logFile, text);
    });
    this.#closed = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        this.#onEnd(announced ?? code ?? String(signal));
        resolve();
      });
    });
  }

  #onEnd(end: number | string): void {
    this.#child = undefined;
    this.lastEnd = end;
    if (end !== this.#expectedEnd && !this.mayEnd) {
      const lastWords = this.output
        .split('\n')
        .filter((line) => !/^."level":"(info|warn)"/.test(line))
        .slice(-LAST_LINES)
        .join('\n')
        .trim();
      this.#fail(
        end === 'SIGKILL'
          ? new RunFailure('invalid', `${this.name} was killed from outside; is the machine short of memory?`)
          : new RunFailure('crash', `${this.name} exited unexpectedly (${end}):\n${lastWords}`),
      );
    }
  }

  protected tell(message: object): void {
    this.#child?.send(message, () => undefined);
  }

  /** What the kernel was given stays. */
  async kill(): Promise<void> {
    this.#expectedEnd = 'SIGKILL';
    this.#child?.kill('SIGKILL');
    await this.#closed;
  }

  /** As an operator stops it. */
  async end(): Promise<void> {
    this.#expectedEnd = 0;
    this.#child?.kill('SIGTERM');
    await demand(`${this.name} to end after SIGTERM`, () => !this.isRunning);
  }

  /** The kernel goes on answering for it: others see an open, silent connection. */
  async stopWhile<T>(meanwhile: () => Promise<T>): Promise<T> {
    this.#child?.kill('SIGSTOP');
    try {
      return await meanwhile();
    } finally {
      this.#child?.kill('SIGCONT');
    }
  }
}
