/** Carries out one request of a history with the SDK, and says what is known after a failure. */
import { fromUtf8, utf8 } from '../src/base/bytes.ts';
import { AppError } from '../src/base/app-error.ts';
import type { Braid } from '../src/client/kv/kv.ts';
import type { AnyRequest, Request, Response } from './history.ts';

export interface PerformOptions {
  /** Where reads go. */
  readonly read: 'leader' | 'follower';
  /** Entries per page of a scan. */
  readonly pageSize: number;
}

export const text = (value: Uint8Array | undefined): string | null => (value === undefined ? null : fromUtf8(value));
const bytes = (value: string | null): Uint8Array | undefined => (value === null ? undefined : utf8(value));

/** @throws what the SDK throws; ask `outcomeOf` what it means */
export async function perform(client: Braid, request: Request, options: PerformOptions): Promise<Response> {
  const mode = { read: options.read };
  switch (request.f) {
    case 'get':
      return { f: 'get', value: text(await client.get(utf8(request.key), mode)) };
    case 'put':
      await client.put(
        utf8(request.key),
        utf8(request.value),
        request.ttlSeconds === undefined ? {} : { ttlMs: request.ttlSeconds * 1000 },
      );
      return { f: 'done' };
    case 'delete':
      await client.delete(utf8(request.key));
      return { f: 'done' };
    case 'cas': {
      const { swapped, previous } = await client.compareAndSwap(utf8(request.key), {
        expected: bytes(request.expected),
        value: bytes(request.value),
      });
      return { f: 'cas', swapped, actual: text(previous) };
    }
    case 'batch': {
      await client.writeMany(
        request.pairs.map(([key, value]) => ({ type: 'put' as const, key: utf8(key), value: utf8(value) })),
        { atomic: request.isAtomic ? 'region' : 'none' },
      );
      return { f: 'done' };
    }
    case 'batch-get': {
      const values = await client.getMany(
        request.keys.map((key) => utf8(key)),
        mode,
      );
      return { f: 'batch-get', values: values.map(text) };
    }
    case 'delete-range':
      await client.deleteRange({ start: utf8(request.start), end: utf8(request.end) });
      return { f: 'done' };
    case 'scan': {
      const rows: (readonly [string, string])[] = [];
      const range = { start: utf8(request.start), end: utf8(request.end) };
      for await (const { key, value } of client.scan(range, {
        limit: request.limit,
        pageSize: options.pageSize,
        reverse: request.reverse ?? false,
        ...mode,
      })) {
        rows.push([fromUtf8(key), fromUtf8(value)]);
      }
      const last = rows.at(-1);
      const isFull = rows.length >= request.limit && last !== undefined;
      if (request.reverse === true) {
        return { f: 'scan', rows, coveredTo: isFull ? last[0] : request.start };
      }
      return { f: 'scan', rows, coveredTo: isFull ? `${last[0]}\u0000` : request.end };
    }
  }
}

const READS: readonly AnyRequest['f'][] = [
  'get',
  'scan',
  'batch-get',
  'read-set',
  'read-list',
  'read-counter',
  'audit',
  'balance',
  'inspect',
];

export const isRead = (request: AnyRequest): boolean =>
  request.f === 'lists' ? request.steps.every(({ append }) => append === undefined) : READS.includes(request.f);

/** `fail` = certainly without effect, `info` = nobody knows. A range that is deleted region by region may be half done. */
export function outcomeOf(request: AnyRequest, error: unknown): 'fail' | 'info' {
  if (isRead(request)) {
    return 'fail';
  }
  const mayBePartial = request.f === 'delete-range' || request.f === 'clear';
  const isKnown = error instanceof AppError && error.outcome === 'not-applied' && !mayBePartial;
  return isKnown ? 'fail' : 'info';
}

export const errorCode = (error: unknown): string => (error instanceof AppError ? error.code : String(error));
