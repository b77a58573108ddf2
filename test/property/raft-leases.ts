/**
 * The leases of one run of the adversary. Time is counted in ticks of one true clock. A member may miss ticks, but never gets more.
 * A leader has a lease for an election timeout from the start of a read that a quorum has confirmed.
 */
import { type Message, MsgType, type RawNode } from '../../src/raft/index.ts';
import { refusesVotes } from '../support/vote-state.ts';

interface Period {
  readonly term: number;
  readonly until: number;
}

export class Leases {
  now = 0;
  /** How often a leader was seen with a valid lease. */
  held = 0;
  readonly #length: number;
  /** By member. A promise outlives a crash of the member that gave it. */
  readonly #promises = new Map<number, Period>();
  /** By term, which has only one leader. */
  readonly #leasedUntil = new Map<number, number>();
  /** Terms whose leader has asked another member to take over, and so has no lease. */
  readonly #transferred = new Set<number>();

  constructor(length: number) {
    this.#length = length;
  }

  onSend({ type, term }: Message): void {
    if (type === MsgType.TimeoutNow) {
      this.#transferred.add(term);
    }
  }

  /** Call this after a member has handled a message. */
  onHandled(member: RawNode, { type, term }: Message): void {
    if ((type === MsgType.App || type === MsgType.Heartbeat) && term === member.term) {
      this.#promises.set(member.id, { term, until: this.now + this.#length });
    }
  }

  onReadConfirmed(term: number, startedAt: number): void {
    this.#leasedUntil.set(term, Math.max(this.#leasedUntil.get(term) ?? 0, startedAt + this.#length));
  }

  /** Returns the first broken rule and its details. */
  violation(members: readonly RawNode[]): readonly [rule: string, detail: string] | undefined {
    for (const { id, role, term } of members) {
      if (role !== 'leader' || this.#transferred.has(term) || this.now >= (this.#leasedUntil.get(term) ?? 0)) {
        continue;
      }
      this.held++;
      const lease = `the lease of ${id} in term ${term}`;
      for (const other of members) {
        if (other.role === 'leader' && other.term > term) {
          return ['no leader is elected inside a lease', `member ${other.id} leads inside ${lease}`];
        }
        const promise = this.#promises.get(other.id);
        if (promise?.term === term && this.now < promise.until && !refusesVotes(other)) {
          return ['a voter keeps its promise', `member ${other.id} would vote inside ${lease}`];
        }
      }
    }
    return undefined;
  }
}
