/**
 * The promise of `read: 'nearest'`: each key reflects every write that was acknowledged more than `maxStaleMs` before the call
 * began. A read breaks it if its value had certainly been replaced by such a write. These reads are not linearizable, so they are
 * kept out of the history. Keys must have no TTL.
 */
import type { Operation, Value } from '../history.ts';
import { inRange } from './problem.ts';

export interface StaleRead {
  readonly key: string;
  readonly value: Value;
  readonly callNs: number;
  readonly maxStaleMs: number;
  /** Who has read, for the message. */
  readonly by: string;
}

export interface KeyWrite {
  readonly value: Value;
  readonly callNs: number;
  /** Infinity unless the write was acknowledged. */
  readonly returnNs: number;
}

/** A key has no value before its first write. */
const INITIAL: KeyWrite = { value: null, callNs: -Infinity, returnNs: -Infinity };

/** Returns what the operation writes to the key if it takes effect. */
function valueWritten({ request, outcome }: Operation, key: string): Value | undefined {
  if (request.f === 'batch') {
    return request.pairs.find(([written]) => written === key)?.[1];
  }
  if (request.f === 'delete-range') {
    return inRange(key, request.start, request.end) ? null : undefined;
  }
  if ((request.f !== 'put' && request.f !== 'delete' && request.f !== 'cas') || request.key !== key) {
    return undefined;
  }
  const hasLost = outcome.type === 'ok' && outcome.response.f === 'cas' && !outcome.response.swapped;
  return hasLost ? undefined : request.f === 'delete' ? null : request.value;
}

export const writesIn = (operations: readonly Operation[], key: string): KeyWrite[] =>
  operations.flatMap((operation) => {
    const { outcome, callNs, returnNs } = operation;
    const value = outcome.type === 'fail' ? undefined : valueWritten(operation, key);
    return value === undefined ? [] : [{ value, callNs, returnNs: outcome.type === 'ok' ? returnNs : Infinity }];
  });

const shown = (value: Value): string => JSON.stringify(value?.slice(0, 20) ?? null);

/** Describes the first read that breaks the promise. */
export function findStaleRead(
  reads: readonly StaleRead[],
  writesOf: (key: string) => readonly KeyWrite[],
): string | undefined {
  const byKey = new Map([...new Set(reads.map(({ key }) => key))].map((key) => [key, [INITIAL, ...writesOf(key)]]));
  for (const { key, value, callNs, maxStaleMs, by } of reads) {
    const writes = byKey.get(key) ?? [];
    const sources = writes.filter((write) => write.value === value);
    const writtenByNs = Math.max(...sources.map(({ returnNs }) => returnNs));
    const missed = writes.find((write) => write.callNs > writtenByNs && write.returnNs < callNs - maxStaleMs * 1e6);
    const read = `${by} read ${shown(value)} from ${JSON.stringify(key)} with maxStaleMs ${maxStaleMs}`;
    if (sources.length === 0) {
      return `${read}, which was never written`;
    }
    if (missed !== undefined) {
      const agoMs = Math.round((callNs - missed.returnNs) / 1e6);
      return `${read}, but ${shown(missed.value)} had been acknowledged ${agoMs} ms earlier`;
    }
  }
  return undefined;
}
