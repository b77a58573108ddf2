/** Both sides of each limit of a request. */
import { expect, test } from 'vitest';
import {
  BATCH_MESSAGE_COMMANDS_MAX,
  BATCH_MESSAGE_FIELDS_MAX,
  REQUEST_FIELDS_MAX,
  REQUEST_TEXT_BYTES_MAX,
} from '../../../src/codec/request-limits.ts';
import { tikvMethods } from '../../../src/rpc/services/tikv.ts';

/** So many empty length-delimited fields with this number. */
const emptyFields = (field: number, count: number) => Buffer.alloc(2 * count, Uint8Array.of((field << 3) | 2, 0));
const { batchCommands, rawBatchGet, rawBatchPut, rawGet } = tikvMethods;
const key = Uint8Array.of(1);

test('commands of a batch message are counted while it is decoded', () => {
  const decode = (count: number) => batchCommands.request.decode(emptyFields(1, count));
  expect(decode(BATCH_MESSAGE_COMMANDS_MAX).requests).toHaveLength(BATCH_MESSAGE_COMMANDS_MAX);
  expect(() => decode(BATCH_MESSAGE_COMMANDS_MAX + 1)).toThrow(/more than 131072 commands/);
  expect(() => decode(64 * 1024 * 1024)).toThrow(/more than 131072 commands/);
});

test('so are the keys inside one command', () => {
  const decode = (count: number) => {
    const value = { keys: new Array<Uint8Array>(count).fill(new Uint8Array(0)), cf: '' };
    return batchCommands.request.decode(
      batchCommands.request.encode({ requests: [{ cmd: { $case: 'RawBatchGet', value } }], requestIds: [] }),
    );
  };
  // The request and its command are two more fields.
  expect(decode(BATCH_MESSAGE_FIELDS_MAX - 2).requests).toHaveLength(1);
  expect(() => decode(BATCH_MESSAGE_FIELDS_MAX - 1)).toThrow(/more than 2097152 fields/);
});

test('unary requests have a limit of fields, including the elements of packed lists', () => {
  expect(rawBatchGet.request.decode(emptyFields(2, REQUEST_FIELDS_MAX)).keys).toHaveLength(REQUEST_FIELDS_MAX);
  expect(() => rawBatchGet.request.decode(emptyFields(2, REQUEST_FIELDS_MAX + 1))).toThrow(/more than 524288 fields/);
  const ttls = new Array<number>(2 * REQUEST_FIELDS_MAX).fill(1);
  const packed = rawBatchPut.request.encode({ pairs: [], cf: '', ttl: 0, forCas: false, ttls });
  expect(() => rawBatchPut.request.decode(packed)).toThrow(/more than 524288 fields/);
});

test.each([0, 1])('text of the limit plus %i bytes', (more) => {
  const value = { key, cf: 'x'.repeat(REQUEST_TEXT_BYTES_MAX + more) };
  const batch = { requests: [{ cmd: { $case: 'RawGet' as const, value } }], requestIds: [1] };
  for (const decode of [
    () => rawGet.request.decode(rawGet.request.encode(value)),
    () => batchCommands.request.decode(batchCommands.request.encode(batch)),
  ]) {
    const outcome = (() => {
      try {
        return typeof decode();
      } catch (error) {
        return String(error);
      }
    })();
    expect(outcome).toMatch(more === 0 ? /^object$/ : /bytes of text/);
  }
});
