/**
 * The whole cluster in one process on virtual time: a placement service, stores behind their real services and
 * transport, and SDK clients, all unmodified, on virtual links and memory disks. Runs one case of sixty virtual seconds:
 * work under faults, healing, then rest, the last reads, and the judgement. Slower than the lite world, which speaks to
 * stores directly; it covers what lies between.
 */
import { checkHistory } from '../../jepsen-lite/checkers.ts';
import type { PlainRequest, Response } from '../../jepsen-lite/history.ts';
import { RpcError } from '../../src/env/net.ts';
import { historyAccess } from '../../src/client/watch/access.ts';
import { unaryCall } from '../../src/rpc/call.ts';
import { pdMethods } from '../../src/rpc/services/pd.ts';
import type { SimCase } from './case.ts';
import {
  ClientWork,
  COUNTERS,
  errorCode,
  Failure,
  LISTS,
  recordOutcome,
  registerKey,
  registerKeys,
  SETS,
  TAGS,
  TTL_KEYS,
} from './full-clients.ts';
import { ClientDiedError, type ClientProcess, FullCluster, PD_ADDRESS } from './full-cluster.ts';
import { ClusterWorld } from './cluster-world.ts';
import { SWITCHES } from './nemesis/pd-requests.ts';
import { RealPdNemesis } from './nemesis/real-pd.ts';
import type { RunOptions } from './world.ts';
import { LargeRegion } from './large-region.ts';
import type { RunResult, RunStats } from './run-result.ts';
import { READY_MS, Watchers } from './watchers.ts';
import { WorldError } from './world-error.ts';
import type { StaleRead } from '../../jepsen-lite/checker/staleness.ts';
import { hasStaleReaders, judgeStaleReads, keepReading } from './stale-readers.ts';

/** Virtual time the cluster has to come to rest after everything healed. */
const CONVERGE_MS = 120_000;
/** Time between looks at whether the cluster is at rest. */
const LOOK_MS = 50;
/** Mean pause between two questions for timestamps and ids. */
const CLOCKWORK_MS = 150;
/** How often a client hears the map of the placement service beside its work. */
const HEAR_MAP_CHANCE = 0.1;
/** Old messages delivered once more at the end, and the time for what may come of them. */
const OLD_MAIL_AT_REST = 60;
const OLD_MAIL_MS = 500;

export class FullWorld extends ClusterWorld<FullCluster> {
  #staleReads: readonly StaleRead[] = [];

  constructor(simCase: SimCase, options: RunOptions) {
    super(simCase, new FullCluster(simCase.seed, simCase.config), options);
    this.cluster.onOldMail = (change) => this.countCheck(`old mail ${change}`);
    this.cluster.pdChecks.onCommand = (command) => this.story.command(command);
  }

  // ------------------------------------------------------------------------------------------ phases

  async run(): Promise<void> {
    const { cluster, simCase } = this;
    const { config } = simCase;
    await this.start();
    const admin = (await this.pump(cluster.connect('admin'), 60_000, 'connecting')).braid.admin();
    const nemesis = new RealPdNemesis(this, admin);
    await this.pump(this.#setSwitches(admin, config.automaticMerge), 10_000, 'setting switches');
    const watchers =
      simCase.profile === 'full-history'
        ? await this.pump(this.#watchers(), CONVERGE_MS, 'creating a stream')
        : undefined;
    const large = config.hasLargeRegion === true ? await LargeRegion.load(this) : undefined;
    const reshaping = large?.reshape(() => this.isOver);
    // Its failure is reported after the faults.
    reshaping?.catch(() => undefined);
    watchers?.start();
    const clients: Promise<void>[] = [this.#askForIdsAndStamps()];
    for (let n = 0; n < config.clients; n++) {
      clients.push(this.#client(n));
    }
    if (hasStaleReaders(simCase.seed)) {
      clients.push(this.#staleReader());
    }
    this.schedule((action) => nemesis.act(action));
    await this.pump(this.sleep(config.durationMs), config.durationMs + 1, 'the safety phase');
    this.assertNoFailStop();
    nemesis.heal();
    await this.pump(Promise.all(clients), 60_000, 'the last answers of clients');
    await watchers?.stop();
    await this.pump(Promise.allSettled(nemesis.switchRequests), 60_000, 'the last answers of PD');
    await this.pump(this.#setSwitches(admin, false), 60_000, 'setting switches');
    if (simCase.profile === 'full-maintenance') {
      await this.pump(nemesis.maintenance.giveBack(), CONVERGE_MS, 'giving all regions back');
      this.checks['closed databases'] = cluster.closedDatabases;
    }
    if (reshaping !== undefined) {
      await this.pump(reshaping, 2 * CONVERGE_MS, 'moving, merging and splitting the large region');
    }
    await this.converge();
    // Messages of the whole history arrive once more at a cluster at rest: nothing may come of them.
    cluster.replayMail(OLD_MAIL_AT_REST);
    await this.pump(this.sleep(OLD_MAIL_MS), OLD_MAIL_MS + 1, 'old mail');
    await this.converge();
    await large?.verify();
    await this.#finalReads();
    if (watchers !== undefined) {
      await watchers.finish();
      await this.pump(this.#awaitCatalogue(admin), CONVERGE_MS, 'a catalogue that says what the regions list');
    }
    await this.checkNothingWaits();
    if (simCase.seed % 3 === 0) {
      await this.checkLeftovers();
    }
    this.assertNoFailStop();
    cluster.invariants.checkDisksAtRest();
    this.#judge();
    if (this.counts.ok < 50) {
      throw new WorldError('vacuous', `only ${this.counts.ok} operations succeeded`);
    }
  }

  async start(): Promise<void> {
    const { cluster } = this;
    await this.pump(cluster.startPd(), 60_000, 'starting the placement service');
    for (const id of cluster.machines.keys()) {
      cluster.bootStore(id);
    }
    const isReplicated = (): boolean => {
      const regions = [...cluster.machines.values()].flatMap(({ store }) => store?.status() ?? []);
      return (
        regions.some((s) => s.role === 'leader' && s.region.peers.filter((p) => p.role === 'voter').length === 3) &&
        !regions.some((s) => s.state !== 'normal')
      );
    };
    if (!(await cluster.scheduler.pump(isReplicated, 60_000))) {
      throw new WorldError('liveness', `the first region did not reach 3 replicas\n${cluster.describe()}`);
    }
  }

  /** They read a stream of all keys that outlasts every jump of the clocks. */
  async #watchers(): Promise<Watchers> {
    const { cluster } = this;
    const { scheduler, invariants } = cluster;
    const client = await cluster.connect('watchers');
    // Their restarts are their own.
    cluster.clients.delete(client);
    const create = (): Promise<unknown> => client.braid.admin().streams.create('all', { retentionMs: 2 ** 40 });
    while ((await create().catch(() => undefined)) === undefined) {
      await this.sleep(200);
    }
    const run = <T>(promise: Promise<T>): Promise<T> => this.pump(promise, CONVERGE_MS, 'watching');
    return new Watchers(
      {
        cluster: { scheduler, run, sleep: (ms) => this.sleep(ms), advance: (ms) => run(this.sleep(ms)) },
        access: (rng) => historyAccess(client.core, READY_MS, rng.chance(0.3) ? 'follower' : 'leader'),
        kept: ['', ''],
        timesAgree: false,
        keys: this.simCase.config.keys,
        watchers: 2,
        oracle: invariants.watches,
        seq: () => invariants.model.seq,
        count: (what) => this.count(what),
      },
      cluster.rng.fork('watchers'),
    );
  }

  async #awaitCatalogue({ streams }: ReturnType<ClientProcess['braid']['admin']>): Promise<void> {
    const textOf = (all: readonly { readonly token: string; readonly parents: readonly string[] }[]): string =>
      all.map(({ token, parents }) => `${token} of ${parents.join()}`).join();
    while (textOf(await streams.partitions('all')) !== textOf((await streams.show('all')).partitions)) {
      await this.sleep(1_000);
    }
    this.countCheck('catalogues of partitions');
  }

  /** Everything the placement service does by itself is on, except what this seed leaves out. */
  async #setSwitches(admin: ReturnType<ClientProcess['braid']['admin']>, merges: boolean): Promise<void> {
    const { balance } = this.simCase.config;
    for (const name of SWITCHES) {
      const enabled = name === 'merge-checker' ? merges : name.startsWith('balance') ? balance : true;
      while ((await admin.setSwitch(name, enabled).catch(() => undefined)) === undefined) {
        await this.sleep(200);
      }
    }
  }

  /** Every region elects, leaves transitions behind, has its replicas, and the placement service knows it. */
  async converge(): Promise<void> {
    await this.waitOut(() => this.#unrest(), CONVERGE_MS, LOOK_MS);
    this.checks['converged'] = 1;
  }

  /** What is not at rest yet. */
  #unrest(): string | undefined {
    const { cluster } = this;
    const applied = new Map<number, number>();
    const replicas = new Map<number, number>();
    for (const { id, store } of cluster.machines.values()) {
      if (store === undefined) {
        return `machine ${id} is down`;
      }
      for (const s of store.status()) {
        const known = applied.get(s.region.id) ?? s.appliedIndex;
        if (s.state !== 'normal' || s.appliedIndex !== s.lastIndex || s.appliedIndex !== known) {
          return `region ${s.region.id} on machine ${id} is ${s.state}, applied ${s.appliedIndex} of ${s.lastIndex}`;
        }
        applied.set(s.region.id, known);
        replicas.set(s.region.id, (replicas.get(s.region.id) ?? 0) + 1);
      }
    }
    const regions = cluster.ledRegions();
    if (regions.length !== applied.size) {
      return `${regions.length} of ${applied.size} regions have a leader`;
    }
    for (const region of regions) {
      const voters = region.peers.filter(({ role }) => role === 'voter').length;
      if (voters !== 3 || region.peers.length !== 3 || replicas.get(region.id) !== 3) {
        return `region ${region.id} has ${voters} voters, ${region.peers.length} peers, ${replicas.get(region.id)} replicas`;
      }
    }
    return cluster.pdChecks.difference(regions);
  }

  async #finalReads(): Promise<void> {
    const { cluster, simCase } = this;
    const { braid, core } = await this.pump(cluster.connect('reader'), 60_000, 'connecting');
    const work = new ClientWork({
      n: 99,
      role: 'register',
      readMode: 'leader',
      config: simCase.config,
      rng: cluster.rng.fork('reader'),
      nowNs: () => this.history.nowNs(),
    });
    const requests: PlainRequest[] = [
      ...[...registerKeys(simCase.config), ...TAGS, ...TTL_KEYS].map((key): PlainRequest => ({ f: 'get', key })),
      { f: 'scan', start: 'k', end: '', limit: 10_000, isAtomic: false },
      { f: 'scan', start: 'k', end: '', limit: 10_000, isAtomic: false, reverse: true },
      { f: 'scan', start: '', end: 'e', limit: 10_000, isAtomic: false },
      ...SETS.map((key): PlainRequest => ({ f: 'read-set', key })),
      ...LISTS.map((key): PlainRequest => ({ f: 'read-list', key })),
      ...COUNTERS.map((key): PlainRequest => ({ f: 'read-counter', key })),
      // Writing works in every region: at its first key, which is a register or a border.
      ...cluster.ledRegions().map(
        (region): PlainRequest => ({
          f: 'put',
          // There is no empty key.
          key: Buffer.from(region.range.start).toString('latin1') || '\0',
          value: `final-${region.id}`,
        }),
      ),
    ];
    const collections = new Set<string>([...SETS, ...LISTS, ...COUNTERS]);
    let process = this.history.newProcess();
    for (const request of requests) {
      if (request.f === 'put' && (collections.has(request.key) || (request.key >= 'e' && request.key < 'k'))) {
        // The region begins inside a collection: its liveness is shown by a key behind the border instead.
        const key = toBehind(request.key);
        await this.#mustDo(() => braid.put(key, request.value), `writing to ${request.key}`);
        await this.#mustDo(() => braid.delete(key), `deleting in ${request.key}`);
        continue;
      }
      for (let isDone = false; !isDone;) {
        const mayFail = cluster.isFaultWaiting;
        this.history.invoke(process, request);
        const answer: Response | Failure = await this.pump(
          work.perform({ braid, core }, request),
          10_000,
          `the last ${request.f}`,
        );
        isDone = !(answer instanceof Failure);
        if (answer instanceof Failure && !mayFail) {
          throw new WorldError('liveness', `the last ${JSON.stringify(request)} ended with ${answer.error}`);
        }
        process = recordOutcome(this.history, process, answer, this.counts);
        if (!isDone) {
          await this.converge();
        }
      }
      if (request.f === 'put') {
        this.checks['final-writes'] = (this.checks['final-writes'] ?? 0) + 1;
      }
    }
    await this.pump(this.sleep(300), 1_000, 'a pause');
    braid.destroy();
  }

  /** Something that may be repeated, and that only a fault that waited until now may make fail. */
  async #mustDo(act: () => Promise<unknown>, what: string): Promise<void> {
    for (;;) {
      const mayFail = this.cluster.isFaultWaiting;
      const error = await this.pump(
        act().then(
          () => undefined,
          (cause: unknown) => errorCode(cause),
        ),
        10_000,
        what,
      );
      if (error === undefined) {
        return;
      }
      if (!mayFail) {
        throw new WorldError('liveness', `${what} ended with ${error}`);
      }
      await this.converge();
    }
  }

  /** M1: queues, transitions and staged snapshots have found their ends. */
  async checkNothingWaits(): Promise<void> {
    await this.cluster.advance(5 * LOOK_MS);
    // Periodic work may have proposed an entry during a pause, and the disks are compared next.
    await this.checkWaitsEnd(() => [...this.cluster.invariants.unrest(), ...[this.#unrest() ?? []].flat()]);
  }

  #judge(): void {
    // Regions that split by themselves may split a group of keys: then nothing joins them any more.
    const { splitKeys, hasLargeRegion } = this.simCase.config;
    const tagGroups = splitKeys === 0 && hasLargeRegion !== true ? [TAGS] : [];
    const report = checkHistory(this.history.events, { tagGroups });
    const [first] = report.problems;
    if (first !== undefined) {
      throw new WorldError(first.promise, first.text);
    }
    judgeStaleReads(this.#staleReads, this.history.events);
    this.checks['nearest reads'] = this.#staleReads.length;
    this.checks['keys'] = report.keys;
    this.checks['undecided'] = report.undecided.length;
    this.checks['set-elements'] = report.sets.acknowledged;
    this.checks['set-recovered'] = report.sets.recovered;
  }

  // ------------------------------------------------------------------------------------------ clients

  async #client(n: number): Promise<void> {
    const { cluster, simCase } = this;
    const { config } = simCase;
    const rng = cluster.rng.fork(`client-${n}`);
    const work = new ClientWork({
      n,
      role: config.roles[n] ?? 'register',
      readMode: config.readModes[n] ?? 'mixed',
      config,
      rng,
      nowNs: () => this.history.nowNs(),
    });
    let lives = 1;
    let client = await cluster.connect(`client-${n}-${lives}`);
    let process = this.history.newProcess();
    for (;;) {
      await this.sleep(rng.float() * 2 * config.thinkMs + 5);
      if (this.isOver) {
        break;
      }
      if (!cluster.clients.has(client)) {
        client = await cluster.connect(`client-${n}-${++lives}`);
        continue;
      }
      if (rng.chance(HEAR_MAP_CHANCE)) {
        client.hearMap().catch(() => undefined);
      }
      const request = work.draw();
      this.history.invoke(process, request);
      const outcome = await Promise.race([work.perform(client, request), client.died]).catch((error: unknown) => {
        if (!(error instanceof ClientDiedError)) {
          throw error;
        }
        return new Failure('info', 'the client died');
      });
      cluster.scheduler.trace.add(outcome instanceof Failure ? outcome.type : 'ok', process);
      process = recordOutcome(this.history, process, outcome, this.counts);
    }
    client.braid.destroy();
    cluster.clients.delete(client);
  }

  async #staleReader(): Promise<void> {
    const keys = Array.from({ length: this.simCase.config.keys }, (_, i) => registerKey(i));
    this.#staleReads = await keepReading(
      this,
      () => keys,
      () => this.isOver,
    );
  }

  /** PD1: ids and timestamps, asked for on the wire while the placement service comes and goes. */
  async #askForIdsAndStamps(): Promise<void> {
    const { cluster } = this;
    const { pdChecks } = cluster;
    const rng = cluster.rng.fork('clockwork');
    const host = cluster.newHost('clockwork');
    const header = { clusterId: '0', senderId: 0, callerId: '', callerComponent: '' };
    const ask = async (n: number): Promise<void> => {
      const channel = host.net.dial(PD_ADDRESS);
      try {
        if (n % 3 === 0) {
          const count = 1 + rng.below(30);
          const reply = await unaryCall(channel, pdMethods.allocID, { header, count }, { timeoutMs: 2_000 });
          if (reply.header?.error === undefined) {
            pdChecks.onIds(
              Array.from({ length: reply.count }, (_, i) => reply.id - reply.count + 1 + i),
              `caller ${n}`,
            );
          }
        } else {
          const onAnswer = pdChecks.askStamp();
          const { timestamp } = await unaryCall(channel, pdMethods.getMinTS, { header }, { timeoutMs: 2_000 });
          if (timestamp !== undefined) {
            onAnswer({ physical: Number(timestamp.physical), logical: Number(timestamp.logical) });
          }
        }
      } catch (error) {
        if (!(error instanceof RpcError)) {
          throw error;
        }
      } finally {
        channel.close();
      }
    };
    for (let n = 0; !this.isOver; n++) {
      // Now and then several at once.
      await Promise.all(Array.from({ length: rng.chance(0.2) ? 3 : 1 }, (_, i) => ask(n * 3 + i)));
      await this.sleep(rng.float() * 2 * CLOCKWORK_MS);
    }
  }

  protected stats(): Partial<RunStats> {
    const { invariants, pdChecks, hits } = this.cluster;
    const pd = Object.fromEntries(Object.entries(pdChecks.counts).map(([name, n]) => [`pd-${name}`, n]));
    return { checks: { ...invariants.counts, ...pd, ...this.cluster.txnPaths() }, points: Object.fromEntries(hits) };
  }
}

const toBehind = (key: string): Uint8Array => new Uint8Array(Buffer.from(`${key}\x00~`, 'latin1'));

export const runFull = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new FullWorld(simCase, options).runToResult();
