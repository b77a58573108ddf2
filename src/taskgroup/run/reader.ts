/** Reads one partition into the sink, page by page. Its position moves only behind what the sink has acknowledged. */
import { AppError } from '../../base/app-error.ts';
import { fromHex, keyAfter, toHex } from '../../base/bytes.ts';
import { intersectRanges, type KeyRange, rangesOverlap } from '../../base/key-range.ts';
import type {
  ChangePosition,
  ChangeSource,
  Partition,
  PartitionPage,
  PartitionStart,
  StreamInfo,
} from '../../changestream/index.ts';
import { asFailure, type DeliveryFailure } from '../../meta/delivery-failure.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { BUSY_TASK_PERCENT, type PartitionProgress } from '../../meta/partition-record.ts';
import { newRecord, noSuchStream } from '../origin.ts';
import { type Claim, finishPartition, readClaimed, storeProgress } from '../protocol/claims.ts';
import type { ReaderEnd } from '../protocol/task-state.ts';
import type { GroupSettings } from '../settings.ts';
import type { Sink, SinkChange, SinkRecord, SinkReset } from '../sink.ts';
import { failureOf } from './failures.ts';
import { KeySample } from './key-sample.ts';
import type { Lease } from './lease.ts';
import type { Ledger } from './ledger.ts';
import { isRefusal, persist, STOPPED, type TaskEnv } from './patience.ts';
import type { SinkTime } from './sink-time.ts';

/** When nothing was stored for so long, reading waits for the checkpoint: all of it would come again. */
const UNSTORED_MS_MAX = 30_000;
const HELD_UP_MS = 60_000;
const HELD_UP: Error = new Error('the sink has acknowledged nothing for a minute or more');
/** A failure that passes sooner is not stored for the operator. */
const STALL_MS = 5_000;
/** How long a handover waits for the sink. Tasks are added because it is slow, and a page may take it minutes. */
const RELEASE_MS = 2_000;
/** The share of time in which the sink is busy is measured over at least this time. */
const BUSY_WINDOW_MS = 10_000;
const LAPSED: Error = new Error('the membership of the task is not confirmed');

export interface ReaderContext {
  readonly env: TaskEnv;
  readonly settings: GroupSettings;
  readonly source: ChangeSource;
  readonly stream: StreamInfo;
  readonly sink: Sink;
  readonly ledger: Ledger;
  readonly lease: Lease;
  readonly sinkTime: SinkTime;
  /** How long a read waits for a change before it brings the watermark alone. */
  readonly waitMs: () => number;
}

/** PD also hides a stream from a user that has lost its keys. It then refuses the checkpoints too, with the real reason. */
export async function failWithoutStream({ ledger, stream }: ReaderContext): Promise<never> {
  await ledger.all();
  throw noSuchStream(stream.name);
}

export const isSinkBroken = (error: unknown): boolean => error instanceof AppError && !error.retryable;

const keyOf = (hex: string): Uint8Array => fromHex(hex) as Uint8Array;
const positionOf = ({ ts, number }: PartitionProgress): ChangePosition => ({ ts: BigInt(ts), number });
const isLater = (a: ChangePosition, b: ChangePosition): boolean =>
  a.ts > b.ts || (a.ts === b.ts && a.number > b.number);

/** Pages hold whole commits. */
const withLast = (changes: readonly SinkChange[]): SinkChange[] =>
  changes.map((change, i) => ({ ...change, isLast: changes[i + 1]?.ts !== change.ts }));
const bytesOf = (changes: readonly SinkChange[]): number =>
  changes.reduce((sum, { key, value, previous }) => sum + key.length + value.length + (previous?.length ?? 0), 0);

export class PartitionReader {
  readonly #context: ReaderContext;
  readonly #claim: Claim;
  readonly #reading = new AbortController();
  readonly #sample = new KeySample();
  #delivering = new AbortController();
  #traffic: { bytes: number; readonly sinceMs: number };
  #busy: { ms: number; readonly sinceMs: number };
  #progress: PartitionProgress = { ts: '0', number: 0, watermark: '0' };
  #stored: PartitionProgress = this.#progress;
  #unstored: { changes: number; readonly sinceMs: number } | undefined;
  /** One write at a time, so that an older position never overtakes a newer one. */
  #storing: Promise<void> | undefined;
  /** When to complain of the sink, while it has a page. */
  #warnAtMs = Number.POSITIVE_INFINITY;
  /** When the first of the current row of failures happened. */
  #failingSinceMs: number | undefined;
  #releasedMs: number | undefined;
  #isClosing = false;
  #isLost = false;
  /** Why a checkpoint was refused. */
  #refusal: AppError | undefined;
  /** Rejects if the sink is broken, or the cluster refuses a call. */
  readonly ended: Promise<ReaderEnd>;

  constructor(context: ReaderContext, claim: Claim) {
    this.#context = context;
    this.#claim = claim;
    this.#traffic = { bytes: 0, sinceMs: context.env.clock.monoMs() };
    this.#busy = { ms: 0, sinceMs: context.env.clock.monoMs() };
    this.ended = this.#run();
  }

  /** Ends once the sink has answered for the page that it has. */
  release(): void {
    this.#releasedMs ??= this.#context.env.clock.monoMs();
    this.#reading.abort(STOPPED);
  }

  /** Also tells the sink to drop that page. */
  abandon(): void {
    this.release();
    this.#delivering.abort(STOPPED);
  }

  tick(): void {
    const { clock, log } = this.#context.env;
    if (this.#releasedMs !== undefined && clock.monoMs() - this.#releasedMs >= RELEASE_MS) {
      this.abandon();
    }
    if (!this.#context.lease.isValid) {
      // Sinks queue and retry, and would deliver while the partition is another's.
      this.#delivering.abort(LAPSED);
      this.#delivering = new AbortController();
    }
    if (clock.monoMs() >= this.#warnAtMs) {
      this.#warnAtMs = Number.POSITIVE_INFINITY;
      log.warn({ token: this.#claim.token }, 'a partition has been waiting a minute for an acknowledgement');
      if (this.#progress.failure === undefined) {
        this.#showFailure('sink', HELD_UP, HELD_UP_MS);
      }
    }
  }

  /** Bytes a second that were delivered since the last answer; undefined until `leastMs` have passed. */
  takeRate(leastMs: number): number | undefined {
    const { bytes, sinceMs } = this.#traffic;
    const nowMs = this.#context.env.clock.monoMs();
    if (nowMs - sinceMs < leastMs) {
      return undefined;
    }
    this.#traffic = { bytes: 0, sinceMs: nowMs };
    return (1_000 * bytes) / (nowMs - sinceMs);
  }

  /** Begins to store the position, unless that is under way or needless. */
  checkpoint(): void {
    const progress = this.#progress;
    if (this.#storing !== undefined || progress === this.#stored || this.#isClosing) {
      return;
    }
    const over = (isHeld?: boolean): void => {
      this.#storing = undefined;
      this.#stored = progress;
      if (isHeld !== true) {
        this.#isLost = true;
        this.abandon();
      }
    };
    this.#unstored = undefined;
    this.#storing = this.#context.ledger.run(storeProgress(this.#claim, progress)).then(over, (error: unknown) => {
      this.#refusal = isRefusal(error) ? error : undefined;
      over();
    });
  }

  /** Resolves when what was acknowledged so far is stored, or the claim is lost. */
  async flush(): Promise<void> {
    await this.#storing;
    this.checkpoint();
    await this.#storing;
  }

  async #run(): Promise<ReaderEnd> {
    const { token } = this.#claim;
    const record = await this.#context.ledger.run(readClaimed(this.#claim));
    if (record === undefined) {
      return { type: 'lost', token };
    }
    this.#progress = record.progress;
    this.#stored = record.progress;
    try {
      return await this.#follow({
        token,
        start: keyOf(record.start),
        end: keyOf(record.end),
        openTs: BigInt(record.startTs),
      });
    } catch (error) {
      if (error !== STOPPED) {
        throw error;
      }
      await this.flush();
      if (this.#refusal !== undefined) {
        throw this.#refusal;
      }
      return { type: this.#isLost ? 'lost' : 'released', token };
    }
  }

  async #follow(partition: Partition): Promise<ReaderEnd> {
    const { source, stream, waitMs } = this.#context;
    const { signal } = this.#reading;
    if (this.#progress.lostAfter !== undefined) {
      await this.#tellReset(partition, 'backfill');
      await this.#advance({ ...this.#progress, lostAfter: undefined });
    }
    while (this.#progress.scanFrom !== undefined) {
      const next = await this.#scanPage(partition, keyOf(this.#progress.scanFrom));
      await this.#advance({ ...this.#progress, scanFrom: next && toHex(next) });
    }
    for (;;) {
      const read = await this.#ask(() =>
        source.read(stream, partition, positionOf(this.#progress), { waitMs: waitMs(), signal }),
      );
      const page = read.type === 'gap' ? await this.#bridge(partition) : read;
      if (page.type === 'gap') {
        await this.#tellReset(partition, 'fail');
        return this.#fail();
      }
      const { after, children } = page;
      const changes = withLast(page.changes);
      await this.#deliver(changes);
      const reachedTs = laterTs(BigInt(this.#progress.watermark), page.watermark ?? after.ts);
      const busyPercent = this.#takeBusyPercent();
      const isBusy = (busyPercent ?? 0) >= BUSY_TASK_PERCENT;
      if (isBusy) {
        this.#sample.note(changes);
      }
      await this.#advance({
        ts: String(after.ts),
        number: after.number,
        watermark: String(reachedTs),
        busyPercent,
        busyKeys: isBusy ? this.#sample.toHex() : undefined,
      });
      if (children !== undefined) {
        return this.#finish(children);
      }
    }
  }

  #takeBusyPercent(): number | undefined {
    const { ms, sinceMs } = this.#busy;
    const nowMs = this.#context.env.clock.monoMs();
    if (nowMs - sinceMs < BUSY_WINDOW_MS) {
      return this.#progress.busyPercent;
    }
    this.#busy = { ms: 0, sinceMs: nowMs };
    return Math.round((1_000 * ms) / (nowMs - sinceMs)) / 10 || undefined;
  }

  /** Delivers some entries as they are now, and answers with the key to go on with. */
  async #scanPage({ end }: Partition, start: Uint8Array): Promise<Uint8Array | undefined> {
    const { source, stream } = this.#context;
    const range = intersectRanges({ start, end }, stream.range);
    if (range === undefined) {
      return undefined;
    }
    const { rows, next } = await this.#ask(() => source.rows(stream, range));
    await this.#deliver(rows.map((row) => ({ ...row, isInitial: true })));
    return next;
  }

  /** A page that leads to the oldest retained history of these keys, if that skips no change or the settings allow it. */
  async #bridge(partition: Partition): Promise<PartitionPage> {
    const { env, source, stream, settings } = this.#context;
    const { token, openTs } = partition;
    if ((await this.#ask(() => source.stream(stream.name))) === undefined) {
      return failWithoutStream(this.#context);
    }
    const roots = await this.#ask(() => source.roots(stream, { type: 'earliest' }));
    const retained =
      roots === 'gap'
        ? []
        : roots.filter((root) => root.partition.openTs >= openTs && rangesOverlap(root.partition, partition));
    const rest = retained.find((root) => root.partition.token === token);
    const after = positionOf(this.#progress);
    const isAhead = rest === undefined ? retained.length > 0 : isLater(rest.after, after);
    if (!isAhead) {
      return { type: 'gap' };
    }
    if ((await this.#ask(async () => source.skipsNothing?.(stream, partition, after, retained))) !== true) {
      if (settings.onExpired === 'fail') {
        return { type: 'gap' };
      }
      env.log.warn({ token, onExpired: settings.onExpired }, 'changes of a partition have expired; skipping them');
      await this.#tellReset(partition, settings.onExpired);
      for (let key = settings.onExpired === 'backfill' ? partition.start : undefined; key !== undefined;) {
        key = await this.#scanPage(partition, key);
      }
    }
    const children =
      rest === undefined ? retained.map((root) => ({ ...root, parents: [...root.parents, token] })) : undefined;
    return { type: 'changes', changes: [], after: rest?.after ?? after, children };
  }

  #tellReset(partition: Partition, action: SinkReset['action']): Promise<void> {
    const ts = BigInt(this.#progress.lostAfter ?? this.#progress.watermark);
    return this.#write([{ type: 'reset', token: partition.token, ts, range: this.#keysOf(partition), action }]);
  }

  /** Regions reach beyond the stream. */
  #keysOf({ start, end }: Partition): KeyRange {
    return intersectRanges({ start, end }, this.#context.stream.range) ?? { start, end };
  }

  async #finish(starts: readonly PartitionStart[]): Promise<ReaderEnd> {
    const { token } = this.#claim;
    const ts = starts[0]?.partition.openTs ?? BigInt(this.#progress.ts);
    await this.#write([
      {
        type: 'children',
        token,
        ts,
        children: starts.map(({ partition, parents }) => ({
          token: partition.token,
          parents,
          range: this.#keysOf(partition),
        })),
      },
    ]);
    await this.#close();
    const children = new Map(starts.map((start) => [start.partition.token, newRecord(start)]));
    const born = await this.#context.ledger.run(finishPartition(this.#claim, this.#progress, children));
    return born === undefined
      ? { type: 'lost', token }
      : { type: 'finished', token, children: [...children.keys()], born };
  }

  async #fail(): Promise<ReaderEnd> {
    const { env, ledger } = this.#context;
    const { token } = this.#claim;
    await this.#close();
    if ((await ledger.run(storeProgress(this.#claim, this.#progress, 'FAILED'))) === undefined) {
      return { type: 'lost', token };
    }
    env.log.error(
      { token },
      'changes of a partition have expired; reset the group, or configure its tasks to skip or backfill expired changes',
    );
    return { type: 'failed', token };
  }

  async #close(): Promise<void> {
    this.#isClosing = true;
    await this.#storing;
  }

  async #advance(progress: PartitionProgress): Promise<void> {
    this.#progress = progress;
    const unstored = this.#unstored;
    if (
      unstored !== undefined &&
      (unstored.changes >= this.#context.settings.maxUncommitted ||
        this.#context.env.clock.monoMs() - unstored.sinceMs >= UNSTORED_MS_MAX)
    ) {
      await this.flush();
    }
  }

  async #deliver(changes: readonly SinkChange[]): Promise<void> {
    if (changes.length > 0) {
      const endWait = this.#context.sinkTime.begin();
      try {
        await this.#write(changes.map((change) => ({ type: 'change', token: this.#claim.token, change })));
      } finally {
        this.#busy.ms += endWait();
      }
      this.#unstored ??= { changes: 0, sinceMs: this.#context.env.clock.monoMs() };
      this.#unstored.changes += changes.length;
      this.#traffic.bytes += bytesOf(changes);
    }
  }

  async #write(records: readonly SinkRecord[]): Promise<void> {
    const { env, sink, lease } = this.#context;
    const { signal } = this.#reading;
    let safe = 0;
    const offerRest = (): Promise<void> => {
      const [from, wanted] = [safe, this.#delivering.signal];
      const onSafe = (count: number): void => {
        if (from + count > safe) {
          safe = from + count;
          this.#warnAtMs = env.clock.monoMs() + HELD_UP_MS;
          this.#clearFailure('sink');
        }
        this.#passRecord(records[safe - 1]);
      };
      const onAllSafe = (): void => {
        safe = records.length;
      };
      return sink.write(records.toSpliced(0, from), wanted, onSafe).then(onAllSafe, (error: unknown) => {
        wanted.throwIfAborted();
        this.#noteFailure('sink', error, isSinkBroken(error));
        // After a partial success the backoff starts again, or a rate limit would slow a long page down more and more.
        if (safe === from || isSinkBroken(error)) {
          throw error;
        }
      });
    };
    this.#warnAtMs = env.clock.monoMs() + HELD_UP_MS;
    while (safe < records.length) {
      await persist({ env, signal, what: 'write to the sink', isFinal: isSinkBroken }, () =>
        lease.whenValid(signal, offerRest),
      );
    }
    this.#warnAtMs = Number.POSITIVE_INFINITY;
    this.#clearFailure('sink');
  }

  #noteFailure(source: DeliveryFailure['source'], error: unknown, isFinal: boolean): void {
    const nowMs = this.#context.env.clock.monoMs();
    const failingMs = nowMs - (this.#failingSinceMs ??= nowMs);
    if (isFinal || failingMs >= STALL_MS) {
      this.#showFailure(source, error, failingMs);
    }
  }

  /** The next checkpoint stores it. A failure that a former owner stored keeps its time. */
  #showFailure(source: DeliveryFailure['source'], error: unknown, failingMs: number): void {
    const before = asFailure(this.#progress.failure);
    const sinceMs = before?.sinceMs ?? this.#context.env.clock.wallMs() - failingMs;
    const failure = failureOf(source, this.#claim.owner, error, sinceMs);
    if (JSON.stringify(failure) !== JSON.stringify(before)) {
      this.#progress = { ...this.#progress, failure };
    }
  }

  #clearFailure(source: DeliveryFailure['source']): void {
    this.#failingSinceMs = undefined;
    if (this.#progress.failure?.source === source) {
      this.#progress = { ...this.#progress, failure: undefined };
    }
  }

  /** Moves the position into a page. A sink may tell of a record twice, or late. */
  #passRecord(record: SinkRecord | undefined): void {
    if (record?.type !== 'change') {
      return;
    }
    const { change } = record;
    const progress = this.#progress;
    if (change.isInitial !== true) {
      if (isLater(change, positionOf(progress))) {
        this.#progress = { ...progress, ts: String(change.ts), number: change.number };
      }
    } else if (progress.scanFrom !== undefined && progress.scanFrom <= toHex(change.key)) {
      this.#progress = { ...progress, scanFrom: toHex(keyAfter(change.key)) };
    }
  }

  async #ask<T>(call: () => Promise<T>): Promise<T> {
    const isFinal = (error: unknown): boolean => {
      this.#noteFailure('stream', error, isRefusal(error));
      return isRefusal(error);
    };
    const answer = await persist(
      { env: this.#context.env, signal: this.#reading.signal, what: 'read the stream', isFinal },
      call,
    );
    this.#clearFailure('stream');
    return answer;
  }
}
