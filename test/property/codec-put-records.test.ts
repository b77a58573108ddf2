/** The short way of plain puts against msgpackr. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { toHex } from '../../src/base/bytes.ts';
import type { RaftCommand, WriteCommand } from '../../src/codec/command.ts';
import {
  decodePlainPuts,
  encodeApplyState,
  encodeEntry,
  encodePlainPuts,
  encodeRaftLocalState,
} from '../../src/codec/put-records.ts';
import { decodeRaftCommand, encodeRaftCommand } from '../../src/codec/raft-records.ts';
import { encodeRecord } from '../../src/codec/record.ts';
import { asRevision } from '../../src/meta/revision.ts';

const EDGES = [0, 15, 16, 127, 128, 255, 256, 65_535, 65_536];
const number = fc.oneof(fc.constantFrom(...EDGES, 2 ** 31, 2 ** 32 - 1, 2 ** 32), fc.maxSafeNat());
const anyBytes = fc.oneof(
  fc.uint8Array(),
  fc.constantFrom(...EDGES).map((length) => new Uint8Array(length).fill(7)),
);

function putsOf(pairs: [Uint8Array, Uint8Array][], version: number, nowMs: number, isOne: boolean): WriteCommand {
  const ops = pairs.map(([key, value]) => ({ type: 'put', key, value, expireAtMs: 0 }) as const);
  const requests = isOne ? [ops.length] : ops.map(() => 1);
  return { type: 'write', epoch: { confVer: 3, version }, ops, stamp: { nowMs, requests } };
}

const expectRecord = (bytes: Uint8Array, version: number, fields: unknown[]) =>
  expect(toHex(bytes)).toBe(toHex(encodeRecord(version, fields)));
const hexOf = (command: RaftCommand | undefined) => command && toHex(encodeRaftCommand(command));

function expectSamePuts(...[pairs, version, nowMs, isOne]: Parameters<typeof putsOf>) {
  const bytes = encodePlainPuts(putsOf(pairs, version, nowMs, isOne)) as Uint8Array;
  const requests = isOne || pairs.length === 1 ? null : pairs.map(() => 1);
  expectRecord(bytes, 2, [0, 3, version, pairs.map((pair) => [0, ...pair]), nowMs, requests]);
  expect(hexOf(decodePlainPuts(bytes))).toBe(toHex(bytes));
}

test('puts have the same bytes, and are read back', async () => {
  await fc.assert(fc.property(fc.array(fc.tuple(anyBytes, anyBytes)), number, number, fc.boolean(), expectSamePuts));
  for (const length of EDGES) {
    expectSamePuts(
      Array.from({ length }, (_, i) => [Uint8Array.of(i), Uint8Array.of(1)]),
      1,
      1,
      false,
    );
  }
});

test('the ids of requests have the same bytes, and are read back in all formats', async () => {
  await fc.assert(
    fc.property(fc.array(number, { minLength: 2, maxLength: 20 }), fc.boolean(), (ids, dropsOldValues) => {
      const pairs = ids.map((): [Uint8Array, Uint8Array] => [Uint8Array.of(1), Uint8Array.of(2)]);
      const puts = putsOf(pairs, 1, 5, false);
      const stamp = { ...puts.stamp!, ids };
      const bytes = encodePlainPuts({ ...puts, stamp }) as Uint8Array;
      expectRecord(bytes, 2, [0, 3, 1, pairs.map((pair) => [0, ...pair]), 5, stamp.requests, ids]);
      const deletes = encodeRaftCommand({ ...puts, stamp, ops: pairs.map(([key]) => ({ type: 'delete', key })) });
      const versioned = encodeRaftCommand({
        ...puts,
        stamp: { ...stamp, timestamps: ids.map(BigInt), dropsOldValues },
      });
      const read = [decodePlainPuts(bytes), ...[bytes, deletes, versioned].map((each) => decodeRaftCommand(each))];
      expect(read).toMatchObject(read.map(() => ({ stamp: { ids } })));
    }),
  );
});

test('entries and states have the same bytes', async () => {
  const ts = fc.oneof(fc.constant(0n), fc.bigInt(0n, 2n ** 64n - 1n));
  const numbers = fc.tuple(number, number, number, number, number, number);
  await fc.assert(
    fc.property(numbers, anyBytes, ts, (all, data, maxRevision) => {
      const [a, b, c, d, e, f] = all;
      expectRecord(encodeEntry({ type: 2, term: a, index: b, data }), 1, [2, a, b, data]);
      expectRecord(encodeRaftLocalState({ peerId: a, term: b, vote: c, commit: d, lastIndex: e }), 1, [a, b, c, d, e]);
      const applied = { appliedIndex: a, appliedTerm: b, commitIndex: c, commitTerm: d };
      const state = encodeApplyState({
        ...applied,
        truncatedIndex: e,
        truncatedTerm: f,
        maxRevision: asRevision(maxRevision),
      });
      expectRecord(state, maxRevision === 0n ? 1 : 2, maxRevision === 0n ? all : [...all, maxRevision]);
    }),
  );
});

test('with any byte changed, or cut short, a command is read as msgpackr reads it or left to that', () => {
  const pairs = [0, 1, 2].map((length): [Uint8Array, Uint8Array] => [Uint8Array.of(1), new Uint8Array(length)]);
  for (const isOne of [true, false]) {
    const sound = encodePlainPuts(putsOf(pairs, 300, 2 ** 40, isOne)) as Uint8Array;
    for (let at = 0; at < sound.length; at++) {
      expect(decodePlainPuts(sound.subarray(0, at))).toBeUndefined();
      for (let byte = 0; byte < 256; byte++) {
        const bytes = sound.with(at, byte);
        const read = decodePlainPuts(bytes);
        expect(hexOf(read)).toBe(read && hexOf(decodeRaftCommand(bytes)));
      }
    }
  }
});
