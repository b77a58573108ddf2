/**
 * Store-to-store heartbeats: one message replaces the Raft heartbeats of all hibernating regions that two stores share. It tells
 * that the sender is running, and extends the promises of its followers (`promises.ts`). Silence is counted in ticks, as Raft
 * counts it, so a store that was paused does not conclude that the others are down. `store/link-monitor.ts` measures the links
 * with the same messages.
 */
import { peerId, regionId, storeId } from '../../base/ids.ts';
import type { PeerMessage, StoreLivenessBody, Support } from '../../codec/peer-message.ts';
import type { Peer } from '../../meta/region.ts';
import type { LeaseClock } from '../../raft/lease.ts';
import { LeaseLength } from '../../raft/lease-length.ts';
import type { RaftstoreConfig } from '../config.ts';
import { GivenPromises, ReceivedPromises } from './promises.ts';

class OtherStore {
  /** The incarnation and the send time in the heartbeat that arrived last. */
  incarnation = 0;
  sentAtMs = 0;
  receivedAtMs = 0;
  isLive = false;
  /** {@link StoreLiveness.changes} when this incarnation was first heard, or was heard again after a silence. */
  liveSince = 0;
  heardAt = 0;
  /** When any other incarnation was last heard. */
  formerHeardAt = 0;
  /** Until when replicas here depend on its heartbeats, and replicas there on ours. */
  neededUntil = 0;
  askedUntil = 0;
  readonly given: GivenPromises = new GivenPromises();
  received: ReceivedPromises = new ReceivedPromises();
}

export interface StoreLivenessOptions {
  readonly storeId: number;
  /** Distinguishes this start of the store from every other. It is not 0. */
  readonly incarnation: number;
  readonly config: RaftstoreConfig;
  readonly leaseClock: Pick<LeaseClock, 'nowMs'>;
  /** The number of regions on this store. */
  readonly regions: () => number;
  readonly send: (message: PeerMessage) => void;
}

/** Above this number of regions, hibernation gets longer in proportion, so that no more regions wake in each second. */
const REGIONS_OF_SHORTEST_HIBERNATION = 2000;
const GROWTH_MAX = 10;

const wholeStore = (id: number): Peer => ({ id: peerId(0), storeId: storeId(id), role: 'voter' });

/** Returns a message between two stores that belongs to no region. */
export const storeMessage = (from: number, to: number, body: PeerMessage['body']): PeerMessage => ({
  regionId: regionId(0),
  from: wholeStore(from),
  to: wholeStore(to),
  epoch: { confVer: 0, version: 0 },
  range: undefined,
  body,
});

export const mayHibernate = ({ hibernateFromRegions }: RaftstoreConfig, regions: number): boolean =>
  hibernateFromRegions !== 0 && regions >= hibernateFromRegions;

/** Returns the round trip that a heartbeat completes, if it answers one of this incarnation. */
export const roundTripOf = ({ support, health }: StoreLivenessBody, nowMs: number): number | undefined =>
  support && health && Math.max(0, Math.floor(nowMs - support.heardSentAtMs - health.heldMs));

export class StoreLiveness {
  readonly incarnation: number;
  /** The length of the leases from Raft messages, and of those from these heartbeats. */
  readonly leaseLength: LeaseLength;
  readonly storeLeaseLength: LeaseLength;
  /** What the heartbeats say about the health of this store. */
  health = (): { lateMs: number; hasShed: boolean } => ({ lateMs: 0, hasShed: false });
  readonly #options: StoreLivenessOptions;
  readonly #others: Map<number, OtherStore> = new Map();
  #now = 0;
  #changes = 0;
  #lastMessageAt = 0;

  constructor(options: StoreLivenessOptions) {
    this.#options = options;
    this.incarnation = options.incarnation;
    this.leaseLength = new LeaseLength(options.config);
    this.storeLeaseLength = new LeaseLength(options.config);
  }

  /** The ticks of this store so far. */
  get now(): number {
    return this.#now;
  }

  /** Increases whenever a store falls silent, is heard again or has restarted. */
  get changes(): number {
    return this.#changes;
  }

  /** No replica hibernates longer, because one that was removed without being told must eventually ask whether it is a member. */
  get hibernationTicksMax(): number {
    const { config, regions } = this.#options;
    const growth = Math.min(GROWTH_MAX, Math.max(1, regions() / REGIONS_OF_SHORTEST_HIBERNATION));
    return Math.ceil((growth * config.abnormalLeaderMissingMs) / config.tickMs);
  }

  /** Whether no message of any other store has arrived for two election timeouts. */
  get hearsNoPeer(): boolean {
    return this.#now - this.#lastMessageAt >= 2 * this.#options.config.electionTicks;
  }

  /** Call this for every message of another store. */
  noteMessage(): void {
    this.#lastMessageAt = this.#now;
  }

  /** Returns 0 for a silent store. */
  incarnationOf(store: number): number {
    const other = this.#others.get(store);
    return other?.isLive === true ? other.incarnation : 0;
  }

  /** Returns whether the followers of a store can hibernate, and it has been heard without a break since {@link changes} had this value. */
  isSteady(store: number, changes: number): boolean {
    const other = this.#others.get(store);
    return other !== undefined && other.isLive && other.liveSince <= changes;
  }

  /** Returns for at least how many ticks this incarnation of a store has not been heard. */
  silentTicks(store: number, incarnation: number): number {
    const other = this.#other(store);
    return this.#now - (other.incarnation === incarnation ? other.heardAt : other.formerHeardAt);
  }

  /** Asks for the heartbeats of a store, by default for as long as a replica may hibernate. */
  need(store: number, ticks: number = this.hibernationTicksMax): void {
    const other = this.#other(store);
    other.neededUntil = Math.max(other.neededUntil, this.#now + ticks);
  }

  givenTo(store: number): GivenPromises {
    return this.#other(store).given;
  }

  receivedFrom(store: number): ReceivedPromises | undefined {
    return this.#others.get(store)?.received;
  }

  /** Counts a store as silent until its next heartbeat. */
  noteLost(store: number): void {
    this.#other(store).isLive = false;
    this.#changes++;
  }

  hear(store: number, heartbeat: StoreLivenessBody): void {
    const { life: incarnation, asks, sentAtMs, support } = heartbeat;
    const other = this.#other(store);
    if (other.incarnation !== incarnation || !other.isLive) {
      other.liveSince = ++this.#changes;
    }
    if (other.incarnation !== incarnation) {
      other.incarnation = incarnation;
      other.formerHeardAt = other.heardAt;
      other.received = new ReceivedPromises();
    }
    other.isLive = true;
    other.heardAt = this.#now;
    other.sentAtMs = sentAtMs;
    other.receivedAtMs = Math.floor(this.#options.leaseClock.nowMs());
    if (asks) {
      other.askedUntil = this.#now + this.#options.config.electionTicks;
    }
    // An answer to an earlier incarnation of this store refers to another clock and other versions.
    if (support !== undefined && support.heardLife === this.incarnation) {
      other.given.acknowledge(support.knownVersion);
      other.received.apply(support);
      const roundTripMs = roundTripOf(heartbeat, other.receivedAtMs) ?? 0;
      this.leaseLength.noteRoundTrip(store, roundTripMs);
      this.storeLeaseLength.noteRoundTrip(store, roundTripMs);
      this.storeLeaseLength.notePromise(support.promiseMs ?? 0);
    }
  }

  /** @returns whether a heartbeat was sent */
  tick(): boolean {
    const { electionTicks, heartbeatTicks } = this.#options.config;
    const now = ++this.#now;
    const nowMs = this.#options.leaseClock.nowMs();
    this.leaseLength.tick(nowMs, false);
    this.storeLeaseLength.tick(nowMs, mayHibernate(this.#options.config, this.#options.regions()));
    let hasSent = false;
    for (const [store, other] of this.#others) {
      if (other.isLive && now - other.heardAt >= electionTicks) {
        this.noteLost(store);
      }
      const asks = now <= other.neededUntil;
      if (now % heartbeatTicks === 0 && (asks || now <= other.askedUntil)) {
        this.#send(store, asks, supportFor(other, this.storeLeaseLength.promiseMs));
        hasSent = true;
      }
    }
    return hasSent;
  }

  #send(store: number, asks: boolean, support: Support | undefined): void {
    const sentAtMs = Math.floor(this.#options.leaseClock.nowMs());
    const health = { ...this.health(), heldMs: Math.max(0, sentAtMs - this.#other(store).receivedAtMs) };
    const promiseMs = this.storeLeaseLength.ms;
    const body = {
      type: 'pulse',
      life: this.incarnation,
      asks,
      dozes: true,
      sentAtMs,
      promiseMs,
      support,
      health,
    } as const;
    this.#options.send(storeMessage(this.#options.storeId, store, body));
  }

  #other(store: number): OtherStore {
    return this.#others.getOrInsertComputed(store, () => new OtherStore());
  }
}

/** A silent store gets none, because it would be sent the same changes again and again. */
function supportFor(
  { isLive, incarnation, sentAtMs, given, received }: OtherStore,
  promiseMs: number,
): Support | undefined {
  return isLive
    ? {
        heardLife: incarnation,
        heardSentAtMs: sentAtMs,
        knownVersion: received.version,
        promiseMs,
        ...given.unacknowledged(),
      }
    : undefined;
}
