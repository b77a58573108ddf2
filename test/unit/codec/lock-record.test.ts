/** The stored form of a lock, which must never be confused with other data. */
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { decodeLock, encodeClaims, FREE_LOCK, isAlive } from '../../../src/codec/lock-record.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';

const claim = { id: 'a', ttlMs: 1_000, expiresAt: 5_000 };
const decode = (record: unknown) => decodeLock({ value: utf8(JSON.stringify(record)), revision: tsAt(70) });

test('the format is readable JSON', () => {
  expect(fromUtf8(encodeClaims([claim]))).toBe('{"braidLock":1,"claims":[{"id":"a","ttlMs":1000,"expiresAt":5000}]}');
});

test('a claim without an expiry counts its own TTL from the revision', () => {
  const claims = [claim, { ...claim, expiresAt: 0 }, { ...claim, expiresAt: 0, ttlMs: 9_000, value: 'AA==' }];
  expect(decode({ braidLock: 1, claims })?.claims.map(({ expiresAt }) => expiresAt)).toEqual([5_000, 1_070, 9_070]);
});

test('an absent key is a free lock, with the revision of its deletion', () => {
  expect([decodeLock(undefined), decodeLock({ revision: 7n })]).toEqual([FREE_LOCK, { claims: [], revision: 7n }]);
});

test('a claim is dead from the millisecond of its expiry', () => {
  expect([isAlive(claim, 4_999), isAlive(claim, 5_000)]).toEqual([true, false]);
});

test.each([
  null,
  { braidLock: 2, claims: [claim] },
  ...['a', [], [claim, null]].map((claims) => ({ braidLock: 1, claims })),
  ...[{ id: 1 }, { value: 1 }, { ttlMs: 0.5 }, { expiresAt: '1' }].map((bad) => ({
    braidLock: 1,
    claims: [claim, { ...claim, ...bad }],
  })),
])('%j is other data', (record) => expect(decode(record)).toBeUndefined());
