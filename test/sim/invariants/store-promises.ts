/**
 * What followers have promised in the heartbeats of their stores, gathered from those messages alone. `evidence.ts` treats such a
 * promise like an answer to a Raft heartbeat.
 *
 * L3: a store's heartbeat extends a promise only if the follower hibernates in that term, under a leader on the receiving store.
 */
import { regionId as brandRegionId } from '../../../src/base/ids.ts';
import type { StoreLivenessBody } from '../../../src/codec/peer-message.ts';
import { type ObservedMachine, type Tally, violated } from './observed.ts';

type Times = NonNullable<ObservedMachine['times']>;

export interface ExtendedPromise {
  readonly region: number;
  readonly term: number;
  readonly leader: number;
  readonly follower: number;
  /** On the leader's machine, when it sent the heartbeat that the follower's store answers. */
  readonly askedAt: Times;
  /** When the follower's store received that heartbeat. */
  readonly heardMs: number;
  readonly leaseMs: number;
}

const heartbeatKey = (from: number, to: number, life: number, sentAtMs: number): string =>
  `${from}/${to}/${life}/${sentAtMs}`;

export class StorePromises {
  readonly #machine: (store: number) => ObservedMachine | undefined;
  readonly #tally: Tally;
  readonly #heartbeats: Map<
    string,
    { readonly askedAt: Times; readonly askedMs: number; heardMs: number | undefined }
  > = new Map();
  /** `follower's store/its incarnation/leader's store` → region → term. */
  readonly #standing: Map<string, Map<number, number>> = new Map();

  constructor(machine: (store: number) => ObservedMachine | undefined, tally: Tally) {
    this.#machine = machine;
    this.#tally = tally;
  }

  onReceive(from: number, to: number, { life, sentAtMs }: StoreLivenessBody): void {
    const heartbeat = this.#heartbeats.get(heartbeatKey(from, to, life, sentAtMs));
    if (heartbeat !== undefined) {
      heartbeat.heardMs = this.#machine(to)?.times?.nowMs;
    }
  }

  /** Returns the promises that this heartbeat extends. */
  onSend(from: number, to: number, { life, sentAtMs, support, promiseMs = 0 }: StoreLivenessBody): ExtendedPromise[] {
    const machine = this.#machine(from);
    if (machine?.times === undefined || machine.store === undefined) {
      return [];
    }
    this.#heartbeats.set(heartbeatKey(from, to, life, sentAtMs), {
      askedAt: machine.times,
      askedMs: promiseMs,
      heardMs: undefined,
    });
    if (support === undefined) {
      return [];
    }
    const key = `${from}/${life}/${to}`;
    const terms = this.#standing.get(key) ?? new Map<number, number>();
    this.#standing.set(key, terms);
    support.changes.forEach(({ regionId, term }) => terms.set(regionId, term));
    const {
      askedAt,
      askedMs = 0,
      heardMs,
    } = this.#heartbeats.get(heartbeatKey(to, from, support.heardLife, support.heardSentAtMs)) ?? {};
    const { replicas } = machine.store.inspect();
    const extended: ExtendedPromise[] = [];
    for (const [region, term] of terms) {
      if (term === 0) {
        continue;
      }
      const replica = replicas.get(brandRegionId(region))?.fsm.replica;
      const leader = replica?.leaderPeer();
      if (replica?.hibernation.isHibernating !== true || replica.node.term !== term || leader?.storeId !== to) {
        violated('L3', `store ${from} extends a promise for term ${term} of region ${region} that no follower keeps`);
      }
      this.#tally.add('promises of followers');
      // A leader's term does not outlive its process, so a promise to another incarnation gives no lease.
      if (
        askedAt !== undefined &&
        heardMs !== undefined &&
        replica.hibernation.leaderIncarnation === support.heardLife
      ) {
        const leaseMs = Math.min(askedMs, support.promiseMs ?? 0);
        extended.push({ region, term, leader: leader.id, follower: replica.peer.id, askedAt, heardMs, leaseMs });
      }
    }
    return extended;
  }
}
