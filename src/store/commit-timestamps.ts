/**
 * Gives a timestamp to each commit in a plain region whose changes are recorded, so that the readers of several regions can order
 * transactions. The commit waits here, before its region's mailbox, so the region keeps the fast path and other writes need no PD.
 *
 * ```text
 * commit ─► waiting ─► one call to PD for all regions ─► the region, in the order of arrival ─► answered
 *           └──────── a request for the resolved timestamp waits for the commits that came before it ──┘
 * ```
 *
 * The timestamps of a region grow in the order of its log. A commit's write token and epoch keep it out of a term or a version of the
 * region that began after it was sent, so no other leader has resolved its timestamp, or has used a higher one before it.
 */
import { assert } from '../base/assert.ts';
import type { RegionId } from '../base/ids.ts';
import type { TimerId } from '../env/clock.ts';
import { stampsCommits } from '../meta/region.ts';
import type { StoreContext } from '../region/context.ts';
import type { WriteOutcome, WriteRequest } from '../region/messages.ts';
import { holdUntilMs } from '../region/txn/lock-waits.ts';
import { FETCH_MS_MAX, withoutTimestamp } from '../region/txn/release.ts';

interface Commit {
  readonly request: WriteRequest;
  /** It is refused at this monotonic time, so that its client knows that it was not applied. */
  readonly untilMs: number;
  hasLeft: boolean;
  onAnswer: (() => void)[] | undefined;
}

const CHECK_MS = 25;
const OVERDUE = 'PD has not answered in time';

export class CommitTimestamps {
  readonly #ctx: StoreContext;
  readonly #forward: (request: WriteRequest) => void;
  readonly #unanswered = new Set<Commit>();
  /** The commits for which PD has not been asked yet. */
  #waiting: Commit[] = [];
  #isFetching = false;
  #askedMs = 0;
  /** PD has left the present call unanswered for long, so further commits are refused immediately. */
  #isOverdue = false;
  /** The timestamps of the present call must not be used. */
  #isOutdated = false;
  #timer: TimerId | undefined;

  constructor(ctx: StoreContext, forward: (request: WriteRequest) => void) {
    this.#ctx = ctx;
    this.#forward = forward;
  }

  /** Call this for every write that commits a transaction. */
  submit({ header, ops, respond }: WriteRequest): void {
    const { clock, meta } = this.#ctx;
    const region = meta.regions.get(header.regionId);
    const nowMs = clock.monoMs();
    const noteAnswer = region && meta.lastCommits.noteArrival(region.id, nowMs);
    const request: WriteRequest = {
      header,
      ops,
      respond: (outcome) => {
        noteAnswer?.();
        respond(outcome);
      },
    };
    if (region === undefined || !stampsCommits(region)) {
      this.#forward(request);
      return;
    }
    const commit = { request, untilMs: holdUntilMs(header, nowMs), hasLeft: false, onAnswer: undefined };
    this.#unanswered.add(commit);
    if (this.#isOverdue) {
      this.#refuse(commit, OVERDUE);
      return;
    }
    this.#waiting.push(commit);
    this.#checkLater();
    if (!this.#isFetching) {
      void this.#fetch();
    }
  }

  /** Resolves when the region has answered every commit whose timestamp may have been given out by now. */
  whenAnswered(region: RegionId): Promise<unknown> {
    const commits = [...this.#unanswered].filter(({ request }) => request.header.regionId === region);
    return Promise.all(commits.map((commit) => new Promise<void>((resolve) => (commit.onAnswer ??= []).push(resolve))));
  }

  /** Asks again for the timestamps that are on their way, so that every commit that leaves from now on has one from after this moment. */
  renew(): void {
    this.#isOutdated = true;
  }

  stop(): void {
    this.#unanswered.forEach((commit) => this.#refuse(commit, 'this store is stopping'));
    this.#ctx.clock.clearTimer(this.#timer);
  }

  /** It never rejects. */
  async #fetch(): Promise<void> {
    this.#isFetching = true;
    // The other commits of the same message share the first call.
    await Promise.resolve();
    while (this.#waiting.length > 0) {
      const commits = this.#waiting;
      this.#waiting = [];
      this.#askedMs = this.#ctx.clock.monoMs();
      this.#isOutdated = false;
      await this.#ctx.txn.timestamps(commits.length).then(
        (firstTs) => {
          if (this.#isOutdated) {
            this.#waiting = [...commits, ...this.#waiting];
          } else {
            commits.forEach((commit, i) => this.#release(commit, firstTs + BigInt(i)));
          }
        },
        (cause: unknown) =>
          commits.forEach((commit) => this.#refuse(commit, cause instanceof Error ? cause.message : String(cause))),
      );
      this.#isOverdue = false;
    }
    this.#isFetching = false;
  }

  #release(commit: Commit, commitTs: bigint): void {
    if (!commit.hasLeft) {
      commit.hasLeft = true;
      const { header, ops } = commit.request;
      this.#ctx.meta.lastCommits.noteOvertaking(header.regionId, this.#ctx.clock);
      this.#forward({ header, ops, commitTs, respond: (outcome) => this.#answer(commit, outcome) });
    }
  }

  #refuse(commit: Commit, reason: string): void {
    if (!commit.hasLeft) {
      commit.hasLeft = true;
      const { regionId } = commit.request.header;
      const error = withoutTimestamp(`a watch, a stream or an archive records region ${regionId}`, 'commits', reason);
      this.#answer(commit, { type: 'refused', error });
    }
  }

  #answer(commit: Commit, outcome: WriteOutcome): void {
    assert(this.#unanswered.delete(commit), 'a commit is answered once');
    commit.request.respond(outcome);
    commit.onAnswer?.forEach((resolve) => resolve());
  }

  #checkLater(): void {
    this.#timer ??= this.#ctx.clock.setTimer(CHECK_MS, () => this.#refuseOverdue(), 'commit-timestamps');
  }

  #refuseOverdue(): void {
    const nowMs = this.#ctx.clock.monoMs();
    this.#timer = undefined;
    for (const commit of this.#unanswered) {
      if (commit.untilMs <= nowMs + CHECK_MS) {
        this.#refuse(commit, OVERDUE);
      }
    }
    this.#isOverdue = this.#isFetching && nowMs - this.#askedMs >= FETCH_MS_MAX;
    this.#waiting = this.#waiting.filter(({ hasLeft }) => !hasLeft);
    if (this.#isFetching) {
      this.#checkLater();
    }
  }
}
