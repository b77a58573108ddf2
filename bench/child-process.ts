/** Processes that a benchmark starts: their output is kept for errors, and every one of them is stopped. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { isReadyMessage, type ReadyMessage } from '../src/cli/run/control.ts';

const OUTPUT_CHARS_MAX = 4000;
const STOP_LIMIT_MS = 20_000;

export class BenchChild {
  readonly name: string;
  readonly process: ChildProcess;
  readonly exited: Promise<void>;
  #output = '';
  #isOver = false;

  constructor(
    name: string,
    file: string,
    args: readonly string[],
    options: { readonly ipc: boolean; readonly env?: NodeJS.ProcessEnv },
  ) {
    this.name = name;
    this.process = spawn(file, args, {
      stdio: options.ipc ? ['ignore', 'pipe', 'pipe', 'ipc'] : ['ignore', 'pipe', 'pipe'],
      env: options.env ?? process.env,
    });
    const keep = (text: string): void => {
      this.#output = (this.#output + text).slice(-OUTPUT_CHARS_MAX);
    };
    this.process.stdout?.setEncoding('utf8').on('data', keep);
    this.process.stderr?.setEncoding('utf8').on('data', keep);
    this.exited = new Promise((resolve) => {
      this.process.once('close', () => {
        this.#isOver = true;
        resolve();
      });
      this.process.once('error', (error) => {
        keep(error.message);
        this.#isOver = true;
        resolve();
      });
    });
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** The end of what it wrote. */
  get output(): string {
    return this.#output;
  }

  /** Ask in the turn in which it was started. */
  async ready(): Promise<ReadyMessage> {
    const announced = new Promise<ReadyMessage>((resolve) => {
      this.process.on('message', (message) => {
        if (isReadyMessage(message)) {
          resolve(message);
        }
      });
    });
    const message = await Promise.race([announced, this.exited]);
    if (message === undefined) {
      throw new Error(`${this.name} has ended: ${this.output}`);
    }
    return message;
  }

  async stop(): Promise<void> {
    if (this.#isOver) {
      return;
    }
    this.process.kill('SIGTERM');
    const timer = setTimeout(() => this.process.kill('SIGKILL'), STOP_LIMIT_MS);
    await this.exited;
    clearTimeout(timer);
  }
}

export async function stopAll(children: readonly BenchChild[]): Promise<void> {
  await Promise.all(children.map((child) => child.stop()));
}

/** Of a program on the PATH; undefined when there is none. */
export function versionOf(program: string, pattern: RegExp): string | undefined {
  try {
    return pattern.exec(
      execFileSync(program, ['--version'], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }),
    )?.[1];
  } catch {
    return undefined;
  }
}

/** Linux only. */
export const residentMib = (pid: number | undefined): number =>
  Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1]) / 1024;

export async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer());
  const ports = await Promise.all(
    servers.map(
      (server) =>
        new Promise<number>((resolve, reject) => {
          server.once('error', reject);
          server.listen(0, '127.0.0.1', () => {
            const address = server.address();
            resolve(typeof address === 'object' && address !== null ? address.port : 0);
          });
        }),
    ),
  );
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  return ports;
}

/** Asks until `check` gives an answer; its failures meanwhile are the reason if it never does. */
export async function waitFor<T>(what: string, limitMs: number, check: () => Promise<T | undefined>): Promise<T> {
  const endMs = performance.now() + limitMs;
  let reason: unknown;
  while (performance.now() < endMs) {
    try {
      const answer = await check();
      if (answer !== undefined) {
        return answer;
      }
    } catch (error) {
      reason = error;
    }
    await new Promise((resolve) => {
      setTimeout(resolve, 50);
    });
  }
  throw new Error(`${what} did not come within ${limitMs / 1000} s`, { cause: reason });
}
