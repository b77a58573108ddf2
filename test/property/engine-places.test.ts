/** The journal's index against a plain map, and its checksum against zlib's. */
import { crc32 } from 'node:zlib';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { toHex } from '../../src/base/bytes.ts';
import { logIndex, regionId } from '../../src/base/ids.ts';
import { crcOf } from '../../src/engine/crc.ts';
import { raftLogKey, raftStateKey, regionLocalRoom } from '../../src/engine/keyspace.ts';
import { keyOf, Places } from '../../src/engine/level/journal/places.ts';
import type { Segment } from '../../src/engine/level/journal/segments.ts';

const region = fc.constantFrom(1, 2, 2 ** 40).map(regionId);
const index = fc.tuple(fc.constantFrom(0, 2 ** 32 - 20, 2 ** 50), fc.nat(40)).map(([from, on]) => logIndex(from + on));
const key = fc.oneof(region.map(raftStateKey), {
  weight: 4,
  arbitrary: fc.tuple(region, index).map(([id, at]) => raftLogKey(id, at)),
});
const step = fc.oneof(
  { weight: 5, arbitrary: fc.record({ add: fc.array(key, { maxLength: 200, size: 'max' }) }) },
  { weight: 5, arbitrary: fc.record({ remove: fc.array(key, { maxLength: 100, size: 'max' }) }) },
  fc.constantFrom('begin' as const, 'retire' as const),
);

const newSegment = () => ({ liveBytes: 0, end: 0 }) as Segment;

test('places are those of a map, whatever is overwritten, deleted and retired', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30, size: 'max' }), (steps) => {
      const places = new Places();
      const segments = [newSegment()];
      const model = new Map<string, { segment: Segment; offset: number }>();
      for (const one of steps) {
        const segment = segments.at(-1)!;
        if (one === 'begin') {
          segments.push(newSegment());
        } else if (one === 'retire') {
          const oldest = segments.length > 1 ? segments.shift()! : newSegment();
          places.forget(oldest);
          [...model].filter(([, at]) => at.segment === oldest).forEach(([name]) => model.delete(name));
        } else if ('add' in one) {
          const items = one.add.map((each, i) => ({ key: each, offset: 10 * i, length: 7 }));
          places.add(segment, segment.end, items);
          items.forEach((item) => model.set(toHex(item.key), { segment, offset: segment.end + item.offset }));
          segment.end += 10 * items.length;
        } else {
          for (const each of one.remove) {
            expect(places.get(each)?.offset).toBe(model.get(toHex(each))?.offset);
            places.delete(places.get(each));
            model.delete(toHex(each));
          }
        }
      }
      expect(places.count).toBe(model.size);
      expect(places.keysOf(regionLocalRoom()).map(toHex)).toEqual([...model.keys()].sort());
      for (const segment of segments) {
        const wanted = [...model]
          .filter(([, at]) => at.segment === segment)
          .sort(([, a], [, b]) => a.offset - b.offset);
        expect([...places.of(segment)].map((place) => [toHex(keyOf(place)), place.offset])).toEqual(
          wanted.map(([name, { offset }]) => [name, offset]),
        );
        expect(segment.liveBytes).toBe(7 * wanted.length);
      }
      expect(Math.sign(places.bookkeeping)).toBe(Math.sign(model.size));
      segments.forEach((segment) => places.forget(segment));
      expect([places.count, places.bookkeeping]).toEqual([0, 0]);
    }),
    { numRuns: 60 },
  );
});

test('short checksums are those of zlib', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 1, maxLength: 160, size: 'max' }), fc.nat(2 ** 32 - 1), (bytes, before) => {
      expect(crcOf(bytes, before)).toBe(crc32(bytes, before));
      expect(crcOf(bytes.subarray(0, 0), before)).toBe(before);
    }),
  );
});
