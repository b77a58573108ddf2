/** Pins braid.txn.v1 with messages that braid 0.15.0 has encoded. It wrote some fields in another order, which protobuf ignores. */
import { expect, test } from 'vitest';
import { REQUEST_FIELDS_MAX } from '../../../src/codec/request-limits.ts';
import type { TxnRequest, TxnResponse } from '../../../src/codec/txn-request.ts';
import {
  decodeTxnRequest,
  decodeTxnResponse,
  encodeTxnRequest,
  encodeTxnResponse,
} from '../../../src/codec/txn-wire.ts';
import { Request, Response } from '../../../src/gen/braid/txn/v1/txn.ts';
import { asRevision } from '../../../src/meta/revision.ts';
import type { LockInfo } from '../../../src/meta/txn.ts';

const a = Uint8Array.of(0x61);
const b = Uint8Array.of(0x62);
const keys = [a, b];
const range = { start: a, end: b };
const ts = 2n ** 63n + 1n;
const startTs = ts;
const reading = { ts, isolation: 'read-committed', resolvedLocks: [2n, 3n], committedLocks: [4n] } as const;
const put = { op: 'put', key: a, value: b, ttlMs: 5, assertion: 'not-exists' } as const;
const lock: LockInfo = {
  type: 'delete',
  key: a,
  primary: b,
  startTs,
  minCommitTs: 2n,
  ttlMs: 3,
  txnSize: 4,
  isAsync: true,
  secondaries: [a],
  forUpdateTs: 5n,
  waiters: 6,
};
const PREWRITE = {
  type: 'prewrite',
  startTs,
  primary: a,
  mutations: [
    { ...put, expireAtMs: 9, guard: { type: 'unchanged', forUpdateTs: 8n } },
    { ...put, op: 'insert' },
  ],
  lockTtlMs: 5,
  txnSize: 6,
  minCommitTs: 2n,
  maxCommitTs: 3n,
  forUpdateTs: 4n,
  isOnePhase: true,
  isAsync: true,
  secondaries: [b],
  reads: [a],
  readRanges: [range],
} satisfies TxnRequest;
const OPTIONS = { lockWaitMs: 300, isStrict: true, commitBeforeMs: 7, reason: 'details', otherKey: b } as const;

test.each<[TxnRequest, string]>([
  [
    { type: 'get', ...reading, keys, isOptional: true },
    'CAEQAxkBAAAAAAAAgHgBgQECAAAAAAAAAIEBAwAAAAAAAACJAQQAAAAAAAAAMgFhMgFiWKwCmAEHoAEEqgEBYg==',
  ],
  [
    { type: 'scan', ...reading, range, reverse: true, keysOnly: false, limit: 5, maxBytes: 6, isOptional: true },
    'CAIQCxkBAAAAAAAAgHgBgQECAAAAAAAAAIEBAwAAAAAAAACJAQQAAAAAAAAAYgYKAWESAWJQBWgGWKwCmAEHoAEEqgEBYg==',
  ],
  [
    PREWRITE,
    'CAMQDRkBAAAAAAAAgCECAAAAAAAAACkDAAAAAAAAADIBYToXEgFhGgFiIAUoAjACOQgAAAAAAAAAQAk6DAgDEgFhGgFiIAUoAkIBYUgFUAZiBgoBYRIBYnIBYpEBBAAAAAAAAABYrAKYAQegAQSqAQFi',
  ],
  [{ type: 'commit', startTs, commitTs: 2n, keys }, 'CAQQARkBAAAAAAAAgCECAAAAAAAAADIBYTIBYlisApgBB6ABBKoBAWI='],
  [{ type: 'rollback', startTs, keys }, 'CAUQARkBAAAAAAAAgDIBYTIBYlisApgBB6ABBKoBAWI='],
  [{ type: 'resolve', startTs, commitTs: 2n, keys }, 'CAYQARkBAAAAAAAAgCECAAAAAAAAADIBYTIBYlisApgBB6ABBKoBAWI='],
  [
    {
      type: 'check-status',
      startTs,
      primary: a,
      currentTs: 2n,
      callerStartTs: 3n,
      rollsBackIfAbsent: true,
      forcesSyncCommit: false,
      verifiesPrimary: true,
      isForPessimisticLock: true,
    },
    'CAcQGxkBAAAAAAAAgCECAAAAAAAAACkDAAAAAAAAAEIBYVisApgBB6ABBKoBAWI=',
  ],
  [{ type: 'check-secondaries', startTs, keys }, 'CAgQARkBAAAAAAAAgDIBYTIBYlisApgBB6ABBKoBAWI='],
  [{ type: 'heartbeat', startTs, primary: a, ttlMs: 5 }, 'CAkQARkBAAAAAAAAgEIBYUgFWKwCmAEHoAEEqgEBYg=='],
  [{ type: 'cleanup', startTs, primary: a, currentTs: 2n }, 'CAoQARkBAAAAAAAAgCECAAAAAAAAAEIBYVisApgBB6ABBKoBAWI='],
  [
    { type: 'validate', startTs, commitTs: 2n, readTs: 3n, keys, ranges: [range] },
    'CAsQARkBAAAAAAAAgCECAAAAAAAAACkDAAAAAAAAADIBYTIBYmIGCgFhEgFiWKwCmAEHoAEEqgEBYg==',
  ],
  [{ type: 'scan-locks', range, maxTs: ts, limit: 5 }, 'CAwQARkBAAAAAAAAgFAFYgYKAWESAWJYrAKYAQegAQSqAQFi'],
  [
    {
      type: 'resolve-region',
      transactions: [
        { startTs, commitTs: 0n },
        { startTs: 2n, commitTs: 3n },
      ],
    },
    'CA0QAYEBAQAAAAAAAICJAQAAAAAAAAAAgQECAAAAAAAAAIkBAwAAAAAAAABYrAKYAQegAQSqAQFi',
  ],
  [{ type: 'versioning', enables: true, reader: { type: 'backup', id: 2n } }, 'CA4QCxkCAAAAAAAAAFisApgBB6ABBKoBAWI='],
  [
    { type: 'collect', safePoint: ts, outcomeSafePoint: 2n, isQuick: true },
    'CA8QAxkBAAAAAAAAgCECAAAAAAAAAFisApgBB6ABBKoBAWI=',
  ],
  [
    {
      type: 'pessimistic-lock',
      startTs,
      minCommitTs: 2n,
      forUpdateTs: 3n,
      primary: a,
      keys,
      absentKeys: [b],
      lockTtlMs: 5,
      returnsValues: true,
      skipsAbsent: false,
      isForced: true,
    },
    'CBAQCxkBAAAAAAAAgCECAAAAAAAAADIBYTIBYkIBYUgFcgFikQEDAAAAAAAAAFisApgBB6ABBKoBAWI=',
  ],
  [
    { type: 'pessimistic-rollback', startTs, forUpdateTs: 2n, keys },
    'CBEQARkBAAAAAAAAgDIBYTIBYpEBAgAAAAAAAABYrAKYAQegAQSqAQFi',
  ],
  [{ type: 'resolved-ts', ts, range }, 'CBIQARkBAAAAAAAAgGIGCgFhEgFiWKwCmAEHoAEEqgEBYg=='],
])('the request $type has the fields of 0.15.0', (request, base64) => {
  const bytes = Uint8Array.fromBase64(base64);
  expect(decodeTxnRequest(bytes)).toEqual({ request, options: OPTIONS });
  expect(encodeTxnRequest(request, OPTIONS)).toEqual(Request.encode(Request.decode(bytes)).finish());
});

test.each<[TxnResponse, string]>([
  [{ type: 'done' }, 'CAE='],
  [
    { type: 'failed', errors: [{ type: 'locked', lock }] },
    'CAI6MggBMi4IARIBYRoBYiEBAAAAAAAAgCkCAAAAAAAAADADOARAAUoBYVEFAAAAAAAAAFgG',
  ],
  [
    { type: 'failed', errors: [{ type: 'primary-mismatch', lock }] },
    'CAI6MggIMi4IARIBYRoBYiEBAAAAAAAAgCkCAAAAAAAAADADOARAAUoBYVEFAAAAAAAAAFgG',
  ],
  [
    { type: 'failed', errors: [{ type: 'deadlock', lock, cycle: [] }] },
    'CAI6MggLMi4IARIBYRoBYiEBAAAAAAAAgCkCAAAAAAAAADADOARAAUoBYVEFAAAAAAAAAFgG',
  ],
  [
    {
      type: 'failed',
      errors: [{ type: 'conflict', reason: 'late-constraint', key: a, conflictStartTs: ts, conflictCommitTs: 2n }],
    },
    'CAI6GQgCEAUaAWEhAQAAAAAAAIApAgAAAAAAAAA=',
  ],
  [
    {
      type: 'failed',
      errors: [{ type: 'assertion-failed', key: a, assertion: 'exists', existingStartTs: ts, existingCommitTs: 2n }],
    },
    'CAI6GQgEEAEaAWEhAQAAAAAAAIApAgAAAAAAAAA=',
  ],
  [
    {
      type: 'failed',
      errors: [
        { type: 'already-exists', key: a },
        { type: 'lock-not-found', key: b },
        { type: 'txn-not-found', primary: a },
      ],
    },
    'CAI6BQgDGgFhOgUIBhoBYjoFCAcaAWE=',
  ],
  [
    {
      type: 'failed',
      errors: [
        { type: 'commit-ts-expired', key: a, minCommitTs: ts },
        { type: 'abort', code: 'lock-lost', message: 'é' },
      ],
    },
    'CAI6DggFGgFhIQEAAAAAAACAOggIChAEOgLDqQ==',
  ],
  [
    {
      type: 'entries',
      entries: [
        { key: a, found: { value: b, expireAtMs: 5, revision: asRevision(2n), commitTs: ts } },
        { key: b, error: { type: 'too-early', sinceTs: 3n } },
      ],
      rest: range,
      checksCommitTime: true,
    },
    'CAMQARoaCgFhEgFiGAUhAgAAAAAAAAApAQAAAAAAAIAaEAoBYjILCAkhAwAAAAAAAABCBgoBYRIBYg==',
  ],
  [{ type: 'prewritten', minCommitTs: ts, onePhaseCommitTs: 2n }, 'CAQhAQAAAAAAAIApAgAAAAAAAAA='],
  [
    { type: 'status', commitTs: 2n, lock, action: 'absent-ignored' },
    'CAUQBSECAAAAAAAAADIuCAESAWEaAWIhAQAAAAAAAIApAgAAAAAAAAAwAzgEQAFKAWFRBQAAAAAAAABYBg==',
  ],
  [
    { type: 'secondaries', locks: [lock], commitTs: 2n },
    'CAYhAgAAAAAAAAAyLggBEgFhGgFiIQEAAAAAAACAKQIAAAAAAAAAMAM4BEABSgFhUQUAAAAAAAAAWAY=',
  ],
  [{ type: 'locks', locks: [lock] }, 'CAcyLggBEgFhGgFiIQEAAAAAAACAKQIAAAAAAAAAMAM4BEABSgFhUQUAAAAAAAAAWAY='],
  [
    { type: 'versioning-state', range, isVersioned: true, oldestLock: lock },
    'CAgQATIuCAESAWEaAWIhAQAAAAAAAIApAgAAAAAAAAAwAzgEQAFKAWFRBQAAAAAAAABYBkIGCgFhEgFi',
  ],
  [
    {
      type: 'acquired',
      keys: [
        { value: new Uint8Array(0), conflictTs: 0n },
        { value: undefined, conflictTs: ts },
      ],
    },
    'CAlKAgoASgkRAQAAAAAAAIA=',
  ],
  [{ type: 'resolved', ts, revision: 2n, isVersioned: true }, 'CAoQASEBAAAAAAAAgCkCAAAAAAAAAA=='],
])('the response $type has the fields of 0.15.0', (response, base64) => {
  const bytes = Uint8Array.fromBase64(base64);
  expect(decodeTxnResponse(bytes)).toEqual(response);
  expect(encodeTxnResponse(response)).toEqual(Response.encode(Response.decode(bytes)).finish());
});

test.each([
  [-1, '49ffffffffffffffff'],
  [0, '490000000000000000'],
])('an addition of %d, which 0.15.0 does not know, is a signed field', (added, hex) => {
  const prewrite = { ...PREWRITE, mutations: [{ ...put, added }] };
  const bytes = encodeTxnRequest(prewrite, {});
  expect(bytes.toHex()).toContain(hex);
  expect(decodeTxnRequest(bytes).request).toEqual(prewrite);
});

test('a request with too many keys or timestamps is refused', () => {
  const many = <T>(item: T): T[] => new Array<T>(REQUEST_FIELDS_MAX).fill(item);
  for (const fields of [{ keys: many(a) }, { keys, resolvedLocks: many(1n) }]) {
    const bytes = encodeTxnRequest({ type: 'get', ts, ...fields }, {});
    expect(() => decodeTxnRequest(bytes)).toThrow('more than 524288 fields');
  }
});
