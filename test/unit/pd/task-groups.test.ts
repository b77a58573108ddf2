/** Task groups in the placement service: what is written is what is read back, and sessions across changes of the lead. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { toHex } from '../../../src/base/bytes.ts';
import type { WriteBatch } from '../../../src/env/engine.ts';
import { decodeCommand, encodeCommand } from '../../../src/pd/state/command-record.ts';
import { TaskGroupKeeper } from '../../../src/pd/taskgroup/keeper.ts';
import { decodeGroups, writeGroupRecord } from '../../../src/pd/taskgroup/record.ts';
import {
  type GroupChange,
  type GroupCommand,
  type GroupRecordKey,
  TaskGroupState,
} from '../../../src/pd/taskgroup/state.ts';
import { sleep } from '../../../src/env/clock.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { MemoryGroups } from '../../support/memory-group.ts';

const SMALL = { groups: 2, members: 2, logBytes: 700, checkpointChars: 700 };
const AUTHOR = { actor: 'test', reason: '' };
const ORDERS = { name: 'orders', stream: 'orders', brokers: '' };

const word = fc.constantFrom('a', 'a-b', 'a.b');
const small = fc.nat(3);
const config = fc.constantFrom('{}', '{"tasksMin":2}');
const transaction = fc.record({
  changes: fc.array(fc.record({ key: word, expect: fc.nat(1), value: fc.option(fc.string(), { nil: undefined }) }), {
    maxLength: 2,
  }),
});
const changes: fc.Arbitrary<GroupChange> = fc.oneof(
  fc.record({ type: fc.constant('open'), stream: word, brokers: fc.constantFrom('', 'k:1'), config }),
  fc.record({ type: fc.constantFrom('drop', 'complete', 'complete') }),
  fc.record({ type: fc.constant('join'), taskId: word, sessionTimeoutMs: small }),
  fc.record({ type: fc.constant('leave'), memberId: fc.constantFrom('m-1', 'm-2') }),
  fc.record({
    type: fc.constant('adopt'),
    generation: small,
    members: fc.array(fc.record({ memberId: word, taskId: word, sessionTimeoutMs: small }), { maxLength: 3 }),
  }),
  { weight: 4, arbitrary: fc.record({ type: fc.constant('append'), message: fc.uint8Array({ maxLength: 1 }) }) },
  fc.record({ type: fc.constant('configure'), before: config, config }),
  fc.record({ type: fc.constant('reset'), joins: fc.nat(1), seenVersion: small, transaction }),
  fc.record({ type: fc.constant('truncate'), before: small }),
  fc.record({ type: fc.constant('write'), transactions: fc.array(transaction, { maxLength: 3 }) }),
);
const commands: fc.Arbitrary<GroupCommand> = fc.record({
  type: fc.constant('task-group'),
  group: fc.record({ name: word, createdMs: fc.constant(1_700_000_000_000) }),
  change: changes,
});

const reason = (work: Promise<unknown>): Promise<unknown> =>
  work.catch(({ refusal }: { refusal: { code: string } }) => refusal.code);

const contentOf = ({ groups }: TaskGroupState): unknown =>
  new Map([...groups].map(([name, { head, log, checkpoints }]) => [name, [head, log.map(toHex), checkpoints]]));

test('a member that restarts before every command of the log holds the same as one that never does', async () => {
  const holds = fc.property(fc.array(commands, { minLength: 60, maxLength: 100 }), (all) => {
    const steady = new TaskGroupState(SMALL);
    const disk = new Map<string, Uint8Array>();
    const batch = {
      put: (key: Uint8Array, value: Uint8Array) => disk.set(toHex(key), value),
      del: (key: Uint8Array) => disk.delete(toHex(key)),
    } as unknown as WriteBatch;
    for (const command of all) {
      const restarted = new TaskGroupState(SMALL);
      for (const group of decodeGroups([...disk.keys()].toSorted().map((key) => disk.get(key) as Uint8Array))) {
        restarted.restore(group);
      }
      expect(contentOf(restarted)).toEqual(contentOf(steady));
      const touched: GroupRecordKey[] = [];
      expect(restarted.apply(decodeCommand(encodeCommand(command)) as GroupCommand, touched)).toEqual(
        steady.apply(command, []),
      );
      for (const key of touched) {
        writeGroupRecord(restarted, key, batch);
      }
      expect(disk.size).toBeLessThanOrEqual(10);
    }
  });
  await fc.assert(holds, { numRuns: 40, seed: 1 });
});

describe('a session', () => {
  test('begins anew under the next leader, which ends it without being asked', async () => {
    const [clock, state] = [new ManualClock(), new TaskGroupState()];
    const first = new MemoryGroups(clock, state).keeper;
    await (await first.open(ORDERS, AUTHOR)).join({ taskId: 't', sessionTimeoutMs: 5_000 });
    await clock.settle(sleep(clock, 4_000, 'test'));
    first.stop();
    const second = new MemoryGroups(clock, state).keeper;
    await clock.runAll();
    expect([clock.monoMs(), second.named('orders').group.head.members]).toEqual([9_100, []]);
  });

  test('does not run out while the coordinator cannot answer', async () => {
    const [clock, state] = [new ManualClock(), new TaskGroupState()];
    const isLeading = (): boolean => clock.monoMs() <= 1_000 || clock.monoMs() >= 21_000;
    const keeper = new TaskGroupKeeper({
      clock,
      state,
      isLeading,
      propose: (command) => Promise.resolve(state.apply(command, [])),
    });
    const group = await keeper.open(ORDERS, AUTHOR);
    await group.join({ taskId: 't', sessionTimeoutMs: 5_000 });
    await clock.settle(sleep(clock, 24_000, 'test'));
    expect(group.member('t')).toBeDefined();
    await clock.settle(sleep(clock, 2_000, 'test'));
    expect(group.member('t')).toBeUndefined();
  });
});

test('what does not fit a group is refused with its reason', async () => {
  const { keeper } = new MemoryGroups(new ManualClock(), new TaskGroupState(SMALL));
  const [group, same] = await Promise.all([keeper.open(ORDERS, AUTHOR), keeper.open(ORDERS, AUTHOR)]);
  expect(same).toBe(group);
  expect(await reason(keeper.open({ ...ORDERS, name: 'a/b' }, AUTHOR))).toBe('InvalidArgument');
  expect(await reason(keeper.open({ ...ORDERS, stream: 'other' }, AUTHOR))).toBe('GroupDiffers');
  expect(await reason(keeper.open({ ...ORDERS, brokers: 'k:1' }, AUTHOR))).toBe('GroupDiffers');
  expect(await reason(keeper.open(ORDERS, AUTHOR, '{"tasksMin":2}'))).toBe('GroupDiffers');
  expect(await reason(keeper.configure(group.ref, { before: '{"tasksMin":2}', config: '{}' }, AUTHOR))).toBe(
    'Conflict',
  );
  for (const bad of ['', 'null', '[]', '{"rebalanceDelayMs":"1"}']) {
    expect(await reason(keeper.configure(group.ref, { before: '{}', config: bad }, AUTHOR))).toBe('InvalidArgument');
  }
  expect(await reason(group.join({ taskId: 't', sessionTimeoutMs: 1 }))).toBe('InvalidArgument');
  const transactions = [{ changes: [{ key: 'k', expect: 0, value: 'v'.repeat(700) }] }];
  expect(await reason(group.writeCheckpoints({ transactions }))).toBe('GroupLimit');
  await group.join({ taskId: 't', sessionTimeoutMs: 5_000 });
  expect(await reason(keeper.drop(group.ref, AUTHOR))).toBe('GroupActive');
  expect(await reason(keeper.evict(group.ref, 'u', AUTHOR))).toBe('TaskNotFound');
  await keeper.evict(group.ref, 't', AUTHOR);
  await keeper.drop(group.ref, AUTHOR);
  await keeper.open(ORDERS, AUTHOR);
  expect(await reason(group.append({ message: new Uint8Array(1) }))).toBe('GroupNotFound');
});

test('a reset does nothing if a join or a checkpoint gets into the log before it', async () => {
  const { keeper } = new MemoryGroups(new ManualClock());
  const group = await keeper.open(ORDERS, AUTHOR);
  const reset = (seenVersion: number): Promise<unknown> =>
    reason(
      keeper.reset(group.ref, { to: 'now', seenVersion, changes: [{ key: 'new', expect: 0, value: '' }] }, AUTHOR),
    );
  const kept = (): unknown[] => [group.group.log.length, ...group.group.checkpoints.keys()];
  await group.append({ message: new Uint8Array(1) });
  const [, raced] = await Promise.all([group.join({ taskId: 't', sessionTimeoutMs: 5_000 }), reset(0)]);
  expect([raced, await reset(0)]).toEqual(['Conflict', 'GroupActive']);
  await group.leave({ member: 't', generation: 0 });
  await group.writeCheckpoints({ transactions: [{ changes: [{ key: 'other', expect: 0, value: '' }] }] });
  expect([await reset(0), kept()]).toEqual(['Conflict', [1, 'other']]);
  expect([await reset(1), kept()]).toEqual([undefined, [0, 'other', 'new']]);
});

test('the first generation waits as long as the settings of the group say', async () => {
  const clock = new ManualClock();
  const group = await new MemoryGroups(clock).keeper.open(ORDERS, AUTHOR, '{"rebalanceDelayMs":3000}');
  await group.join({ taskId: 't', sessionTimeoutMs: 9_000 });
  const { generation } = await clock.settle(
    group.heartbeat({ taskId: 't', generation: 0, isRejoining: true, waitMs: 8_000 }),
  );
  expect([generation, clock.monoMs()]).toEqual([1, 3_000]);
});
