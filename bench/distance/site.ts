/** A cluster with default settings whose servers reach each other through relays. Clients connect directly by default. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Disk } from '../../jepsen-lite/cluster/disk.ts';
import { logFileOf } from '../../jepsen-lite/cluster/logs.ts';
import { Member } from '../../jepsen-lite/cluster/member.ts';
import { bothWays, CLIENTS, oneWay } from '../../jepsen-lite/network/network.ts';
import { Proxies } from '../../jepsen-lite/network/proxies.ts';
import { demand } from '../../jepsen-lite/run/waiting.ts';
import type { AdminClient, Submission } from '../../src/client/admin/admin.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import { type Braid, connect, type ConnectOptions, utf8 } from '../../src/index.ts';
import { connectWith } from '../../src/client/connect.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import type { Net } from '../../src/env/net.ts';
import { realClock } from '../../src/env/real/real-clock.ts';
import { realRng } from '../../src/env/real/real-rng.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';

const NAMES = ['pd', ...[1, 2, 3, 4, 5, 6].map((n) => `store-${n}`)];

export interface SiteOptions {
  /** The `main.js` of PD and of each store, repeated as often as needed. */
  readonly programs: readonly string[];
  readonly storeSettings?: readonly string[];
  /** The zone of each store. */
  readonly zones?: readonly string[];
}

export class Site implements AsyncDisposable {
  readonly network: Proxies;
  readonly stores: Member[] = [];
  readonly #options: SiteOptions;
  readonly #directory = mkdtempSync(join(tmpdir(), 'braid-distance-'));
  readonly #members: Member[] = [];
  db!: Braid;
  admin!: AdminClient;

  private constructor(network: Proxies, options: SiteOptions) {
    this.network = network;
    this.#options = options;
    mkdirSync(join(this.#directory, 'log'));
  }

  static async start(stores: number, options: SiteOptions): Promise<Site> {
    const site = new Site(await Proxies.open(NAMES, true), options);
    await site.#launch(['pd']);
    for (let n = 0; n < stores; n++) {
      await site.addStore();
    }
    site.db = await site.connect({});
    site.admin = site.db.admin();
    await demand('the first replicas', () => site.hasVoters(stores));
    return site;
  }

  async addStore(): Promise<Member> {
    const settings = (this.#options.storeSettings ?? []).flatMap((setting) => ['--set', setting]);
    const zone = this.#options.zones?.[this.stores.length];
    const store = await this.#launch([
      'server',
      '--pd',
      this.network.addressOf('pd'),
      '--status-addr',
      '',
      ...settings,
      ...(zone === undefined ? [] : ['--labels', `zone=${zone}`]),
    ]);
    this.stores.push(store);
    return store;
  }

  connect(options: ConnectOptions): Promise<Braid> {
    return connect({ ...options, pd: [this.network.addressOf('pd')] });
  }

  /** Returns a client on the links of `CLIENTS`, which can be delayed and cut. */
  connectThroughRelays(options: ConnectOptions): Promise<Braid> {
    const grpc = createGrpcNet();
    const detours = this.network.detoursOf(CLIENTS);
    const net: Net = {
      dial: (address) => grpc.dial(detours[address] ?? address),
      listen: (...args) => grpc.listen(...args),
    };
    const env = { net, clock: realClock(), rng: realRng(), log: SILENT_LOGGER };
    return connectWith(env, { ...options, pd: [this.network.addressOf('pd')] });
  }

  moveAway(name: string, roundTripMs: number, bytesPerSecond: number = Infinity): void {
    for (const direction of bothWays([name], NAMES)) {
      this.network.lineOf(direction).shape = { delayMs: roundTripMs / 2, bytesPerSecond };
    }
  }

  bytesSentTo(names: readonly string[]): number {
    return oneWay(NAMES, names).reduce((sum, direction) => sum + this.network.lineOf(direction).sentBytes, 0);
  }

  /** Returns the log records of all stores that contain a text. */
  logged(text: string): Record<string, unknown>[] {
    return this.stores
      .flatMap(({ name }) => readFileSync(logFileOf(this.#directory, name, false), 'utf8').split('\n'))
      .filter((line) => line.includes(text))
      .map((line) => JSON.parse(line) as Record<string, unknown>);
  }

  async region(key: string): Promise<RegionDetails> {
    return (await this.admin.region({ key: utf8.encode(key) })).region;
  }

  async hasVoters(count: number): Promise<boolean> {
    const { regions } = await this.admin.regions();
    const isWhole = ({ leader, peers, pendingPeers, operatorId }: RegionDetails): boolean =>
      leader !== undefined &&
      peers.filter(({ role }) => role === 'voter').length === count &&
      pendingPeers.length === 0 &&
      operatorId === undefined;
    return regions.length > 0 && regions.every(isWhole);
  }

  async finish(request: Promise<Submission>): Promise<void> {
    const made = await request;
    if (made.type === 'started') {
      await this.admin.waitOperator(made.operator.id, { timeoutMs: 20_000 });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.db.destroy();
    await Promise.all(this.#members.map((member) => member.kill()));
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #launch(args: readonly string[]): Promise<Member> {
    const { programs } = this.#options;
    const name = NAMES[this.#members.length] as string;
    const member = new Member({
      name,
      args,
      program: programs[this.#members.length % programs.length] as string,
      network: this.network,
      directory: this.#directory,
      disk: new Disk(join(this.#directory, name), undefined),
      fail: (error) => {
        throw error;
      },
    });
    this.#members.push(member);
    await member.start();
    return member;
  }
}
