/** A client that runs the workloads through `db.transaction`. It varies how it reads, and notes what each attempt has seen. */
import {
  readerOf,
  sdkTransactor,
  type TextTransaction,
  type Transactor,
} from '../../../jepsen-lite/workloads/transactions/actor.ts';
import { text } from '../../../jepsen-lite/perform.ts';
import { AppError } from '../../../src/base/app-error.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { type Clock, sleep } from '../../../src/env/clock.ts';
import type { Rng } from '../../../src/env/rng.ts';
import { toBytes } from '../full-clients.ts';
import type { ClientProcess } from '../full-cluster.ts';
import type { KeyRead } from '../invariants/txn/attempts.ts';
import type { Ledger } from '../invariants/txn/ledger.ts';
import { WorldError } from '../world-error.ts';
import type { OnOutcome } from './tikv-client.ts';
import { TooOldError } from '../../../src/client/core/errors.ts';

type SdkTransaction = Parameters<Parameters<Braid['transaction']>[0]>[0];

const PAUSE_CHANCE = 0.4;
const PAUSE_MS_MAX = 60;
/** Timers of the SDK are rounded to whole milliseconds. */
const DEADLINE_SLACK_MS = 1;

/**
 * TX13: the outcome of a transaction is unknown only if its deadline has passed, or if its timestamps are older than the history, whose
 * end also removes the record of the outcome. `run` must have no signal.
 */
export async function withKnownOutcome<T>(clock: Clock, timeoutMs: number, run: () => Promise<T>): Promise<T> {
  const calledMs = clock.monoMs();
  try {
    return await run();
  } catch (error) {
    const tookMs = clock.monoMs() - calledMs;
    const isUnknown = error instanceof AppError && error.outcome === 'unknown' && !(error.cause instanceof TooOldError);
    if (isUnknown && tookMs < timeoutMs - DEADLINE_SLACK_MS) {
      const message = `a transaction has an unknown outcome after ${tookMs.toFixed(1)} of ${timeoutMs} ms`;
      throw new WorldError('TX13', `${message}: ${error.code}: ${error.message}`);
    }
    throw error;
  }
}

export interface SdkClientOptions {
  readonly rng: Rng;
  readonly ledger: Ledger;
  readonly isolation: Transactor['isolation'];
  /** If it is set, the client asks for the timestamps of its transactions, so none of them takes the one-region path. */
  readonly onOutcome: OnOutcome | undefined;
  /** Is called when an attempt begins. The array grows with its reads. */
  readonly onAttempt: (reads: readonly KeyRead[]) => void;
}

class Attempt implements TextTransaction {
  /** What the attempt has read of the keys that it had not written. */
  readonly reads: KeyRead[] = [];
  readonly #written = new Set<string>();
  readonly #tx: SdkTransaction;
  readonly #clock: Clock;
  readonly #options: SdkClientOptions;

  constructor(tx: SdkTransaction, clock: Clock, options: SdkClientOptions) {
    this.#tx = tx;
    this.#clock = clock;
    this.#options = options;
  }

  #note(key: string, found: KeyRead['found']): void {
    if (!this.#written.has(key)) {
      this.reads.push({ key, found });
    }
  }

  /** Gives other clients the time to change what has been read. */
  async pause(): Promise<void> {
    const { rng } = this.#options;
    if (this.reads.length > 0 && rng.chance(PAUSE_CHANCE)) {
      await sleep(this.#clock, rng.below(PAUSE_MS_MAX), 'txn-pause');
    }
  }

  async #get(key: string, asksFirst: boolean): Promise<string | null> {
    if (asksFirst) {
      const exists = await this.#tx.has(key);
      this.#note(key, exists || null);
      if (!exists) {
        return null;
      }
      await this.pause();
    }
    const value = text(await this.#tx.get(key));
    this.#note(key, value);
    return value;
  }

  async getMany(keys: readonly string[]): Promise<(string | null)[]> {
    const { rng } = this.#options;
    const how = rng.pick(['one call', 'in parallel', 'in turn', 'in turn'] as const);
    const asksFirst = rng.chance(0.2);
    if (how === 'in turn') {
      const values: (string | null)[] = [];
      for (const key of keys) {
        await this.pause();
        values.push(await this.#get(key, asksFirst));
      }
      return values;
    }
    await this.pause();
    if (how === 'in parallel') {
      return Promise.all(keys.map((key) => this.#get(key, asksFirst)));
    }
    const values = await readerOf(this.#tx).getMany(keys);
    keys.forEach((key, i) => this.#note(key, values[i] ?? null));
    return values;
  }

  async scan(start: string, end: string, reverse: boolean): ReturnType<TextTransaction['scan']> {
    await this.pause();
    const rows = await readerOf(this.#tx).scan(start, end, reverse);
    const values = new Map(rows);
    for (const { key } of this.#options.ledger.within({ start: toBytes(start), end: toBytes(end) })) {
      this.#note(key, values.get(key) ?? null);
    }
    return rows;
  }

  set(key: string, value: string | null): void {
    this.#written.add(key);
    return value === null ? this.#tx.delete(key) : this.#tx.put(key, value);
  }
}

export function checkedTransactor({ braid, core, host }: ClientProcess, options: SdkClientOptions): Transactor {
  const { isolation, onOutcome, onAttempt } = options;
  const transact = async <T>(work: (tx: TextTransaction) => Promise<T>): Promise<T> => {
    const body = async (tx: SdkTransaction): Promise<T> => {
      const attempt = new Attempt(tx, host.clock, options);
      onAttempt(attempt.reads);
      const result = await work(attempt);
      await attempt.pause();
      return result;
    };
    if (onOutcome === undefined) {
      return braid.transaction(body, { isolation });
    }
    const { value, startTs, commitTs } = await braid.transaction(body, { isolation, details: true });
    if (startTs !== undefined && commitTs !== undefined) {
      onOutcome(startTs, commitTs);
    }
    return value;
  };
  return {
    ...sdkTransactor(braid, isolation),
    transact: (work) => withKnownOutcome(host.clock, core.options.timeoutMs, () => transact(work)),
  };
}
