/**
 * The other replicas of the region as this one knows them: who they are, those that have left and those that only wrote to it
 * included, and when they were last heard from.
 */
import type { KeyRange } from '../../base/key-range.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import type { PeerMessage } from '../../codec/peer-message.ts';
import { isEpochStale, type Peer, type RegionEpoch } from '../../meta/region.ts';

const NO_EPOCH: RegionEpoch = { confVer: 0, version: 0 };

export class Contacts {
  /** Mostly the very list of the region's descriptor. */
  #known: readonly Peer[] = NO_ITEMS;
  /** Id and time in turns: a map of three takes three times the memory, and as many misses of the cache. */
  #heard: number[] | undefined;
  #epoch: RegionEpoch = NO_EPOCH;
  #range: { readonly range: KeyRange; readonly epoch: RegionEpoch } | undefined;

  /** Everybody ever known, this replica included if it was a member. */
  all(): Iterable<Peer> {
    return this.#known;
  }

  find(id: number): Peer | undefined {
    return this.#known.find((peer) => peer.id === id);
  }

  remember(peer: Peer): void {
    this.rememberAll([peer]);
  }

  rememberAll(peers: readonly Peer[]): void {
    const others = this.#known.filter(({ id }) => !peers.some((peer) => peer.id === id));
    this.#known = others.length === 0 ? peers : [...others, ...peers];
  }

  /** What a member says to a replica without data. */
  hear({ from, epoch, range }: PeerMessage): void {
    this.remember(from);
    if (isEpochStale(this.#epoch, epoch)) {
      this.#epoch = epoch;
    }
    if (range !== undefined && (this.#range === undefined || isEpochStale(this.#range.epoch, epoch))) {
      this.#range = { range, epoch };
    }
  }

  /** The newest epoch in which somebody spoke to this replica as a member while it had no data. */
  get epoch(): RegionEpoch {
    return this.#epoch;
  }

  /** … and the range that the region had in an epoch somebody told it with. */
  get range(): { readonly range: KeyRange; readonly epoch: RegionEpoch } | undefined {
    return this.#range;
  }

  /** Monotonic time of the last message; undefined if there was none in this leadership. */
  heardMs(id: number): number | undefined {
    const at = this.#placeOf(id);
    return at < 0 ? undefined : this.#heard?.[at];
  }

  /** Who was never heard from is not called silent. */
  silentMs(id: number, nowMs: number): number {
    return nowMs - (this.heardMs(id) ?? nowMs);
  }

  noteHeard(id: number, nowMs: number): void {
    const at = this.#placeOf(id);
    if (this.#heard === undefined || at < 0) {
      this.#heard = (this.#heard ?? []).concat([id, nowMs]);
    } else {
      this.#heard[at] = nowMs;
    }
  }

  /** A leadership begins: everybody gets time to answer. */
  restart(members: readonly Peer[], nowMs: number): void {
    this.#heard = undefined;
    this.follow(members, nowMs);
  }

  /** The leader's members are these now. */
  follow(members: readonly Peer[], nowMs: number): void {
    const none: number[] = [];
    this.#heard = none.concat(...members.map(({ id }) => [id, this.heardMs(id) ?? nowMs]));
  }

  #placeOf(id: number): number {
    const heard = this.#heard;
    for (let at = 0; heard !== undefined && at < heard.length; at += 2) {
      if (heard[at] === id) {
        return at + 1;
      }
    }
    return -1;
  }
}
