/**
 * Every restore point of an archive is a state that the history allows. Writes that were acknowledged before its start are present,
 * writes that began after its end are absent, each value keeps its expiry, and the accounts of each bank have their total.
 * A point is one moment, so it also has every write that was acknowledged before one of its own began.
 */
import type { Operation, Value } from '../history.ts';
import { groupBy, inRange, type Problem, showNs, showValue } from './problem.ts';
import { checkBank, OPENING_BALANCE } from './transactions/bank.ts';

/** All times are those of the history. */
export interface RestoredEntry {
  readonly value: string;
  readonly expiresNs?: number | undefined;
}

export interface RestoredPoint {
  /** The time that selects this point in `braid restore --to`. */
  readonly name: string;
  readonly fromNs: number;
  readonly untilNs: number;
  /** The keys that differ from the previous point. Null means that the key is absent. */
  readonly changes: Readonly<Record<string, RestoredEntry | null>>;
}

export interface ArchiveRules {
  /** Returns the accounts of the bank that a key belongs to. For other keys it is undefined, and their values must be unique. */
  readonly accountsOf: (key: string) => readonly string[] | undefined;
  /** How far the clocks that decide expiry may be off. */
  readonly ttlSlackNs: number;
}

interface Write {
  readonly operation: Operation;
  readonly value: Value;
  readonly ttlNs: number | undefined;
}

function writesOf(operation: Operation, key: string): Write[] {
  const { request } = operation;
  if (request.f === 'put' && request.key === key) {
    const ttlNs = request.ttlSeconds === undefined ? undefined : request.ttlSeconds * 1e9;
    return [{ operation, value: request.value, ttlNs }];
  }
  const isDeleted =
    (request.f === 'delete' && request.key === key) ||
    (request.f === 'delete-range' && inRange(key, request.start, request.end));
  return isDeleted ? [{ operation, value: null, ttlNs: undefined }] : [];
}

/** Returns why a key cannot have this state at the point, or undefined if it can. @param writes in the order of their calls */
function objection(
  writes: readonly Write[],
  entry: RestoredEntry | undefined,
  { fromNs, untilNs }: RestoredPoint,
  slackNs: number,
): string | undefined {
  const required = writes.findLast(({ operation }) => operation.returnNs < fromNs)?.operation;
  const mayBeLast = ({ operation }: Write): boolean =>
    operation.callNs <= untilNs && operation.returnNs >= (required?.callNs ?? 0);
  const stale = `#${required?.i} was acknowledged before the point`;
  if (entry === undefined) {
    const leavesNothing = ({ operation, value, ttlNs = Infinity }: Write): boolean =>
      value === null || operation.callNs + ttlNs - slackNs <= untilNs;
    return required === undefined || writes.filter(mayBeLast).some(leavesNothing) ? undefined : stale;
  }
  const put = writes.find(({ value }) => value === entry.value);
  if (put === undefined) {
    return 'no client has written that';
  }
  const { i, callNs, returnNs } = put.operation;
  if (!mayBeLast(put)) {
    return callNs > untilNs ? `#${i} wrote that after the point` : stale;
  }
  const { expiresNs } = entry;
  const hasItsExpiry =
    put.ttlNs === undefined || expiresNs === undefined
      ? put.ttlNs === expiresNs
      : expiresNs >= callNs + put.ttlNs - slackNs && expiresNs <= Math.min(returnNs, untilNs) + put.ttlNs + slackNs;
  return hasItsExpiry ? undefined : `#${i} gave it another expiry`;
}

/** Moves the start of a point to the latest call of a put that it shows. */
function narrowed(
  point: RestoredPoint,
  writes: ReadonlyMap<string, readonly Write[]>,
  state: ReadonlyMap<string, RestoredEntry>,
): RestoredPoint {
  const calls = [...state].map(
    ([key, entry]) => writes.get(key)?.find(({ value }) => value === entry.value)?.operation.callNs ?? 0,
  );
  return { ...point, fromNs: Math.max(point.fromNs, ...calls.filter((callNs) => callNs <= point.untilNs)) };
}

/** A point reads all accounts at one moment between its start and its end, as an audit does. */
function auditAt(
  { fromNs, untilNs }: RestoredPoint,
  i: number,
  keys: readonly string[],
  state: ReadonlyMap<string, RestoredEntry>,
): Operation {
  const balances = keys.map((key) => Number.parseInt(state.get(key)?.value ?? String(OPENING_BALANCE), 10));
  const outcome = { type: 'ok', response: { f: 'balances', balances } } as const;
  return { i, process: 0, request: { f: 'audit', keys }, outcome, callNs: fromNs, returnNs: untilNs };
}

const describe = ({ name, fromNs, untilNs }: RestoredPoint): string =>
  `the restore point ${name} [${showNs(fromNs)}, ${showNs(untilNs)} ms]`;

/** Reports the first wrong point of each key and of each bank. @param operations those on the keys that the points list */
export function checkRestorePoints(
  operations: readonly Operation[],
  points: readonly RestoredPoint[],
  { accountsOf, ttlSlackNs }: ArchiveRules,
): Problem[] {
  const possible = operations.filter(({ outcome }) => outcome.type !== 'fail');
  const keys = new Set([
    ...possible.flatMap(({ request }) =>
      request.f === 'put' ? request.key : request.f === 'transfer' ? request.keys : [],
    ),
    ...points.flatMap(({ changes }) => Object.keys(changes)),
  ]);
  const banks = new Map<string, { readonly accounts: readonly string[]; readonly audits: Operation[] }>();
  const unrefuted = new Map<string, Write[]>();
  for (const key of keys) {
    const accounts = accountsOf(key);
    if (accounts === undefined) {
      unrefuted.set(
        key,
        possible.flatMap((operation) => writesOf(operation, key)),
      );
    } else {
      banks.set(accounts.join(), { accounts, audits: [] });
    }
  }
  const problems: Problem[] = [];
  const state = new Map<string, RestoredEntry>();
  for (const [i, point] of points.entries()) {
    Object.entries(point.changes).forEach(([key, entry]) =>
      entry === null ? state.delete(key) : state.set(key, entry),
    );
    const moment = narrowed(point, unrefuted, state);
    for (const [key, writes] of unrefuted) {
      const why = objection(writes, state.get(key), moment, ttlSlackNs);
      if (why !== undefined) {
        const text = `${describe(point)} has ${showValue(state.get(key)?.value ?? null)} at ${key}, but ${why}`;
        problems.push({ promise: 'archive', key, text });
        unrefuted.delete(key);
      }
    }
    banks.forEach(({ accounts, audits }) => audits.push(auditAt(moment, i, accounts, state)));
  }
  const transfers = groupBy(possible, ({ request }) =>
    request.f === 'transfer' ? accountsOf(request.keys[0])?.join() : undefined,
  );
  for (const [name, { audits }] of banks) {
    const found: Problem[] = [];
    checkBank([...(transfers.get(name) ?? []), ...audits], found);
    for (const problem of found) {
      const text = problem.text.replace(
        /^#(\d+) found/,
        (_, i) => `${describe(points[Number(i)] as RestoredPoint)} has`,
      );
      problems.push({ ...problem, promise: 'archive', text });
    }
  }
  return problems;
}
