/** From the waits of a task to the partitions that placement respects. */
import { expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { partitionKey } from '../../../src/meta/partition-record.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import { checkTasks } from '../../../src/pd/cluster/busy-partitions.ts';
import type { RegionInfo } from '../../../src/pd/cluster/region-info.ts';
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

test.each([
  ['is new and follows a busy parent', 30, 5_000, 'group g has only begun to read their changes'],
  [
    'is new and follows a very busy parent',
    80,
    5_000,
    'one task of group g would need about 80 % of its time for their changes',
  ],
  ['is new and follows a nearly idle parent', 2, 5_000, undefined],
  ['is new and follows an idle parent', undefined, 5_000, undefined],
  ['has stayed idle for a minute', 80, 61_000, undefined],
])('the merge of a partition that %s', (_, busyPercent, nowMs, message) => {
  const common = { start: '', end: '', startTs: '0', children: [], owner: '' };
  const progress = { ts: '0', number: 0, watermark: String(tsAt(nowMs)) };
  const records = {
    '1-0': { ...common, state: 'FINISHED', parents: [], progress: { ...progress, busyPercent } },
    '1-1': { ...common, state: 'OPEN', parents: ['1-0'], progress },
  };
  const checkpoints = new Map(
    Object.entries(records).map(([token, record]) => [
      token,
      { key: partitionKey(token), value: JSON.stringify(record), version: 1 },
    ]),
  );
  const coordinator = {
    group: { head: { name: 'g' }, checkpoints },
    liveMembers: [{}, {}],
  } as unknown as GroupCoordinator;
  const regions = [{ region: { range: FULL_RANGE } } as RegionInfo];
  expect(checkTasks(busyPartitionsOf(coordinator, nowMs), regions)?.message).toBe(message);
});

test.each([
  ['one group add up', 'g', 'one task of group g would need about 80 % of its time for their changes'],
  ['different groups stay apart', 'h', undefined],
])('the shares of %s in a merge', (_, second, message) => {
  const busyPartitions = ['g', second].map((group) => ({
    group,
    tasks: 2,
    range: FULL_RANGE,
    busyPercent: 40,
    lagMs: 0,
  }));
  const regions = [{ region: { range: FULL_RANGE } } as RegionInfo];
  expect(checkTasks(busyPartitions, regions)?.message).toBe(message);
});
