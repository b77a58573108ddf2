/** client-go compares the hashes in the report of a deadlock with its own. The expected values come from its library, dgryski/go-farm. */
import { expect, test } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../../src/base/bytes.ts';
import type { TxnRequest } from '../../../src/codec/txn-request.ts';
import type { LockInfo } from '../../../src/meta/txn.ts';
import { toWireKeyError } from '../../../src/server/service/txn/key-errors.ts';

test.each([
  [1, '2425282684166416103'],
  [3, '15902639511530640443'],
  [4, '4684396951832156494'],
  [7, '10292287958549392440'],
  [8, '3091469948633056545'],
  [16, '9985343345001809700'],
  [17, '11839073383633594537'],
  [32, '17178999077549887576'],
  [33, '8234898770369675324'],
  [64, '15089184253215029736'],
  [65, '16985273630566660187'],
  [128, '14866012069500552583'],
  [200, '4799423941644563477'],
])("the caller's own key of %i bytes has the hash %s", (length, hash) => {
  const own = Uint8Array.from({ length }, (_, i) => 255 - i);
  const lock = { key: utf8('wanted'), startTs: 2n } as LockInfo;
  const cycle = [
    { waiter: 2n, holder: 1n, key: own, tag: EMPTY_BYTES },
    { waiter: 1n, holder: 2n, key: lock.key, tag: EMPTY_BYTES },
  ];
  const { deadlock } = toWireKeyError({ type: 'deadlock', lock, cycle }, { startTs: 1n } as TxnRequest);
  expect(deadlock).toMatchObject({ deadlockKey: own, deadlockKeyHash: hash, waitChain: [{ keyHash: hash }, {}] });
});
