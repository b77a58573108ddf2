/** The settings of a group: what is kept, who wins, and the advice that follows from them. */
import { expect, test } from 'vitest';
import { GROUP_NAMES, settingFlag, settingText } from '../../../src/cli/group/config-flags.ts';
import { DEFAULT_GROUP_CONFIG, recommendTasks } from '../../../src/taskgroup/config.ts';
import { configText } from '../../../src/taskgroup/config-text.ts';
import { groupSettings } from '../../../src/taskgroup/settings.ts';

test.each([
  [10, 5_000, {}, 12],
  [10, 1_001, {}, 11],
  [10, 5, {}, 10],
  [10, 4, {}, 4],
  [0, 450, {}, 5],
  [2, 12, { desiredPartitionsPerTask: 2 }, 3],
  [10, 5_000, { tasksMax: 8 }, 8],
  [1, 1, { tasksMin: 3 }, 3],
])('%i tasks with %i partitions and %j are advised to be %i', (tasks, partitions, config, advised) => {
  expect(recommendTasks(tasks, partitions, config)).toBe(advised);
});

test('a task wins over its group, a change over what was kept', () => {
  expect(groupSettings({ checkpointMs: 5 }, { checkpointMs: 7, sessionTimeoutMs: 800 })).toMatchObject({
    checkpointMs: 5,
    heartbeatMs: 200,
  });
  expect(
    configText({ tasksMin: 2, tasksMax: 3, load: 'bytes' }, { tasksMin: 4, tasksMax: null, load: undefined }),
  ).toBe('{"load":"bytes","tasksMin":4}');
});

test.each([
  [{ tasksMin: 3, tasksMax: 2 }, 'above tasksMax'],
  [{ load: 'keys' }, 'one of partitions, bytes'],
  [{ heartbeatMs: 9_000 }, 'two heartbeat intervals'],
  [{ sink: 'https://me:secret@example.com/' }, 'cannot be stored in the cluster'],
  [{ sink: 'https://example.com/#token-file=token' }, 'cannot be stored in the cluster'],
  [{ sink: 'kafka://broker/topic?user=me&password-file=password' }, 'cannot be stored in the cluster'],
  [{ sink: 'kafkas://broker/topic?cert=cert&key=key' }, 'cannot be stored in the cluster'],
  [{ deadLetter: 'https://me:secret@example.com/' }, 'cannot be stored in the cluster'],
  [{ skipRecords: 'order/1' }, 'must be ids'],
])('%j is not kept', (config, why) => {
  expect(() => configText(config)).toThrow(why);
});

test('flags read what is printed, words with capitals included', () => {
  const config = { ...DEFAULT_GROUP_CONFIG, balance: 'onChild', rebalanceDelayMs: 0 };
  for (const name of GROUP_NAMES) {
    const text = settingText(name, config[name]);
    expect(settingFlag(name).parseArg?.<unknown>(text, undefined) ?? text).toBe(config[name]);
  }
});
