import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { PointCache, UNKNOWN } from '../../src/engine/level/cache/point-cache.ts';

const keyOf = (i: number) => new Uint8Array(1 + (i % 3)).fill(i >> 2);
const step = fc.record({
  type: fc.constantFrom('begin-read', 'end-read', 'begin-read', 'end-read', 'write', 'settle'),
  key: fc.nat(11),
  value: fc.option(fc.uint8Array({ maxLength: 120, size: 'max' }), { nil: undefined }),
});

test('it has the newest value of a key or none, however reads and writes overlap and the ring wraps', async () => {
  let hits = 0;
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 1500 }), fc.array(step, { maxLength: 200, size: 'max' }), (bytes, steps) => {
      const cache = new PointCache(bytes);
      const newest = new Map<string, Uint8Array | undefined>();
      let durable = new Map(newest);
      let [written, mark] = [0, 0];
      const reads: (() => void)[] = [];
      for (const { type, key: number, value } of steps) {
        const key = keyOf(number);
        if (type === 'write') {
          cache.noteWrite(key, ++written);
          newest.set(key.join(), value);
        } else if (type === 'settle') {
          [durable, mark] = [new Map(newest), written];
        } else if (type === 'begin-read') {
          const [found, markThen] = [durable.get(key.join()), mark];
          reads.push(() => cache.keep(key, found, markThen));
        } else {
          reads.splice(number % Math.max(1, reads.length), 1)[0]?.();
        }
        for (let i = 0; i < 12; i++) {
          const found = cache.read(keyOf(i));
          hits += Number(found !== UNKNOWN);
          if (found !== UNKNOWN && found?.join() !== newest.get(keyOf(i).join())?.join()) {
            return false;
          }
        }
      }
      return true;
    }),
  );
  expect(hits).toBeGreaterThan(1000);
});

test('ten thousand small values all fit into the default size, and what a reader does to one stays its own', () => {
  const cache = new PointCache(8 * 2 ** 20);
  const keys = Array.from({ length: 10_000 }, (_, i) => Buffer.from(`user/${String(i).padStart(10, '0')}`));
  keys.forEach((key) => cache.keep(key, new Uint8Array(256).fill(7), 0));
  keys.forEach((key) => cache.read(key)?.fill(0));
  expect(keys.filter((key) => cache.read(key)?.[255] === 7).length).toBeGreaterThan(9_950);
});
