/**
 * Spreads a large number of failures over several turns of the event loop. If tens of thousands of callers were told in one turn
 * and retried immediately, their new calls would expire before the turn ends, and so would every later attempt.
 */
import type { Clock } from '../../env/clock.ts';

const PER_TURN_MIN = 256;
/** However many failures wait, each is reported within this many turns. */
const TURNS_MAX = 64;

type Report = (isOneOfMany: boolean) => void;

export class FailureQueue {
  readonly #clock: Clock;
  readonly #waiting: Report[] = [];
  #allowance = PER_TURN_MIN;
  #perTurn = PER_TURN_MIN;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(report: Report): void {
    if (this.#allowance > 0) {
      this.#allowance--;
      report(false);
    } else if (this.#waiting.push(report) === 1) {
      this.#clock.defer(this.#reportSome, 'client-failures');
    }
  }

  flush(): void {
    this.#waiting.splice(0).forEach((report) => report(true));
  }

  readonly #reportSome = (): void => {
    this.#perTurn = Math.max(this.#perTurn, Math.ceil(this.#waiting.length / TURNS_MAX));
    const reports = this.#waiting.splice(0, this.#perTurn);
    if (this.#waiting.length > 0) {
      this.#clock.defer(this.#reportSome, 'client-failures');
    } else {
      this.#allowance = PER_TURN_MIN;
      this.#perTurn = PER_TURN_MIN;
    }
    reports.forEach((report) => report(reports.length > 1));
  };
}
