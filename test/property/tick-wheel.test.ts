import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { TickWheel, WHEEL_TICKS } from '../../src/store/tick-wheel.ts';

test('everybody is called once, at the earliest tick booked, and within a turn of the wheel', async () => {
  const ticks = fc.oneof(fc.integer({ min: 1, max: 1500 }), fc.constantFrom(WHEEL_TICKS, Infinity));
  await fc.assert(
    fc.property(fc.array(fc.tuple(ticks, fc.nat(700))), (steps) => {
      const wheel = new TickWheel();
      const item = { bookedFor: 0 };
      let due = Infinity;
      for (const [after, rest] of steps) {
        wheel.book(item, after);
        due = Math.min(due, wheel.now + Math.min(after, WHEEL_TICKS));
        const calls = Array.from({ length: rest }).flatMap(() => wheel.advance().map(() => wheel.now));
        expect(calls).toEqual(due <= wheel.now ? [due] : []);
        due = due <= wheel.now ? Infinity : due;
      }
    }),
  );
});
