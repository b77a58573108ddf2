/** Runs described processes on loopback in place of their engine, with a read-only root where the system allows that. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { freePorts } from '../../support/free-ports.ts';
import { type Ended, Program, TemporaryDirectory, waitFor } from '../cluster.ts';
import type { Described } from './described.ts';

/** Runs a command in a private mount namespace, in which only the subdirectories of the current directory are writable. */
const READ_ONLY = [
  ...'unshare --mount --propagation private sh -ec'.split(' '),
  'for one in */; do mount --bind "$one" "$one"; done; mount -o remount,bind,ro /; exec "$@"',
  'sh',
];

/** Gives each port of each host a free one on loopback. A name that no process has is a mistake. */
async function loopbackFor(all: readonly Described[]): Promise<(own: Described, text: string) => string> {
  const free = await freePorts(4 * all.length);
  const ports = new Map<string, number | undefined>();
  return (own, text) =>
    text.replaceAll(/([\w.-]+):(\d+)/g, (_, name: string, port: string) => {
      const host = name === '0.0.0.0' ? own.host : name;
      expect(all.map((one) => one.host)).toContain(host);
      const key = `${host}:${port}`;
      ports.set(key, ports.get(key) ?? free.pop());
      return `127.0.0.1:${ports.get(key)}`;
    });
}

export class Container {
  readonly name: string;
  readonly cwd: string;
  /** Replaces the addresses and the volume in a text with those of the test. */
  readonly local: (text: string) => string;
  program: Program;
  readonly #described: Described;
  readonly #launcher: readonly string[];

  constructor(one: Described, cwd: string, onLoopback: (own: Described, text: string) => string) {
    this.name = String(one.host.split('.')[0]);
    this.cwd = cwd;
    this.#described = one;
    this.local = (text) => {
      expect(text.replaceAll(one.volume, '')).not.toContain('/var/');
      return onLoopback(one, text).replaceAll(one.volume, 'volume');
    };
    mkdirSync(join(cwd, 'volume'), { recursive: true });
    if (one.hasTmp) {
      mkdirSync(join(cwd, 'tmp'));
    }
    writeFileSync(`${cwd}.toml`, this.local(one.config ?? ''));
    const canMount = spawnSync('env', [...READ_ONLY, 'true'], { cwd }).status === 0;
    if (!canMount) {
      process.stderr.write(`${this.name} runs with a writable root, because unshare or mount is not available\n`);
    }
    this.#launcher = canMount ? READ_ONLY : [];
    this.program = this.start();
    onTestFinished(async () => void (await this.program.kill()));
  }

  start(): Program {
    this.program = this.#run([...this.#described.args.map(this.local), '--config', `${this.cwd}.toml`]);
    return this.program;
  }

  braid(line: string, input: string = ''): Promise<Ended> {
    return this.#run(line.split(' '), input).ended;
  }

  async waitReady(): Promise<void> {
    await this.program.line(/^ready: /m, 120_000);
    for (const probe of this.#described.probes) {
      await waitFor(`${probe} of ${this.name}`, async () => (await this.get(probe)).ok);
    }
  }

  /** @param page `port/path` */
  get(page: string): Promise<Response> {
    return fetch(this.local(`http://0.0.0.0:${page}`));
  }

  #run(args: readonly string[], input: string = ''): Program {
    const { cwd } = this;
    const own = Object.entries(this.#described.env).map(([name, value]) => [name, this.local(value)] as const);
    const env = { ...Object.fromEntries(own), TMPDIR: join(cwd, 'tmp'), HOME: cwd };
    return new Program(args, { cwd, env, input, launcher: this.#launcher });
  }
}

/** Resolves when all containers answer their probes. They end with the test. */
export async function startContainers(all: readonly Described[]): Promise<readonly Container[]> {
  const directory = new TemporaryDirectory();
  onTestFinished(() => directory[Symbol.dispose]());
  const onLoopback = await loopbackFor(all);
  const containers = all.map((one, i) => new Container(one, directory.join(String(i)), onLoopback));
  await Promise.all(containers.map((one) => one.waitReady()));
  return containers;
}
