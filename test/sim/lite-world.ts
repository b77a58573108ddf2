/**
 * The fast world: real stores on virtual time, a scripted placement service, and clients that speak to stores without
 * the SDK. Runs one case: a safety phase with faults, then everything heals and the cluster must come to rest, answer,
 * and agree. Which store a client asks is chosen without knowing better: whoever claims to lead is asked.
 */
import { CorruptionError, type Engine } from '../../src/env/engine.ts';
import { checkHistory } from '../../jepsen-lite/checkers.ts';
import type { Request, Response } from '../../jepsen-lite/history.ts';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { storeId } from '../../src/base/ids.ts';
import { intersectRanges, rangeContains } from '../../src/base/key-range.ts';
import type { WriteOp } from '../../src/codec/command.ts';
import { decodeDataValue } from '../../src/codec/data-value.ts';
import { historyAccess } from '../../src/client/watch/access.ts';
import type { Rng } from '../../src/env/rng.ts';
import { dataKey, dataRange, userKeyOf } from '../../src/engine/index.ts';
import { findPeerOnStore, isInJointState, type Peer, type Region } from '../../src/meta/region.ts';
import type { ReadOutcome, RequestHeader, WriteOutcome } from '../../src/region/messages.ts';
import { drawnRaftstore, keyName, levelAtMs, type SimCase } from './case.ts';
import type { Invariants } from './invariants.ts';
import { Bias } from './nemesis/bias.ts';
import { assertFewEvents, assertQuiet, breakForGood, leaderless } from './liveness.ts';
import type { Action, FaultKind } from './nemesis/faults.ts';
import { ScriptedPdNemesis } from './nemesis/scripted-pd.ts';
import { Coverage, statesOf } from './coverage.ts';
import type { ReadTicket } from './invariants/client-oracle.ts';
import { ClusterWorld } from './cluster-world.ts';
import { StoreCluster } from './store-cluster.ts';
import type { RunOptions } from './world.ts';
import { WorldError } from './world-error.ts';
import type { RunResult, RunStats } from './run-result.ts';
import { WatchCore, type WatchHost } from './watch-core.ts';
import { recordedEvent, recordsAny } from './recorded.ts';
import { READY_MS, Watchers } from './watchers.ts';
import type { StaleRead } from '../../jepsen-lite/checker/staleness.ts';
import { hasStaleReaders, judgeStaleReads, readAtReplica } from './stale-readers.ts';

/** Wall clocks of stores are hours apart: nothing but leases may depend on them, and those only on their steps. */
const CLOCKS_APART_MS = 6 * 3_600_000;
/** Virtual time the cluster has to come to rest after everything healed. */
const SETTLE_MS = 120_000;
const CLIENT_TIMEOUT_MS = 2_500;
const SPLIT_CHECK_MS = 5_000;
/** Histories in which all stores are there when people give regions back. */
const WHOLE_SHARE = 0.4;
/** The latest message of the faulty time has arrived by then. */
const LAST_MAIL_MS = 4_200;
/** Time for whoever survived a disaster to elect leaders. */
const DISASTER_REST_MS = 8_000;
/** Keys of the group that is only written together. */
const TAG_KEYS = ['k005a', 'k005b', 'k005c'] as const;
/** Faults that wait for a region in a precarious state, those states, and for how long: looks times milliseconds. */
const AMBUSHES: ReadonlySet<FaultKind> = new Set<FaultKind>([
  'crash',
  'isolate',
  'one-way',
  'drop-class',
  'stall',
  'hold-apply',
  'rivals',
]);
const PRECARIOUS: ReadonlySet<string> = new Set(['merging', 'installing', 'leaving', 'splitting', 'joint']);
const AMBUSH_LOOKS = 60;
const AMBUSH_LOOK_MS = 4;
/** Old messages delivered once more at the end. */
const OLD_MAIL_AT_REST = 60;
/** Requests that choose among all keys, where only some are hot. */
const COLD_SHARE = 0.25;
/** Small enough for large writes to be cheap. */
const ENTRY_MAX_BYTES = 32_768;

type Answer =
  | { readonly type: 'ok'; readonly response: Response; readonly at?: string; readonly store?: number }
  | { readonly type: 'fail' | 'info'; readonly error: string; readonly store?: number };

export async function runLite(simCase: SimCase, options: RunOptions = {}): Promise<RunResult> {
  const { config } = simCase;
  const coverage = new Coverage();
  const cluster = await StoreCluster.start({
    logger: coverage.logger(),
    seed: simCase.seed,
    stores: config.stores,
    clocksApartMs: CLOCKS_APART_MS,
    levelAtMs: config.levelAtMs ?? levelAtMs(simCase.seed, config.durationMs),
    startAt: config.startAt,
    storage: config.storage,
    mixesTiming: config.mixesTiming,
    stream: config.history?.stream,
    timesAgree: config.history?.timesAgree,
    firstPeers: Array.from({ length: config.voters ?? 3 }, (_, i) => [i + 1, 'voter'] as const),
    config: {
      pdHeartbeatMs: 500,
      maintenanceTickMs: 200,
      splitCheckMs: config.splitCheckMs ?? SPLIT_CHECK_MS,
      abnormalLeaderMissingMs: 3_000,
      maxLeaderMissingMs: 6_000,
      ...drawnRaftstore(config),
      mailboxLimit: config.mailboxLimit,
      consistencyCheckMs: config.consistencyCheckMs,
      entrySizeMaxBytes: ENTRY_MAX_BYTES,
      deputyFromRegions: config.hasDeputies === true ? 1 : 0,
      hibernateFromRegions: config.hibernates === true ? 1 : 0,
    },
  });
  return new LiteWorld(simCase, cluster, coverage, options).runToResult();
}

export class LiteWorld extends ClusterWorld<StoreCluster> {
  readonly invariants: Invariants = this.cluster.newInvariants();
  readonly coverage: Coverage;
  readonly nemesis: ScriptedPdNemesis = new ScriptedPdNemesis(this);
  readonly #watchers: Watchers | undefined;
  readonly #staleReads: StaleRead[] = [];
  #nextValue = 1;

  constructor(simCase: SimCase, cluster: StoreCluster, coverage: Coverage, options: RunOptions) {
    super(simCase, cluster, options);
    this.coverage = coverage;
    this.invariants.relax({ clocks: simCase.config.isClockUnsafe, copies: simCase.config.isOverBudget });
    cluster.observer = {
      afterEvent: (node, kind) => this.invariants.afterEvent(node, kind),
      onSend: (message, store) => {
        this.invariants.onSend(message, store);
        if (message.body.type === 'sleep' || message.body.type === 'wake-up') {
          this.count(message.body.type);
        }
      },
      onReceive: (message, store) => this.invariants.onReceive(message, store),
      beforeDeath: (id) => {
        this.invariants.beforeDeath(id);
        if (recordsAny(cluster.machineOfStore(id)?.store)) {
          this.count('recording stores crashed');
        }
      },
      onRead: (id, start, end) => this.invariants.onRead(id, start, end),
      onBoot: (id) => this.invariants.onBoot(id),
    };
    cluster.oldMail.capacity = simCase.config.oldMail;
    cluster.onOldMail = (change) => coverage.mark(`old mail ${change}`);
    coverage.onLine = (mark, origin) => {
      const event = recordedEvent(mark, origin, cluster.machineOfStore(Number(origin['store']))?.store);
      if (event !== undefined) {
        this.count(event);
      }
    };
    this.#watchers = this.#newWatchers();
  }

  #newWatchers(): Watchers | undefined {
    const { cluster, nemesis, invariants } = this;
    const { keys, history } = this.simCase.config;
    if (history === undefined) {
      return undefined;
    }
    const host: WatchHost = {
      cluster,
      terms: { retentionMs: history.retentionMs, forMs: history.forMs },
      target: (key, rng, needsLeader) => this.#target(fromUtf8(key), rng, 0, needsLeader),
      isReachable: (store) => !nemesis.unreachable.has(store),
      isMute: (store) => nemesis.mute.has(store),
    };
    return new Watchers(
      {
        cluster,
        keys,
        watchers: history.watchers,
        access: (rng) => historyAccess(new WatchCore(host, rng).asClient, READY_MS),
        kept: history.forMs === 0 ? ['', ''] : history.stream,
        timesAgree: history.timesAgree ?? false,
        oracle: invariants.watches,
        seq: () => invariants.model.seq,
        count: (what) => this.count(what),
      },
      cluster.rng.fork('watchers'),
    );
  }

  protected stats(): Partial<RunStats> {
    const { storageCounts, lost, hits } = this.cluster;
    const losses = Object.fromEntries([...lost].map(([what, count]) => [`lost to ${what}`, count]));
    return {
      checks: { ...this.invariants.counts, ...storageCounts, ...losses },
      marks: this.coverage.marks,
      cells: this.coverage.cells,
      points: Object.fromEntries([...hits].map(([name, { times }]) => [name, times])),
    };
  }

  // ------------------------------------------------------------------------------------------ phases

  async run(): Promise<void> {
    const { cluster, simCase } = this;
    const { config } = simCase;
    await cluster.mustLeader(1);
    for (let i = 0; i < config.splitAtStart; i++) {
      await cluster.mustSplit(keyName(Math.floor(((i + 1) * config.keys) / (config.splitAtStart + 1))));
    }
    cluster.setNetwork({
      lossChance: config.lossChance,
      duplicateChance: config.duplicateChance,
      lateChance: config.lateChance,
      delayMs: config.delayMs,
    });
    for (const { disk } of cluster.machines.values()) {
      disk.setBehavior({ writeDelayMs: config.writeDelayMs });
    }
    if (config.isBiased) {
      cluster.bias = new Bias(cluster.rng.fork('bias'), (name) => this.count(name));
    }
    const startMs = cluster.scheduler.nowMs;
    // A third of the faults that matter most in the middle of a transition wait a moment for one.
    this.schedule((action) =>
      this.#actSoon(action, AMBUSHES.has(action.kind) && action.c % 3 === 0 ? AMBUSH_LOOKS : 0),
    );
    const clients: Promise<void>[] = [];
    for (let i = 0; i < config.clients; i++) {
      clients.push(this.#client(i, cluster.rng.fork(`client-${i}`)));
    }
    if (hasStaleReaders(simCase.seed) && !config.isClockUnsafe && !config.isOverBudget) {
      clients.push(this.#staleReader(cluster.rng.fork('stale-reader')));
    }
    this.#watchers?.start();
    await cluster.advance(config.durationMs);
    this.assertNoFailStop();
    this.nemesis.heal();
    await cluster.until('every store runs', () => [...cluster.machines.keys()].every((id) => cluster.isUp(id)));
    await cluster.run(Promise.all(clients));
    await this.#watchers?.stop();
    if (config.isOverBudget) {
      await this.#askAfterDisaster();
      this.assertNoFailStop();
      this.#judge();
      return;
    }
    await this.#giveBackRegions();
    await this.#surviveLastingFault();
    const fromSteps = cluster.scheduler.steps;
    await this.#converge();
    assertFewEvents(cluster, fromSteps);
    if (config.lateChance > 0) {
      await cluster.advance(LAST_MAIL_MS);
    }
    if (simCase.seed % 2 === 0) {
      await this.#deliverOldMail();
    }
    await assertQuiet(cluster);
    await this.#finalReads();
    const torn = await this.nemesis.crowds.torn();
    if (torn !== undefined) {
      throw new WorldError('atomic', torn);
    }
    await this.#watchers?.finish();
    await cluster.settle();
    await cluster.checkConsistent();
    this.invariants.checkDisksAtRest();
    if (simCase.seed % 3 === 0) {
      await this.checkLeftovers();
      this.invariants.checkHistoryOwners();
      await this.checkWaitsEnd(() => this.invariants.unrest());
    }
    this.assertNoFailStop();
    this.invariants.finish();
    this.#judge();
    if (this.counts.ok < 10 && cluster.scheduler.nowMs - startMs > 1_000 && !this.#wasHard()) {
      throw new WorldError('vacuous', `only ${this.counts.ok} operations succeeded`);
    }
  }

  /** Whether so much of the history was spent without a quorum that few successes are no surprise. */
  #wasHard(): boolean {
    return (
      this.simCase.config.lossChance > 0.1 || this.simCase.config.delayMs[1] > 20 || this.simCase.schedule.length > 10
    );
  }

  /** Every region elects, leaves transitions behind and all replicas become equal. */
  async #converge(): Promise<void> {
    const { cluster } = this;
    // A joint configuration stays until somebody asks to leave it: that is the placement service's work.
    const leave = (): void => {
      for (const region of this.cluster.ledRegions()) {
        if (isInJointState(region)) {
          void cluster.admin(region.id, { type: 'change-peer', changes: [] });
        }
      }
      // An injected disk fault may strike only now.
      for (const id of cluster.mayStop) {
        this.nemesis.reboot(id);
      }
      if (!done) {
        cluster.scheduler.at(500, leave, { node: 0, kind: 'leave-joint' });
      }
    };
    let done = false;
    leave();
    try {
      await cluster.until('lost replicas are replaced', () => !this.nemesis.atlas.isDegraded, SETTLE_MS);
      await cluster.settle(SETTLE_MS);
    } catch (error) {
      this.assertNoFailStop();
      throw new WorldError('liveness', error instanceof Error ? error.message : String(error));
    } finally {
      done = true;
    }
    // Faults that waited for a write have struck by now; from here on every stop is a failure.
    const stuck = [...cluster.machines.values()].flatMap(({ id, store }) =>
      (store?.status() ?? [])
        .filter((s) => s.state !== 'normal')
        .map((s) => `region ${s.region.id} on store ${id} is ${s.state}`),
    );
    if (stuck.length > 0) {
      throw new WorldError('I26', stuck.join('; '));
    }
  }

  /** People end what they have begun, and every region serves again, in part of the histories with one store broken. */
  async #giveBackRegions(): Promise<void> {
    const { cluster } = this;
    if (!this.nemesis.maintenance.haveAsked) {
      return;
    }
    const rng = cluster.rng.fork('give-back');
    const isWhole = rng.chance(WHOLE_SHARE) || this.nemesis.atlas.isDegraded;
    const broken = isWhole ? undefined : breakForGood(cluster, 'core', rng);
    this.count(`given back with ${broken?.what ?? 'everybody'}`);
    try {
      await this.nemesis.maintenance.giveBack(SETTLE_MS, broken?.outside);
    } catch (error) {
      this.assertNoFailStop();
      const text = error instanceof Error ? error.message : String(error);
      throw new WorldError('U7', `${broken?.what ?? 'all is well'}: ${this.nemesis.maintenance.describe()}; ${text}`);
    }
    broken?.heal();
    await this.#raiseStopped();
  }

  /** With one fault that stays, every region must elect, commit a write and serve it; then that fault heals, too. */
  async #surviveLastingFault(): Promise<void> {
    const { cluster, simCase } = this;
    const { liveness } = simCase.config;
    if (liveness === 'heal' || this.nemesis.atlas.isDegraded) {
      return;
    }
    await this.#raiseStopped();
    const broken = breakForGood(cluster, liveness, cluster.rng.fork('liveness'));
    if (broken === undefined) {
      return;
    }
    this.count(broken.what);
    this.story.note(`only this stays: ${broken.what}`);
    const fromSteps = cluster.scheduler.steps;
    try {
      await cluster.until('every region is led', () => leaderless(cluster, broken.outside) === undefined, SETTLE_MS);
      const process = this.history.newProcess();
      for (const region of this.cluster.ledRegions()) {
        const key = ownKey(region);
        const value = `live-${region.id}`;
        this.history.invoke(process, { f: 'put', key, value });
        await cluster.mustPut(key, value, SETTLE_MS);
        this.history.ok(process, { f: 'done' });
        this.history.invoke(process, { f: 'get', key });
        const read = await cluster.mustGet(key, SETTLE_MS);
        this.history.ok(process, { f: 'get', value: read ?? null });
      }
    } catch (error) {
      this.assertNoFailStop();
      throw new WorldError('liveness', `${broken.what}: ${error instanceof Error ? error.message : String(error)}`);
    }
    assertFewEvents(cluster, fromSteps);
    broken.heal();
    await this.#raiseStopped();
  }

  /** An injected disk fault may strike only after everything healed: a write that was under way then. */
  async #raiseStopped(): Promise<void> {
    const { cluster } = this;
    for (const id of cluster.mayStop) {
      this.nemesis.reboot(id);
    }
    await cluster.until('every store runs', () => [...cluster.machines.keys()].every((id) => cluster.isUp(id)));
  }

  /** More was lost than is promised to be kept: whoever still answers must tell the truth, but nobody has to. */
  async #askAfterDisaster(): Promise<void> {
    const { cluster } = this;
    await cluster.advance(DISASTER_REST_MS);
    this.invariants.checkDisks();
    const process = this.history.newProcess();
    for (const key of [...Array.from({ length: this.simCase.config.keys }, (_, i) => keyName(i)), ...TAG_KEYS]) {
      this.history.invoke(process, { f: 'get', key });
      const answer = await cluster.run(
        Promise.race([cluster.readOnce(key), cluster.sleep(CLIENT_TIMEOUT_MS).then(() => undefined)]),
      );
      if (answer !== undefined && 'value' in answer) {
        this.history.ok(process, { f: 'get', value: answer.value ?? null });
        this.count('answered-after-disaster');
      } else {
        this.history.fail(process, 'nobody answers');
        this.count('silent-after-disaster');
      }
    }
  }

  /** Messages of the whole history arrive once more at a cluster at rest: nothing may come of them. */
  async #deliverOldMail(): Promise<void> {
    const { cluster } = this;
    const rng = cluster.rng.fork('old-mail-at-rest');
    for (let i = 0; i < OLD_MAIL_AT_REST; i++) {
      cluster.replayOldMail(rng);
      await cluster.advance(1);
    }
  }

  async #finalReads(): Promise<void> {
    const { cluster } = this;
    const keys = [...Array.from({ length: this.simCase.config.keys }, (_, i) => keyName(i)), ...TAG_KEYS];
    const process = this.history.newProcess();
    for (const key of keys) {
      this.history.invoke(process, { f: 'get', key });
      const value = await cluster.mustGet(key);
      this.history.ok(process, { f: 'get', value: value ?? null });
    }
    // I28, liveness: writing still works everywhere.
    for (const region of this.cluster.ledRegions()) {
      const key = ownKey(region);
      const value = `final-${region.id}`;
      this.history.invoke(process, { f: 'put', key, value });
      await cluster.mustPut(key, value);
      this.history.ok(process, { f: 'done' });
    }
  }

  async #staleReader(rng: Rng): Promise<void> {
    const { cluster } = this;
    while (!this.isOver) {
      const key = keyName(rng.below(this.simCase.config.keys));
      for (const { id, clock } of cluster.machines.values()) {
        clock.deliver(() => readAtReplica(cluster, id, key, this.#staleReads), 'stale-read');
      }
      await cluster.sleep(rng.below(100));
    }
  }

  #judge(): void {
    judgeStaleReads(this.#staleReads, this.history.events);
    this.#staleReads.forEach(() => this.count('nearest reads'));
    const report = checkHistory(this.history.events, { tagGroups: [TAG_KEYS] });
    const [first] = report.problems;
    if (first !== undefined && this.simCase.config.isClockUnsafe && first.promise === 'linearizable') {
      this.count('stale-read-beyond-clock-bound');
    } else if (first !== undefined) {
      throw new WorldError(first.promise, first.text);
    }
  }

  // ------------------------------------------------------------------------------------------ clients

  async #client(n: number, rng: Rng): Promise<void> {
    const { cluster, simCase } = this;
    const { config } = simCase;
    const pinned = rng.chance(0.5) ? 1 + rng.below(config.stores) : 0;
    let process = this.history.newProcess();
    while (!this.isOver) {
      await cluster.sleep(rng.float() * 2 * config.thinkMs);
      if (this.isOver) {
        return;
      }
      const request = this.#draw(rng, n);
      this.history.invoke(process, request);
      const answer = await Promise.race([
        this.#perform(request, rng, pinned).then((given) =>
          given.store !== undefined && this.nemesis.mute.has(given.store) ? new Promise<Answer>(() => {}) : given,
        ),
        cluster.sleep(CLIENT_TIMEOUT_MS).then((): Answer => ({ type: 'info', error: 'timeout' })),
      ]);
      cluster.scheduler.trace.add(answer.type, process);
      const isRead = request.f === 'get' || request.f === 'scan' || request.f === 'batch-get';
      if (answer.type === 'ok') {
        this.counts.ok++;
        this.history.ok(process, answer.response, answer.at);
      } else if (answer.type === 'fail' || isRead) {
        this.counts.failed++;
        this.history.fail(process, answer.error);
      } else {
        this.counts.unknown++;
        this.history.info(process, answer.error);
        process = this.history.newProcess();
      }
    }
  }

  #value(n: number): string {
    const id = `${n}:${this.#nextValue++}`;
    const { valueBytes, storage } = this.simCase.config;
    if (storage !== undefined) {
      // Lengths on both sides of the limit for large values, in no pattern that keys could follow.
      return id.padEnd((this.#nextValue * 37) % valueBytes, '.');
    }
    return valueBytes === 0 ? id : id.padEnd(valueBytes, '.');
  }

  #draw(rng: Rng, n: number): Request {
    const { config } = this.simCase;
    const { hotKeys = config.keys } = config;
    const key = keyName(rng.below(hotKeys < config.keys && rng.chance(COLD_SHARE) ? config.keys : hotKeys));
    if (rng.chance(config.reads)) {
      const kind = rng.float();
      if (kind < 0.75) {
        return { f: 'get', key };
      }
      return {
        f: 'scan',
        start: rng.chance(0.3) ? '' : key,
        end: rng.chance(0.5) ? '' : `${keyName(rng.below(config.keys))}~`,
        limit: rng.pick([1, 3, 100]),
        isAtomic: true,
      };
    }
    const isPlain = config.plainShare !== undefined && rng.chance(config.plainShare);
    const kind = rng.float() * (isPlain ? 0.65 : 1);
    if (kind < 0.55) {
      return { f: 'put', key, value: this.#value(n) };
    }
    if (kind < 0.65) {
      return { f: 'delete', key };
    }
    if (kind < 0.83) {
      return { f: 'cas', key, expected: this.#lastSeen.get(key) ?? null, value: this.#value(n) };
    }
    if (kind < 0.95) {
      const value = this.#value(n);
      return { f: 'batch', pairs: TAG_KEYS.map((tag) => [tag, value] as const), isAtomic: true };
    }
    const i = rng.below(config.keys);
    return { f: 'delete-range', start: keyName(i), end: keyName(i + 1 + rng.below(2)) };
  }

  readonly #lastSeen: Map<string, string> = new Map();

  #asksLeader(rng: Rng): boolean {
    return rng.chance(this.simCase.config.leaderReadShare ?? 0.75);
  }

  /** A peer that might serve the key, as a client with an old map might choose it. */
  #target(
    key: string,
    rng: Rng,
    pinned: number,
    needsLeader: boolean,
  ): { store: number; region: Region; peer: Peer; isLeader: boolean } | undefined {
    const bytes = utf8(key);
    const found: { store: number; region: Region; peer: Peer; isLeader: boolean }[] = [];
    for (const { id, store } of this.cluster.machines.values()) {
      for (const { fsm } of store?.inspect().replicas.values() ?? []) {
        const { region, role } = fsm.replica;
        const isLeader = role === 'leader';
        if (region.peers.length > 0 && (isLeader || !needsLeader) && rangeContains(region.range, bytes)) {
          const peer = findPeerOnStore(region, storeId(id));
          if (peer !== undefined) {
            found.push({ store: id, region, peer, isLeader });
          }
        }
      }
    }
    const own = found.filter((target) => target.store === pinned);
    return own.length > 0 ? rng.pick(own) : found.length > 0 ? rng.pick(found) : undefined;
  }

  #header(region: Region, peer: Peer, store: number): RequestHeader {
    return {
      regionId: region.id,
      epoch: region.epoch,
      peerId: peer.id,
      term: 0,
      deadlineMonoMs: this.cluster.machine(store).clock.monoMs() + CLIENT_TIMEOUT_MS,
    };
  }

  async #perform(request: Request, rng: Rng, pinned: number): Promise<Answer> {
    switch (request.f) {
      case 'get':
        return this.#get(request, rng, pinned);
      case 'scan':
        return this.#scan(request, rng, pinned);
      case 'batch-get':
        return { type: 'fail', error: 'not offered' };
      case 'put':
      case 'delete':
      case 'cas':
      case 'batch':
      case 'delete-range':
        return this.#write(request, rng, pinned);
    }
  }

  /** Carries a request to a store and its answer back, with network delays a client would see. */
  async #there(store: number, rng: Rng): Promise<boolean> {
    await this.cluster.sleep(rng.float() * 2);
    const machine = this.cluster.machines.get(storeId(store));
    return machine?.store !== undefined && !this.nemesis.unreachable.has(store);
  }

  async #get(request: Extract<Request, { f: 'get' }>, rng: Rng, pinned: number): Promise<Answer> {
    const target = this.#target(request.key, rng, pinned, this.#asksLeader(rng));
    if (target === undefined || !(await this.#there(target.store, rng))) {
      return { type: 'fail', error: 'nobody to ask' };
    }
    const ticket = this.invariants.asking((oracle) => oracle.beginRead(!target.isLeader));
    const result = await this.#read(target, ticket, [utf8(request.key)], true, (engine) =>
      engine
        .getMany([dataKey(utf8(request.key))])
        .then(([stored]) => (stored === undefined ? undefined : decodeDataValue(stored)?.value)),
    );
    if (result.type === 'refused') {
      return { type: 'fail', error: result.error };
    }
    const value = result.value === undefined ? null : fromUtf8(result.value);
    this.invariants.answering(target.store, (oracle) => oracle.endGet(ticket, request.key, value ?? undefined));
    if (value !== null) {
      this.#lastSeen.set(request.key, value);
    } else {
      this.#lastSeen.delete(request.key);
    }
    return { type: 'ok', response: { f: 'get', value }, at: whereOf(target), store: target.store };
  }

  #read<T>(
    target: { store: number; region: Region; peer: Peer; isLeader: boolean },
    ticket: ReadTicket,
    keys: readonly Uint8Array[],
    isPointRead: boolean,
    read: (engine: Engine, region: Region) => Promise<T>,
  ): Promise<{ readonly type: 'ok'; readonly value: T } | { readonly type: 'refused'; readonly error: string }> {
    const { store, region, peer, isLeader } = target;
    const { engine, clock } = this.cluster.machine(store);
    return new Promise((resolve) => {
      const respond = (outcome: ReadOutcome): void => {
        if (outcome.type === 'refused' || engine === undefined) {
          resolve({ type: 'refused', error: outcome.type === 'refused' ? outcome.error.type : 'down' });
          return;
        }
        this.invariants.answering(store, (oracle, machine) => oracle.onServed(ticket, outcome.region, machine));
        read(engine, outcome.region).then(
          (value) => resolve({ type: 'ok', value }),
          (error: unknown) => {
            resolve({ type: 'refused', error: String(error) });
            if (error instanceof CorruptionError) {
              // The service of a real store does the same.
              this.cluster.stopDamaged(store, error);
            }
          },
        );
      };
      clock.deliver(() => {
        this.cluster.machine(store).store?.read({
          header: this.#header(region, peer, store),
          keys,
          replicaRead: !isLeader,
          isPointRead,
          respond,
        });
      }, 'client');
    });
  }

  async #scan(request: Extract<Request, { f: 'scan' }>, rng: Rng, pinned: number): Promise<Answer> {
    const target = this.#target(request.start, rng, pinned, this.#asksLeader(rng));
    if (target === undefined || !(await this.#there(target.store, rng))) {
      return { type: 'fail', error: 'nobody to ask' };
    }
    const ticket = this.invariants.asking((oracle) => oracle.beginRead(true));
    const result = await this.#read(target, ticket, [utf8(request.start)], false, async (engine, region) => {
      const clipped = intersectRanges(region.range, { start: utf8(request.start), end: utf8(request.end) });
      if (clipped === undefined) {
        return { rows: [], coveredTo: request.start };
      }
      const page = await engine.scan({ range: dataRange(clipped), limit: request.limit, isCacheable: true });
      const rows = page.entries.map(
        ([key, value]) =>
          [fromUtf8(userKeyOf(key)), fromUtf8(decodeDataValue(value)?.value ?? new Uint8Array(0))] as const,
      );
      const last = rows.at(-1);
      return { rows, coveredTo: page.more && last !== undefined ? `${last[0]}\u0000` : fromUtf8(clipped.end) };
    });
    if (result.type === 'ok') {
      const { rows, coveredTo } = result.value;
      this.invariants.answering(target.store, (oracle) => oracle.endScan(ticket, request.start, coveredTo, rows));
    }
    return result.type === 'refused'
      ? { type: 'fail', error: result.error }
      : {
          type: 'ok',
          response: { f: 'scan', rows: result.value.rows, coveredTo: result.value.coveredTo },
          at: whereOf(target),
          store: target.store,
        };
  }

  async #write(
    request: Extract<Request, { f: 'put' | 'delete' | 'cas' | 'batch' | 'delete-range' }>,
    rng: Rng,
    pinned: number,
  ): Promise<Answer> {
    const ops = writeOps(request);
    const key =
      request.f === 'batch'
        ? (request.pairs[0] as readonly [string, string])[0]
        : request.f === 'delete-range'
          ? request.start
          : request.key;
    const target = this.#target(key, rng, pinned, true);
    if (target === undefined || !(await this.#there(target.store, rng))) {
      return { type: 'fail', error: 'nobody to ask' };
    }
    const { store, region, peer } = target;
    const ticket = this.invariants.asking((oracle) => oracle.beginWrite(ops));
    const outcome = await new Promise<WriteOutcome>((resolve) => {
      const respond = (given: WriteOutcome): void => {
        this.invariants.answering(store, (oracle) => oracle.endWrite(ticket, given));
        resolve(given);
      };
      this.cluster.machine(store).clock.deliver(() => {
        this.cluster.machine(store).store?.write({ header: this.#header(region, peer, store), ops, respond });
      }, 'client');
    });
    if (outcome.type === 'refused') {
      return { type: outcome.error.type === 'undetermined-result' ? 'info' : 'fail', error: outcome.error.type, store };
    }
    if (request.f !== 'cas') {
      return { type: 'ok', response: { f: 'done' }, at: whereOf(target), store };
    }
    const [result] = outcome.results;
    if (result?.type !== 'compared') {
      throw new WorldError('linearizable', 'a compare-and-swap was answered without a comparison');
    }
    const actual = result.previous === undefined ? null : fromUtf8(result.previous.value);
    if (actual !== null) {
      this.#lastSeen.set(request.key, actual);
    }
    return { type: 'ok', response: { f: 'cas', swapped: result.swapped, actual }, store };
  }

  // ------------------------------------------------------------------------------------------ nemesis

  /** A request that no client of the history makes. */
  async askOnce(request: Request): Promise<void> {
    const process = this.history.newProcess();
    this.history.invoke(process, request);
    const answer = await Promise.race([
      this.#perform(request, this.cluster.rng.fork(`once-${process}`), 0),
      this.cluster.sleep(CLIENT_TIMEOUT_MS).then((): Answer => ({ type: 'info', error: 'timeout' })),
    ]);
    if (answer.type === 'ok') {
      this.history.ok(process, answer.response, answer.at);
    } else if (answer.type === 'fail') {
      this.history.fail(process, answer.error);
    } else {
      this.history.info(process, answer.error);
    }
  }

  writing(store: number, pairs: readonly (readonly [string, string])[]): (outcome: WriteOutcome) => void {
    const request = { f: 'batch', pairs, isAtomic: true } as const;
    const process = this.history.newProcess();
    this.history.invoke(process, request);
    const ticket = this.invariants.asking((oracle) => oracle.beginWrite(writeOps(request)));
    return (outcome) => {
      this.invariants.answering(store, (oracle) => oracle.endWrite(ticket, outcome));
      if (outcome.type === 'ok') {
        this.history.ok(process, { f: 'done' });
      } else if (outcome.error.type === 'undetermined-result') {
        this.history.info(process, outcome.error.type);
      } else {
        this.history.fail(process, outcome.error.type);
      }
    };
  }

  #actSoon(action: Action, looks: number): void {
    if (this.isOver) {
      return;
    }
    const stores = [...this.cluster.machines.values()].flatMap(({ store }) => (store === undefined ? [] : [store]));
    if (looks > 0 && !statesOf(stores).some((state) => PRECARIOUS.has(state))) {
      this.cluster.scheduler.at(AMBUSH_LOOK_MS, () => this.#actSoon(action, looks - 1), { node: 0, kind: 'ambush' });
      return;
    }
    this.coverage.onFault(action.kind, stores);
    this.nemesis.act(action);
  }
}

const whereOf = (target: { readonly store: number; readonly region: Region; readonly isLeader: boolean }): string =>
  `store ${target.store}, region ${target.region.id} version ${target.region.epoch.version}${target.isLeader ? ', leader' : ''}`;

function writeOps(request: Extract<Request, { f: 'put' | 'delete' | 'cas' | 'batch' | 'delete-range' }>): WriteOp[] {
  switch (request.f) {
    case 'put':
      return [{ type: 'put', key: utf8(request.key), value: utf8(request.value), expireAtMs: 0 }];
    case 'delete':
      return [{ type: 'delete', key: utf8(request.key) }];
    case 'batch':
      return request.pairs.map(([key, value]) => ({
        type: 'put',
        key: utf8(key),
        value: utf8(value),
        expireAtMs: 0,
      }));
    case 'delete-range':
      return [{ type: 'delete-range', range: { start: utf8(request.start), end: utf8(request.end) } }];
    case 'cas':
      return [
        {
          type: 'compare-and-swap',
          key: utf8(request.key),
          expected: request.expected === null ? undefined : utf8(request.expected),
          value: utf8(request.value ?? ''),
          expireAtMs: 0,
          deletes: request.value === null,
        },
      ];
  }
}

/** A key of the region that no client and no fault writes to; the first of its range may be one of theirs. */
const ownKey = ({ range }: Region): string => `${fromUtf8(range.start)}\x00~`;
