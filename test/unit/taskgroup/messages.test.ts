/** Messages of the sync topic: their JSON, and what each does to the consolidated state. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { heartbeatTopic, syncTopic } from '../../../src/taskgroup/backend.ts';
import { isoTime } from '../../../src/base/iso-time.ts';
import { type Consolidated, emptyConsolidated, mergeMessage } from '../../../src/taskgroup/protocol/merge-state.ts';
import type { Holding, MessageType, SyncMessage, TaskState } from '../../../src/taskgroup/protocol/message.ts';
import { decodeMessage, encodeMessage, MessageAssembler } from '../../../src/taskgroup/protocol/message-text.ts';
import { stepTask } from '../../../src/taskgroup/protocol/task.ts';
import { newTask } from '../../../src/taskgroup/protocol/task-state.ts';
import { groupSettings } from '../../../src/taskgroup/settings.ts';

const HOLDING: Holding = { state: 'RUNNING', startTs: '466000000000000000', parents: [], claimSeq: 1 };

const state = (taskID: string, seq: number, partitions = 0): TaskState => ({
  taskID,
  stateTimestamp: '',
  seq,
  share: {},
  data: Object.fromEntries(Array.from({ length: partitions }, (_, i) => [`${i}-466000000000000000`, HOLDING])),
});

const message = (type: MessageType, generation: number, ...connectorState: TaskState[]): SyncMessage => ({
  syncEpoch: `e${generation}`,
  taskID: connectorState[0]?.taskID ?? '',
  messageTimestamp: '',
  connectorState,
  type,
  generation,
});

const EPOCH = message('NEW_EPOCH', 2, state('a', 5), state('b', 5), state('me', 5));

function fold(...messages: SyncMessage[]): Consolidated {
  const cim = emptyConsolidated();
  messages.forEach((one, offset) => mergeMessage(cim, { message: one, offset, bytes: 0 }, 'me'));
  return cim;
}

const summary = ({ syncEpoch, states }: Consolidated): string =>
  [syncEpoch, ...[...states.values()].map(({ taskID, seq }) => `${taskID}${seq}`)].join(' ');

test('topics are named after the group', () => {
  expect([heartbeatTopic('orders'), syncTopic('orders')]).toEqual([
    'orders_connector_heartbeat',
    'orders_connector_sync',
  ]);
});

describe('JSON', () => {
  const bareState = { taskID: 'tasID-1', stateTimestamp: 'timestamp', data: {}, share: {} };
  const bare = { syncEpoch: 'uuid', taskID: 'taskID', messageTimestamp: 'timestamp', connectorState: [bareState] };
  const decode = (value: unknown): SyncMessage | undefined => decodeMessage(utf8(JSON.stringify(value)));

  test('the bare message is read and written verbatim', () => {
    expect(encodeMessage(decode(bare) as SyncMessage).map(fromUtf8)).toEqual([JSON.stringify(bare)]);
  });

  test('required fields are required, and no others', () => {
    expect(Object.keys(bare).filter((name) => decode({ ...bare, [name]: undefined }))).toEqual(['syncEpoch']);
    expect(
      Object.keys(bareState).filter((name) =>
        decode({ ...bare, connectorState: [{ ...bareState, [name]: undefined }] }),
      ),
    ).toEqual(['data', 'share']);
    expect(decode({ ...bare, later: 1 })).toBeDefined();
    expect(decode({ ...bare, type: 'LATER' })).toBeUndefined();
  });

  test('a task writes these fields first, with times that grow while its clock goes back', () => {
    const task = newTask('me', groupSettings());
    const sent = [5_000, 1_000]
      .flatMap((wallMs) => stepTask(task, [{ type: 'revoking' }], 0, wallMs))
      .flatMap((effect) => (effect.type === 'send' ? effect.message : []));
    expect(sent.map(({ messageTimestamp }) => messageTimestamp)).toEqual([
      '1970-01-01T00:00:05.000Z',
      '1970-01-01T00:00:05.001Z',
    ]);
    expect(Object.keys(sent[0] ?? {}).slice(0, 4)).toEqual(Object.keys(bare));
    expect(Object.keys(sent[0]?.connectorState[0] ?? {}).slice(0, 4)).toEqual(Object.keys(bareState));
  });

  test('times are those of Date', async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 0, max: 2 ** 44 }), (ms) => isoTime(ms) === new Date(ms).toISOString()),
      { numRuns: 2_000 },
    );
  });

  test('a large incremental message has only the state of its sender', () => {
    const states = (size: number): unknown =>
      encodeMessage(message('IM', 1, state('a', 1), state('b', 1, size))).map(
        (part) => decodeMessage(part)?.connectorState.length,
      );
    expect([100, 900, 5_000].map(states)).toEqual([[2], [1], [1]]);
  });

  test('a very large message comes in parts, and counts once although they are doubled', () => {
    const whole = message('NEW_EPOCH', 1, state('a', 1, 8_000), state('b', 1));
    const parts = encodeMessage(whole).flatMap((part) => [part, part]);
    expect(Math.max(...parts.map(({ length }) => length))).toBeLessThan(512 * 1024);
    const assembler = new MessageAssembler();
    const read = parts.flatMap(
      (part, offset) => assembler.add({ offset, bytes: 0, message: decodeMessage(part) as SyncMessage }) ?? [],
    );
    expect(read.map((one) => [one.offset, one.message.connectorState])).toEqual([[0, whole.connectorState]]);
  });

  test('no value in any field makes a task throw', async () => {
    const sound = message('IM', 2, { ...state('a', 9, 1), share: { x: { ...HOLDING, to: 'me' } } });
    await fc.assert(
      fc.property(fc.nat(26), fc.jsonValue({ maxDepth: 2 }), (place, junk) => {
        let at = 0;
        const read = decodeMessage(
          utf8(JSON.stringify(sound, (_name, value: unknown) => (at++ === place ? junk : value))),
        );
        const task = newTask('me', groupSettings());
        const messages = [EPOCH, read ?? EPOCH].map((one) => ({ offset: 0, bytes: 0, message: one }));
        stepTask(
          task,
          [
            { type: 'joined', generation: 2, memberId: 'm', members: [] },
            { type: 'messages', messages },
            { type: 'tick' },
          ],
          0,
          0,
        );
        return task.phase === 'ACTIVE';
      }),
      { numRuns: 500 },
    );
  });
});

describe('merging', () => {
  test.each<[string, SyncMessage[], string]>([
    [
      'the newest state of each task wins, also as a copy',
      [message('IM', 2, state('a', 4), state('b', 6))],
      'e2 a5 b6',
    ],
    ['a missing state is unchanged', [message('IM', 2, state('a', 6))], 'e2 a6 b5'],
    ['no message changes the own state', [message('IM', 2, state('me', 9))], 'e2 a5 b5'],
    [
      'messages of an old epoch are ignored',
      [message('IM', 1, state('a', 9)), message('NEW_EPOCH', 1, state('a', 9)), message('ANSWER', 1, state('a', 9))],
      'e2 a5 b5',
    ],
    ['a new epoch removes lost tasks', [message('NEW_EPOCH', 3, state('b', 6))], 'e3 b6'],
    ['a refresh begins an epoch that was missed', [message('EPOCH_REFRESH', 3, state('b', 6))], 'e3 b6'],
    ['an incremental message adds no task', [message('IM', 2, state('c', 1))], 'e2 a5 b5'],
    ['an answer adds its sender, and no epoch', [message('ANSWER', 3, state('c', 1), state('d', 1))], 'e2 a5 b5 c1'],
    [
      'a late epoch keeps answers for the next',
      [message('ANSWER', 4, { ...state('c', 1), generation: 4 }), message('NEW_EPOCH', 3, state('a', 6))],
      'e3 a6 c1',
    ],
  ])('%s', (_title, messages, expected) => {
    expect(summary(fold(EPOCH, ...messages))).toBe(expected);
  });

  test('bare states are ordered by their timestamps', () => {
    const at = (ms: number): SyncMessage => ({
      syncEpoch: 'e2',
      taskID: 'a',
      messageTimestamp: '',
      connectorState: [{ taskID: 'a', stateTimestamp: isoTime(ms) }],
    });
    expect(fold(EPOCH, at(1), at(3), at(2)).states.get('a')?.stateTimestamp).toBe(isoTime(3));
  });

  test('within an epoch neither order nor doubles matter', async () => {
    const one = fc.tuple(fc.nat(20), fc.nat(20)).map(([a, b]) => message('IM', 2, state('a', a), state('b', b)));
    await fc.assert(
      fc.property(
        fc.array(one),
        (list) => summary(fold(EPOCH, ...list)) === summary(fold(EPOCH, ...list.toReversed(), EPOCH, ...list)),
      ),
    );
  });
});
