/** The machines that the production page names. Each is a directory and four ports of the loopback interface. */
import { execFile } from 'node:child_process';
import { appendFileSync, copyFileSync, cpSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { storeEnvironment } from '../../src/cli/run/thread-pool.ts';
import type { TlsOptions } from '../../src/index.ts';
import { logFileOf } from '../cluster/logs.ts';
import { install, ROOT } from '../cluster/programs.ts';
import { Service } from '../cluster/service.ts';
import { LOOPBACK, reservePorts } from '../network/ports.ts';
import { dataOf } from '../run/record.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand, PATIENCE_MS } from '../run/waiting.ts';

export const PORTS = { pd: 2379, pdStatus: 2380, store: 20160, storeStatus: 20180 } as const;
/** The three of the page, and one to replace each. */
const MACHINES = 6;
const COMMAND_LIMIT_MS = 1_800_000;
/** Bash reads `.bashrc` when its input is a socket, and that file could name a real cluster. */
const BASH_FLAGS = ['--norc', '-c'];

export type Kind = 'pd' | 'store' | 'archive' | 'shop';

export class CommandFailure extends RunFailure {
  readonly exitCode: unknown;

  constructor(line: string, exitCode: unknown, output: string) {
    super('no-progress', `${line} exited with ${String(exitCode)}:\n${output}`);
    this.exitCode = exitCode;
  }
}

/** A command that keeps running. */
export class Daemon extends Service {
  readonly kind: Kind;
  /** 0 is the administrator's machine. */
  readonly machine: number;
  /** What it printed when it was ready. */
  readyLine = '';
  readonly #site: Site;
  readonly #line: string;

  constructor(site: Site, kind: Kind, machine: number, line: string) {
    super(machine === 0 ? kind : `${kind}${machine}`, site.fail);
    this.kind = kind;
    this.machine = machine;
    this.#site = site;
    this.#line = line;
  }

  override async start(): Promise<void> {
    const site = this.#site;
    this.readyLine = '';
    this.launch({
      command: ['bash', ...BASH_FLAGS, site.script(`exec ${this.#line}`, this.machine)],
      // The systemd unit sets these variables too. Without them, the store would be a child of this process.
      env: { ...site.env, ...(this.kind === 'store' && storeEnvironment({})) },
      logFile: logFileOf(site.directory, this.name),
      onLine: (line) => {
        this.readyLine ||= line;
      },
    });
    await demand(`${this.name} to start`, () =>
      this.kind === 'archive' ? this.output.includes('restore point') : this.readyLine !== '',
    );
  }
}

export class Site {
  /** Of the run. */
  readonly directory: string;
  readonly fail: (error: unknown) => void;
  readonly env: NodeJS.ProcessEnv;
  readonly #daemons: Daemon[] = [];
  readonly #ports: readonly (readonly number[])[];
  /** The `export` commands that the administrator has run. */
  #exports: string[] = [];
  #installations = 0;

  static async prepare(directory: string, tarball: string | undefined, fail: (error: unknown) => void): Promise<Site> {
    const ports: number[][] = [];
    for (let i = 0; i < MACHINES; i++) {
      ports.push(await reservePorts(Object.keys(PORTS).length));
    }
    const site = new Site(directory, ports, fail);
    ['bin', 'tmp', 'machine0'].forEach((name) => mkdirSync(site.path(name), { recursive: true }));
    await site.install(tarball);
    symlinkSync(process.execPath, site.path('bin/node'));
    return site;
  }

  private constructor(directory: string, ports: readonly (readonly number[])[], fail: (error: unknown) => void) {
    this.directory = directory;
    this.#ports = ports;
    this.fail = fail;
    this.env = {
      PATH: `${this.path('bin')}${delimiter}${process.env['PATH']}`,
      TMPDIR: this.path('tmp'),
      // The developer's own contexts could lead to a real cluster.
      BRAID_CONTEXTS: this.path('contexts.yaml'),
      BRAID_TIMEOUT: `${PATIENCE_MS}ms`,
    };
  }

  /** The directory of the package that was installed last. */
  get package(): string {
    return this.path(`package${this.#installations}`);
  }

  /** Installs a package, by default the build, on all machines. Running processes keep their version. */
  async install(tarball: string | undefined): Promise<void> {
    this.#installations++;
    const main = await install(this.package, tarball);
    if (tarball === undefined) {
      // The shop imports the library, which `install` leaves out.
      for (const folder of ['dist', 'examples/shop']) {
        cpSync(join(ROOT, folder), join(this.package, folder), { recursive: true });
      }
    }
    rmSync(this.path('bin/braid'), { force: true });
    symlinkSync(main, this.path('bin/braid'));
  }

  path(...names: readonly string[]): string {
    return join(dataOf(this.directory), ...names);
  }

  address(machine: number, port: number): string {
    const real = this.#ports[machine - 1]?.[Object.values<number>(PORTS).indexOf(port)];
    if (real === undefined) {
      throw new RunFailure('invalid', `the drill has no port ${port} on machine ${machine}`);
    }
    return `${LOOPBACK}:${real}`;
  }

  /** Replaces the addresses and paths of the page with those of this run. */
  local(text: string, machine = 0): string {
    return text
      .replaceAll(/\b10\.0\.0\.(\d+)(?::(\d+))?/g, (_, host: string, port?: string) =>
        port === undefined ? LOOPBACK : this.address(Number(host), Number(port)),
      )
      .replaceAll(/\/(?:etc|var\/lib)\/braid|\/mnt\/backup/g, (path) =>
        path === '/mnt/backup' ? this.path('backup') : this.path(`machine${machine}`, path),
      );
  }

  script(line: string, machine = 0): string {
    const lines = [...(machine === 0 ? this.#exports : []), line].map((one) => this.local(one, machine));
    return [`cd '${this.path(`machine${machine}`)}'`, ...lines].join('\n');
  }

  /** Runs a command on the administrator's machine, and returns its standard output. @throws CommandFailure */
  run(line: string): Promise<string> {
    const log = join(this.directory, 'commands.log');
    appendFileSync(log, `${new Date().toISOString()} $ ${line}\n`);
    if (line.startsWith('export ')) {
      this.#exports.push(line);
      return Promise.resolve('');
    }
    return new Promise((resolve, reject) => {
      const options = { env: this.env, timeout: COMMAND_LIMIT_MS };
      execFile('bash', [...BASH_FLAGS, this.script(line)], options, (error, stdout, stderr) => {
        appendFileSync(log, stdout + stderr);
        return error === null
          ? resolve(stdout)
          : reject(new CommandFailure(line, error.code ?? error.signal, stdout + stderr));
      }).stdin?.end();
    });
  }

  async runAll(lines: readonly string[]): Promise<void> {
    for (const line of lines) {
      await this.run(line);
    }
  }

  write(machine: number, name: string, text: string): void {
    const path = this.local(name, machine);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, this.local(text, machine));
  }

  /** Returns the files of a certificate on the administrator's machine. */
  tlsOf(name: string): TlsOptions & Record<'ca' | 'cert' | 'key', string> {
    const file = (base: string): string => this.path('machine0/certs', `${base}.pem`);
    return { ca: file('ca'), cert: file(name), key: file(`${name}-key`) };
  }

  copyCertificate(machine: number): void {
    const target = this.local('/etc/braid/tls', machine);
    mkdirSync(target, { recursive: true });
    for (const name of ['ca', `node${machine}`, `node${machine}-key`]) {
      copyFileSync(this.path('machine0/certs', `${name}.pem`), join(target, `${name}.pem`));
    }
  }

  async start(kind: Kind, machine: number, line: string): Promise<Daemon> {
    const daemon = new Daemon(this, kind, machine, line);
    this.#daemons.push(daemon);
    await daemon.start();
    return daemon;
  }

  running(...kinds: readonly Kind[]): readonly Daemon[] {
    return this.#daemons.filter(({ kind, isRunning }) => isRunning && (kinds.length === 0 || kinds.includes(kind)));
  }

  /** The addresses of the running PD members. */
  get pd(): readonly string[] {
    return this.running('pd').map(({ machine }) => this.address(machine, PORTS.pd));
  }

  statusUrl({ kind, machine }: Daemon, page: string): string {
    return `http://${this.address(machine, kind === 'pd' ? PORTS.pdStatus : PORTS.storeStatus)}${page}`;
  }

  /** Only the archive and the files of the administrator survive. */
  async destroy(): Promise<void> {
    await Promise.all(this.#daemons.splice(0).map((daemon) => daemon.kill()));
    for (let machine = 1; machine <= MACHINES; machine++) {
      rmSync(this.path(`machine${machine}`), { recursive: true, force: true });
    }
    this.#exports = [];
  }
}
