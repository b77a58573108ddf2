/** Runs the examples of a Markdown page in a shell, in order, as a reader would. See `test/support/manual-page.ts`. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { matchesShown, type PageCommand, type PageStep } from '../support/manual-page.ts';
import { freePortBase, waitFor } from './cluster.ts';

const PORTS = 64;
const OTHER_PORTS = 16;
const LIMIT_MS = 300_000;
/** The addresses that pages show for a first and a second cluster. The reader's own clusters may be using them. */
const FIRST_PD = '127.0.0.1:2379';
const SECOND_PD = '127.0.0.1:12379';
/** These commands keep running, so each gets its own terminal. */
const SERVER = /^((npm ci && )?npm start|(npx )?braid dev\b)/;
/** `braid dev` prints its "ready" line some lines before the last one. A task is ready with its partitions, and an archiver with a point. */
const DEV_READY = /^Ctrl-C stops.*\n/m;
const READY = /^ready\b|generation \d+, reads|Z restore point /m;
/** The machines that pages name. All of them are this one in a test. */
const OTHER_ADDRESS = /\b10\.0\.0\.\d+(:\d+)?|\b127\.0\.0\.1:(?:2390|8088)\b/g;

/** A shell in its own process group, so that Ctrl-C reaches everything that it started. */
class Terminal {
  output = '';
  readonly #child: ChildProcessWithoutNullStreams;
  #isClosed = false;
  #lines = 0;

  constructor(args: readonly string[], cwd: string, env: NodeJS.ProcessEnv) {
    this.#child = spawn('bash', args, { cwd, env, detached: true });
    this.#child.on('close', () => {
      this.#isClosed = true;
    });
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.output += text;
      });
    }
  }

  async waitReady(line: string): Promise<void> {
    await waitFor(line, () => (SERVER.test(line) ? DEV_READY : READY).test(this.output) || this.#isClosed, LIMIT_MS);
    expect(this.output, line).toMatch(READY);
  }

  /** Variables keep their values from one line to the next. */
  async run(line: string): Promise<{ readonly code: number; readonly output: string }> {
    const mark = `::${++this.#lines}:`;
    const from = this.output.length;
    this.#child.stdin.write(`{ ${line}\n} < /dev/null 2>&1\nprintf '\\n${mark}%d::\\n' $?\n`);
    const pattern = new RegExp(`\\n${mark}(\\d+)::\\n`);
    const found = await waitFor(line, () => pattern.exec(this.output.slice(from)), LIMIT_MS);
    return { code: Number(found[1]), output: this.output.slice(from, from + found.index) };
  }

  async close(): Promise<void> {
    this.#child.stdin.end();
    if (!this.#isClosed && this.#child.pid !== undefined) {
      process.kill(-this.#child.pid, 'SIGINT');
      await waitFor('a terminal to close', () => this.#isClosed);
    }
  }
}

export class PageRunner implements AsyncDisposable {
  readonly #cwd: string;
  readonly #env: NodeJS.ProcessEnv;
  readonly #shell: Terminal;
  /** The processes in the background, with the command of each. */
  readonly #servers: Map<Terminal, string> = new Map();
  /** The port that stands in for each address that the page shows. */
  readonly #ports: Map<string, number>;
  #nextPort: number;

  static async open(cwd: string, env: NodeJS.ProcessEnv): Promise<PageRunner> {
    return new PageRunner(cwd, env, await freePortBase(PORTS + OTHER_PORTS));
  }

  private constructor(cwd: string, env: NodeJS.ProcessEnv, port: number) {
    this.#cwd = cwd;
    this.#env = env;
    this.#ports = new Map([[FIRST_PD, port]]);
    this.#nextPort = port + PORTS;
    this.#shell = new Terminal([], cwd, { ...env, BRAID_PD: `127.0.0.1:${port}` });
  }

  /** Replaces an address that the page shows with a port on which the test has started a server. */
  standIn(address: string, port: number): void {
    this.#ports.set(address, port);
  }

  async run(steps: readonly PageStep[]): Promise<void> {
    for (const step of steps) {
      if (step.type === 'file') {
        writeFileSync(join(this.#cwd, step.name), this.#withRealPorts(step.text));
        continue;
      }
      if (step.type === 'start') {
        await Promise.all(step.lines.map((line) => (SERVER.test(line) ? this.startServer(line) : this.#start(line))));
        continue;
      }
      if (step.type === 'stop') {
        await this.#stop(step.text);
        continue;
      }
      let output = '';
      for (const command of step.commands) {
        output += SERVER.test(command.line) ? await this.startServer(command.line) : await this.#runCommand(command);
      }
      if (step.output !== undefined) {
        const shown = { ...step.output, text: this.#withRealPorts(step.output.text) };
        const lines = step.commands.map(({ line }) => line).join('\n');
        expect
          .soft(matchesShown(output, shown), `${lines}\nprinted:\n${output}\nthe page shows:\n${shown.text}`)
          .toBe(true);
      }
    }
  }

  /** A server with its own `--data-dir` is the second cluster of the page. Returns what it printed until it was ready. */
  async startServer(line: string): Promise<string> {
    const address = line.includes('--data-dir') ? SECOND_PD : FIRST_PD;
    const port = this.#ports.get(address) ?? (await freePortBase(PORTS));
    this.#ports.set(address, port);
    const server = new Terminal(['-c', line], this.#cwd, { ...this.#env, BRAID_PORT_BASE: String(port) });
    this.#servers.set(server, line);
    await server.waitReady(line);
    return server.output;
  }

  /** A command without addresses would listen on the default ports, which the reader's own cluster may be using. */
  async #start(line: string): Promise<void> {
    const server = new Terminal(['-c', this.#withRealPorts(line)], this.#cwd, {
      ...this.#env,
      BRAID_PD: this.#withRealPorts(FIRST_PD),
      BRAID_ADDR: '127.0.0.1:0',
      BRAID_STATUS_ADDR: '127.0.0.1:0',
    });
    this.#servers.set(server, line);
    await server.waitReady(line);
  }

  async #stop(text: string): Promise<void> {
    const matching = [...this.#servers].filter(([, line]) => line.includes(text));
    expect(matching, `processes that match "${text}"`).not.toEqual([]);
    for (const [server] of matching.toReversed()) {
      await server.close();
      this.#servers.delete(server);
    }
  }

  async #runCommand({ line, exitCode }: PageCommand): Promise<string> {
    const { code, output } = await this.#shell.run(this.#withRealPorts(line));
    expect([line, code], output).toEqual([line, exitCode]);
    return `${output}\n`;
  }

  #withRealPorts(text: string): string {
    const local = (address: string): string => `127.0.0.1:${this.#ports.get(address)}`;
    return text
      .replaceAll('/var/lib/braid', join(this.#cwd, 'var'))
      .replaceAll(/127\.0\.0\.1:\d+/g, (address) => (this.#ports.has(address) ? local(address) : address))
      .replaceAll(OTHER_ADDRESS, (address) => {
        if (!address.includes(':')) {
          return '127.0.0.1';
        }
        this.#ports.set(address, this.#ports.get(address) ?? this.#nextPort++);
        return local(address);
      });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const terminal of [this.#shell, ...[...this.#servers.keys()].toReversed()]) {
      await terminal.close();
    }
  }
}
