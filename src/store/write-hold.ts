/**
 * A store's part in one barrier (`server/pd/barrier.ts`). It holds the new writes of the regions that it leads, and then finds the
 * position of each region with a linearizable read. The writes of a region continue as soon as its position is known. That position
 * therefore includes every change that anybody could see during the hold, and no write that arrived after the hold began.
 *
 * A commit with an earlier timestamp than the barrier belongs to the restore point even if it follows the position. Its checks must
 * then not see a write that the point lacks. Held commits therefore continue first, and those that come later get new timestamps.
 */
import type { RegionId } from '../base/ids.ts';
import { intersectRanges, type KeyRange } from '../base/key-range.ts';
import { sleep, type TimerId } from '../env/clock.ts';
import type { Region } from '../meta/region.ts';
import type { StoreContext } from '../region/context.ts';
import type { WriteRequest } from '../region/messages.ts';
import type { Replica } from '../region/replica.ts';
import type { CommitTimestamps } from './commit-timestamps.ts';
import type { Mailboxes } from './mailboxes.ts';
import { accept } from './requests.ts';

/** A read takes longer only if its leader cannot reach a majority, and then the writes cannot succeed either. */
const READ_MS_MAX = 1_000;
/** Other work runs between the reads of this many regions. */
const READS_PER_TURN = 128;

export interface Position extends KeyRange {
  readonly revision: bigint;
}

/** A region as it was before the hold. */
interface Led {
  readonly replica: Replica;
  readonly region: Region;
  readonly term: number;
  readonly keys: KeyRange;
  readonly writes: WriteRequest[];
  isAsked: boolean;
}

export class WriteHold {
  readonly #ctx: StoreContext;
  readonly #mailboxes: Mailboxes;
  readonly #commits: CommitTimestamps;
  readonly #submit: (request: WriteRequest) => void;
  /** The regions whose positions are not known yet. */
  readonly #regions = new Map<RegionId, Led>();
  readonly #positions: Position[] = [];
  #phase: 'prepared' | 'holding' | 'reading' = 'prepared';
  #limit: TimerId | undefined;
  #onDone: (() => void) | undefined;

  /** @param submit passes a write on that was held */
  constructor(
    ctx: StoreContext,
    mailboxes: Mailboxes,
    commits: CommitTimestamps,
    range: KeyRange,
    submit: (request: WriteRequest) => void,
  ) {
    this.#ctx = ctx;
    this.#mailboxes = mailboxes;
    this.#commits = commits;
    this.#submit = submit;
    for (const { id } of ctx.meta.overlapping(range)) {
      const replica = mailboxes.replicaOf(id);
      const keys = replica?.isLeader === true ? intersectRanges(replica.region.range, range) : undefined;
      if (replica !== undefined && keys !== undefined) {
        const { region, node } = replica;
        this.#regions.set(id, { replica, region, term: node.term, keys, writes: [], isAsked: false });
      }
    }
  }

  get ranges(): KeyRange[] {
    return Array.from(this.#regions.values(), ({ keys }) => keys);
  }

  /** Begins to hold writes. Without a call of `release` within the limit, the hold ends and has no positions. */
  begin(limitMs: number): void {
    if (this.#phase === 'prepared') {
      this.#phase = 'holding';
      this.#limit = this.#ctx.clock.setTimer(limitMs, () => this.end(), 'write-hold');
    }
  }

  /** Returns true if the write has to wait. It is then submitted later. */
  holds(request: WriteRequest): boolean {
    const led = this.#phase === 'prepared' ? undefined : this.#regions.get(request.header.regionId);
    if (led === undefined) {
      return false;
    }
    led.writes.push(request);
    if (this.#phase === 'reading') {
      this.#ask(led);
    }
    return true;
  }

  /** Returns the positions of the regions that have had the same leader and the same keys since before the hold. */
  async release(): Promise<readonly Position[]> {
    if (this.#phase !== 'holding' || this.#regions.size === 0) {
      return [];
    }
    this.#phase = 'reading';
    this.#commits.renew();
    this.#clearLimit();
    const done = new Promise<void>((resolve) => (this.#onDone = resolve));
    const all = [...this.#regions.values()];
    all.forEach((led) => led.writes.length > 0 && this.#ask(led));
    for (let at = 0; at < all.length && this.#regions.size > 0; at += READS_PER_TURN) {
      await sleep(this.#ctx.clock, 0, 'write-hold');
      all.slice(at, at + READS_PER_TURN).forEach((led) => this.#ask(led));
    }
    await done;
    return this.#positions;
  }

  /** Lets all writes continue. */
  end(): void {
    this.#clearLimit();
    this.#regions.forEach((led) => this.#finish(led));
  }

  #clearLimit(): void {
    this.#ctx.clock.clearTimer(this.#limit);
  }

  #ask(led: Led): void {
    const { replica, region, term, keys } = led;
    const { id: regionId, epoch } = region;
    if (led.isAsked || !this.#regions.has(regionId)) {
      return;
    }
    led.isAsked = true;
    const deadlineMonoMs = this.#ctx.clock.monoMs() + READ_MS_MAX;
    accept(this.#mailboxes, {
      type: 'read',
      request: {
        // The read is refused after a split or a merge.
        header: { regionId, epoch, peerId: replica.peer.id, term, deadlineMonoMs },
        keys: [],
        replicaRead: false,
        // The position needs neither the disk nor the writes that still wait for their timestamps.
        acceptsUnwritten: true,
        hasWaited: true,
        ignoresMaintenance: true,
        respond: ({ type }) => {
          // In another term, another leader may have accepted writes that were not held.
          const isValid = type === 'ok' && replica.node.term === term && this.#regions.has(regionId);
          const revision = isValid ? this.#mailboxes.historyTail(regionId)?.newestTs : undefined;
          if (revision !== undefined) {
            this.#positions.push({ ...keys, revision });
          }
          this.#finish(led);
        },
      },
    });
  }

  #finish({ region, writes }: Led): void {
    this.#regions.delete(region.id);
    const held = writes.splice(0);
    held.filter(({ commitTs }) => commitTs !== undefined).forEach(this.#submit);
    held.filter(({ commitTs }) => commitTs === undefined).forEach(this.#submit);
    if (this.#regions.size === 0) {
      this.#onDone?.();
    }
  }
}
