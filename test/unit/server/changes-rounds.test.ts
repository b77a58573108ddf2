import { expect, test } from 'vitest';
import { CHANGE_PAGE_BYTES } from '../../../src/meta/capture.ts';
import { Rounds } from '../../../src/server/service/changes-rounds.ts';
import { ManualClock } from '../../support/manual-clock.ts';

test('a round ends as soon as it holds the bytes of a page', () => {
  const clock = new ManualClock();
  const rounds = new Rounds(clock);
  const sent: string[] = [];
  const add = (name: string, bytes: number) => rounds.add(() => sent.push(name), 1, bytes, false);
  let isHeld = false;
  for (let pages = 0; !isHeld && pages < 100; pages++) {
    isHeld = add('a', CHANGE_PAGE_BYTES - 1);
  }
  expect([isHeld, sent]).toEqual([true, []]);
  add('b', 1);
  expect([sent, clock.pendingCount]).toEqual([['a', 'b'], 0]);
});
