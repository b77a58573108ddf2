/** One long poll for the changes of a part: it answers with the next page, and waits while the range has none. */
import type { RegionId } from '../../base/ids.ts';
import { intersectRanges, type KeyRange } from '../../base/key-range.ts';
import type { ChangePosition, FoundChange } from '../../codec/change-record.ts';
import type { PartName } from '../../codec/command.ts';
import type { ReadEngine } from '../../env/engine.ts';
import type { ReadReply, ReadRequest } from '../../gen/braid/changes/v1/changes.ts';
import { CHANGE_PAGE_BYTES, CHANGE_PAGE_BYTES_MAX } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import { earlierTs } from '../../meta/timestamp.ts';
import { openPart } from '../../region/changes/boundary.ts';
import { type Coverages, recordedSince } from '../../region/changes/coverage.ts';
import type { EndWait, Interest, Wake, Wakeup } from '../../region/changes/feeds.ts';
import { isSamePart, openings } from '../../storage/history.ts';
import {
  type ChangesPage,
  type HistoryPage,
  type HistoryTail,
  pageAfter,
  passedTo,
  readHistory,
  readRecent,
  wholeTs,
} from '../../region/changes/read.ts';
import { coverageOf } from '../../region/changes/recorded-ranges.ts';
import type { Summaries } from '../../region/changes/summaries.ts';
import { Readers, type Rounds } from './changes-rounds.ts';
import { busyReply, NO_PAGE, rangeOf, replyOf, withinRange } from './changes-wire.ts';
import type { CallInfo, Fail, KvOptions, Respond, WireAccess } from './wire-access.ts';

/** The longest time that an answer waits for a change. */
const WAIT_MS_MAX = 300_000;

/** The readers that get a change before its writer gets the answer. More would delay that answer noticeably. */
const BEFORE_WRITER_MAX = 4;

/** A reader that is woken more often while its page is read asks for the later changes again. */
const WAKEUPS_MAX = 32;

export interface ChangesBackend {
  readonly coverages: Coverages;
  readonly summaries: Pick<Summaries, 'unchangedThrough'>;
  /** See {@link HistoryTail}; undefined while the region has no applier here, or is fenced. */
  historyTail(region: RegionId): HistoryTail | undefined;
  /** Returns a timestamp up to which no commit of the region will follow, or 0 if this store cannot tell. */
  quietThroughTs(region: RegionId): bigint;
  /** Calls `wake` once, when the range has changes or the region itself has changed. */
  awaitChange(region: RegionId, wake: Wake, interest: Interest): EndWait;
}

const reachesPresent = (page: HistoryPage): page is ChangesPage =>
  page.type === 'page' && page.closing === undefined && page.throughTs !== undefined;

const commitsIn = (changes: readonly FoundChange[]): number =>
  changes.reduce((commits, { ts }, i) => commits + Number(ts !== changes[i - 1]?.ts), 0);

/** Returns the keys of the range in the part, if that is the part which the region is writing. */
function openKeys(region: Region, part: PartName, range: KeyRange): KeyRange | undefined {
  const open = openPart(region);
  return open !== undefined && isSamePart(open, part) ? intersectRanges(open, range) : undefined;
}

export class ChangeReads {
  readonly #options: KvOptions & { readonly history: ChangesBackend };
  readonly #access: WireAccess;
  readonly #readers: Readers;
  #catchingUp = 0;
  #wokenInEvent = 0;

  constructor(options: KvOptions & { readonly history: ChangesBackend }, access: WireAccess) {
    this.#options = options;
    this.#access = access;
    this.#readers = new Readers(options.clock);
  }

  read(request: ReadRequest, call: CallInfo, respond: Respond<ReadReply>): void {
    const { clock, history } = this.#options;
    const { engine } = call;
    const { context, startKey: start } = request;
    const part = { start, openTs: BigInt(request.openTs) };
    const range = rangeOf(request.range);
    const waitMs = Math.min(request.waitMs, WAIT_MS_MAX);
    let after: ChangePosition = { ts: BigInt(request.afterTs), number: request.afterNumber };
    let isDue = waitMs === 0;
    /** Ends the current wait, if there is one. */
    let stopWaiting: () => void = () => {};
    const endEarly = (): void => {
      isDue = true;
      stopWaiting();
    };
    const timer = clock.setTimer(waitMs, endEarly, 'changes-wait');
    const forgetClient = call.client.onGone(endEarly);
    /** The changes that wait for the end of a round, up to `after`. */
    let held: ChangesPage | undefined;
    let rounds: Rounds | undefined;
    let isAnswered = false;
    const answer = (reply: ReadReply): void => {
      isAnswered = true;
      forgetClient();
      stopWaiting();
      clock.clearTimer(timer);
      respond(call.role === 'user' ? withinRange(reply, range) : reply);
    };
    const fail: Fail = (regionError, error) => answer({ ...NO_PAGE, regionError, error });
    // Recent changes come from memory, so the engine has not charged them.
    const takeMemory = (page: HistoryPage): boolean =>
      engine.tryTake((page.type === 'page' && page.changes.length > 0 ? page.bytesRead : 0) - engine.heldBytes);
    const answerPage = (page: HistoryPage, quietTs: bigint, isInRound?: true): void => {
      if (!isAnswered && !this.#access.refuseForNow(call.client.stopReason, fail)) {
        const reply = takeMemory(page) && { ...replyOf(page, quietTs), isInRound };
        answer(reply || busyReply('the client has not read the earlier pages yet'));
      }
    };
    const sendHeld = (): void => answerPage(held as ChangesPage, 0n, true);
    /** Answers with a page that has changes, unless it can wait for more. */
    const offer = (found: ChangesPage, quietTs: bigint, wasAwaited: boolean): void => {
      const { changes, bytesRead, throughTs } = found;
      const page =
        held === undefined
          ? found
          : { ...found, changes: held.changes.concat(changes), bytesRead: held.bytesRead + bytesRead };
      if (request.joinsRounds === true && !isDue && throughTs !== undefined && takeMemory(page)) {
        [held, after] = [page, passedTo(after, throughTs)];
        rounds ??= this.#readers.roundsOf(call.client, range);
        if (rounds.add(sendHeld, commitsIn(changes), bytesRead, wasAwaited)) {
          return;
        }
      }
      answerPage(page, quietTs);
    };
    const look = (): void =>
      this.#access.read(context, call, { keys: [start], isHistory: true, isPatient: !isDue }, fail, lookAt);
    const lookAt = (region: Region): void => {
      const { id } = region;
      const tail = history.historyTail(id);
      if (tail === undefined) {
        answer(busyReply(`region ${id} is starting`));
        return;
      }
      const quietTs = history.quietThroughTs(id);
      after = passedTo(after, this.#unchangedThrough(region, tail, part, range, after));
      const wakeups: Wakeup[] = [];
      let isIdle = false;
      const serve = (): void => {
        let continues = !isAnswered;
        while (continues && wakeups.length > 0) {
          continues = onWoken(id, wakeups.shift() as Wakeup);
        }
        isIdle = continues;
      };
      const onWakeup: Wake = (wakeup) => {
        if (wakeups.push(wakeup) === WAKEUPS_MAX) {
          stopWaiting();
        }
        if (isIdle) {
          isIdle = false;
          this.#soon(serve);
        }
      };
      // The wait begins before the page is read, so that no change falls between the two.
      const endWait = history.awaitChange(id, onWakeup, { range, sinceTs: tail.newestTs, isLasting: true });
      stopWaiting = () => {
        stopWaiting = () => {};
        onWakeup({ quietTs: endWait(), changes: [], throughTs: 0n });
      };
      this.#page(engine, region, tail, part, after, range, request.pageBytes)
        .then((page) => {
          if (!reachesPresent(page) || isDue) {
            answerPage(page, quietTs);
          } else if (page.changes.length > 0) {
            offer(page, quietTs, false);
          } else {
            engine.keepOnly(0, 0);
          }
          if (!isAnswered) {
            call.leaveWindow();
            serve();
          }
        })
        .catch((failure: unknown) => fail(this.#access.readFailure(failure), ''));
    };
    /** Returns whether the wait continues. What was just executed is committed whichever replica leads now, so it needs no check of that. */
    const onWoken = (region: RegionId, { quietTs, changes, throughTs }: Wakeup): boolean => {
      after = passedTo(after, quietTs);
      const page = pageAfter(after, changes, throughTs);
      if (changes.length === 0 || history.historyTail(region) === undefined) {
        stopWaiting();
        // The store is in the middle of the event that woke this reader.
        queueMicrotask(held === undefined ? look : sendHeld);
        return false;
      }
      if (page.changes.length > 0) {
        offer(page, 0n, true);
      }
      return !isAnswered;
    };
    look();
  }

  #soon(serve: () => void): void {
    if (this.#wokenInEvent++ === 0) {
      queueMicrotask(() => {
        this.#wokenInEvent = 0;
      });
    }
    if (this.#wokenInEvent <= BEFORE_WRITER_MAX) {
      serve();
    } else {
      queueMicrotask(serve);
    }
  }

  /** A reader of a quiet range skips the changes of other keys without reading them, even if they were deleted since. */
  #unchangedThrough(region: Region, tail: HistoryTail, part: PartName, range: KeyRange, after: ChangePosition): bigint {
    const keys = openKeys(region, part, range);
    const { summaries } = this.#options.history;
    const readTs = wholeTs(after);
    const throughTs = keys && summaries.unchangedThrough(region.id, tail.newestTs, keys, readTs);
    return earlierTs(throughTs ?? 0n, tail.newestTs);
  }

  /** Returns the timestamp after which the part has recorded the range. A part that is not here is left to the read itself. */
  #recordedSince(engine: ReadEngine, region: Region, part: PartName, range: KeyRange): bigint | undefined {
    const { history } = this.#options;
    const keys = openKeys(region, part, range);
    if (keys !== undefined) {
      return coverageOf({ engine, meta: history }, region)?.sinceTs(keys);
    }
    const end = openings.read(engine, part)?.end;
    return end === undefined ? 0n : recordedSince(engine, history.coverages, { ...part, end }, range);
  }

  async #page(
    engine: ReadEngine,
    region: Region,
    tail: HistoryTail,
    part: PartName,
    after: ChangePosition,
    range: KeyRange,
    askedBytes = 0,
  ): Promise<HistoryPage> {
    const sinceTs = this.#recordedSince(engine, region, part, range);
    if (sinceTs === undefined || after.ts < sinceTs) {
      return { type: 'forgotten', upToTs: sinceTs };
    }
    const recent = readRecent(engine, tail, part, after, range);
    if (recent !== undefined) {
      return recent;
    }
    this.#catchingUp++;
    try {
      // Concurrent readers share the memory for large pages.
      const pageBytes = Math.max(
        CHANGE_PAGE_BYTES,
        Math.min(askedBytes, Math.floor(CHANGE_PAGE_BYTES_MAX / this.#catchingUp)),
      );
      return await readHistory(engine, tail, part, after, range, pageBytes);
    } finally {
      this.#catchingUp--;
    }
  }
}
