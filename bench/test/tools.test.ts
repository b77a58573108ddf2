import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import { describe, expect, test } from 'vitest';
import { encodePuts, forEachPut, type Put } from '../bare/frames.ts';
import { putRequest, rangeRequest, readRangeReply, readStatusReply } from '../etcd/messages.ts';
import { keyOrder } from '../table/fill.ts';
import { type Row, formatRow, isMet, withRow } from '../table/rows.ts';
import { callsOf } from '../go-ycsb.ts';

test('a frame of the bare pipeline gives its puts back', () => {
  const puts: Put[] = [
    [Uint8Array.of(1), new Uint8Array(0)],
    [Uint8Array.of(2, 3), new Uint8Array(300).fill(7)],
  ];
  const found: Put[] = [];
  forEachPut(encodePuts(puts), (...put) => found.push(put));
  expect(found).toEqual(puts);
});

describe('the table of goals', () => {
  const row: Row = { text: 'gets', values: [5, 4], unit: 'x', goal: { atLeast: 4 }, detail: 'first' };

  test('a goal is met only in every round and without failures', () => {
    expect([row, { ...row, values: [5, 5, 3.9] }, { ...row, errors: 1 }].map(isMet)).toEqual([true, false, false]);
  });

  test('repetitions of a part become one row with their spread', () => {
    const rows = withRow([row], { ...row, values: [3], detail: 'second' });
    expect(rows.map(formatRow)).toEqual(['gets: 4.00 x (3.00 to 5.00), goal at least 4: MISSED\n    first | second\n']);
  });

  test('the random order has every key once', () => {
    const [random, sorted] = [keyOrder(1000, false), keyOrder(1000, true)];
    expect(random).not.toEqual(sorted);
    expect(random.toSorted()).toEqual(sorted);
  });

  test("counts the calls in go-ycsb's last summary once, and errors beyond the canceled calls", () => {
    const line = (name: string, count: number): string =>
      `${name.padEnd(6)} - Takes(s): 2.0, Count: ${count}, OPS: 1\n`;
    const lines = Object.entries({ READ: 100, UPDATE: 50, READ_MODIFY_WRITE: 50, TOTAL: 150, SCAN_ERROR: 70 });
    const output = `${line('READ', 9)}Run finished, takes 3s\n${lines.map(([name, count]) => line(name, count)).join('')}`;
    expect(callsOf(output, 2)).toEqual({ perSecond: 75, errors: 6 });
    expect(callsOf(output, 2, 'SCAN')).toEqual({ perSecond: 110, errors: 0 });
  });
});

describe('messages of etcd', () => {
  const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text));

  test('a read of one key leaves the range end out', () => {
    expect([...rangeRequest(bytes('k'), undefined, 0)]).toEqual([0x0a, 1, 0x6b]);
    const reader = new BinaryReader(rangeRequest(bytes('a'), bytes('b'), 5));
    const fields: number[] = [];
    while (reader.pos < reader.len) {
      const [field, type] = reader.tag();
      fields.push(field);
      reader.skip(type);
    }
    expect(fields).toEqual([1, 2, 3]);
  });

  test('a put has key and value', () => {
    expect([...putRequest(bytes('k'), bytes('vv'))]).toEqual([0x0a, 1, 0x6b, 0x12, 2, 0x76, 0x76]);
  });

  test('entries are counted and the first value is found', () => {
    const entry = (value: string): Uint8Array =>
      new BinaryWriter().uint32(10).bytes(bytes('k')).uint32(16).int64(7).uint32(42).bytes(bytes(value)).finish();
    const reply = new BinaryWriter()
      .uint32(10)
      .bytes(new Uint8Array(3))
      .uint32(18)
      .bytes(entry('one'))
      .uint32(18)
      .bytes(entry('two'))
      .uint32(32)
      .int64(2)
      .finish();
    expect(readRangeReply(reply)).toMatchObject({ count: 2 });
    expect(Buffer.from(readRangeReply(reply).value as Uint8Array).toString()).toBe('one');
    expect(readRangeReply(new Uint8Array(0))).toEqual({ count: 0, value: undefined });
  });

  test('a member tells whether it leads', () => {
    const id = 2n ** 63n + 5n;
    const header = new BinaryWriter().uint32(8).uint64(1).uint32(16).uint64(id).finish();
    const reply = new BinaryWriter()
      .uint32(10)
      .bytes(header)
      .uint32(18)
      .string('3.4.23')
      .uint32(24)
      .int64(9)
      .uint32(32)
      .uint64(id)
      .finish();
    expect(readStatusReply(reply)).toEqual({ version: '3.4.23', memberId: id, leaderId: id });
  });
});
