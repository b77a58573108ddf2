/**
 * Passes on the signals that `braid lock` receives, except for those that the command has received itself. A service manager such as
 * systemd signals every process of a unit, including the supervisor. A terminal or `kill` reaches only `braid lock`, because the
 * supervisor has a session of its own. A signal that reaches both has therefore reached the command too.
 */

/** How long a signal is held back, because its sender may not have reached the supervisor yet. */
export const HOLD_MS = 200;
/** How long `braid lock` may need to report a signal that the supervisor has already received. */
export const REPORT_MS = 2_000;

interface Arrival {
  readonly signal: NodeJS.Signals;
}

/** Removes the oldest arrival of a signal, and returns whether there was one. */
function take(arrivals: Set<Arrival>, signal: NodeJS.Signals): boolean {
  const found = [...arrivals].find((arrival) => arrival.signal === signal);
  return found !== undefined && arrivals.delete(found);
}

export class SignalRelay {
  readonly #deliver: (signal: NodeJS.Signals) => void;
  readonly #held = new Set<Arrival>();
  readonly #received = new Set<Arrival>();

  constructor(deliver: (signal: NodeJS.Signals) => void) {
    this.#deliver = deliver;
  }

  /** Call when `braid lock` reports a signal. Signals are delivered in their order, except that SIGKILL does not wait. */
  forward(signal: NodeJS.Signals): void {
    if (signal === 'SIGKILL') {
      this.#deliver(signal);
    } else if (!take(this.#received, signal)) {
      const arrival = { signal };
      this.#held.add(arrival);
      // After a pause of this process, its timers run before it handles the signals that have arrived meanwhile.
      setTimeout(() => setImmediate(() => this.#deliverIfHeld(arrival)), HOLD_MS);
    }
  }

  /** Call when the supervisor itself receives a signal. */
  noteReceived(signal: NodeJS.Signals): void {
    if (!take(this.#held, signal)) {
      const arrival = { signal };
      this.#received.add(arrival);
      setTimeout(() => setImmediate(() => this.#received.delete(arrival)), REPORT_MS);
    }
  }

  #deliverIfHeld(arrival: Arrival): void {
    if (this.#held.delete(arrival)) {
      this.#deliver(arrival.signal);
    }
  }
}
