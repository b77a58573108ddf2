/** The stored forms of transactions, and scans that merge key states with data. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { compareBytes, EMPTY_BYTES, fromUtf8, toHex, utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE, type KeyRange, rangeContains } from '../../src/base/key-range.ts';
import { decodeRaftCommand, decodeRegion, encodeRaftCommand, encodeRegion } from '../../src/codec/raft-records.ts';
import { RecordError } from '../../src/codec/record.ts';
import {
  decodeKeyState,
  decodeOldValue,
  decodeOutcome,
  encodeKeyState,
  encodeOldValue,
  encodeOutcome,
  NO_STATE,
} from '../../src/codec/txn-records.ts';
import {
  dataKey,
  keyOfTimedKey,
  keyStateKey,
  oldValueKey,
  oldValueRange,
  outcomeKey,
  tsOfTimedKey,
} from '../../src/engine/keyspace.ts';
import { mergedVersioning, sinceTsAt, versioningOfPart } from '../../src/meta/versioning.ts';
import { scanRows } from '../../src/storage/versions.ts';
import { sketchRegion, StoreHarness } from '../support/store-harness.ts';
import { checkStatus, commit, prewrite } from '../support/txn-requests.ts';

const ts = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n });
const key = fc.array(fc.constantFrom(0, 1, 0xff, 0x61), { maxLength: 4 }).map((bytes) => Uint8Array.from(bytes));
const lock = {
  type: 'put',
  startTs: 5n,
  primary: utf8('p'),
  ttlMs: 3,
  minCommitTs: 6n,
  txnSize: 1,
  isAsync: true,
  secondaries: [utf8('s')],
  value: utf8('v'),
  valueTtlMs: 7,
} as const;
const state = { changedTs: 1n, touchedTs: 2n, touchedBy: 3n, lock };

test('the stored bytes do not change', () => {
  const zero = '00000000000000';
  expect(toHex(outcomeKey(Uint8Array.of(0x61, 0), 9n))).toBe(`6f6100ff0001${zero}09`);
  expect(toHex(encodeOutcome(9n))).toBe(`01${zero}09`);
  expect(toHex(encodeOldValue({ changedTs: 4n, stored: Uint8Array.of(0, 7) }))).toBe(`01${zero}040007`);
  expect(toHex(encodeKeyState(state))).toBe(
    `01${zero}01${zero}02${zero}039b0100d3${zero}05c4017003d3${zero}0601c391c40173c4017607`,
  );
  expect(toHex(encodeKeyState(decodeKeyState(encodeKeyState(state))))).toBe(toHex(encodeKeyState(state)));
});

test('old values are ordered by key and then by timestamp, and lie in the range of their key', async () => {
  await fc.assert(
    fc.property(key, ts, key, ts, (a, aTs, b, bTs) => {
      const stored = oldValueKey(a, aTs);
      const order = Math.sign(compareBytes(a, b)) || Math.sign(Number(aTs - bTs));
      expect(Math.sign(compareBytes(stored, oldValueKey(b, bTs)))).toBe(order);
      expect([toHex(keyOfTimedKey(stored)), tsOfTimedKey(stored)]).toEqual([toHex(a), aTs]);
      for (const range of [
        { start: b, end: EMPTY_BYTES },
        { start: EMPTY_BYTES, end: b },
      ]) {
        expect(rangeContains(oldValueRange(range), stored)).toBe(rangeContains(range, a));
      }
    }),
  );
});

test('corrupt records and commands are decoded or refused with a RecordError', async () => {
  const entry = (command: ReturnType<typeof prewrite | typeof commit | typeof checkStatus>) =>
    encodeRaftCommand({
      type: 'write',
      epoch: { confVer: 1, version: 1 },
      ops: [{ type: 'txn', command }],
      stamp: { nowMs: 1, requests: [1], timestamps: [2n] },
    });
  const versioning = { segments: [{ start: EMPTY_BYTES, sinceTs: 3n }], safePoint: 2n, outcomeSafePoint: 1n };
  const samples: [Uint8Array, (bytes: Uint8Array) => unknown][] = [
    [encodeKeyState(state), decodeKeyState],
    [encodeOutcome(1n), decodeOutcome],
    [encodeOldValue({ changedTs: 1n, stored: undefined }), decodeOldValue],
    [encodeRegion({ ...sketchRegion({ id: 1 }), versioning }), decodeRegion],
    ...[prewrite(1n, { a: '1' }), commit(1n, 2n, 'a'), checkStatus(1n, 'a')].map(
      (command): (typeof samples)[number] => [entry(command), decodeRaftCommand],
    ),
  ];
  await fc.assert(
    fc.property(
      fc.constantFrom(...samples),
      fc.nat(),
      fc.nat(255),
      fc.boolean(),
      ([bytes, decode], at, byte, isCut) => {
        const corrupt = isCut
          ? bytes.subarray(0, at % bytes.length)
          : Uint8Array.from(bytes).with(at % bytes.length, byte);
        try {
          decode(corrupt);
        } catch (error) {
          expect(error).toBeInstanceOf(RecordError);
        }
      },
    ),
  );
});

test('a merge and a split keep the timestamp from which each key can be read', async () => {
  const side = fc.option(
    fc.record({ sinceTs: fc.bigInt({ min: 1n, max: 9n }), safePoint: fc.bigInt({ min: 0n, max: 9n }) }),
    { nil: undefined },
  );
  await fc.assert(
    fc.property(fc.array(side, { minLength: 2, maxLength: 6 }), (sides) => {
      const regions = sides.map((own, i) => {
        const range = { start: Uint8Array.of(i), end: Uint8Array.of(i + 1) };
        const versioning = own && {
          segments: [{ start: range.start, sinceTs: own.sinceTs }],
          safePoint: own.safePoint,
          outcomeSafePoint: 0n,
        };
        return { range, versioning };
      });
      const merged = regions.reduce((a, b) => ({
        range: { start: a.range.start, end: b.range.end },
        versioning: mergedVersioning(b, a) as typeof a.versioning,
      })).versioning;
      expect(merged === undefined).toBe(sides.every((own) => own === undefined));
      for (const [i, { range }] of merged === undefined ? [] : regions.entries()) {
        const earliest = (sinceTs = 0n) =>
          sinceTs === 0n || sinceTs > merged!.safePoint ? sinceTs : merged!.safePoint;
        expect(earliest(sinceTsAt(versioningOfPart(merged!, range), range.start))).toBe(earliest(sides[i]?.sinceTs));
      }
    }),
  );
});

test.each([false, true])(
  'a scan returns each key of either family once, across the pages of both (reverse: %s)',
  async (reverse) => {
    const s = await StoreHarness.open();
    const batch = s.engine.createBatch();
    // A long run of deleted keys fills several pages of key states within one page of data.
    const rows = Array.from({ length: 4_000 }, (_, i) => ({
      key: i === 0 ? '' : String(i).padStart(4, '0'),
      hasData: i % 3 !== 1 && (i < 500 || i > 3_000),
      hasState: i % 3 !== 0 || (i >= 500 && i <= 3_000),
    }));
    for (const row of rows) {
      if (row.hasData) {
        batch.put(dataKey(utf8(row.key)), utf8(row.key));
      }
      if (row.hasState) {
        batch.put(keyStateKey(utf8(row.key)), encodeKeyState({ ...NO_STATE, touchedTs: 1n }));
      }
    }
    await s.wait(s.engine.write(batch));
    const view = { engine: s.engine, snapshot: s.engine.snapshot() };
    for (const limit of [7, 5_000]) {
      const found: typeof rows = [];
      let rest: KeyRange | undefined = FULL_RANGE;
      for (let pages = 0; rest !== undefined && pages < 1_000; pages++) {
        const page: Awaited<ReturnType<typeof scanRows>> = await s.wait(
          scanRows(view, rest, { reverse, limit, maxBytes: Infinity }, 0n),
        );
        found.push(
          ...page.rows.map((row) => ({
            key: fromUtf8(row.key),
            hasData: row.stored !== undefined,
            hasState: row.state !== NO_STATE,
          })),
        );
        ({ rest } = page);
      }
      expect(found).toEqual(reverse ? rows.toReversed() : rows);
    }
  },
);
