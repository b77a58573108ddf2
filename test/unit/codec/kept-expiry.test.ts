/** The expiry time that a transaction keeps follows optional fields in each of its records. */
import { expect, test } from 'vitest';
import type { Mutation, Prewrite } from '../../../src/codec/txn-command.ts';
import { packTxnCommand, unpackTxnCommand } from '../../../src/codec/txn-command-record.ts';
import { decodeKeyState, encodeKeyState, NO_STATE, type StoredLock } from '../../../src/codec/txn-records.ts';
import { decodeTxnRequest, encodeTxnRequest } from '../../../src/codec/txn-wire.ts';

const EXPIRE_AT_MS = 1_700_000_000_123;
const [key, value] = [Buffer.from('k'), Buffer.from('v')];
const COMMON = { startTs: 5n, primary: key, minCommitTs: 6n, txnSize: 1, isAsync: false, secondaries: [] };

test.each([{}, { guard: { type: 'locked', forUpdateTs: 7n } }] as const)('a mutation keeps it (%#)', (more) => {
  const mutation: Mutation = { op: 'put', key, value, ttlMs: 9, expireAtMs: EXPIRE_AT_MS, assertion: 'none', ...more };
  const prewrite: Prewrite = {
    ...COMMON,
    type: 'prewrite',
    mutations: [mutation],
    reads: [],
    lockTtlMs: 3,
    maxCommitTs: 0n,
    isOnePhase: false,
  };
  expect(unpackTxnCommand(packTxnCommand(prewrite))).toMatchObject({
    mutations: [{ ttlMs: 9, expireAtMs: EXPIRE_AT_MS, ...more }],
  });
  const { request } = decodeTxnRequest(Buffer.from(encodeTxnRequest(prewrite, { lockWaitMs: 0 })));
  expect(request).toMatchObject({ mutations: [{ ttlMs: 9, expireAtMs: EXPIRE_AT_MS, ...more }] });
});

test.each([{}, { forUpdateTs: 7n }])('a lock keeps it (%#)', (more) => {
  const lock: StoredLock = {
    ...COMMON,
    type: 'put',
    ttlMs: 3,
    value,
    valueTtlMs: 9,
    valueExpireAtMs: EXPIRE_AT_MS,
    ...more,
  };
  expect(decodeKeyState(Buffer.from(encodeKeyState({ ...NO_STATE, lock }))).lock).toEqual(lock);
});
