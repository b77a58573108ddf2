/** A table decodes each record that it writes, to find its index keys. */
import { expect, test } from 'vitest';
import { bytesCodec } from '../../../src/client/kv/codecs.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { Layout } from '../../../src/table/layout.ts';

test('a codec that decodes in place does not change the bytes that are stored', () => {
  const view = { withCodec: () => view, with: () => view, sub: () => view } as unknown as Braid<unknown, unknown>;
  const value = {
    encode: (numbers: unknown) => Uint8Array.from(numbers as number[]).reverse(),
    decode: (bytes: Uint8Array) => [...bytes.reverse()],
  };
  const layout = new Layout(view, { key: bytesCodec, value, indexes: {} });
  const row = layout.encode(Uint8Array.of(7), [1, 2, 3]);
  expect([row.value, [...row.bytes]]).toEqual([
    [1, 2, 3],
    [3, 2, 1],
  ]);
});
