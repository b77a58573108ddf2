/**
 * Takes memory back from connections that make no progress, such as those of a frozen process. It acts only while another client lacks
 * memory, and only if the stalled connections hold enough to matter. A client that pauses without harming others keeps its connection.
 */

const CHECK_MS = 500;
/**
 * Checks are counted instead of time, so that a pause of this process is not blamed on its clients. They end well before the SDK's
 * default deadline.
 */
const STALLED_CHECKS = 6;
/** Stalled connections may together keep this part of the capacity. */
const TOLERATED_SHARE = 1 / 4;

const REASON = `the connection made no progress for ${(STALLED_CHECKS * CHECK_MS) / 1000} s, and other clients need its memory`;

/** A stream or a call that holds memory. */
export interface Transfer {
  /** Returns a number that changes when the connection makes progress, or undefined while nothing waits for the other end. */
  progress(): number | undefined;
  /** Breaks the transfer, which must release its memory. */
  drop(reason: string): void;
}

export interface Holding<Owner> {
  readonly transfer: Transfer;
  readonly owner: Owner;
  readonly bytes: number;
}

export interface MonitoredMemory<Owner> {
  readonly capacityBytes: number;
  holdings(): readonly Holding<Owner>[];
  /** Returns the clients that are waiting for memory. */
  waiting(): Iterable<Owner>;
  /** Called once before a check drops transfers. */
  beforeDrops?(): void;
  setTimer(delayMs: number, callback: () => void): void;
}

export class StallMonitor<Owner> {
  readonly #memory: MonitoredMemory<Owner>;
  /** The clients that have lacked memory since the last check. A check is scheduled while there are any. */
  readonly #lacking = new Set<Owner>();
  readonly #samples = new WeakMap<Transfer, { readonly progress: number | undefined; readonly checks: number }>();

  constructor(memory: MonitoredMemory<Owner>) {
    this.#memory = memory;
  }

  /** Call this when a client is refused memory, or begins to wait for it. */
  noteShortage(owner: Owner): void {
    if (this.#lacking.size === 0) {
      this.#memory.setTimer(CHECK_MS, () => this.#check());
    }
    this.#lacking.add(owner);
  }

  #check(): void {
    const lacking = [...this.#lacking];
    this.#lacking.clear();
    const stalled = this.#memory
      .holdings()
      .filter(({ transfer, owner }) => this.#sample(transfer) >= STALLED_CHECKS && lacking.some((one) => one !== owner))
      .sort((a, b) => a.bytes - b.bytes);
    let stalledBytes = 0;
    const dropped = stalled.filter(({ bytes }) => {
      stalledBytes += bytes;
      return stalledBytes > TOLERATED_SHARE * this.#memory.capacityBytes;
    });
    if (dropped.length > 0) {
      this.#memory.beforeDrops?.();
      dropped.forEach(({ transfer }) => transfer.drop(REASON));
    }
    for (const owner of this.#memory.waiting()) {
      this.noteShortage(owner);
    }
  }

  /** Returns the number of checks since the last progress. */
  #sample(transfer: Transfer): number {
    const progress = transfer.progress();
    const last = this.#samples.get(transfer);
    const checks = progress !== undefined && progress === last?.progress ? last.checks + 1 : 0;
    this.#samples.set(transfer, { progress, checks });
    return checks;
  }
}
