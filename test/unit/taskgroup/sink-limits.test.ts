/** The sizes of batches and records, and the secrets that messages about a sink must not show. */
import { expect, test } from 'vitest';
import { KIB, MIB } from '../../../src/base/units.ts';
import { ENTRY_BYTES_MAX, KEY_BYTES_MAX } from '../../../src/client/core/defaults.ts';
import { parseEndpoint } from '../../../src/client/core/options.ts';
import { parseKafkaAddress } from '../../../src/taskgroup/kafka/address.ts';
import { BatchLimit } from '../../../src/taskgroup/sinks/batch-limit.ts';
import { ENCODINGS, FORMATS } from '../../../src/taskgroup/sinks/format-names.ts';
import { formatRecord } from '../../../src/taskgroup/sinks/format.ts';
import { parseSink } from '../../../src/taskgroup/sinks/target.ts';
import { MESSAGE_BYTES } from '../../../src/taskgroup/sinks/topic.ts';
import { changeOf, ORIGIN } from '../../support/sink-records.ts';

/** One byte of each class that an encoder treats differently. */
const FILL_BYTES = [0x01, 0x0a, 0x22, 0x5c, 0x61, 0x7f, 0xff];

test.each(FORMATS)('the largest change fits a topic that braid creates, as %s in every encoding', (format) => {
  for (const encoding of ENCODINGS) {
    for (const fill of FILL_BYTES) {
      const key = new Uint8Array(KEY_BYTES_MAX).fill(fill);
      const sizeWith = (valueBytes: number): number => {
        const value = new Uint8Array(valueBytes).fill(fill);
        const record = changeOf('', '', { key, value, previous: value, existed: true });
        return Buffer.byteLength(formatRecord(record, { ...ORIGIN, format, encoding }, 0));
      };
      // The size grows linearly, so two small values give that of the largest.
      const [small, large] = [sizeWith(3 * KIB), sizeWith(6 * KIB)];
      const largest = small + ((large - small) / (3 * KIB)) * ENTRY_BYTES_MAX;
      // The Kafka record also has a key and headers.
      expect(largest + 8 * KEY_BYTES_MAX, `${encoding} of byte ${fill}`).toBeLessThan(MESSAGE_BYTES);
    }
  }
});

test('the batch limit is rarely exceeded, and recovers when the destination accepts more', () => {
  const limit = new BatchLimit(MIB);
  const refusedOf = (batches: number, bytesMax: number): number =>
    Array.from({ length: batches }).filter(() => {
      const { bytes } = limit;
      if (bytes > bytesMax) {
        limit.onFailed(bytes);
      } else {
        limit.onAccepted();
      }
      return bytes > bytesMax;
    }).length;
  expect(refusedOf(1_000, 100 * KIB)).toBeLessThan(15);
  expect(limit.bytes).toBe(64 * KIB);
  refusedOf(300, MIB);
  expect(limit.bytes).toBe(MIB);
});

test.each([...'#?/&=@:% '].flatMap((mark) => [`12${mark}hunter`, `${mark}hunter`, `hunter${mark}batch=hunter`]))(
  'no message shows a part of the password %j',
  (password) => {
    const texts: string[] = [];
    const note = (describe: () => string): void => {
      try {
        texts.push(describe());
      } catch (error) {
        texts.push((error as Error).message);
      }
    };
    for (const scheme of ['https://', 'kafka://', 'htps://', '']) {
      const address = `${scheme}me:${password}@example.com:9092`;
      note(() => (parseSink(`${address}/in`) as { readonly name: string }).name);
      note(() => JSON.stringify(parseKafkaAddress(address)));
      note(() => parseEndpoint(address));
    }
    expect(texts.filter((text) => /hunter|12/.test(text))).toEqual([]);
  },
);

test.each([
  ['https://me:12#34@example.com/', 'contains a #'],
  ['hooks.example.com/services/T0001/hunter', 'the text is not a known kind of sink'],
  ['https://example.com/#single&batch=2', 'cannot be used together'],
])('%s is refused', (text, why) => {
  expect(() => parseSink(text)).toThrow(why);
});
