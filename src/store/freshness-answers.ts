/**
 * The leader's side of `region/freshness/freshness.ts`. Each region of a request gets an ordinary linearizable read, so a leader
 * answers only where it could serve a client: not without a lease or a quorum, and not after PrepareMerge.
 */
import { regionId } from '../base/ids.ts';
import type { FreshnessReply, FreshnessRequest, RegionPosition } from '../codec/peer-message.ts';
import type { StoreContext } from '../region/context.ts';
import type { Mailboxes, ReplicaSlot } from './mailboxes.ts';
import { accept } from './requests.ts';

/** A later answer would be useless, because the next request has arrived by then. */
const ANSWER_WITHIN_MS = 2_000;
/**
 * A read wakes a hibernating leader that has no lease. After a pause of a store, thousands lack one until its next heartbeat, so
 * one request wakes only this many. The others are asked again a second later.
 */
const WAKES_MAX = 16;

export const commitIndexOf = ({ fastPath, fsm }: ReplicaSlot): number =>
  fastPath?.raft.committed ?? fsm.replica.node.committed;

export class FreshnessAnswers {
  readonly #ctx: StoreContext;
  readonly #mailboxes: Mailboxes;

  constructor(ctx: StoreContext, mailboxes: Mailboxes) {
    this.#ctx = ctx;
    this.#mailboxes = mailboxes;
  }

  /** @param reply is called between rounds, with the regions that one round has confirmed */
  answer(store: number, request: FreshnessRequest, reply: (body: FreshnessReply) => void): void {
    const { clock } = this.#ctx;
    const { incarnation, askedAtMs } = request;
    const confirmed: RegionPosition[] = [];
    const send = (): void => reply({ type: 'freshness-reply', incarnation, askedAtMs, regions: confirmed.splice(0) });
    let wakes = 0;
    // A lease may end while the reads wait in the mailboxes, so only the read itself can tell whether it needs one of the wakes.
    const mayWake = (): boolean => wakes++ < WAKES_MAX;
    // The start moves, so that the same regions do not get all wakes every time.
    const { regions } = request;
    const start = Math.floor(((askedAtMs * Math.SQRT2) % 1) * regions.length);
    for (const asked of [...regions.slice(start), ...regions.slice(0, start)]) {
      const slot = this.#mailboxes.replicas.get(regionId(asked.regionId));
      // A read would wake a hibernating follower.
      if (slot?.fsm.replica.isLeader === true) {
        this.#announceCommit(slot, store, asked.index);
        this.#confirm(slot, mayWake, (position) => {
          if (confirmed.push(position) === 1) {
            clock.defer(send, 'freshness-reply');
          }
        });
      }
    }
  }

  #confirm(slot: ReplicaSlot, mayWake: () => boolean, confirmed: (position: RegionPosition) => void): void {
    const { region, peer } = slot.fsm.replica;
    const deadlineMonoMs = this.#ctx.clock.monoMs() + ANSWER_WITHIN_MS;
    accept(this.#mailboxes, {
      type: 'read',
      request: {
        header: { regionId: region.id, epoch: region.epoch, peerId: peer.id, term: 0, deadlineMonoMs },
        // A read of no keys waits for no write. The commit index covers all that were acknowledged.
        keys: [],
        isPointRead: true,
        replicaRead: false,
        ignoresMaintenance: true,
        mayWake,
        respond: (outcome) => {
          if (outcome.type === 'ok') {
            confirmed({ regionId: region.id, version: region.epoch.version, index: commitIndexOf(slot) });
          }
        },
      },
    });
  }

  /** A hibernating leader tells its followers of a commit only seconds later. An empty append does so now, and wakes neither side. */
  #announceCommit(slot: ReplicaSlot, store: number, knownCommit: number): void {
    const { replica } = slot.fsm;
    const follower = replica.region.peers.find(({ id, storeId }) => storeId === store && id !== replica.peer.id);
    if (follower === undefined || !replica.hibernation.isHibernating || knownCommit >= commitIndexOf(slot)) {
      return;
    }
    this.#mailboxes.inform(slot);
    const { node, progress } = replica;
    if (replica.mayPropose && progress.announcedCommit === node.committed) {
      const message = node.commitNotice(follower.id);
      this.#ctx.liveness.leaseLength.stamp(message);
      replica.send(follower, { type: 'raft', message });
    }
  }
}
