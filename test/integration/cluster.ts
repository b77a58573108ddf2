/**
 * A real cluster for tests: the built program (`dist/`), one child process per member, free loopback ports, a
 * temporary directory. Everything started here is ended by `await using`, or with the test process at the latest.
 *
 * The program is built first if its sources have changed.
 */
import { randomInt } from 'node:crypto';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Braid, connect } from '../../src/index.ts';
import type { CertificateFiles } from '../support/certificates.ts';

const ROOT: string = fileURLToPath(new URL('../..', import.meta.url));
const MAIN: string = join(ROOT, 'dist', 'cli', 'main.js');
const READY_MS = 60_000;
const WAIT_MS = 60_000;
const POLL_MS = 25;
const LOG_TAIL_LINES = 30;

/** Every child of this test process, so that none outlives it. */
const children = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of children) {
    child.kill('SIGKILL');
  }
});

let isBuilt = false;

/** Builds the program. The build script returns immediately if `dist/` is current. */
export function ensureBuilt(): void {
  if (!isBuilt) {
    const build = spawnSync(process.execPath, [join(ROOT, 'scripts', 'build.js')], { cwd: ROOT, encoding: 'utf8' });
    if (build.status !== 0) {
      throw new Error(`the build failed:\n${build.stdout}${build.stderr}`);
    }
    isBuilt = true;
  }
}

/** Waits until `probe` returns something other than undefined or false; errors count as "not yet". */
export async function waitFor<T>(
  what: string,
  probe: () => T | Promise<T>,
  limitMs: number = WAIT_MS,
): Promise<NonNullable<T>> {
  const deadline = performance.now() + limitMs;
  let last: unknown;
  for (;;) {
    try {
      last = await probe();
      if (last !== undefined && last !== false && last !== null) {
        return last as NonNullable<T>;
      }
    } catch (error) {
      last = error;
    }
    if (performance.now() >= deadline) {
      throw new Error(
        `waited ${limitMs} ms for ${what}; last: ${last instanceof Error ? last.message : JSON.stringify(last)}`,
      );
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

export interface Ended {
  readonly code: number | undefined;
  readonly signal: string | undefined;
  readonly stdout: string;
  readonly stderr: string;
}

/** The environment of children: nothing of the caller's own braid settings. */
const cleanEnvironment = (more: Readonly<Record<string, string | undefined>> = {}): NodeJS.ProcessEnv => ({
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('BRAID_'))),
  // Set here, so that the store does not start itself again as a child with it.
  UV_THREADPOOL_SIZE: '16',
  ...more,
});

/** One run of the program. */
export class Program {
  readonly child: ChildProcess;
  readonly ended: Promise<Ended>;
  stdout = '';
  stderr = '';

  constructor(
    args: readonly string[],
    options: {
      readonly env?: Readonly<Record<string, string | undefined>>;
      readonly cwd?: string;
      readonly input?: string;
      /** Main file of another build, such as a released one. */
      readonly main?: string | undefined;
      /** A command that executes Node in its place, such as `prlimit` with its flags. */
      readonly launcher?: readonly string[];
    } = {},
  ) {
    if (options.main === undefined) {
      ensureBuilt();
    }
    const [program, ...words] = [...(options.launcher ?? []), process.execPath, options.main ?? MAIN, ...args];
    this.child = spawn(program as string, words, {
      env: cleanEnvironment(options.env),
      stdio: ['pipe', 'pipe', 'pipe'],
      ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
    });
    children.add(this.child);
    this.child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      this.stdout += text;
    });
    this.child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.stderr += text;
    });
    this.child.stdin?.on('error', () => undefined).end(options.input ?? '');
    this.ended = new Promise((resolve) => {
      this.child.once('close', (code, signal) => {
        children.delete(this.child);
        resolve({ code: code ?? undefined, signal: signal ?? undefined, stdout: this.stdout, stderr: this.stderr });
      });
    });
  }

  get isRunning(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<Ended> {
    this.child.kill(signal);
    return this.ended;
  }

  /** Waits for a line of stdout that matches; fails at once when the program ends without it. */
  async line(pattern: RegExp, limitMs: number = READY_MS): Promise<RegExpExecArray> {
    const found = await waitFor(
      `a line like ${pattern.source}`,
      () => pattern.exec(this.stdout) ?? (this.isRunning ? undefined : 'ended'),
      limitMs,
    );
    if (found === 'ended') {
      const { code, signal, stderr } = await this.ended;
      throw new Error(`the program ended (${code ?? signal}): ${stderr}`);
    }
    return found;
  }
}

/** Runs the program to its end. */
export async function braid(
  args: readonly string[],
  options: ConstructorParameters<typeof Program>[1] & { readonly limitMs?: number } = {},
): Promise<Ended> {
  const program = new Program(args, options);
  const timer = setTimeout(() => program.child.kill('SIGKILL'), options.limitMs ?? READY_MS);
  const ended = await program.ended;
  clearTimeout(timer);
  return ended;
}

/** Returns a free port that no process can get by listening on port 0 or by opening a connection. */
export const freePort = (): Promise<number> => freePortBase(1);

/** These ports were returned before, and their programs may not be listening yet. */
const handedOut = new Set<number>();

/**
 * Below those that systems give to outgoing connections, which could take one before its program listens. So could the other of two
 * workers: each has a range of its own.
 */
const PORT_BASES: readonly [number, number] =
  Number(process.env['VITEST_POOL_ID']) % 2 === 0 ? [21_000, 26_000] : [27_000, 32_000];

/** A first port with `count` free ones after it. */
export async function freePortBase(count: number): Promise<number> {
  const isFree = (port: number): Promise<boolean> =>
    new Promise((resolve) => {
      const server = createServer();
      server.once('error', () => resolve(false));
      server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
    });
  const TRIES_MAX = 500;
  for (let i = 0; i < TRIES_MAX; i++) {
    const base = randomInt(...PORT_BASES);
    let free = true;
    for (let port = base; free && port < base + count; port++) {
      free = !handedOut.has(port) && (await isFree(port));
    }
    const ports = Array.from({ length: count }, (_, at) => base + at);
    // Another call may have taken some of them meanwhile.
    if (free && !ports.some((port) => handedOut.has(port))) {
      ports.forEach((port) => handedOut.add(port));
      return base;
    }
  }
  throw new Error(`no ${count} free ports in a row`);
}

/** A directory that is removed at the end. */
export class TemporaryDirectory implements Disposable {
  readonly path: string = mkdtempSync(join(tmpdir(), 'braid-test-'));

  join(...parts: readonly string[]): string {
    return join(this.path, ...parts);
  }

  [Symbol.dispose](): void {
    // A program that is still running, such as an archiver, would create files while the directory is being removed.
    for (const child of children) {
      if (child.spawnargs.some((word) => word.includes(this.path))) {
        child.kill('SIGKILL');
      }
    }
    rmSync(this.path, { recursive: true, force: true });
  }
}

export interface ClusterOptions {
  readonly stores?: number;
  /** `--set section.key=value` of every store, and of the placement service. */
  readonly storeSettings?: readonly string[];
  readonly pdSettings?: readonly string[];
  /** What documents call the stores, in their order; without it they have no names. */
  readonly podNames?: readonly string[];
  /** Members of the placement service. Default 1. */
  readonly pdMembers?: number;
  /** Main file of the build that its processes run. Default: this one. */
  readonly main?: string;
  /** Files of certificates that every process and client uses; made when the directory is there. */
  readonly tls?: (directory: string) => CertificateFiles;
}

/** What GET /regions says about one region, as far as tests look at it. */
export interface RegionView {
  readonly id: number;
  readonly startKey: string;
  readonly endKey: string;
  readonly role: string;
  readonly state: string;
  readonly leaderPeerId: number;
  readonly appliedIndex: number;
  readonly lastIndex: number;
  readonly peers: readonly { readonly id: number; readonly storeId: number; readonly role: string }[];
}

/** A store of the cluster, running or not. */
export class TestStore {
  readonly number: number;
  readonly dataDir: string;
  readonly logFile: string;
  readonly #cluster: TestCluster;
  /** Its own, besides those of all stores. */
  readonly #settings: readonly string[];
  #program: Program | undefined;
  address = '127.0.0.1:0';
  statusAddress = '127.0.0.1:0';
  id = 0;
  /** What documents call it; undefined without names. */
  pod: string | undefined;

  constructor(cluster: TestCluster, number: number, settings: readonly string[] = []) {
    this.#settings = settings;
    this.pod = cluster.podNames[number - 1];
    this.number = number;
    this.#cluster = cluster;
    this.dataDir = cluster.directory.join(`store-${number}`);
    this.logFile = cluster.directory.join('log', `store-${number}.log`);
  }

  get program(): Program {
    if (this.#program === undefined) {
      throw new Error(`store ${this.number} was never started`);
    }
    return this.#program;
  }

  get isRunning(): boolean {
    return this.#program?.isRunning ?? false;
  }

  /** Starts the process and waits until it serves. A store that ran before comes back under its old address. */
  async start(options: ConstructorParameters<typeof Program>[1] = {}): Promise<void> {
    const statusPort = this.statusAddress.endsWith(':0') ? await freePort() : Number(this.statusAddress.split(':')[1]);
    this.statusAddress = `127.0.0.1:${statusPort}`;
    this.#program = new Program(
      [
        'server',
        ...['--pd', this.#cluster.pdAddress],
        ...['--addr', this.address],
        ...['--status-addr', this.statusAddress],
        ...['--data-dir', this.dataDir],
        ...['--log-file', this.logFile],
        ...this.#cluster.tlsFlags,
        ...this.#labels(),
        ...[...this.#cluster.options.storeSettings, ...this.#settings].flatMap((setting) => ['--set', setting]),
      ],
      {
        main: this.#cluster.main,
        ...options,
        // Earlier releases do not know this setting.
        env: {
          ...((options.main ?? this.#cluster.main) === undefined && { BRAID_STORAGE__BALLAST_MAX: '1MiB' }),
          ...options.env,
        },
      },
    );
    const [, id, address] = await this.#program.line(/^ready: store (\d+) at (\S+),/m).catch((error: unknown) => {
      throw new Error(`store ${this.number} did not start: ${String(error)}\n${tail(this.logFile)}`);
    });
    this.id = Number(id);
    this.address = address as string;
  }

  #labels(): string[] {
    return this.pod === undefined ? [] : ['--labels', `name=${this.pod}`];
  }

  /** As a power cut of this process. */
  async kill(): Promise<void> {
    await this.program.kill('SIGKILL');
  }

  /** As an operator stops it. */
  async stop(): Promise<Ended> {
    return this.program.kill('SIGTERM');
  }

  async restart(): Promise<void> {
    await this.kill();
    await this.start();
  }

  async page<T>(path: string): Promise<T> {
    const response = await fetch(`http://${this.statusAddress}${path}`, { signal: AbortSignal.timeout(5_000) });
    const text = await response.text();
    return (response.headers.get('content-type')?.includes('json') === true ? JSON.parse(text) : text) as T;
  }

  regions(): Promise<readonly RegionView[]> {
    return this.page('/regions');
  }
}

export class TestCluster implements AsyncDisposable {
  readonly directory: TemporaryDirectory = new TemporaryDirectory();
  readonly stores: TestStore[] = [];
  readonly options: { readonly storeSettings: readonly string[]; readonly pdSettings: readonly string[] };
  readonly podNames: readonly string[];
  readonly #clients: Braid[] = [];
  /** Members of the placement service, in the order of their names pd1, pd2 …; one alone is called pd. */
  readonly #pds: Program[] = [];
  readonly #pdMembers: number;
  readonly tls: CertificateFiles | undefined;
  /** What processes run that start from now on; undefined: this build. */
  main: string | undefined;
  /** Of all members, separated by commas. */
  pdAddress = '127.0.0.1:0';

  private constructor(options: ClusterOptions) {
    this.podNames = options.podNames ?? [];
    this.main = options.main;
    this.#pdMembers = options.pdMembers ?? 1;
    this.tls = options.tls?.(this.directory.path);
    this.options = { storeSettings: options.storeSettings ?? [], pdSettings: options.pdSettings ?? [] };
    mkdirSync(this.directory.join('log'));
  }

  /** Starts a cluster and waits until its first region has a replica on up to three stores. */
  static async start(options: ClusterOptions = {}): Promise<TestCluster> {
    const cluster = new TestCluster(options);
    try {
      await cluster.startPd();
      const count = options.stores ?? 3;
      for (let number = 1; number <= count; number++) {
        cluster.stores.push(new TestStore(cluster, number));
      }
      await Promise.all(cluster.stores.map((store) => store.start()));
      if (count > 0) {
        const replicas = Math.min(count, 3);
        await (cluster.tls === undefined ? cluster.waitReplicated(replicas) : cluster.#waitReported(replicas));
      }
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  get tlsFlags(): readonly string[] {
    return this.tls === undefined
      ? []
      : ['--tls-ca', this.tls.ca, '--tls-cert', this.tls.cert, '--tls-key', this.tls.key];
  }

  get pd(): Program {
    return this.pdMember(1);
  }

  pdMember(number: number): Program {
    const program = this.#pds[number - 1];
    if (program === undefined) {
      throw new Error('the placement service was never started');
    }
    return program;
  }

  /** Starts the placement service, or starts it again where it was. */
  async startPd(): Promise<void> {
    if (this.#pdMembers > 1 && this.#pds.length === 0) {
      const ports: number[] = [];
      while (ports.length < this.#pdMembers) {
        ports.push(await freePort());
      }
      this.pdAddress = ports.map((port) => `127.0.0.1:${port}`).join(',');
    }
    await Promise.all(Array.from({ length: this.#pdMembers }, (_, i) => this.startPdMember(i + 1)));
  }

  async startPdMember(number: number, flags: readonly string[] = []): Promise<void> {
    const addresses = this.pdAddress.split(',');
    const group = addresses
      .map((address, i) => `pd${i + 1}=${this.tls === undefined ? 'http' : 'https'}://${address}`)
      .join(',');
    const name = this.#pdMembers === 1 ? 'pd' : `pd${number}`;
    const program = new Program(
      [
        'pd',
        ...['--addr', addresses[number - 1] as string],
        ...['--data-dir', this.directory.join(name)],
        ...['--log-file', this.directory.join('log', `${name}.log`)],
        ...(this.#pdMembers === 1 ? [] : ['--name', name, '--initial-cluster', group]),
        ...this.tlsFlags,
        ...flags,
        ...this.options.pdSettings.flatMap((setting) => ['--set', setting]),
      ],
      { main: this.main },
    );
    this.#pds[number - 1] = program;
    const [, address] = await program.line(/^ready: placement service at (\S+),/m);
    if (this.#pdMembers === 1) {
      this.pdAddress = address as string;
    }
  }

  store(number: number): TestStore {
    const store = this.stores[number - 1];
    if (store === undefined) {
      throw new Error(`there is no store ${number}`);
    }
    return store;
  }

  /** Adds and starts one more store. */
  async addStore(settings: readonly string[] = []): Promise<TestStore> {
    const store = new TestStore(this, this.stores.length + 1, settings);
    this.stores.push(store);
    await store.start();
    return store;
  }

  /** A client that is closed with the cluster. */
  async client(options: { readonly timeoutMs?: number } = {}): Promise<Braid> {
    const client = await connect({
      pd: this.pdAddress.split(','),
      ...(this.tls === undefined ? {} : { tls: this.tls }),
      ...options,
    });
    this.#clients.push(client);
    return client;
  }

  async killAll(): Promise<void> {
    await Promise.all(this.stores.filter((store) => store.isRunning).map((store) => store.kill()));
  }

  async startAll(): Promise<void> {
    await Promise.all(this.stores.map((store) => store.start()));
  }

  /**
   * Every region of the running stores has `replicas` voters and a leader, and each has the rows of all writes before the call.
   * That their applied indexes agree would not do: a write is answered before its rows are on any disk.
   */
  async waitReplicated(replicas: number): Promise<void> {
    // The shortest log that a leader has shown, so that writers who go on are not waited for.
    const goals = new Map<number, number>();
    await waitFor(`${replicas} replicas of every region`, async () => {
      const views = await Promise.all(this.stores.filter((store) => store.isRunning).map((store) => store.regions()));
      const byRegion = new Map<number, RegionView[]>();
      for (const view of views.flat()) {
        byRegion.set(view.id, [...(byRegion.get(view.id) ?? []), view]);
        if (view.role === 'leader') {
          goals.set(view.id, Math.min(view.lastIndex, goals.get(view.id) ?? Infinity));
        }
      }
      return (
        byRegion.size > 0 &&
        [...byRegion.values()].every(
          (copies) =>
            copies.length === replicas &&
            copies.some((copy) => copy.role === 'leader') &&
            copies.every(
              (copy) =>
                copy.state === 'normal' &&
                copy.peers.length === replicas &&
                copy.peers.every((peer) => peer.role === 'voter') &&
                copy.appliedIndex >= (goals.get(copy.id) ?? Infinity),
            ),
        )
      );
    });
  }

  /** With TLS, the stores serve no status pages, so this asks PD. */
  async #waitReported(replicas: number): Promise<void> {
    await using db = await this.client({ timeoutMs: 60_000 });
    await waitFor(`${replicas} replicas of every region`, async () => {
      const { regions } = await db.admin().regions();
      return (
        regions.length > 0 &&
        regions.every(
          ({ leader, peers, pendingPeers }) =>
            leader !== undefined &&
            pendingPeers.length === 0 &&
            peers.filter(({ role }) => role === 'voter').length === replicas,
        )
      );
    });
  }

  /** The store that leads the region with this key. */
  async leaderOf(client: Braid, key: string): Promise<TestStore> {
    return waitFor(`a leader of the region of ${key}`, async () => {
      const { leader } = await client.locate(key);
      return this.stores.find((store) => store.id === leader?.storeId && store.isRunning);
    });
  }

  /** Ends of all logs, for the message of a failed test. */
  logs(): string {
    return readdirSync(this.directory.join('log'))
      .map((name) => `== ${name}\n${tail(this.directory.join('log', name))}`)
      .join('\n');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clients) {
      client.destroy();
    }
    const programs = [...this.stores.filter((store) => store.isRunning).map((store) => store.program), ...this.#pds];
    await Promise.all(programs.map((program) => program.kill('SIGKILL')));
    this.directory[Symbol.dispose]();
  }
}

function tail(path: string): string {
  return existsSync(path) ? readFileSync(path, 'utf8').split('\n').slice(-LOG_TAIL_LINES).join('\n') : '(no log)';
}
