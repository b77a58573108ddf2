/**
 * Small scans that arrive in one message leave in one message, as gets do. Each of them ends in an event of its own, and a
 * message costs both sides more than such a scan.
 */
import type { Clock, TimerId } from '../../env/clock.ts';
import type { BatchCommandsRequest_Request } from '../../gen/tikvpb.ts';

const SMALL_SCAN_ROWS = 16;
/** A scan can be slow however few rows it returns, so the others wait only this long for it. */
const WAIT_MS_MAX = 1;

export const isSmallScan = ({ cmd }: BatchCommandsRequest_Request): boolean =>
  cmd?.$case === 'RawScan' && cmd.value.limit <= SMALL_SCAN_ROWS;

export class ReplyGroup {
  readonly #clock: Clock;
  readonly #held: (() => void)[] = [];
  #missing: number;
  #timer: TimerId | undefined;

  constructor(clock: Clock, replies: number) {
    this.#clock = clock;
    this.#missing = replies;
  }

  /** Calls `send` when the group is complete, or has waited long enough. */
  add(send: () => void): void {
    this.#held.push(send);
    if (--this.#missing > 0) {
      this.#timer ??= this.#clock.setTimer(WAIT_MS_MAX, () => this.#release(), 'reply-group');
    } else {
      this.#release();
    }
  }

  #release(): void {
    this.#clock.clearTimer(this.#timer);
    this.#timer = undefined;
    this.#held.splice(0).forEach((send) => send());
  }
}
