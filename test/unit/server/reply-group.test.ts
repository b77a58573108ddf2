import { expect, test } from 'vitest';
import { ReplyGroup } from '../../../src/server/service/reply-group.ts';
import { ManualClock } from '../../support/manual-clock.ts';

function groupOf(replies: number) {
  const clock = new ManualClock();
  const group = new ReplyGroup(clock, replies);
  const sent: string[] = [];
  return { clock, sent, add: (name: string) => group.add(() => sent.push(`${name}@${clock.monoMs()}`)) };
}

test('replies leave together as soon as the last one is ready', () => {
  const { clock, sent, add } = groupOf(3);
  add('a');
  add('b');
  expect(sent).toEqual([]);
  add('c');
  expect(sent).toEqual(['a@0', 'b@0', 'c@0']);
  expect(clock.pendingCount).toBe(0);
});

test('a slow scan delays each of the others by one millisecond at most', async () => {
  const { clock, sent, add } = groupOf(3);
  add('a');
  await clock.runAll();
  add('b');
  await clock.runAll();
  add('slow');
  expect(sent).toEqual(['a@1', 'b@2', 'slow@2']);
});
