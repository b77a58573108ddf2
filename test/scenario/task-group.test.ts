/** The rules of a task group one by one, as the sync topic, the sinks and `describe` show them. Time is virtual. */
import { describe, expect, test } from 'vitest';
import { AppError } from '../../src/base/app-error.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import { refusedRecord } from '../../src/meta/delivery-failure.ts';
import { describeGroup, followGroup, type GroupView } from '../../src/taskgroup/describe.ts';
import type { SyncMessage, TaskState } from '../../src/taskgroup/protocol/message.ts';
import { planReset } from '../../src/taskgroup/reset.ts';
import type { Sink } from '../../src/taskgroup/sink.ts';
import type { TaskOptions } from '../../src/taskgroup/task-options.ts';
import { KEYS } from '../sim/group/stream.ts';
import { GroupWorld, type TaskProcess } from '../sim/group/world.ts';

const ON_CHILD = { settings: { balance: 'onChild' } } as const;

class Story extends GroupWorld {
  constructor(partitions: number) {
    super(1, partitions);
  }

  async rests(withinMs = 3_000): Promise<void> {
    expect(await this.settle(withinMs)).toBeUndefined();
  }

  async join(options: Partial<TaskOptions> = {}): Promise<TaskProcess> {
    const process = this.start(options);
    await this.rests();
    return process;
  }

  /** Answers with a way to see the messages from now on. */
  listen(): () => SyncMessage[] {
    const from = this.log.entries.length;
    return () => this.log.entries.slice(from).flatMap(({ value }) => this.decode(value) ?? []);
  }

  async outcome<T>(work: Promise<T>): Promise<T> {
    let isOver = false;
    void Promise.allSettled([work]).then(() => {
      isOver = true;
    });
    await this.run(100_000, () => isOver);
    expect(isOver).toBe(true);
    return work;
  }

  view(): Promise<GroupView> {
    return this.outcome(describeGroup(this.connect().backend, { nowMs: 7 }));
  }

  write(...keys: number[]): void {
    keys.forEach((key) => this.stream.write(key));
  }

  /** The low bytes of the delivered keys; those of a scan with a star. */
  get delivered(): string {
    return this.output
      .flatMap((record) =>
        record.type === 'change' ? `${record.change.key[1]}${record.change.isInitial === true ? '*' : ''}` : [],
      )
      .join(' ');
  }
}

const reading = ({ task }: TaskProcess): readonly string[] => task.status().reading;
const ownState = (message: SyncMessage | undefined): TaskState | undefined =>
  message?.connectorState.find(({ taskID }) => taskID === message.taskID);
const sinkOf = (write: Sink['write']): Partial<TaskOptions> => ({
  openSink: () => Promise.resolve({ write, close: () => Promise.resolve() }),
});

/** Each change of what the tasks say of a partition. */
function journey(messages: readonly SyncMessage[], token: string, tasks: Record<string, TaskProcess>): string[] {
  const nameOf = (id: string): string | undefined => Object.keys(tasks).find((name) => tasks[name]?.taskID === id);
  const last = new Map<string, string>();
  return messages.flatMap((message) => {
    const { data, share } = ownState(message) ?? {};
    const now = data?.[token]?.state ?? (share?.[token] === undefined ? 'rid' : `offers ${nameOf(share[token].to)}`);
    const before = last.get(message.taskID) ?? 'rid';
    last.set(message.taskID, now);
    return now === before ? [] : `${nameOf(message.taskID)} ${now}`;
  });
}

describe('rebalance', () => {
  test('a task prepares, reads the sync topic, and only then joins', async () => {
    const story = new Story(2);
    const a = await story.join();
    const heard = story.listen();
    let isPrepared = false;
    const b = story.start({
      openSink: () => {
        isPrepared = true;
        return Promise.resolve({ write: () => Promise.resolve(), close: () => Promise.resolve() });
      },
    });
    b.wire.trouble('log', 'cut', 5_000);
    await story.run(4_900);
    expect([isPrepared, b.task.status().phase, story.coordinator.seats.size]).toEqual([true, 'SYNCING', 1]);
    await story.rests(5_000);
    expect(
      heard()
        .find(({ taskID }) => taskID === b.taskID)
        ?.connectorState.map(({ taskID }) => taskID),
    ).toEqual([a.taskID, b.taskID]);
  });

  test('all answer, the one with the list makes the epoch, all repeat their state in it', async () => {
    const story = new Story(4);
    const tasks = [await story.join(ON_CHILD), await story.join(ON_CHILD)];
    const old = await story.view();
    const heard = story.listen();
    tasks.push(await story.join(ON_CHILD));
    const { syncEpoch, leader } = await story.view();
    expect(syncEpoch).toMatch(/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/);
    expect(syncEpoch).not.toBe(old.syncEpoch);
    expect(leader).toBe(story.coordinator.generations.at(-1)?.leader);
    for (const { taskID } of tasks) {
      const said = heard()
        .filter((one) => one.taskID === taskID)
        .map((one) => `${one.type} ${one.syncEpoch}`);
      expect([...new Set(said)]).toEqual([
        `ANSWER ${old.syncEpoch}`,
        ...(taskID === leader ? [`NEW_EPOCH ${syncEpoch}`] : []),
        `IM ${syncEpoch}`,
      ]);
    }
    expect(tasks.map((task) => reading(task).length)).toEqual([4, 0, 0]);
  });

  test('the leader holds and shares what a dead task had; survivors keep theirs', async () => {
    const story = new Story(6);
    const [a, b, c] = [await story.join(), await story.join(), await story.join()];
    const [lost, ...kept] = [reading(a), reading(b), reading(c)];
    const heard = story.listen();
    story.kill(a);
    await story.rests(15_000);
    const epoch = heard().find(({ type }) => type === 'NEW_EPOCH');
    expect(epoch?.connectorState.map(({ taskID }) => taskID)).toEqual([b.taskID, c.taskID]);
    expect(Object.keys(ownState(epoch)?.share ?? {})).toEqual(lost.toSorted());
    expect([b, c].map((task) => reading(task).slice(0, 2))).toEqual(kept);
  });

  test('until the epoch a task works on and shares nothing', async () => {
    const story = new Story(1);
    const [a, b] = [await story.join(), await story.join()];
    b.wire.clock.stall(5_000);
    story.start();
    await story.run(200);
    story.stream.split(0);
    story.write(1);
    await story.run(3_000);
    expect([a.task.status().phase, reading(a).length, story.delivered]).toEqual(['WAIT_EPOCH', 2, '1']);
    await story.rests(5_000);
    expect(reading(a)).toHaveLength(1);
  });

  test('a fourth task has its share of 400 within 3 s, and gives it back without doubles', async () => {
    const story = new Story(400);
    story.start();
    story.start();
    await story.join();
    for (let key = 0; key < KEYS; key += 50) {
      story.scheduler.at(story.rng.below(200), () => story.write(key));
    }
    const fourth = await story.join();
    expect(reading(fourth)).toHaveLength(100);
    story.stop(fourth);
    await story.rests();
    expect([story.checks.counts['deliveries'], story.checks.counts['doubles']]).toEqual([1_200, undefined]);
  });

  test('the sync topic is kept short, and a group outlives its loss', async () => {
    const story = new Story(2);
    const a = await story.join();
    story.write(1);
    await story.run(610_000);
    expect(story.decode(story.log.entries[story.log.begin]?.value as Uint8Array)?.type).toBe('EPOCH_REFRESH');
    story.log.entries.length = 0;
    story.log.begin = 0;
    story.start();
    await story.rests(10_000);
    expect([reading(a).length, story.delivered]).toEqual([1, '1']);
  });
});

describe('sharing', () => {
  test('a child goes to the most underloaded: offered, picked, confirmed, each told at once', async () => {
    const story = new Story(4);
    story.start(ON_CHILD);
    const [a, b] = [await story.join(ON_CHILD), await story.join(ON_CHILD)];
    const heard = story.listen();
    story.stream.split(story.stream.partitions.get(reading(a)[0] as string)?.from as number);
    await story.run(200);
    expect(journey(heard(), '5-2', { a, b })).toEqual(['a offers b', 'b RUNNING', 'a rid']);
  });

  test('an offer that is not picked is not taken back; the leader settles it', async () => {
    const story = new Story(1);
    const [a, b] = [await story.join(), await story.join()];
    const { taskID } = b;
    b.wire.trouble('checkpoints', 'cut', 70_000);
    story.stream.split(0);
    await story.run(55_000);
    expect(reading(a)).toEqual(['2-2']);
    expect((await story.view()).offers).toEqual([{ token: '3-2', from: a.taskID, to: taskID }]);
    await story.rests(25_000);
    expect([...story.coordinator.evicted]).toEqual([taskID]);
  });

  test('a partition is removed when all its children have finished, not before', async () => {
    const story = new Story(1);
    const heard = story.listen();
    const a = await story.join({ settings: { finishedRetentionMs: 0 } });
    story.stream.split(0);
    story.stream.split(0);
    await story.run(30_000);
    expect(journey(heard(), '1-1', { a })).toEqual(['a offers a', 'a RUNNING', 'a FINISHED']);
    story.stream.split(KEYS - 1);
    await story.run(12_000);
    expect([journey(heard(), '1-1', { a }).at(-1), story.checks.records.has('1-1')]).toEqual(['a rid', false]);
  });

  test('a slow sink does not hold up a handover', async () => {
    const story = new Story(2);
    story.write(1, 2, 3);
    story.start(
      sinkOf(
        (_records, signal, onSafe) =>
          new Promise((_resolve, reject) => {
            onSafe?.(1);
            signal.addEventListener('abort', () => reject(new Error('dropped')));
          }),
      ),
    );
    await story.run(2_000);
    story.start();
    await story.run(4_000);
    expect(story.delivered).toBe('2 3');
  });

  test('a merged child waits for both parents', async () => {
    const story = new Story(2);
    await story.join();
    (await story.join()).wire.trouble('sink', 'cut', 5_000);
    story.stream.merge(0);
    story.write(1);
    await story.run(4_000);
    expect((await story.view()).partitions.map(({ state }) => state).sort()).toEqual([
      'CREATED',
      'FINISHED',
      'RUNNING',
    ]);
    await story.rests(5_000);
  });
});

describe('load by bytes', () => {
  const BYTES = { settings: { load: 'bytes' } } as const;
  const VALUE = new Uint8Array(400 * 1024);

  async function heat(story: Story, tokens: readonly string[], seconds: number): Promise<void> {
    for (let i = 0; i < seconds; i++) {
      tokens.forEach((token) => story.stream.write(story.stream.partitions.get(token)?.from as number, VALUE));
      await story.run(1_000);
    }
  }

  const among = (tokens: readonly string[], task: TaskProcess): string[] =>
    reading(task).filter((token) => tokens.includes(token));

  test('busy partitions are spread, stay while traffic does, and a newcomer has its share of them at once', async () => {
    const story = new Story(12);
    const [a, b] = [await story.join(BYTES), await story.join(BYTES)];
    const hot = reading(a);
    await heat(story, hot, 15);
    const { handovers } = story.checks.counts;
    await heat(story, hot, 30);
    expect([among(hot, a).length, among(hot, b).length, story.checks.counts['handovers']]).toEqual([3, 3, handovers]);
    const c = story.start(BYTES);
    await heat(story, hot, 3);
    expect([a, b, c].map((task) => among(hot, task).length)).toEqual([2, 2, 2]);
    expect(Math.min(...(await story.view()).tasks.map(({ load }) => load))).toBeGreaterThan(150);
    await story.rests(180_000);
  });

  test('a partition that was moved is not moved again for a minute', async () => {
    const story = new Story(8);
    const [a, b] = [await story.join(BYTES), await story.join(BYTES)];
    const hot = reading(a);
    await story.run(10_000);
    await heat(story, hot, 12);
    const moved = among(hot, b);
    await heat(story, moved, 45);
    expect(among(moved, b)).toHaveLength(2);
    await heat(story, moved, 20);
    expect(among(moved, b)).toHaveLength(1);
  });
});

describe('failures', () => {
  test('a page is taken from the sink before the session can end, and its rest offered when that is safe', async () => {
    const story = new Story(1);
    const calls: { readonly count: number; readonly signal: AbortSignal }[] = [];
    story.write(1, 2, 3);
    const { wire } = story.start(
      sinkOf(
        (records, signal, onSafe) =>
          new Promise((_resolve, reject) => {
            if (records[0]?.type === 'change') {
              calls.push({ count: records.length, signal });
              onSafe?.(1);
              signal.addEventListener('abort', () => reject(new AppError('Aborted', 'dropped')));
            }
          }),
      ),
    );
    await story.run(2_000);
    wire.trouble('membership', 'cut', 15_000);
    await story.run(9_000);
    expect(calls).toMatchObject([{ count: 3, signal: { aborted: true } }]);
    await story.run(10_000);
    expect(calls).toMatchObject([{}, { count: 2, signal: { aborted: false } }]);
  });

  test.each([
    ['stop', ''],
    ['continue', '1'],
  ] as const)('a task that is cut off does %s, and returns under a new id', async (onMembershipLoss, delivered) => {
    const story = new Story(1);
    const a = await story.join({ settings: { onMembershipLoss } });
    const { taskID } = a;
    a.wire.trouble('membership', 'cut', 15_000);
    await story.run(8_100);
    story.write(1);
    await story.run(5_000);
    expect(story.delivered).toBe(delivered);
    await story.rests(6_000);
    expect(a.taskID).not.toBe(taskID);
  });

  test.each([
    ['skip', false, '2'],
    ['skip', true, '2'],
    ['backfill', false, '1* 2* 2'],
    ['backfill', true, '1* 2* 2'],
  ] as const)(
    'lost history degrades the group until a task may %s (whole partitions: %s)',
    async (onExpired, isWhole, delivered) => {
      const story = new Story(2);
      await story.outcome((await story.join()).task.stop());
      story.write(1);
      if (isWhole) {
        story.stream.merge(0);
        story.stream.split(0);
      }
      story.stream.forgottenTs = story.stream.ts;
      story.write(2);
      const { task } = story.start();
      await story.run(3_000);
      expect([(await story.view()).state, task.status().failed.includes('1-1'), story.delivered]).toEqual([
        'degraded',
        true,
        '',
      ]);
      await story.outcome(task.stop());
      story.start({ settings: { onExpired } });
      await story.run(3_000);
      expect([(await story.view()).state, story.delivered]).toEqual(['stable', delivered]);
      const told = story.output.flatMap((record) =>
        record.type === 'change' ? 'change' : record.type === 'reset' && record.token === '1-1' ? record.action : [],
      );
      expect([...new Set(told)]).toEqual(['fail', onExpired, 'change']);
    },
  );

  test('dropped partitions without unread changes do not degrade the group', async () => {
    const story = new Story(2);
    await story.outcome((await story.join()).task.stop());
    story.stream.merge(0);
    story.stream.split(0);
    story.stream.forgottenTs = story.stream.ts;
    story.write(2);
    story.start();
    await story.run(3_000);
    expect([(await story.view()).state, story.delivered]).toEqual(['stable', '2']);
    expect(story.output.filter(({ type }) => type === 'reset')).toEqual([]);
  });

  test.each([
    [false, '3 4 5'],
    [true, '3* 4* 5*'],
  ])('a sink that hangs is reported, and what it acknowledged is kept (scan: %s)', async (initial, delivered) => {
    const story = new Story(1);
    story.write(1, 2, 3, 4, 5);
    const warnings: string[] = [];
    const { task } = story.start({
      ...sinkOf((_records, _signal, onSafe) => new Promise(() => onSafe?.(2))),
      env: { ...story.connect().env, log: { ...SILENT_LOGGER, warn: (_fields, text) => warnings.push(text) } },
      from: { type: initial ? 'now' : 'earliest' },
      initial,
    });
    await story.run(70_000);
    await story.outcome(task.stop());
    story.start();
    await story.run(3_000);
    expect([story.delivered, warnings]).toEqual([delivered, [expect.stringContaining('acknowledgement')]]);
  });

  test('reading stops while positions cannot be stored', async () => {
    const story = new Story(1);
    (await story.join()).wire.trouble('checkpoints', 'cut', 100_000);
    for (const key of [1, 2, 3, 4, 5]) {
      story.write(key);
      await story.run(19_000);
    }
    expect(story.delivered).toBe('1 2 3');
    await story.rests(10_000);
  });

  test('a stream that is hidden from its user ends the task with the denial', async () => {
    const story = new Story(1);
    const { env, source, backend } = story.connect();
    let lookups = 0;
    const checkpoints = {
      ...backend.checkpoints,
      read: () =>
        lookups > 1 ? Promise.reject(new AppError('PermissionDenied', 'no right')) : backend.checkpoints.read(),
    };
    const stream = (name: string) => (++lookups > 1 ? Promise.resolve(undefined) : source.stream(name));
    const { task } = story.start({ env, source: { ...source, stream }, backend: { ...backend, checkpoints } });
    await expect(story.outcome(task.done)).rejects.toThrow('no right');
  });

  test('what cannot be mended ends the task with its reason', async () => {
    const story = new Story(1);
    const fails = async ({ task }: TaskProcess, reason: string): Promise<void> => {
      await expect(story.outcome(task.done)).rejects.toThrow(reason);
      expect(story.coordinator.seats.size).toBe(0);
    };
    expect(() => story.start({ settings: { checkpointMs: Number.NaN } })).toThrow('checkpointMs must be from 1 to');
    expect(() => story.start({ settings: { heartbeatMs: 6_000 } })).toThrow('two heartbeat intervals');
    await fails(story.start({ from: { type: 'time', ts: 0n } }), 'does not retain all changes');
    await fails(story.start(sinkOf(() => Promise.reject(new AppError('Sink', 'too large')))), 'too large');
    const deaf = story.start();
    deaf.wire.trouble('log', 'cut', 100_000);
    await fails(deaf, 'cannot be read');
    const orphan = story.start();
    await story.outcome(orphan.task.ready);
    story.stream.exists = false;
    await fails(orphan, 'there is no stream orders');
    story.stream.exists = true;
    story.coordinator.generations.length = 0;
    await fails(story.start(), 'epochs of another group');
  });
});

describe('the failure that holds a partition up', () => {
  const failureIn = async (story: Story): Promise<unknown> => (await story.view()).partitions[0]?.failure;

  test('is stored once it lasts, keeps its time under the next task, and ends with an acknowledgement', async () => {
    const story = new Story(1);
    let isDown = true;
    const down = new AppError('Sink', 'status 503', { retry: 'backoff', hint: 'repair it' });
    const options = sinkOf(() => (isDown ? Promise.reject(down) : Promise.resolve()));
    story.write(1);
    const first = story.start(options);
    await story.run(4_000);
    expect(await failureIn(story)).toBeUndefined();
    await story.run(8_000);
    const failure = await failureIn(story);
    expect(failure).toMatchObject({ source: 'sink', taskID: first.taskID, message: 'status 503', hint: 'repair it' });
    await story.outcome(first.task.stop());
    const second = story.start(options);
    await story.run(12_000);
    expect(await failureIn(story)).toEqual({ ...(failure as object), taskID: second.taskID });
    isDown = false;
    await story.run(4_000);
    expect(await failureIn(story)).toBeUndefined();
  });

  test('is no failure while the sink acknowledges a part of each attempt', async () => {
    const story = new Story(1);
    story.write(...Array.from({ length: 40 }, (_, key) => key));
    story.start(
      sinkOf((_records, _signal, onSafe) => {
        onSafe?.(1);
        return Promise.reject(new AppError('Sink', 'status 429', { retry: 'backoff' }));
      }),
    );
    await story.run(12_000);
    expect(await failureIn(story)).toBeUndefined();
  });

  test('names a refused record after the task has exited', async () => {
    const story = new Story(1);
    const record = refusedRecord({ key: Uint8Array.of(97, 255), ts: 7n }, 900);
    story.write(1);
    const { task } = story.start(
      sinkOf(() => Promise.reject(new AppError('Sink', 'too large', { details: { record } }))),
    );
    await expect(story.outcome(task.done)).rejects.toThrow('too large');
    const failure = { message: 'too large', record: { key: 'a\\xff', revision: '7', sizeBytes: 900 } };
    expect(await story.view()).toMatchObject({ state: 'empty', partitions: [{ failure }], taskFailure: failure });
  });

  test('may be a sink that never answers, or a stream that cannot be read', async () => {
    const story = new Story(1);
    story.write(1);
    const { task } = story.start(sinkOf(() => new Promise(() => {})));
    await story.run(65_000);
    expect(await failureIn(story)).toMatchObject({ source: 'sink', message: expect.stringContaining('a minute') });
    await story.outcome(task.stop());
    const { wire } = story.start();
    await story.run(3_000);
    wire.trouble('stream', 'cut', 30_000);
    await story.run(28_000);
    expect(await failureIn(story)).toMatchObject({ source: 'stream' });
    await story.run(15_000);
    expect(await failureIn(story)).toBeUndefined();
  });

  test('a task that cannot open its sink says so until another task works', async () => {
    const story = new Story(1);
    const { task } = story.start({ openSink: () => Promise.reject(new AppError('Sink', 'no such directory')) });
    await expect(story.outcome(task.done)).rejects.toThrow('no such directory');
    expect((await story.view()).taskFailure).toMatchObject({ source: 'task', message: 'no such directory' });
    story.start();
    await story.run(3_000);
    expect((await story.view()).taskFailure).toBeUndefined();
  });
});

test('describe, pin and reset follow the positions', async () => {
  const story = new Story(1);
  expect(await story.view()).toMatchObject({ state: 'empty', leader: null, partitions: [], watermark: null });
  const { task, taskID } = await story.join();
  story.write(1, 2);
  await story.run(70_000);
  expect(await story.view()).toMatchObject({
    state: 'stable',
    generation: 1,
    leader: taskID,
    watermark: '3',
    tasks: [{ taskID, load: 1 }],
    partitions: [{ token: '1-1', state: 'RUNNING', owner: taskID, lagMs: 7 }],
  });
  expect([story.stream.pinnedTs, story.output.at(-1)]).toEqual([3n, { type: 'watermark', ts: 3n }]);
  await story.outcome(task.stop());
  expect(await story.view()).toMatchObject({ state: 'empty', partitions: [{ state: 'OWNERLESS', owner: null }] });
  const reach = story.connect();
  const { checkpoints } = reach.backend;
  const plan = await story.outcome(
    planReset(await story.outcome(checkpoints.read()), { ...reach, from: { type: 'time', ts: 2n } }),
  );
  expect(plan.watermark).toBe(2n);
  await story.outcome(checkpoints.write([plan.changes]));
  story.start();
  await story.run(3_000);
  expect(story.delivered).toBe('1 2 2');
});

test('who follows a group sees every rebalance, also those that were over before it looked', async () => {
  const story = new Story(3);
  await story.join();
  const { backend, env } = story.connect();
  const views = followGroup(backend, () => Promise.resolve({ nowMs: 0 }), {
    env,
    signal: new AbortController().signal,
    what: 'follow',
  });
  const next = async (): Promise<string> => {
    const { state, generation } = (await story.outcome(views.next())).value as GroupView;
    return `${state} ${generation}`;
  };
  expect(await next()).toBe('stable 1');
  await story.join();
  await story.join();
  expect([await next(), await next(), await next()]).toEqual(['rebalancing 1', 'rebalancing 2', 'stable 3']);
});
