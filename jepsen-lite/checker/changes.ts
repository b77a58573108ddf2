/**
 * What readers of changes got, beside what writers were told: nothing acknowledged is missing, nothing is invented, each key
 * comes in one order that agrees with real time, and all readers get the same. Values must be unique in the history, and
 * keys are deleted by compare-and-swap only, so that a deletion is known by the value that it took.
 */
import type { Operation, Value } from '../history.ts';
import { groupBy, type Problem, showValue } from './problem.ts';

export interface Delivery {
  readonly reader: string;
  readonly key: string;
  /** Null for a deletion. */
  readonly value: Value;
  /** Absent where the reader has not asked for it. */
  readonly previous?: Value;
  readonly revision: string;
}

export interface Reader {
  readonly name: string;
  /** At least once instead of exactly once. */
  readonly mayRepeat: boolean;
}

interface Write {
  readonly operation: Operation;
  readonly key: string;
  readonly name: string;
}

const nameOf = (value: Value, before: Value): string => value ?? `the deletion of ${before}`;

/** Those that may have taken effect. */
function writesOf(operations: readonly Operation[]): Write[] {
  return operations.flatMap((operation) => {
    const { request, outcome } = operation;
    const isRefused =
      outcome.type === 'fail' || (outcome.type === 'ok' && outcome.response.f === 'cas' && !outcome.response.swapped);
    return isRefused || (request.f !== 'put' && request.f !== 'cas')
      ? []
      : [{ operation, key: request.key, name: nameOf(request.value, request.f === 'cas' ? request.expected : null) }];
  });
}

/** The first thing that is wrong with what one reader got of one key. */
function flawOf(
  writes: readonly Write[],
  got: readonly Delivery[],
  { mayRepeat }: Reader,
  isWhole: boolean,
): string | undefined {
  const owed = groupBy(writes, ({ name }) => name);
  const seen = new Map<string, Value>();
  let last: Delivery | undefined;
  let latestCallNs = 0;
  for (const delivery of got) {
    const { value, previous, revision } = delivery;
    if (seen.get(revision) === value) {
      if (mayRepeat) {
        continue;
      }
      return `got ${showValue(value)} twice`;
    }
    const before = last?.value ?? null;
    const name = nameOf(value, before);
    // Of several who tried to delete a value, it was the one who was told so.
    const write = owed.get(name)?.find(({ operation }) => operation.outcome.type === 'ok') ?? owed.get(name)?.[0];
    if (write === undefined) {
      return `got ${showValue(name)}, which no write explains`;
    }
    if (BigInt(revision) <= BigInt(last?.revision ?? -1) || write.operation.returnNs < latestCallNs) {
      return `got #${write.operation.i}, ${showValue(name)}, after a later change`;
    }
    if (previous !== undefined && previous !== before) {
      return `was told that #${write.operation.i} replaced ${showValue(previous)}, not ${showValue(before)}`;
    }
    owed.delete(name);
    seen.set(revision, value);
    latestCallNs = Math.max(latestCallNs, write.operation.callNs);
    last = delivery;
  }
  const missed = [...owed.values()]
    .flat()
    .find(({ operation }) => operation.returnNs < (isWhole ? Infinity : latestCallNs));
  return missed === undefined
    ? undefined
    : `never got #${missed.operation.i}, ${showValue(missed.name)}, which was acknowledged`;
}

export function checkChanges(
  operations: readonly Operation[],
  deliveries: readonly Delivery[],
  { readers, haveCaughtUp }: { readonly readers: readonly Reader[]; readonly haveCaughtUp: boolean },
): Problem[] {
  const writes = groupBy(writesOf(operations), ({ key }) => key);
  const byKey = groupBy(
    deliveries.filter(({ reader }) => readers.some(({ name }) => name === reader)),
    ({ key }) => key,
  );
  return [...new Set([...writes.keys(), ...byKey.keys()])].flatMap((key) => {
    const got = readers.map(({ name }) => byKey.get(key)?.filter(({ reader }) => reader === name) ?? []);
    const flaws = readers.flatMap((reader, i) => {
      const flaw = flawOf(writes.get(key) ?? [], got[i] ?? [], reader, haveCaughtUp);
      return flaw === undefined ? [] : [`${reader.name} ${flaw}`];
    });
    const logs = got.map((some) => [...new Set(some.map(({ revision, value }) => `${revision} ${value}\n`))].join(''));
    if (flaws.length === 0 && logs.some((a) => logs.some((b) => !a.startsWith(b) && !b.startsWith(a)))) {
      flaws.push('the readers got different changes');
    }
    return flaws.map((flaw): Problem => ({ promise: 'changes', key, text: `${key}: ${flaw}` }));
  });
}
