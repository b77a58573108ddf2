/**
 * Describes expiries, snapshots and restore points as transactions on lists, which `checker/transactions/cycles.ts` can order.
 *
 * - An expiry appends to the list of its key, at any time after the put began. A reader that finds no value has seen that element.
 * - A snapshot of a TiKV client reads while the client takes its timestamp, however late its requests arrive.
 * - A restore point reads all lists, at any time after the last answer that preceded its timestamp.
 */
import type { HistoryRecorder, ListStep, Operation } from '../../../jepsen-lite/history.ts';
import type { RestorePoint } from '../../../src/backup/archive/manifest.ts';
import { decodeDataValue } from '../../../src/codec/data-value.ts';
import { toText } from '../full-clients.ts';
import type { Ledger } from '../invariants/txn/ledger.ts';

const EXPIRED = 'expired';
/** The numbers of these operations are above those of the recorded ones. */
const FIRST_NUMBER = 1_000_000;

type Value = string | null | undefined;
type Values = ReadonlyMap<string, Value>;

interface Reading {
  readonly name: string;
  readonly callNs: number;
  readonly returnNs: number;
  readonly values: Values;
  /** For a snapshot, the number of the newest request in the ledger when it began. */
  readonly request?: number;
  /** For a snapshot, what the ledger said about each key when it ended. */
  readonly woundDownAfter?: ReadonlyMap<string, number>;
}

export class Observations {
  /** The keys with a TTL whose puts were acknowledged. Nothing writes them again. */
  readonly expiringKeys: string[] = [];
  readonly #history: HistoryRecorder;
  readonly #ledger: Ledger;
  readonly #expiries: Pick<Operation, 'request' | 'outcome' | 'callNs' | 'returnNs'>[] = [];
  readonly #readings: Reading[] = [];
  readonly #answers: { readonly atNs: number; readonly issuedTs: bigint }[] = [];

  constructor(history: HistoryRecorder, ledger: Ledger) {
    this.#history = history;
    this.#ledger = ledger;
  }

  listOf(key: string, value: Value): string[] {
    if (this.expiringKeys.includes(key)) {
      return typeof value === 'string' ? [] : [EXPIRED];
    }
    return value?.split(' ') ?? [];
  }

  /** Call this when a client has got an answer. */
  noteAnswer(): void {
    this.#answers.push({ atNs: this.#history.nowNs(), issuedTs: this.#ledger.issuedTs });
  }

  addExpiry(key: string, callNs: number): void {
    this.expiringKeys.push(key);
    this.#expiries.push({
      request: { f: 'lists', steps: [{ key, append: EXPIRED }], isolation: 'serializable' },
      outcome: { type: 'info' },
      callNs,
      returnNs: Infinity,
    });
  }

  /** Call this before the client asks for its timestamp. `returnNs` is when it has got that. */
  beginSnapshot(): { end(returnNs: number, values: Values): void } {
    const start = { name: 'a snapshot of a TiKV client', callNs: this.#history.nowNs(), request: this.#ledger.request };
    return {
      end: (returnNs, values) => {
        const woundDownAfter = new Map([...values.keys()].map((key) => [key, this.#ledger.of(key).woundDownAfter]));
        this.#readings.push({ ...start, returnNs, values, woundDownAfter });
      },
    };
  }

  addRestorePoint({ ts, untilMs }: RestorePoint, values: Values): void {
    const callNs = (this.#answers.findLast(({ issuedTs }) => issuedTs < BigInt(ts))?.atNs ?? 0) + 1;
    this.#readings.push({ name: `the restore point ${untilMs}`, callNs, returnNs: Infinity, values });
  }

  /** A plain region keeps no old values, so a snapshot may show a later plain write or expiry there. It may never show a transaction. */
  #isLatePlainWrite(key: string, value: Value, afterRequest: number, woundDownAfter: number = 0): boolean {
    const { changes, oldValues } = this.#ledger.of(key);
    const change = changes.find(
      ({ stored }) => (stored && toText(decodeDataValue(stored)!.value)) === (value ?? undefined),
    );
    if (change === undefined || change.request <= afterRequest || change.isOneRegion || change.by !== 0n) {
      return false;
    }
    return !oldValues.has(change.ts ?? 0n) || change.request <= woundDownAfter;
  }

  /** Call this at the end, because the ledger can lag behind the fast path. */
  operations(): Operation[] {
    const readings = this.#readings.map(({ callNs, returnNs, values, request = Infinity, woundDownAfter }) => {
      const read = [...values].filter(
        ([key, value]) => !this.#isLatePlainWrite(key, value, request, woundDownAfter?.get(key)),
      );
      const steps = read.map(([key]): ListStep => ({ key }));
      const lists = read.map(([key, value]) => this.listOf(key, value));
      return {
        request: { f: 'lists', steps, isolation: 'serializable' },
        outcome: { type: 'ok', response: { f: 'lists', lists } },
        callNs,
        returnNs,
      } as const;
    });
    return [...readings, ...this.#expiries].map((operation, n) => ({ ...operation, i: FIRST_NUMBER + n, process: 0 }));
  }

  /** Begins a report of the checker with the meaning of those of its operations that no client has recorded. */
  explain(report: string): string {
    const names = [...this.#readings.map(({ name }) => name), ...this.#expiries.map(() => 'an expiry')];
    const legend = names.flatMap((name, n) =>
      report.includes(`#${FIRST_NUMBER + n}`) ? `#${FIRST_NUMBER + n} is ${name}` : [],
    );
    return [...legend, report].join('; ');
  }
}
