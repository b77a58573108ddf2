/** Blocks of the change history and stored change summaries decode to what was encoded. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { decodeBlock, encodeBlock, offsetOfBlock } from '../../src/codec/change-block.ts';
import type { Change, FoundChange } from '../../src/codec/change-record.ts';
import { encodeChange } from '../support/single-change.ts';
import { decodeSummary, encodeSummary } from '../../src/codec/summary-record.ts';

const bytes = fc.uint8Array({ maxLength: 8 });
const previous = fc.option(bytes, { nil: undefined });
const ts = fc.bigInt({ min: 2n ** 58n, max: 2n ** 58n + 1_000n });
const change: fc.Arbitrary<Change> = fc.oneof(
  fc.record({
    type: fc.constant('put' as const),
    key: bytes,
    value: bytes,
    expireAtMs: fc.constantFrom(0, 2 ** 47),
    previous,
    existed: fc.boolean(),
  }),
  fc.record({
    type: fc.constant('delete' as const),
    key: bytes,
    previous,
    cause: fc.constantFrom('client' as const, 'ttl' as const),
  }),
  fc.record({ type: fc.constant('delete-range' as const), start: bytes, end: bytes }),
);

/** The decoders may return a Buffer, which a structured clone turns into a plain Uint8Array. */
const plain = structuredClone;

test('a block returns its changes and its offset, as does a single change', async () => {
  const changes = fc.array(fc.record({ ts, number: fc.nat(), change, commitTs: fc.option(ts, { nil: undefined }) }), {
    minLength: 1,
  });
  await fc.assert(
    fc.property(changes, fc.constantFrom(0, 2 ** 40), (unsorted, offset) => {
      const found = unsorted.toSorted((a, b) => Number(a.ts - b.ts));
      const last = found.at(-1) as FoundChange;
      const [block, single] = [encodeBlock(found, offset), encodeChange(last.change, offset)];
      expect(plain([decodeBlock(block, last), decodeBlock(single, last)])).toEqual([
        found,
        [{ ...last, commitTs: undefined }],
      ]);
      expect([block, single].map(offsetOfBlock)).toEqual([offset, offset]);
    }),
    { seed: 1, numRuns: 50 },
  );
});

test('a summary returns its keys, ranges and periods', async () => {
  const periods = fc.array(fc.record({ fromTs: ts, toTs: ts }), { maxLength: 4 });
  const activities = fc.array(fc.record({ start: bytes, end: bytes, periods }));
  const numbers = { regionId: fc.nat(), version: fc.nat(), index: fc.nat(), throughTs: ts };
  await fc.assert(
    fc.property(fc.record({ ...numbers, keys: activities, ranges: activities }), (record) => {
      expect(plain(decodeSummary(encodeSummary(record)))).toEqual(record);
    }),
    { seed: 1, numRuns: 20 },
  );
});
