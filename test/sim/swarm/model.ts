/**
 * The one model of all calls. A call consists of steps, each of which reads and writes some keys at one moment between its start and
 * its answer. The committed log says which values each key had, so the model does not have to search for their order.
 *
 *   W1  Every change has a call or an expiry that explains it. An acknowledged write happens once, and a refused one never.
 *   W2  A value expires when its TTL says, and the values that a transaction writes with one TTL expire together.
 *   W3  One order of all steps explains every answer, and agrees with real time and with the commit timestamps (`order.ts`).
 */
import { rangeContains } from '../../../src/base/key-range.ts';
import { decodeDataValue } from '../../../src/codec/data-value.ts';
import { toBytes } from '../full-clients.ts';
import type { RegionModel } from '../invariants/region-model.ts';
import { WorldError } from '../world-error.ts';

/** Every put writes another multiple of this, and every increment adds another amount below it. */
export const VALUE_UNIT = 1_000_000;

export interface Entry {
  readonly value: number;
  readonly revision: bigint;
  /** Infinity if the value has no TTL. */
  readonly expireAtMs: number;
}

export interface Read {
  readonly key: string;
  readonly text: string;
  /** A write reports what it wrote, even if that had expired by the time it took effect. */
  readonly ignoresExpiry?: boolean;
  readonly fits: (entry: Entry | undefined) => boolean;
}

export interface Write {
  readonly key: string;
  readonly type: 'put' | 'increment' | 'touch' | 'delete';
  /** The value of a put, or the amount of an increment. */
  readonly value?: number | undefined;
  /** `kept` leaves the expiry as it is, and a lease sets its own. */
  readonly ttlMs?: number | 'kept' | 'leased' | undefined;
}

export interface Step {
  readonly text: string;
  readonly fromMs: number;
  /** Infinity while the outcome is unknown. */
  untilMs: number;
  outcome: 'ok' | 'failed' | 'unknown';
  /** They count if the step was acknowledged or has written something. */
  readonly reads: Read[];
  readonly writes: Write[];
}

export interface Change {
  readonly entry: Entry | undefined;
  readonly committedMs: number;
  readonly ts: bigint | undefined;
  /** The start timestamp of its transaction, the negated number of the request of a one-region commit, or 0. */
  readonly by: bigint;
  /** Deletions and renewals of plain calls look alike, so they have none. */
  author?: Step | undefined;
  /** Without an author: when the first of its possible causes began. */
  earliestMs?: number;
}

export class Model {
  readonly steps: Step[] = [];
  /** The first change of each key stands for its absence at the start. */
  readonly changes: ReadonlyMap<string, Change[]>;
  /** Returns the true time, in Unix milliseconds. */
  readonly nowMs: () => number;
  /** By how much the time that judges an expiry may differ from the true time. */
  slackMs = 0;
  /** When PD had given out which timestamps, in ascending order. */
  readonly issued: { readonly ts: bigint; readonly atMs: number }[] = [];
  readonly #log: RegionModel;
  #serial = 0;

  constructor(keys: readonly string[], log: RegionModel, nowMs: () => number) {
    this.nowMs = nowMs;
    this.#log = log;
    this.changes = new Map(keys.map((key) => [key, [{ entry: undefined, committedMs: 0, ts: undefined, by: 0n }]]));
    const { watcher } = log;
    log.watcher = {
      onVersion: (version) => {
        watcher?.onVersion(version);
        const { key, stored, value, ts: revision } = version;
        const changes = this.changes.get(key);
        if (changes !== undefined && (stored ?? changes.at(-1)?.entry) !== undefined) {
          const { ts, by, request, isOneRegion } = log.txn.ledger.of(key).changes.at(-1)!;
          const entry = stored && {
            value: Number(value),
            revision,
            expireAtMs: decodeDataValue(stored)!.expireAtMs || Infinity,
          };
          changes.push({ entry, committedMs: nowMs(), ts, by: isOneRegion ? -BigInt(request) : by });
        }
      },
    };
  }

  /** Returns the keys that are now in the same region as this one. */
  keysNear(key: string): string[] {
    const range = this.#log.rangeOf(toBytes(key));
    return [...this.changes.keys()].filter((one) => rangeContains(range, toBytes(one)));
  }

  unique(): number {
    return ++this.#serial;
  }

  /** Finds the authors of the changes, and checks W1 and W2. */
  checkWrites(): void {
    const transactions = new Map<bigint, Step>();
    for (const step of this.steps) {
      const expiries = new Map<Write['ttlMs'], number>();
      for (const write of step.writes.filter(({ value }) => value !== undefined)) {
        const change = this.#changeOf(step, write);
        if (change?.entry !== undefined) {
          const { expireAtMs } = change.entry;
          if ((expiries.get(write.ttlMs) ?? expireAtMs) !== expireAtMs) {
            throw new WorldError(
              'W2',
              `the values of ${step.text} expire at ${expiries.get(write.ttlMs)} and at ${expireAtMs}`,
            );
          }
          expiries.set(write.ttlMs, expireAtMs);
          change.author = step;
          transactions.set(change.by, step);
        }
      }
    }
    transactions.delete(0n);
    for (const [key, changes] of this.changes) {
      changes.slice(1).forEach((change, i) => {
        const step = transactions.get(change.by);
        if (
          change.entry === undefined &&
          step?.writes.some((one) => one.key === key && one.type === 'delete') === true
        ) {
          change.author = step;
        }
        change.earliestMs = change.author?.fromMs ?? this.#firstCauseMs(key, changes[i]?.entry, change);
        if (change.earliestMs === Infinity) {
          throw new WorldError('W1', `no call explains change ${i + 1} of ${this.describe(key)}`);
        }
      });
    }
  }

  #changeOf(step: Step, write: Write): Change | undefined {
    const changes = this.changes.get(write.key)!;
    const made = changes.filter(({ entry }, i) => {
      const before = changes[i - 1]?.entry?.value ?? 0;
      return (
        entry !== undefined &&
        entry.value !== before &&
        (entry.value % VALUE_UNIT === 0 ? entry.value : entry.value - before) === write.value
      );
    });
    // A lease repeats a put that took longer than a renewal.
    if (made.length > 1 && write.ttlMs === 'leased') {
      return undefined;
    }
    if (made.length > Number(step.outcome !== 'failed') || made.length < Number(step.outcome === 'ok')) {
      throw new WorldError(
        'W1',
        `${step.text} is ${step.outcome}, and wrote ${write.value} ${made.length} times to ${this.describe(write.key)}`,
      );
    }
    const [change] = made;
    if (change !== undefined && !this.#hasExpiry(step, write, changes[changes.indexOf(change) - 1]?.entry, change)) {
      throw new WorldError(
        'W2',
        `${step.text} gave ${write.value} the TTL ${write.ttlMs} in ${this.describe(write.key)}`,
      );
    }
    return change;
  }

  #hasExpiry(step: Step, { type, ttlMs = Infinity }: Write, before: Entry | undefined, change: Change): boolean {
    const [oldMs, newMs] = [before?.expireAtMs ?? Infinity, change.entry!.expireAtMs];
    if (ttlMs === 'leased') {
      return newMs < Infinity;
    }
    if (ttlMs === 'kept' || (type === 'increment' && oldMs < Infinity)) {
      return newMs === oldMs;
    }
    return (
      newMs >= step.fromMs + ttlMs - this.slackMs &&
      newMs <= Math.min(step.untilMs, change.committedMs) + ttlMs + this.slackMs
    );
  }

  #firstCauseMs(key: string, before: Entry | undefined, change: Change): number {
    const { entry, committedMs } = change;
    const explains = (step: Step, write: Write): boolean =>
      entry === undefined
        ? write.type === 'delete' && step.reads.every((read) => read.key !== key || read.fits(before))
        : entry.value === (write.type === 'touch' ? before?.value : write.ttlMs === 'leased' && write.value) &&
          this.#hasExpiry(step, write, before, change);
    const calls = this.steps.filter(
      (step) =>
        step.outcome !== 'failed' &&
        committedMs <= step.untilMs &&
        step.writes.some((write) => write.key === key && explains(step, write)),
    );
    const firstMs = Math.min(
      entry === undefined ? before!.expireAtMs - this.slackMs : Infinity,
      ...calls.map(({ fromMs }) => fromMs),
    );
    return firstMs <= committedMs ? firstMs : Infinity;
  }

  describe(key: string): string {
    const lines = this.changes
      .get(key)!
      .map(
        ({ entry, committedMs, author, ts }, i) =>
          `  ${i}: at ${showTime(committedMs)} ${entry === undefined ? 'absent' : `${entry.value} until ${showTime(entry.expireAtMs)}`}, timestamp ${ts}, by ${author?.text}`,
      );
    return [`${key} (times may differ by ${Math.round(this.slackMs)} ms)`, ...lines].join('\n');
  }
}

/** The simulator starts at a round time, so the last digits are the virtual time. */
export const showTime = (ms: number): string => (ms === Infinity ? 'never' : (ms % 100_000).toFixed(1));
