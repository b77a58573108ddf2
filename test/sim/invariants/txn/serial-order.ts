/**
 * Runs the steps of each attempt a second time, on states from the committed logs. The logs have one order that agrees with real time,
 * so these invariants together are strict serializability, including phantoms.
 *
 *   C1  An attempt that committed has read the state just before its commit, and has written exactly what its steps produce there.
 *   C2  Every other attempt has read one state that its keys had together. That state has every write that a client knew of at the call.
 *   C3  A transaction commits once if it was acknowledged, never if it was refused, and only with its last attempt.
 */
import { decodeDataValue } from '../../../../src/codec/data-value.ts';
import { textOf, violated } from '../observed.ts';
import type { Change, Ledger } from './ledger.ts';

/** The value is undefined in a scan of keys only. */
export type Row = readonly [key: string, value: number | undefined];

/** A call of the transaction's function, and its result. `keys` are all keys that a range can have, in the order of the scan. */
export type Step =
  | { readonly type: 'get'; readonly key: string; readonly found: number | undefined }
  | { readonly type: 'has'; readonly key: string; readonly found: boolean }
  | { readonly type: 'scan'; readonly keys: readonly string[]; readonly rows: Row[]; hasEnded: boolean }
  | { readonly type: 'count'; readonly keys: readonly string[]; readonly count: number; readonly bytes: number }
  | { readonly type: 'put'; readonly key: string; readonly value: number }
  | { readonly type: 'add'; readonly key: string; readonly by: number }
  | { readonly type: 'delete'; readonly keys: readonly string[] };

/** A put of a value that no other put has. Additions never produce such a value. */
export type UniquePut = Pick<Extract<Step, { type: 'put' }>, 'key' | 'value'>;

export interface ObservedAttempt {
  readonly steps: Step[];
  /** The number of the newest request in the ledger when it began. */
  readonly request: number;
  /** It may not show a value that has expired by this time: that of its start, or of its end if it commits. */
  readonly expiredMs: { readonly read: number; commit: number };
  /** The last step of an attempt that writes. It identifies the commit in the log. */
  lastPut?: UniquePut;
}

export interface ObservedTransaction {
  readonly name: string;
  readonly attempts: readonly ObservedAttempt[];
  /** How many of the known puts were known at its call. */
  readonly knownPuts: number;
  readonly outcome: 'ok' | 'fail' | 'info';
  /** No value with a later expiry time can have expired for it. */
  readonly endMs: number;
}

interface Version {
  readonly change: Change;
  readonly value: number | undefined;
  readonly expireAtMs: number;
}

type Values = Map<string, number | undefined>;
/** Says which changes belong to a state. */
type Cut = (change: Change) => boolean;

/** Returns the writes of the steps, or undefined if a read has another result. */
function replay(steps: readonly Step[], stored: (key: string) => number | undefined): Values | undefined {
  const writes: Values = new Map();
  const valueOf = (key: string): number | undefined => (writes.has(key) ? writes.get(key) : stored(key));
  const exists = (key: string): boolean => writes.get(key) !== undefined || valueOf(key) !== undefined;
  const run = (step: Step): boolean => {
    switch (step.type) {
      case 'get':
        return valueOf(step.key) === step.found;
      case 'has':
        return exists(step.key) === step.found;
      case 'scan': {
        const last = step.hasEnded ? Infinity : step.keys.indexOf(step.rows.at(-1)?.[0] ?? '');
        const keys = step.keys.slice(0, last + 1).filter(exists);
        return (
          keys.length === step.rows.length &&
          step.rows.every(([key, value], i) => key === keys[i] && (value === undefined || value === valueOf(key)))
        );
      }
      case 'count': {
        const keys = step.keys.filter(exists);
        return keys.length === step.count && keys.map((key) => `${key}${valueOf(key)}`).join('').length === step.bytes;
      }
      case 'put':
        writes.set(step.key, step.value);
        return true;
      case 'add':
        writes.set(step.key, (valueOf(step.key) ?? 0) + step.by);
        return true;
      case 'delete':
        step.keys.forEach((key) => writes.set(key, undefined));
        return true;
    }
  };
  return steps.every(run) ? writes : undefined;
}

function versionOf(change: Change): Version {
  const decoded = change.stored && decodeDataValue(change.stored);
  return { change, value: decoded && Number(textOf(decoded.value)), expireAtMs: decoded?.expireAtMs || Infinity };
}

const valueAt = (version: Version | undefined, nowMs: number): number | undefined =>
  version !== undefined && version.expireAtMs > nowMs ? version.value : undefined;

/** Create it when no lock is left. All values must be numbers. */
export class SerialOrder {
  readonly #versions: ReadonlyMap<string, readonly Version[]>;
  readonly #changes: readonly Change[];
  /** For each known put, its key and its position among the versions of that key. */
  readonly #known: readonly (readonly [key: string, at: number])[];

  /** @param knownPuts those that were acknowledged or read, in the order in which clients learned of them */
  constructor(ledger: Ledger, keys: readonly string[], knownPuts: readonly UniquePut[]) {
    this.#versions = new Map(keys.map((key) => [key, ledger.of(key).changes.map(versionOf)]));
    this.#changes = keys.flatMap((key) => ledger.of(key).changes);
    this.#known = knownPuts.map(({ key, value }) => {
      const at = this.#versions.get(key)!.findIndex((version) => version.value === value);
      return at < 0 ? violated('C3', `a client knows of ${value} in ${key}, which no log has`) : [key, at];
    });
  }

  /** Returns how many attempts of the transaction have committed. */
  check(transaction: ObservedTransaction): number {
    const { name, attempts, outcome } = transaction;
    let committed = 0;
    for (const [n, attempt] of attempts.entries()) {
      const commits = this.#commitsOf(attempt);
      const isLast = n === attempts.length - 1;
      const [least, most] = [isLast && outcome === 'ok' && attempt.lastPut, isLast && outcome !== 'fail'];
      if (commits.length < Number(Boolean(least)) || commits.length > Number(most)) {
        const times = `attempt ${n + 1} of ${attempts.length} has committed ${commits.length} times`;
        violated('C3', `${name} ended with ${outcome}, and its ${times}`);
      }
      const [commit] = commits;
      if (
        commit === undefined ? !this.#seesOneState(transaction, attempt) : !this.#fits(transaction, attempt, commit)
      ) {
        const problem = commit === undefined ? 'fits no state' : `does not fit its commit in request ${commit.request}`;
        const steps = `${JSON.stringify(attempt.steps)}\n${this.#describe(commit?.request ?? attempt.request)}`;
        violated(commit === undefined ? 'C2' : 'C1', `attempt ${n + 1} of ${name} ${problem}: ${steps}`);
      }
      committed += commits.length;
    }
    return committed;
  }

  /** A plain `touch` also writes the value again. */
  #commitsOf({ lastPut }: ObservedAttempt): Change[] {
    return (this.#versions.get(lastPut?.key ?? '') ?? [])
      .filter(({ change, value }) => value === lastPut?.value && (change.isOneRegion || change.by !== 0n))
      .map(({ change }) => change);
  }

  #stateAt(cut: Cut): Map<string, Version | undefined> {
    return new Map([...this.#versions].map(([key, all]) => [key, all.findLast(({ change }) => cut(change))]));
  }

  /** A value may be hidden by its expiry before the log removes it, so each expiry time in a state begins another view of it. */
  #timesOf(state: ReadonlyMap<string, Version | undefined>, fromMs: number, endMs: number): number[] {
    const times = [...state.values()].map((version) => version?.expireAtMs ?? Infinity);
    return [fromMs, ...times.filter((ms) => ms > fromMs && ms < endMs)];
  }

  #fits({ endMs }: ObservedTransaction, { steps, expiredMs }: ObservedAttempt, commit: Change): boolean {
    const hasTimestamps = commit.by !== 0n;
    const before = this.#stateAt(({ request, ts }) =>
      hasTimestamps ? ts !== undefined && ts < commit.ts! : request < commit.request,
    );
    const own = this.#stateAt(({ request, by }) => (hasTimestamps ? by === commit.by : request === commit.request));
    return this.#timesOf(before, expiredMs.commit, endMs).some((nowMs) => {
      const stored = (key: string): number | undefined => valueAt(before.get(key), nowMs);
      const writes = replay(steps, stored);
      const isRight = ([key, version]: [string, Version | undefined]): boolean =>
        (version === undefined ? stored(key) : version.value) === (writes?.has(key) ? writes.get(key) : stored(key));
      return writes !== undefined && [...own].every(isRight);
    });
  }

  #seesOneState({ endMs, knownPuts }: ObservedTransaction, attempt: ObservedAttempt): boolean {
    const oldest = new Map<string, number>();
    this.#known.slice(0, knownPuts).forEach(([key, at]) => oldest.set(key, Math.max(at, oldest.get(key) ?? -1)));
    // An addition reads nothing unless a later step shows its sum.
    const steps = attempt.steps.filter(
      (step, i) => step.type !== 'add' || attempt.steps.slice(i).some(({ type }) => !/put|add|delete/.test(type)),
    );
    const explains = (cut: Cut): boolean => {
      const state = this.#stateAt(cut);
      return this.#timesOf(state, attempt.expiredMs.read, endMs).some((nowMs) => {
        const read = new Set<string>();
        if (replay(steps, (key) => (read.add(key), valueAt(state.get(key), nowMs))) === undefined) {
          return false;
        }
        // A commit in two phases takes several requests, between which there is no state that a transaction may see.
        const changes = [...read].flatMap((key) => this.#versions.get(key)!.map(({ change }) => change));
        const begun = new Set(changes.filter(cut).map(({ by }) => by));
        return (
          changes.every((change) => change.by === 0n || cut(change) || !begun.has(change.by)) &&
          [...read].every((key) => this.#versions.get(key)!.indexOf(state.get(key)!) >= (oldest.get(key) ?? -1))
        );
      });
    };
    const distance = ({ request }: Change): number => Math.abs(request - attempt.request);
    return (
      explains(({ request }) => request <= attempt.request) ||
      explains(() => false) ||
      this.#changes
        .toSorted((a, b) => distance(a) - distance(b))
        .some(
          (last) =>
            explains(({ request }) => request <= last.request) ||
            (last.ts !== undefined && explains(({ ts }) => ts !== undefined && ts <= last.ts!)),
        )
    );
  }

  #describe(request: number): string {
    const show = ({ change, value, expireAtMs }: Version): string =>
      `${value ?? 'nothing'} from request ${change.request}${change.ts ? ` at ${change.ts}` : ''}` +
      `${change.by ? ` by ${change.by}` : ''}${expireAtMs < Infinity ? ` until ${expireAtMs}` : ''}`;
    const lines = [...this.#versions].map(([key, all]) => {
      const at = all.findLastIndex(({ change }) => change.request <= request);
      return `${key}: ${all
        .slice(Math.max(0, at - 2), at + 4)
        .map(show)
        .join(', ')}`;
    });
    return [`the versions around request ${request} are`, ...lines].join('\n');
  }
}
