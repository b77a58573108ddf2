/**
 * What must hold at every moment, checked from outside while a history runs. The checker reads stores through their
 * inside and their disks, and keeps its own memory across crashes. Each group has its own file under `invariants/`.
 *
 * A failure begins with the name of the rule that was broken:
 *
 *   E1   a leader has the votes of a quorum          P1   what a message promised is on the disk, and stays there
 *   R1   one leader in a term                        L1   no two replicas answer a key from a lease
 *   R2   what is committed stays as it is            L2   a lease rests on a quorum that answered lately
 *   R3   a leader has every committed entry          M1   at rest no queue, view or staged row is left
 *   R4   only what a quorum has is committed         N1   nobody hears a store that is cut off
 *   R5   positions only go forward                   T1   revisions of a key only grow
 *   R6   first ≤ applied ≤ committed ≤ last          C1   clients keep the newest view of a region
 *   R7   replicas hold what their log makes of them  L3   a store extends only promises that followers keep
 *                                                    L4   a follower would refuse its vote for a lease after each answer
 *   S1   a nearest read shows all that was acknowledged before its bound (`stale-readers.ts`)
 *
 *   G1   a descriptor is one that the log made       G6   ids are used once
 *   G2   regions are born only of others             G7   a merge ends as it was prepared, once
 *   G3   a snapshot overlaps only what it replaces   G8   the core counts the voters of the descriptor
 *
 *   I1   regions of a store do not overlap           I14  a merge is committed or rolled back, never both
 *   I2   nor do their records on its disk            I15  a source is what its merge was decided on
 *   I3   a live replica has somebody to apply        I16  entries that a merge may carry are readable
 *   I4   nobody speaks after its tombstone           I18  regions tile the key space
 *   I6   a source knows that it is merging           I21  a read shows all that was acknowledged before it
 *   I9   no data outside live regions                I23  a quorum voted for a rollback
 *   I11  data are those of the other replicas        I26  at rest no region is in a transition
 *   I12  epochs only grow                            I27  an accepted snapshot is not forgotten
 *   I13  nothing takes effect behind PrepareMerge    I28  each request is answered once
 *
 *   U1   nothing is read or written in a region at rest
 *   U2   a draining region gets no value               U6   people and clients are told the truth about states
 *   U3   what is locked stays as it is                 U7   no reload keeps a region locked
 *   U4   regions merge only if they are in one state   U8   nobody touches the data of an unavailable region
 *   U5   a state ends by itself only in time           U9   after a reload the statistics are those of a scan
 *   U10  edited data are fenced before they serve      U11  one reload runs at a time
 *
 *   D1   the engine shows what it was given            D3   a crash loses nothing that was acknowledged
 *   D2   it acknowledges batches in their order        (all three in `storage/expected-content.ts`)
 *
 *   H1   a watch tells every version of a key once, in order, from its first moment on
 *   H2   at rest all replicas hold the same history    H3   what was to be kept is not forgotten
 *   H4   the value before a change is the one that was there
 *   H5   no change follows below a watermark           H6   partitions tile keys and time, and name each other
 *   H7   no change follows below the revision that a watch reports as its progress
 *
 *   TX1  a transaction has one outcome on all keys     TX6  no change is above the timestamps that PD gave out
 *   TX2  the outcome that somebody was told is true    TX7  replicas hold the locks, outcomes and old values of their log
 *   TX3  a read shows the newest change up to its time TX8  safe points never go back, and never pass a lock
 *   TX4  nothing changes between a check and a commit  TX10 in the end no lock, record or versioned region is left
 *   TX5  what clients saw has no dependency cycle      TX11 regions without transactions need no timestamps
 *   TX12 every attempt of a transaction sees one state
 */
import type { RegionCache } from '../../src/client/core/region-cache.ts';
import type { PeerMessage } from '../../src/codec/peer-message.ts';
import type { Replica } from '../../src/region/replica.ts';
import { watchCache } from './invariants/client-caches.ts';
import { ClientOracle } from './invariants/client-oracle.ts';
import { CommittedLog } from './invariants/committed-log.ts';
import { DiskChecks } from './invariants/disks.ts';
import { DurableState } from './invariants/durable.ts';
import { Evidence } from './invariants/evidence.ts';
import { checkHistories, checkHistoryOwners } from './invariants/history-at-rest.ts';
import { LeaseChecks } from './invariants/leases.ts';
import { InvariantError, type ObservedMachine, Tally, violated } from './invariants/observed.ts';
import { PromiseLedger } from './invariants/promises.ts';
import { watchRecords } from './invariants/records.ts';
import { unrest } from './invariants/quiescence.ts';
import { RegionModel } from './invariants/region-model.ts';
import { type Grave, ReplicaChecks } from './invariants/replicas.ts';
import { checkUntouched, readUntouchable } from './invariants/untouched.ts';
import { WatchOracle } from './invariants/watch-oracle.ts';
import { TxnAnswers } from './invariants/txn/answers.ts';

export { InvariantError, type ObservedMachine } from './invariants/observed.ts';

/** Expensive checks run once in so many events. */
const DISK_CHECK_EVENTS = 400;

/** Assumptions of the design that a history breaks on purpose; what rests on them is not checked then. */
export interface BrokenAssumptions {
  /** Clocks drift further than leases allow. */
  readonly clocks?: boolean;
  /** More copies are lost than the budget allows, committed entries among them. */
  readonly copies?: boolean;
}

export class Invariants {
  readonly #machines: () => readonly ObservedMachine[];
  readonly #machine: (id: number) => ObservedMachine | undefined;
  readonly #tally: Tally = new Tally();
  readonly #log: CommittedLog = new CommittedLog();
  readonly #graves: Map<string, Grave> = new Map();
  readonly #durable: DurableState = new DurableState();
  readonly #replicas: ReplicaChecks;
  readonly #promises: PromiseLedger;
  readonly #evidence: Evidence;
  readonly #disks: DiskChecks;
  readonly #acknowledged: Map<number, number> = new Map();
  readonly model: RegionModel;
  readonly txnAnswers: TxnAnswers;
  readonly #oracle: ClientOracle;
  #answersChecked = true;
  readonly #looks: {
    readonly node: number;
    readonly look: (oracle: ClientOracle, machine: ObservedMachine) => void;
  }[] = [];
  #events = 0;
  /** Found where nobody could report it. */
  #found: InvariantError | undefined;

  /**
   * @param machine by the id of its store, which events carry as well
   */
  constructor(machines: () => readonly ObservedMachine[], machine: (id: number) => ObservedMachine | undefined) {
    this.#machines = machines;
    this.#machine = machine;
    const tally = this.#tally;
    this.model = new RegionModel(tally);
    this.#oracle = new ClientOracle(this.model, tally, (region, index) => this.#acknowledge(region, index));
    this.txnAnswers = new TxnAnswers(this.model.txn.ledger, tally);
    this.model.watcher = this.#oracle;
    const acknowledged = (region: number) => this.#acknowledged.get(region) ?? 0;
    this.#evidence = new Evidence(machine, machines, acknowledged, tally);
    this.#promises = new PromiseLedger(this.#log, this.model, this.#graves, tally);
    this.#disks = new DiskChecks(this.#log, this.model, this.#graves, tally);
    this.#replicas = new ReplicaChecks({
      log: this.#log,
      model: this.model,
      durable: this.#durable,
      evidence: this.#evidence,
      leases: new LeaseChecks(
        machine,
        acknowledged,
        (region) => this.model.mergesAt(region),
        (region) => this.model.regions.get(region)?.splitAt ?? 0,
        tally,
      ),
      graves: this.#graves,
      promisedTerm: (store, region, peer) => this.#promises.promisedTerm(store, region, peer),
      hasAcknowledged: (store, region, peer, index, term) =>
        this.#promises.hasAcknowledged(store, region, peer, index, term),
      tally,
    });
  }

  /** Checks made, by name; a run that checked nothing proves nothing. */
  get counts(): Record<string, number> {
    return this.#tally.counts;
  }

  afterEvent(node: number, kind: string): void {
    if (this.#found !== undefined) {
      throw this.#found;
    }
    if (kind === 'store-round') {
      const machine = this.#machine(node);
      if (machine?.store !== undefined) {
        this.#observe(machine);
        this.#replicas.check(machine, machine.store);
      }
    }
    if (this.#looks.length > 0) {
      this.#lookAtAnswers();
    }
    if (++this.#events % DISK_CHECK_EVENTS === 0) {
      this.checkDisks();
    }
  }

  #observe(machine: ObservedMachine): void {
    this.#durable.observe(machine);
    if (machine.database !== undefined && machine.database.watch === undefined) {
      watchRecords(machine.id, machine.database, this.#tally, (check) => this.inside(check));
    }
  }

  onSend(message: PeerMessage, store: number): void {
    this.inside(() => {
      this.#promises.onSend(message, store);
      this.#evidence.onSend(message, store);
    });
  }

  /** Runs a check in the middle of a store's work, which would take its exception for an error of its own. */
  inside(check: () => void): void {
    try {
      check();
    } catch (error) {
      if (!(error instanceof InvariantError)) {
        throw error;
      }
      this.#found ??= error;
    }
  }

  /** A client is about to live by this cache. */
  watchCache(client: string, cache: RegionCache): void {
    watchCache(client, cache, this.#tally, (check) => this.inside(check));
  }

  /** TX11: a store needs timestamps only for regions that are or were versioned, that are recorded, or that a transactional request addressed. */
  onTimestampsAsked(store: number): void {
    this.inside(() => {
      const replicas = this.#machine(store)?.store?.inspect().replicas.values();
      const needs = ({ region }: Replica): boolean =>
        (region.versioning ?? region.capture) !== undefined || this.model.txn.wasAsked(region.range);
      if (replicas !== undefined && ![...replicas].some(({ fsm }) => needs(fsm.replica))) {
        violated('TX11', `store ${store} asks for timestamps, although none of its regions has had a transaction`);
      }
    });
  }

  /** A message reaches its store. */
  onReceive(message: PeerMessage, store: number): void {
    this.#evidence.onReceive(message, store);
  }

  /** A store dies in this moment, perhaps in the middle of a round: what it has committed by now may be known to others. */
  beforeDeath(id: number): void {
    this.learnCommits(id);
  }

  learnCommits(id: number): void {
    const machine = this.#machine(id);
    this.inside(() => {
      if (machine?.store !== undefined) {
        this.#replicas.learnCommits(machine.store);
      }
    });
  }

  relax({ clocks, copies }: BrokenAssumptions): void {
    if (clocks === true || copies === true) {
      this.#replicas.ignoreLeases();
      this.#evidence.checksTimes = false;
    }
    if (clocks === true || copies === true) {
      this.#answersChecked = false;
    }
    if (copies === true) {
      this.#replicas.ignoreModel();
    }
  }

  /** A store reads a key, or a range of them, as they are now. */
  onRead(store: number, start: Uint8Array, end: Uint8Array | undefined): void {
    const machine = this.#machine(store);
    if (machine?.store !== undefined) {
      for (const region of readUntouchable(machine.store, start, end)) {
        this.answering(store, () => checkUntouched(region, this.model.regions.get(region.id)?.descriptor));
      }
    }
  }

  /** A store has restarted: its disk must still hold whatever it promised (P1). */
  onBoot(id: number): void {
    const machine = this.#machine(id);
    if (machine !== undefined) {
      this.#observe(machine);
      this.#promises.onBoot(machine);
      this.#replicas.onBoot(machine);
    }
  }

  /** The outcome of an entry was shown to somebody: nobody may show less from here on. */
  #acknowledge(region: number, index: number): void {
    if ((this.#acknowledged.get(region) ?? 0) < index) {
      this.#acknowledged.set(region, index);
    }
  }

  /**
   * Looks at an answer after the event in which a store gave it, when the model knows what that store knows. `machine`
   * has no store if it died in that very event.
   */
  answering(node: number, look: (oracle: ClientOracle, machine: ObservedMachine) => void): void {
    if (this.#answersChecked) {
      this.#looks.push({ node, look });
    }
  }

  #lookAtAnswers(): void {
    for (const { node, look } of this.#looks.splice(0)) {
      const machine = this.#machine(node);
      if (machine?.store !== undefined) {
        // The fast path commits and answers between rounds.
        this.#replicas.learnCommits(machine.store);
      }
      if (this.#replicas.hasModel && machine !== undefined) {
        look(this.#oracle, machine);
      }
    }
  }

  /** Before a request leaves its client. */
  asking<T>(look: (oracle: ClientOracle) => T): T {
    return look(this.#oracle);
  }

  /** At the end of a history. */
  finish(): void {
    if (this.#answersChecked && this.#replicas.hasModel) {
      this.#oracle.finish();
    }
  }

  /** I2, R2, R7, I11 on all disks as they are now. */
  checkDisks(): void {
    this.#disks.check(this.#machines());
  }

  /** The same at rest, I9 and H2. */
  checkDisksAtRest(): void {
    this.checkDisks();
    this.#disks.checkOwners(this.#machines());
    checkHistories(this.#machines(), this.#tally);
  }

  /** I9 for the history of changes, once cleaning had its time. */
  checkHistoryOwners(): void {
    checkHistoryOwners(this.#machines());
  }

  /** Judges what people are told who watch. */
  get watches(): WatchOracle {
    return new WatchOracle(this.model, this.#tally, this.#oracle);
  }

  /** M1: what still waits; must become empty once the cluster is at rest. */
  unrest(): string[] {
    return unrest(this.#machines());
  }
}
