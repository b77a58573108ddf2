/** From the waits of a task to the partitions that placement respects. */
import { expect, test } from 'vitest';
import { partitionKey } from '../../../src/meta/partition-record.ts';
import type { GroupCoordinator } from '../../../src/pd/taskgroup/coordinator.ts';
import { busyPartitionsOf } from '../../../src/pd/taskgroup/partitions.ts';
import { SinkTime } from '../../../src/taskgroup/run/sink-time.ts';
import { numbered } from '../../support/stubs.ts';
import { ManualTime } from './world.ts';

test('the shares of overlapping waits add up to the time in which the task waited', () => {
  const time = new ManualTime();
  const sinkTime = new SinkTime(time);
  time.nowMs = 1_000;
  const first = sinkTime.begin();
  time.nowMs = 1_100;
  const second = sinkTime.begin();
  time.nowMs = 1_300;
  expect(first()).toBe(200);
  time.nowMs = 1_350;
  expect(second()).toBe(150);
});

test.each([
  ['a busy partition', 2, { busyPercent: 80 }, [{ group: 'g', tasks: 2, busyPercent: 80, lagMs: 4_000 }]],
  ['a single task', 1, { busyPercent: 80 }, []],
  ['a task that reports no share', 2, {}, []],
  ['a share that is no number', 2, { busyPercent: '80' }, []],
  ['a sink that fails', 2, { busyPercent: 80, failure: {} }, []],
])('what placement learns from %s', (_, tasks, fields, expected) => {
  const progress = { ts: '0', number: 0, watermark: '0', startMs: 1_000, ...fields };
  const record = { state: 'OPEN', start: '', end: '', startTs: '0', parents: [], children: [], owner: '', progress };
  const checkpoint = { key: partitionKey('1-0'), value: JSON.stringify(record), version: 1 };
  const group = { head: { name: 'g' }, checkpoints: new Map([[checkpoint.key, checkpoint]]) };
  const coordinator = { group, liveMembers: numbered(tasks, () => ({})) } as unknown as GroupCoordinator;
  expect(busyPartitionsOf(coordinator, 5_000)).toMatchObject(expected);
});
