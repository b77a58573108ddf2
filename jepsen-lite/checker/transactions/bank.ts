/** Transfers keep the total of a bank's accounts, overdraw none, and take effect exactly if they were acknowledged. */
import type { Operation } from '../../history.ts';
import type { Problem } from '../problem.ts';

/** The balance of an account whose key is absent, so that a bank needs no setup. */
export const OPENING_BALANCE = 100;

interface Balances {
  readonly operation: Operation;
  readonly keys: readonly string[];
  readonly isAudit: boolean;
  readonly balances: readonly number[];
}

/** A change of one account. It is certain if its transfer was acknowledged. */
interface Movement {
  readonly by: Operation;
  readonly amount: number;
}

function movementsOf(operations: readonly Operation[]): Map<string, Movement[]> {
  const byAccount = new Map<string, Movement[]>();
  for (const by of operations) {
    const { request, outcome } = by;
    const isDeclined = outcome.type === 'ok' && outcome.response.f === 'transfer' && !outcome.response.isDone;
    if (request.f === 'transfer' && outcome.type !== 'fail' && !isDeclined) {
      request.keys.forEach((key, n) => {
        const movements = byAccount.get(key) ?? [];
        movements.push({ by, amount: n === 0 ? -request.amount : request.amount });
        byAccount.set(key, movements);
      });
    }
  }
  return byAccount;
}

/** Returns a function that sums the amounts whose time is before a given one. */
function sumsBefore(items: readonly (readonly [ns: number, amount: number])[]): (ns: number) => number {
  const sorted = items.filter(([ns]) => ns < Infinity).sort(([a], [b]) => a - b);
  const sums = [0];
  sorted.forEach(([, amount], n) => sums.push((sums[n] as number) + amount));
  return (ns) => {
    let [low, high] = [0, sorted.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      [low, high] = (sorted[middle]?.[0] as number) < ns ? [middle + 1, high] : [low, middle];
    }
    return sums[low] as number;
  };
}

/** A read must include the transfers that ended before it began, and may include those that began before it ended. */
function boundsOf(movements: readonly Movement[]): (read: Operation) => readonly [low: number, high: number] {
  const sum = (sign: number, time: 'callNs' | 'returnNs'): ((ns: number) => number) =>
    sumsBefore(movements.filter(({ amount }) => amount * sign > 0).map(({ by, amount }) => [by[time], amount]));
  const [sureIn, sureOut] = [sum(1, 'returnNs'), sum(-1, 'returnNs')];
  const [maybeIn, maybeOut] = [sum(1, 'callNs'), sum(-1, 'callNs')];
  return ({ callNs, returnNs }) => [
    OPENING_BALANCE + sureIn(callNs) + maybeOut(returnNs + 1),
    OPENING_BALANCE + sureOut(callNs) + maybeIn(returnNs + 1),
  ];
}

export function checkBank(operations: readonly Operation[], problems: Problem[]): void {
  const reads = operations.flatMap((operation): Balances[] => {
    const { request, outcome } = operation;
    const isRead = request.f === 'audit' || request.f === 'balance' || request.f === 'rewrite';
    return isRead && outcome.type === 'ok' && outcome.response.f === 'balances'
      ? [{ operation, keys: request.keys, isAudit: request.f === 'audit', balances: outcome.response.balances }]
      : [];
  });
  const bounds = new Map([...movementsOf(operations)].map(([key, movements]) => [key, boundsOf(movements)]));
  const problemOf = ({ operation, keys, isAudit, balances }: Balances): Problem | undefined => {
    const total = balances.reduce((sum, balance) => sum + balance, 0);
    if (isAudit && total !== keys.length * OPENING_BALANCE) {
      const text = `#${operation.i} found a total of ${total} instead of ${keys.length * OPENING_BALANCE}: ${balances.join(', ')}`;
      return { promise: 'bank', key: keys[0] as string, text };
    }
    for (const [n, key] of keys.entries()) {
      const [low, high] = bounds.get(key)?.(operation) ?? [OPENING_BALANCE, OPENING_BALANCE];
      const balance = balances[n] as number;
      if (!(balance >= Math.max(0, low) && balance <= high)) {
        const text = `#${operation.i} found ${balance} in ${key}, but the transfers allow only ${Math.max(0, low)} to ${high}`;
        return { promise: 'bank', key, text };
      }
    }
    return undefined;
  };
  // Money that is lost once is missing in every later read, so only the first is reported.
  const first = reads.map(problemOf).find((problem) => problem !== undefined);
  if (first !== undefined) {
    problems.push(first);
  }
}
