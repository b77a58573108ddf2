/** The lines that sinks write, and the texts that name sinks. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { parseKafkaAddress } from '../../../src/taskgroup/kafka/address.ts';
import type { SinkRecord } from '../../../src/taskgroup/sink.ts';
import { type Encoding, ENCODINGS, type Format, FORMATS } from '../../../src/taskgroup/sinks/format-names.ts';
import { formatKey, formatRecord, formatWarning } from '../../../src/taskgroup/sinks/format.ts';
import { parseSink } from '../../../src/taskgroup/sinks/target.ts';
import { changeOf, ORIGIN, TS, WATERMARK } from '../../support/sink-records.ts';

const ts = '445644800000000001';
const line = (record: SinkRecord, format: Format, encoding?: Encoding): string =>
  formatRecord(record, { ...ORIGIN, format, encoding }, 9);
const parsed = (...given: Parameters<typeof line>) => JSON.parse(line(...given)) as Record<string, string>;
const update = changeOf('k', 'new', { previous: utf8('old') });
const range = changeOf('a', '', { type: 'delete-range', end: Uint8Array.of(255) });

describe('formats', () => {
  test('native', () => {
    expect(line(update, 'native')).toBe(
      `{"type":"change","token":"7-4","ts":"${ts}","seq":0,"op":"put","key":"k","value":"new","encoding":"utf8","old":"old","oldEncoding":"utf8","cause":"client","deliveredAt":9}`,
    );
    expect(parsed(range, 'native')).toMatchObject({
      op: 'deleteRange',
      key: 'a',
      endKey: '/w==',
      endKeyEncoding: 'base64',
    });
    expect(parsed(WATERMARK, 'native')).toEqual({ type: 'watermark', ts, deliveredAt: 9 });
  });

  test('control records name their keys', () => {
    const keys = { start: utf8('a'), end: Uint8Array.of(255) };
    const shown = { key: 'a', endKey: '/w==', endKeyEncoding: 'base64' };
    const reset = { type: 'reset', token: '7-4', action: 'skip' } as const;
    const child = { token: '8-5', parents: ['7-4'] };
    expect(parsed({ ...reset, ts: TS, range: keys }, 'native')).toEqual({
      ...reset,
      ...shown,
      ts,
      reason: 'history-gone',
      deliveredAt: 9,
    });
    expect(
      parsed({ type: 'children', token: '7-4', ts: TS, children: [{ ...child, range: keys }] }, 'native', 'json')[
        'children'
      ],
    ).toEqual([{ ...child, ...shown }]);
  });

  test('Debezium', () => {
    expect(parsed(update, 'debezium')).toEqual({
      before: { key: 'k', value: 'old', encoding: 'utf8' },
      after: { key: 'k', value: 'new', encoding: 'utf8' },
      op: 'u',
      ts_ms: 9,
      source: {
        version: '1.2.3',
        connector: 'braid',
        name: 'orders',
        ts_ms: 1_700_000_000_000,
        snapshot: 'false',
        sequence: `["${ts}","0"]`,
        cluster: '42',
        region: 7,
        partition: '7-4',
        commit_ts: ts,
        cause: 'client',
      },
    });
  });

  test.each([
    [{ op: 'c', before: null }, changeOf('k')],
    [{ op: 'u', before: null }, changeOf('k', 'v', { existed: true })],
    [{ op: 'r', source: { snapshot: 'true' } }, changeOf('k', 'v', { isInitial: true })],
    [
      { op: 'd', before: { key: 'k', value: null }, after: null, source: { cause: 'ttl' } },
      changeOf('k', '', { type: 'delete', isExpiry: true }),
    ],
    [{ op: 'm', message: { prefix: 'deleteRange' } }, range],
  ])('Debezium, $op', (expected, record) => {
    expect(parsed(record, 'debezium')).toMatchObject(expected);
  });

  test.each(FORMATS)('%s tells a value that a stream of keys omits from an empty one', (format) => {
    for (const more of [{}, { isInitial: true }, { existed: true }]) {
      for (const encoding of ENCODINGS) {
        const of = (values: 'keys' | 'new'): string =>
          formatRecord(changeOf('k', '', more), { ...ORIGIN, format, encoding, values }, 9);
        expect([of('keys').includes('"value":""'), of('new').includes('"value":""')]).toEqual([false, true]);
      }
    }
  });

  test('strict Debezium gives every update a before row, and every key its encoding', () => {
    const key = { key: 'k', keyEncoding: 'utf8' };
    expect(parsed(changeOf('k', 'v', { existed: true }), 'debezium-strict')).toMatchObject({
      before: { ...key, value: null },
      after: { ...key, value: 'v' },
      op: 'u',
    });
    expect(parsed(changeOf('k', 'v', { existed: true, isInitial: true }), 'debezium-strict')['before']).toBeNull();
    const keyIn = (format: Format): string => Buffer.from(formatKey(utf8('k'), { ...ORIGIN, format })).toString();
    expect([keyIn('debezium'), keyIn('debezium-strict')]).toEqual(['k', JSON.stringify(key)]);
  });

  test('Debezium warns of exactly what standard readers reject', () => {
    const warning = (format: Format, isSafe: boolean): string | undefined =>
      formatWarning(
        { ...ORIGIN, format, values: isSafe ? 'old+new' : 'new' },
        { isKafka: !isSafe, expandsRanges: isSafe },
      );
    expect(warning('debezium', false)).toMatch(/updates.*deleted ranges.*record keys/);
    expect(warning('debezium-strict', false)).toMatch(/primary key/);
    expect([warning('debezium', true), warning('debezium-schema', true), warning('native', false)].join('')).toBe('');
  });

  test('the deletes of a range have different CloudEvents ids', () => {
    const [a, b] = ['a', 'b'].map((key) =>
      parsed(changeOf(key, '', { type: 'delete', isOfRange: true }), 'cloudevents'),
    );
    expect(a?.['id']).not.toBe(b?.['id']);
  });

  test('CloudEvents', () => {
    expect(parsed(update, 'cloudevents')).toEqual({
      specversion: '1.0',
      id: `42/7-4/${ts}/0`,
      source: '/braid/42/orders',
      type: 'braid.change.v1',
      subject: 'k',
      time: '2023-11-14T22:13:20.000Z',
      datacontenttype: 'application/json',
      data: parsed(update, 'debezium'),
    });
    const [a, b] = ['a', 'b'].map((key) => parsed(changeOf(key, 'v', { isInitial: true }), 'cloudevents')['id']);
    expect(a).not.toBe(b);
  });

  test('keep the digits of JSON values, in one line', () => {
    expect(line(changeOf('1', '{\r\n"id":12345678901234567890}'), 'native', 'json')).toContain(
      '"key":"1","value":{ "id":12345678901234567890},"encoding":"json"',
    );
    expect(parsed(changeOf('k', '1,"op":"delete"'), 'native', 'json')).toMatchObject({ op: 'put', encoding: 'utf8' });
  });

  test('lose no byte', async () => {
    const bytes = fc.oneof(
      fc.uint8Array(),
      fc.string({ unit: fc.constantFrom(...'a\n"é😀') }).map((text) => utf8(`\uFEFF${text}`)),
    );
    const back = (text = '', encoding = 'utf8'): Uint8Array =>
      new Uint8Array(Buffer.from(text, encoding as BufferEncoding));
    await fc.assert(
      fc.property(bytes, bytes, fc.constantFrom<Encoding>('utf8', 'hex', 'base64'), (key, value, encoding) => {
        const found = parsed(changeOf('', '', { key, value }), 'native', encoding);
        expect([back(found['key'], found['keyEncoding']), back(found['value'], found['encoding'])]).toEqual([
          key,
          value,
        ]);
      }),
    );
  });
});

describe('the text of a sink', () => {
  test.each([
    ['jsonl:./my out', { directory: './my out' }],
    ['jsonl:C:\\out?rotate-size=1KiB&control=false', { directory: 'C:\\out', rotateBytes: 1024, hasControl: false }],
    [
      'kafka://a,[::1]:1/t.x?tombstones',
      {
        topic: 't.x',
        hasTombstones: true,
        address: {
          brokers: [
            { host: 'a', port: 9092 },
            { host: '::1', port: 1 },
          ],
        },
      },
    ],
    [
      'kafkas://a/t?sasl=scram-sha-512&user=a+b@c&password-file=p',
      { address: { sasl: { mechanism: 'SCRAM-SHA-512', user: 'a+b@c' } } },
    ],
  ])('%s', (text, expected) => {
    expect(parseSink(text)).toMatchObject(expected);
  });

  test.each([
    ['./out', 'not a known kind of sink'],
    ['jsonl:', 'needs a directory'],
    ['jsonl:x?rotate=1', 'no option "rotate"'],
    ['jsonl:x?rotate-size=0B', 'must be a size'],
    ['kafka://a', 'needs a topic'],
    ['kafka://a:70000/t', 'not the address'],
    ['kafka://me:secret@a/t', 'must not have a user or password'],
    ['kafka://a/t?ca=x', 'TLS'],
    ['kafka://a/t?user=x', 'needs a user and a password'],
    ['webhook:ftp://a', 'not an http'],
  ])('%s is refused', (text, why) => {
    expect(() => parseSink(text)).toThrow(why);
  });

  test('is understood or refused with a hint, whatever it is', async () => {
    const start = fc.constantFrom('', 'jsonl:', 'kafka://', 'kafkas://a/t?', 'http://', 'http://%@a#', 'stdout?');
    const rest = fc.array(fc.oneof(fc.constantFrom(...'?#&=/:,@%[]', '__proto__', 'control', 'batch'), fc.string()));
    await fc.assert(
      fc.property(start, rest, fc.constantFrom(parseSink, parseKafkaAddress), (head, tail, parse) => {
        try {
          parse(head + tail.join(''));
        } catch (error) {
          expect(error).toMatchObject({ code: 'InvalidArgument', hint: expect.any(String) });
        }
      }),
      { numRuns: 1000 },
    );
  });
});
