/**
 * Holds the request for a pessimistic lock while another transaction has the key. Clients repeat such a request without a pause, so
 * a store that answered immediately would be flooded. PD hears of every longer wait, and finds the deadlocks (`pd/deadlock`).
 */
import { EMPTY_BYTES, toLatin1 } from '../../base/bytes.ts';
import type { PessimisticLock, TxnFailure, TxnResult } from '../../codec/txn-command.ts';
import type { KeyState } from '../../codec/txn-records.ts';
import { type LockInfo, type LockWait, WAIT_REPORT_MS } from '../../meta/txn.ts';
import type { RequestHeader } from '../../region/messages.ts';
import { conflict, failed } from '../../region/txn/commands/command.ts';
import { readLockStates } from '../../storage/versions.ts';
import { whenPermitted } from './permit.ts';
import { ageMsOf, runTimed } from './expiry.ts';
import type { TxnAccessOptions } from './txn-backend.ts';
import { lockInfoOf } from '../../storage/versions.ts';

/** Most waits are shorter than this, and are never reported. */
const FIRST_REPORT_MS = 20;
/** The oldest transaction gets this much time to take a released key before the next one tries. */
const HEAD_START_MS = 20;

interface Waiter {
  readonly startTs: bigint;
  /** Makes it read the key again. */
  wake?: (mayContinue: true) => void;
}

/** The waiters of each key, oldest transaction first. A release wakes only the first, so the others cost no read and no log entry. */
export type WaitingLines = Map<string, Waiter[]>;

export class PessimisticWaits {
  readonly #options: TxnAccessOptions;
  readonly #lines: WaitingLines;

  constructor(options: TxnAccessOptions, lines: WaitingLines) {
    this.#options = options;
    this.#lines = lines;
  }

  async acquire(
    header: RequestHeader,
    command: PessimisticLock,
    untilMs: number,
    tag: Uint8Array = EMPTY_BYTES,
  ): Promise<TxnResult> {
    const { clock } = this.#options;
    for (;;) {
      const result = await runTimed(this.#options, header, command);
      const error = result.type === 'failed' ? result.errors[0] : undefined;
      if (error?.type !== 'locked' || clock.monoMs() >= untilMs) {
        return result;
      }
      const { lock } = error;
      const wait = { waiter: command.startTs, holder: lock.startTs, key: lock.key, tag };
      const end = await this.#wait(header, wait, lock, untilMs);
      if ('errors' in end) {
        return end;
      }
      // A client expects a conflict after the end of a live transaction. It would have resolved an expired lock itself, and gone on.
      if (!command.isForced && (ageMsOf(this.#options, lock.startTs) ?? 0) <= lock.ttlMs) {
        return failed(conflict('pessimistic-retry', lock.key, { ...end, touchedBy: lock.startTs }));
      }
    }
  }

  /** Returns the state of the key once it is free and this transaction has its turn. Until then, the wait follows each new holder. */
  async #wait(header: RequestHeader, wait: LockWait, met: LockInfo, untilMs: number): Promise<KeyState | TxnFailure> {
    const { backend, clock } = this.#options;
    const name = toLatin1(wait.key);
    const line = this.#lines.get(name) ?? [];
    const self: Waiter = { startTs: wait.waiter };
    line.splice(line.findLastIndex(({ startTs }) => startTs <= self.startTs) + 1, 0, self);
    this.#lines.set(name, line);
    let lock = met;
    let reports = new WaitReports(backend.txn, wait);
    const onRelease = (): boolean => {
      reports.end();
      return line[0] === self;
    };
    try {
      for (let round = 0; clock.monoMs() < untilMs; round++) {
        const pauseMs = Math.min(round === 0 ? FIRST_REPORT_MS : WAIT_REPORT_MS, untilMs - clock.monoMs());
        // The wait begins before the key is read, so that no release falls between the two.
        const woken = new Promise<boolean>((resolve) => {
          self.wake = resolve;
          void backend.locks.awaitRelease(wait.key, Math.max(0, pauseMs), onRelease).then(resolve);
        });
        const state = await this.#stateOf(header, wait.key);
        if (state.lock === undefined ? line[0] === self : state.lock.startTs === self.startTs) {
          return state;
        }
        if (state.lock?.startTs !== lock.startTs) {
          reports.end();
          lock = state.lock === undefined ? lock : lockInfoOf(wait.key, state.lock);
          reports = new WaitReports(backend.txn, { ...wait, holder: lock.startTs });
        }
        if (round > 0 && state.lock !== undefined) {
          reports.send();
        }
        const outcome = await Promise.race([reports.cycle, woken]);
        if (outcome !== true) {
          return failed(outcome === false ? { type: 'locked', lock } : { type: 'deadlock', lock, cycle: outcome });
        }
      }
      return failed({ type: 'locked', lock });
    } finally {
      reports.end();
      const next = line[0] === self ? line[1] : undefined;
      line.splice(line.indexOf(self), 1);
      if (line.length === 0) {
        this.#lines.delete(name);
      } else if (next !== undefined) {
        // If this transaction does not take the key, no release will follow.
        clock.setTimer(HEAD_START_MS, () => next.wake?.(true), 'lock-wait');
      }
    }
  }

  #stateOf(header: RequestHeader, key: Uint8Array): Promise<KeyState> {
    const { backend, engine } = this.#options;
    return whenPermitted(
      backend,
      { header, keys: [key], isPointRead: true, hasWaited: true },
      async () => (await readLockStates(engine, [key]))[0] as KeyState,
    );
  }
}

/** The reports of one wait. They are sent one at a time, so that the last one cannot be overtaken. */
class WaitReports {
  /** Resolves only if PD finds a deadlock. */
  readonly cycle: Promise<readonly LockWait[]>;
  readonly #report: (isOver: boolean) => Promise<void>;
  #last: Promise<void> | undefined;
  #isSending = false;

  constructor(pd: TxnAccessOptions['backend']['txn'], wait: LockWait) {
    let onCycle: (cycle: readonly LockWait[]) => void;
    this.cycle = new Promise((resolve) => {
      onCycle = resolve;
    });
    this.#report = async (isOver) => {
      this.#isSending = true;
      // Without PD, a wait still ends at its time limit.
      const cycle = await pd.reportWait(wait, isOver).catch(() => []);
      this.#isSending = false;
      if (cycle.length > 0) {
        onCycle(cycle);
      }
    };
  }

  send(): void {
    if (!this.#isSending) {
      this.#last = this.#report(false);
    }
  }

  end(): void {
    void this.#last?.then(() => this.#report(true));
    this.#last = undefined;
  }
}
