/**
 * Many requests that reach one region in one turn of its store: more than its mailbox holds, atomic batches larger than
 * every limit inside, large writes, and in their middle a command that changes the region.
 */
import { utf8 } from '../../../src/base/bytes.ts';
import { storeId } from '../../../src/base/ids.ts';
import { isLeftNeighbour, rangeContains } from '../../../src/base/key-range.ts';
import { findPeerOnStore, type Peer, type Region } from '../../../src/meta/region.ts';
import type { AdminRequestBody } from '../../../src/region/messages.ts';
import { keyName } from '../case.ts';
import type { Action } from './faults.ts';
import { pick, type ScriptedHost } from './host.ts';

/** Mailboxes larger than this are not filled: that takes longer than it teaches. */
const MAILBOX_FILLED_MAX = 100;
const BATCH_OPS_MAX = 40;
/** Of the largest entry: two of these are more than one may carry. */
const LARGE_SHARE = 0.6;
const LARGE_WRITES = 4;

interface Batch {
  readonly keys: readonly string[];
  readonly token: string;
}

export class Crowds {
  readonly #host: ScriptedHost;
  readonly #batches: Batch[] = [];
  #crowds = 0;

  constructor(host: ScriptedHost) {
    this.#host = host;
  }

  /** False if the action is of another kind. */
  act(action: Action): boolean {
    if (action.kind !== 'crowd') {
      return false;
    }
    const { cluster, config } = this.#host;
    const regions = this.#host.cluster.ledRegions();
    const region = pick(regions, action.a);
    const leader = region === undefined ? undefined : cluster.leaderStore(region.id);
    const peer = region === undefined ? undefined : findPeerOnStore(region, storeId(leader ?? 0));
    const inside = Array.from({ length: config.keys }, (_, i) => `${keyName(i)}~`).filter(
      (key) => region !== undefined && rangeContains(region.range, utf8(key)),
    );
    const prefix = pick(inside, action.b);
    if (region === undefined || leader === undefined || peer === undefined || prefix === undefined) {
      return true;
    }
    this.#host.say(action, `a crowd of requests reaches region ${region.id}`, leader);
    const header = {
      regionId: region.id,
      epoch: region.epoch,
      peerId: peer.id,
      term: 0,
      deadlineMonoMs: cluster.machine(leader).clock.monoMs() + 2_000,
    };
    const write = (keys: readonly string[], value: string): void => {
      const done = this.#host.writing(
        leader,
        keys.map((key) => [key, value] as const),
      );
      cluster.store(leader).write({
        header,
        ops: keys.map((key) => ({ type: 'put', key: utf8(key), value: utf8(value), expireAtMs: 0 })),
        respond: (outcome) => {
          this.#host.count(`crowd:${outcome.type === 'ok' ? 'ok' : outcome.error.type}`);
          done(outcome);
        },
      });
    };
    // No two writes have the same value, so that a reader's shows which one it saw. A store that stalls gets several crowds
    // at once, so each has its number before it arrives.
    const serial = this.#crowds++;
    const token = `crowd ${serial}`;
    const largeBytes = cluster.config.entrySizeMaxBytes * LARGE_SHARE;
    const half = Math.floor(LARGE_WRITES / 2);
    const writeLarge = (from: number, to: number): void => {
      for (let i = from; i < to; i++) {
        write([`${prefix}large${i}`], `${token} large ${i}`.padEnd(largeBytes));
      }
    };
    cluster.machine(leader).clock.deliver(() => {
      writeLarge(0, half);
      const count = Math.min(BATCH_OPS_MAX, config.proposalBatchOpsMax + 3);
      const keys = Array.from({ length: count }, (_, i) => `${prefix}batch${serial}.${i}`);
      this.#batches.push({ keys, token });
      write(keys, token);
      this.#host.fire(region.id, this.#command(action, region, regions), 'crowded-command');
      writeLarge(half, LARGE_WRITES);
      for (let i = 0; config.mailboxLimit <= MAILBOX_FILLED_MAX && i <= config.mailboxLimit; i++) {
        write([`${prefix}small`], `${token} small ${i}`);
      }
    }, 'crowd');
    return true;
  }

  #command({ c }: Action, region: Region, regions: readonly Region[]): AdminRequestBody {
    const neighbour = regions.find(
      (r) => isLeftNeighbour(r.range, region.range) || isLeftNeighbour(region.range, r.range),
    );
    if (neighbour !== undefined && c % 3 !== 0) {
      return { type: 'merge', target: neighbour };
    }
    return c % 2 === 0
      ? { type: 'half-split' }
      : { type: 'transfer-leader', peer: pick(region.peers, c >>> 4) as Peer };
  }

  /** At rest: a batch of which only a part is there; undefined if every one is there as a whole or not at all. */
  async torn(): Promise<string | undefined> {
    const { cluster } = this.#host;
    for (const { keys, token } of this.#batches) {
      let found = 0;
      for (const key of keys) {
        found += (await cluster.mustGet(key)) === token ? 1 : 0;
      }
      if (found > 0 && found < keys.length) {
        return `of the atomic batch "${token}" ${found} of ${keys.length} keys were written (${keys[0] ?? ''} …)`;
      }
    }
    return undefined;
  }
}
