/**
 * What a leader knows of one follower that is catching up: its state, and its rate against that of the log.
 *
 *   receiving ◄─► installing ◄─► replaying    The follower's reports lead from any of these to any other.
 *       └─────────────┴──────────────┴──► abandoned, which is final. The next attempt is a new copy.
 */
import { assert } from '../../base/assert.ts';
import type { ReplicaCopy } from '../../meta/replica-copy.ts';

/** Rates are averages over so many election timeouts. */
const WINDOW_TIMEOUTS = 30;
/** The least pause after an abandoned copy, in election timeouts. */
const PAUSE_TIMEOUTS_MIN = 60;

type CopyPhase = Exclude<ReplicaCopy['phase'], 'abandoned'>;

type State =
  | { readonly type: CopyPhase }
  | { readonly type: 'abandoned'; readonly from: CopyPhase; readonly untilMs: number; readonly copy: ReplicaCopy };

/** The last report of a follower. */
interface Reported {
  readonly atMs: number;
  /** The report holds until this time, unless another one replaces it. */
  readonly untilMs: number;
  /** The index of its snapshot, or its applied index while it replays. */
  readonly index: number;
  readonly bytes: number;
}

interface Sample {
  readonly atMs: number;
  readonly doneBytes: number;
  /** All that the leader has appended to its log. */
  readonly logBytes: number;
}

function rateOf(samples: readonly Sample[], of: 'doneBytes' | 'logBytes'): number {
  const [first, last] = [samples[0], samples.at(-1)];
  return first === undefined || last === undefined || last.atMs === first.atMs
    ? 0
    : Math.max(0, Math.round(((last[of] - first[of]) * 1000) / (last.atMs - first.atMs)));
}

export class Copy {
  readonly peerId: number;
  readonly storeId: number;
  readonly startedMs: number;
  #state: State;
  #index: number;
  #reported: Reported | undefined;
  /** The estimated size of the snapshot. */
  #sizeBytes: number;
  #progressedMs: number;
  readonly #timeoutMs: number;
  #samples: Sample[] = [];
  #leftBytes = 0;
  #installedIndex = -1;
  /** The first sample of the phase. */
  #start: Sample | undefined;
  /** The length of the pause after the last abandoned copy to the same store. */
  #pauseMs: number;

  constructor(
    to: { readonly id: number; readonly storeId: number },
    { index, sizeBytes }: { readonly index: number; readonly sizeBytes: number },
    { nowMs, timeoutMs }: { readonly nowMs: number; readonly timeoutMs: number },
    earlier: Copy | undefined,
  ) {
    this.peerId = to.id;
    this.storeId = to.storeId;
    this.#index = index;
    this.#sizeBytes = sizeBytes;
    this.#state = { type: index === 0 ? 'replaying' : 'receiving' };
    this.startedMs = this.#progressedMs = nowMs;
    this.#timeoutMs = timeoutMs;
    this.#pauseMs = earlier === undefined ? 0 : earlier.#pauseMs;
  }

  /** The index of the follower's snapshot, or 0 if it needs only the log. */
  get index(): number {
    return this.#index;
  }

  get reported(): Reported | undefined {
    return this.#reported;
  }

  /** The last time at which the follower had come further. */
  get progressedMs(): number {
    return this.#progressedMs;
  }

  get isAbandoned(): boolean {
    return this.#state.type === 'abandoned';
  }

  /** A follower continues to replay what it has after its copy was abandoned. */
  get isReplaying(): boolean {
    return (this.#state.type === 'abandoned' ? this.#state.from : this.#state.type) === 'replaying';
  }

  /** Whether the follower has replayed no faster than the log has grown, for a whole window. */
  get isFallingBehind(): boolean {
    const samples = this.#samples;
    const spanMs = (samples.at(-1)?.atMs ?? 0) - (samples[0]?.atMs ?? 0);
    return (
      this.isReplaying &&
      spanMs >= WINDOW_TIMEOUTS * this.#timeoutMs &&
      rateOf(samples, 'logBytes') > rateOf(samples, 'doneBytes')
    );
  }

  /** Call this regularly. @param lackedBytes the part of the log that the follower has not applied */
  sample(nowMs: number, logBytes: number, lackedBytes: number): void {
    const { isReplaying } = this;
    const doneBytes = isReplaying ? logBytes - lackedBytes : (this.reported?.bytes ?? 0);
    const sample = { atMs: nowMs, doneBytes, logBytes };
    if (doneBytes > (this.#samples.at(-1)?.doneBytes ?? -Infinity)) {
      this.#progressedMs = nowMs;
    }
    this.#leftBytes = isReplaying ? lackedBytes : Math.max(0, this.#sizeBytes - doneBytes);
    this.#start ??= sample;
    this.#samples.push(sample);
    while (nowMs - (this.#samples[1]?.atMs ?? nowMs) >= WINDOW_TIMEOUTS * this.#timeoutMs) {
      this.#samples.shift();
    }
  }

  noteInstalled(peerId: number, index: number): void {
    this.#installedIndex = peerId === this.peerId ? index : this.#installedIndex;
  }

  /** A follower acknowledges its snapshot before it installs it, so only its report or a later entry shows the installation. */
  isInstalledAt(match: number): boolean {
    return match > this.index || (match === this.index && match === this.#installedIndex);
  }

  noteReport(phase: CopyPhase, reported: Reported, sizeBytes: number): void {
    this.#become(phase);
    this.#index = phase === 'replaying' ? this.#index : reported.index;
    this.#sizeBytes = sizeBytes;
    this.#reported = reported;
  }

  /** @param match the follower's position in the log, which must show the installation */
  becomeReplaying(match: number): void {
    assert(this.isInstalledAt(match), 'a copy replays before its snapshot is installed');
    this.#become('replaying');
  }

  #become(type: CopyPhase): void {
    assert(!this.isAbandoned, 'an abandoned copy continues');
    if (type !== this.#state.type) {
      this.#state = { type };
      this.#reported = this.#start = undefined;
      this.#samples = [];
    }
  }

  /** Each pause is at least as long as the copy before it, and twice as long as the last pause. */
  abandon(nowMs: number): void {
    const from = this.#state.type;
    assert(from !== 'abandoned', 'a copy is abandoned twice');
    this.#pauseMs = Math.max(PAUSE_TIMEOUTS_MIN * this.#timeoutMs, nowMs - this.startedMs, 2 * this.#pauseMs);
    const copy = { ...this.report(), phase: 'abandoned' } as const;
    this.#state = { type: 'abandoned', from, untilMs: nowMs + this.#pauseMs, copy };
  }

  /** Whether another copy would end like this one. The pause ends early if the writes have slowed down enough. */
  isPaused(nowMs: number): boolean {
    const state = this.#state;
    return (
      state.type === 'abandoned' &&
      nowMs < state.untilMs &&
      rateOf(this.#samples, 'logBytes') > Math.min(state.copy.bytesPerSecond, state.copy.logBytesPerSecond) / 2
    );
  }

  hasFreshReport(nowMs: number): boolean {
    return nowMs < (this.reported?.untilMs ?? -Infinity);
  }

  /** Whether the follower must not get a snapshot now, because it has one from an earlier leader, or would not catch up after it. */
  rulesOutSnapshot(nowMs: number, firstIndex: number): boolean {
    return this.isAbandoned
      ? this.isPaused(nowMs)
      : !this.isReplaying && this.hasFreshReport(nowMs) && this.index + 1 >= firstIndex;
  }

  /** Whether the next copy to this store must still know of this one, to pause longer. */
  isRemembered(nowMs: number): boolean {
    return this.#state.type === 'abandoned' && nowMs < this.#state.untilMs + this.#pauseMs;
  }

  report(): ReplicaCopy {
    const state = this.#state;
    if (state.type === 'abandoned') {
      return state.copy;
    }
    const skippedBytes = this.isReplaying ? (this.#start?.doneBytes ?? 0) : 0;
    const doneBytes = Math.max(0, (this.#samples.at(-1)?.doneBytes ?? 0) - skippedBytes);
    return {
      storeId: this.storeId,
      phase: state.type,
      doneBytes,
      totalBytes: state.type === 'receiving' && this.#sizeBytes === 0 ? 0 : doneBytes + this.#leftBytes,
      bytesPerSecond: rateOf(this.#samples, 'doneBytes'),
      logBytesPerSecond: rateOf(this.#samples, 'logBytes'),
      isFallingBehind: this.isFallingBehind,
    };
  }
}
