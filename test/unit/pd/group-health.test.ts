/** What PD reports about a task group, and which cause it names. */
import { expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { type DeliveryFailure, taskFailureIn } from '../../../src/meta/delivery-failure.ts';
import type { PartitionProgress, PartitionRecord } from '../../../src/meta/partition-record.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import { retainedUntilMs, orderOf, type Stream } from '../../../src/pd/stream/stream.ts';
import { type GroupFacts, groupProblems } from '../../../src/pd/taskgroup/health.ts';

const NOW_MS = Date.UTC(2030, 0, 10);
const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const STREAM: Stream = {
  name: 'orders',
  range: FULL_RANGE,
  values: 'new',
  retentionMs: HOUR_MS,
  retentionMaxMs: 7 * DAY_MS,
  version: 1,
  createdWallMs: 0,
  pins: [],
};
const FAILURE: DeliveryFailure = { source: 'sink', taskID: 't', message: 'status 503', sinceMs: NOW_MS - 9_000 };
const STOPPED = { members: [] };

interface Case extends Partial<Omit<GroupFacts, 'group' | 'open'>> {
  readonly lagMs?: number;
  readonly group?: Partial<GroupFacts['group']>;
  readonly state?: PartitionRecord['state'];
  readonly progress?: Partial<PartitionProgress>;
}

function problemsOf({ lagMs = 1_000, group, state = 'OPEN', progress, ...facts }: Case): string[] {
  const ts = String(tsAt(NOW_MS - lagMs));
  const partition = {
    state,
    start: '',
    end: '',
    progress: { ts, number: 0, watermark: ts, ...progress },
  } as PartitionRecord;
  return groupProblems({
    group: {
      name: 'mail',
      createdMs: 1,
      stream: 'orders',
      brokers: '',
      config: '{}',
      state: 'stable',
      generation: 1,
      members: [{ memberId: 'm-1', taskId: 't', sessionTimeoutMs: 1 }],
      partitions: 1,
      unowned: 0,
      lagMs,
      ...group,
    },
    open: [partition],
    taskFailure: undefined,
    stream: STREAM,
    streams: [],
    spaceCut: undefined,
    nowMs: NOW_MS,
    ...facts,
  }).map(({ code, cause, message }) => `${code} ${cause}: ${message}`);
}

const pinned = (lagMs: number, setAgoMs: number): Stream => ({
  ...STREAM,
  pins: [{ holder: 'mail', fromMs: NOW_MS - lagMs, setAtMs: NOW_MS - setAgoMs }],
});
const LAG = /^GroupLagging/;

test.each<[string, Case, RegExp[]]>([
  ['a group that keeps up', {}, []],
  ['a group that has just stopped', { group: STOPPED }, []],
  ['a lag that the settings allow', { lagMs: 9 * MINUTE_MS, group: { config: '{"maxLagMs":600000}' } }, []],
  ['a slow sink', { lagMs: 2 * MINUTE_MS }, [/^GroupLagging slow: group mail is 2m/]],
  ['no task', { lagMs: 2 * MINUTE_MS, group: STOPPED }, [/^GroupLagging no-task: .*no task is running$/]],
  [
    'no task on Kafka',
    { lagMs: 2 * MINUTE_MS, group: { ...STOPPED, brokers: 'kafka://b:9092' } },
    [/cannot reach kafka:\/\/b:9092/],
  ],
  ['an unclaimed partition', { lagMs: 2 * MINUTE_MS, group: { unowned: 1 } }, [/^GroupLagging unowned/]],
  ['a long scan', { lagMs: 2 * MINUTE_MS, progress: { scanFrom: '' } }, [/^GroupLagging initial-scan/]],
  [
    'a failing sink, which explains the lag',
    { lagMs: 2 * MINUTE_MS, progress: { failure: FAILURE } },
    [/^GroupStalled sink: group mail has been stalled for 9.0s in 1 of 1 partition; its sink failed: status 503$/],
  ],
  [
    'a refused record that ended the task',
    {
      group: STOPPED,
      progress: { failure: { ...FAILURE, record: { key: 'order/7', revision: '4711', sizeBytes: 2048 } } },
      taskFailure: { ...FAILURE, source: 'task' },
    },
    [/^GroupStalled sink: .*has no running task.*\(key order\/7, revision 4711, 2(\.0)? KiB\)$/],
  ],
  [
    'a task that could not start',
    { group: STOPPED, taskFailure: { ...FAILURE, source: 'task' } },
    [/^GroupStalled task: .*status 503$/],
  ],
  ['a failed task beside running ones', { taskFailure: { ...FAILURE, source: 'task' } }, []],
  ['a malformed failure', { progress: { failure: { sinceMs: 'x' } as never } }, []],
  [
    'lost history',
    { lagMs: 9 * DAY_MS, state: 'FAILED' },
    [/^GroupDegraded .*after 2030-01-01T00:00:00Z were deleted/],
  ],
  ['a dropped stream', { stream: undefined }, [/^GroupHistoryCut stream-dropped/]],
  ['an unread group past the retention', { lagMs: 2 * HOUR_MS, group: STOPPED }, [/^GroupHistoryCut retention/, LAG]],
  ['an unread group with a pin', { lagMs: 2 * HOUR_MS, group: STOPPED, stream: pinned(2 * HOUR_MS, HOUR_MS) }, [LAG]],
  [
    'a pin that is about to lapse',
    { lagMs: 22 * HOUR_MS, group: STOPPED, stream: pinned(22 * HOUR_MS, 22 * HOUR_MS) },
    [/^GroupHistoryExpiring retention: .*deleted in 2h/, LAG],
  ],
  [
    'a pin that has lapsed',
    { lagMs: 25 * HOUR_MS, group: STOPPED, stream: pinned(25 * HOUR_MS, 25 * HOUR_MS) },
    [/^GroupHistoryCut retention/, LAG],
  ],
  [
    'an unread group whose region another stream retains for longer',
    { lagMs: 2 * HOUR_MS, group: STOPPED, streams: [{ ...STREAM, name: 'audit', retentionMs: DAY_MS }] },
    [LAG],
  ],
  [
    'a stream that was created again',
    { group: STOPPED, stream: { ...STREAM, createdWallMs: NOW_MS } },
    [/^GroupHistoryCut stream-dropped/],
  ],
  [
    'a new group in a region that has been quiet for days',
    { lagMs: 9 * DAY_MS, group: { ...STOPPED, lagMs: 5 }, progress: { startMs: NOW_MS - 5 } },
    [],
  ],
  ['a running group far behind', { lagMs: 5 * DAY_MS }, [LAG]],
  ['a running group near the maximum retention', { lagMs: 6 * DAY_MS }, [/^GroupHistoryExpiring/, LAG]],
  ['a running group past it', { lagMs: 8 * DAY_MS }, [/^GroupHistoryCut retention/, LAG]],
  ['a full store', { spaceCut: { storeId: 3, beforeMs: NOW_MS } }, [/^GroupHistoryCut disk-space: .*store 3/]],
  ['a full store that deleted only what was read', { spaceCut: { storeId: 3, beforeMs: NOW_MS - 2_000 } }, []],
])('%s', (_name, given, expected) => {
  expect(problemsOf(given)).toEqual(expected.map((pattern) => expect.stringMatching(pattern) as string));
});

test.each([STREAM, pinned(HOUR_MS, 0), { ...pinned(HOUR_MS, 0), retentionMaxMs: 2 * HOUR_MS }])(
  'the predicted end of a change is when stores are first told to delete it (%#)',
  (stream) => {
    const changeMs = NOW_MS - HOUR_MS / 2;
    const endMs = retainedUntilMs(stream, changeMs, false);
    const isKept = (atMs: number): boolean => atMs - orderOf(stream, atMs).keepsMs <= changeMs;
    expect([isKept(endMs - 1), isKept(endMs + 1)]).toEqual([true, false]);
  },
);

test('the failure of a task counts until the group writes another checkpoint', () => {
  const failed = { key: 'failure', value: JSON.stringify(FAILURE), version: 5 };
  expect(taskFailureIn([failed, { key: 'p/1', value: '', version: 4 }])).toEqual(FAILURE);
  expect(taskFailureIn([failed, { key: 'p/1', value: '', version: 6 }])).toBeUndefined();
  expect(taskFailureIn([{ ...failed, value: '{' }])).toBeUndefined();
});
