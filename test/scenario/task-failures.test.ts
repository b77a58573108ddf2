/** Which failures a task waits out and which end it, and that it joins only with a ready sink. Time is virtual. */
import { describe, expect, test } from 'vitest';
import { AppError } from '../../src/base/app-error.ts';
import { describeGroup, type GroupView } from '../../src/taskgroup/describe.ts';
import { KafkaError } from '../../src/taskgroup/kafka/failure.ts';
import type { Sink, SinkRecord } from '../../src/taskgroup/sink.ts';
import type { TaskOptions } from '../../src/taskgroup/task-options.ts';
import { GroupWorld, type TaskProcess } from '../sim/group/world.ts';

const DOWN = new AppError('Sink', 'the sink is down', { retry: 'backoff' });

const sinkOf = (parts: Partial<Sink>): Partial<TaskOptions> => ({
  openSink: () => Promise.resolve({ write: () => Promise.resolve(), close: () => Promise.resolve(), ...parts }),
});

/** How the task has ended within 5 seconds: its error, `stopped` or `running`. */
async function endOf(world: GroupWorld, { task }: TaskProcess): Promise<unknown> {
  let end: unknown = 'running';
  task.done.then(
    () => (end = 'stopped'),
    (error: unknown) => (end = error),
  );
  await world.run(5_000, () => end !== 'running');
  return end;
}

async function viewOf(world: GroupWorld): Promise<GroupView> {
  const view = describeGroup(world.connect().backend, { nowMs: 0 });
  await world.run(5_000);
  return view;
}

describe('a task whose sink is not ready', () => {
  function startWaiting(world: GroupWorld) {
    const sink = { isUp: false, records: [] as SinkRecord[] };
    const process = world.start({
      from: { type: 'now' },
      ...sinkOf({
        prepare: () => (sink.isUp ? Promise.resolve() : Promise.reject(DOWN)),
        write: (records) => Promise.resolve(void sink.records.push(...records)),
      }),
    });
    return { sink, process };
  }

  test('joins when it is, and then delivers what was written meanwhile', async () => {
    const world = new GroupWorld(1, 1);
    const { sink } = startWaiting(world);
    await world.run(1_000);
    world.stream.write(1);
    await world.run(120_000);
    expect(world.coordinator.seats.size).toBe(0);
    expect(await viewOf(world)).toMatchObject({ state: 'empty', taskFailure: { message: DOWN.message } });
    sink.isUp = true;
    await world.run(10_000);
    expect(sink.records.filter(({ type }) => type === 'change')).toHaveLength(1);
  });

  test('misses nothing that is written while a slow sink prepares', async () => {
    const world = new GroupWorld(1, 1);
    const records: SinkRecord[] = [];
    const prepared = Promise.withResolvers<void>();
    const write: Sink['write'] = (more) => Promise.resolve(void records.push(...more));
    world.start({ from: { type: 'now' }, ...sinkOf({ prepare: () => prepared.promise, write }) });
    await world.run(1_000);
    world.stream.write(1);
    await world.run(5_000);
    prepared.resolve();
    await world.run(5_000);
    expect(records.filter(({ type }) => type === 'change')).toHaveLength(1);
  });

  test('does not join again after it has lost its membership', async () => {
    const world = new GroupWorld(1, 1);
    const { sink, process } = startWaiting(world);
    sink.isUp = true;
    await world.run(5_000);
    expect(world.coordinator.seats.size).toBe(1);
    sink.isUp = false;
    process.wire.clock.stall(15_000);
    await world.run(40_000);
    expect(world.coordinator.seats.size).toBe(0);
  });

  test('can be stopped', async () => {
    const world = new GroupWorld(1, 1);
    const { process } = startWaiting(world);
    await world.run(3_000);
    void process.task.stop();
    expect(await endOf(world, process)).toBe('stopped');
  });

  test('exits if the failure is permanent', async () => {
    const world = new GroupWorld(1, 1);
    const broken = new AppError('Sink', 'the certificate is not trusted');
    expect(await endOf(world, world.start(sinkOf({ prepare: () => Promise.reject(broken) })))).toBe(broken);
  });
});

test('a partial success is not repeated, and does not lengthen the backoff', async () => {
  const world = new GroupWorld(1, 1);
  const taken: SinkRecord[] = [];
  const write: Sink['write'] = (records, _signal, onSafe) => {
    taken.push(...records.slice(0, 1).filter(({ type }) => type === 'change'));
    onSafe?.(1);
    return records.length > 1 ? Promise.reject(DOWN) : Promise.resolve();
  };
  world.start(sinkOf({ write }));
  await world.run(5_000);
  for (let key = 0; key < 20; key++) {
    world.stream.write(key);
  }
  await world.run(500);
  expect([taken.length, new Set(taken).size]).toEqual([20, 20]);
});

test('the records that the sinks of all tasks skip are counted for describe', async () => {
  const world = new GroupWorld(1, 2);
  const reports: ((refusal: Error) => void)[] = [];
  const sink: Sink = { write: () => Promise.resolve(), close: () => Promise.resolve() };
  const openSink: TaskOptions['openSink'] = (_taskID, onSkipped) => {
    reports.push(onSkipped);
    return Promise.resolve(sink);
  };
  world.start({ openSink });
  world.start({ openSink });
  await world.run(3_000);
  [...reports, ...reports].forEach((report) => report(new Error('k was refused')));
  await world.run(1_000);
  expect(await viewOf(world)).toMatchObject({ skipped: { count: 4, last: { message: 'k was refused' } } });
});

describe('a task exits with the reason', () => {
  test('if the sync topic refuses its messages', async () => {
    const world = new GroupWorld(1, 1);
    const refusal = new KafkaError('the topic is compacted', 'INVALID_RECORD', {});
    const { backend } = world.connect();
    const syncLog = { ...backend.syncLog, append: () => Promise.reject(refusal) };
    expect(await endOf(world, world.start({ backend: { ...backend, syncLog } }))).toBe(refusal);
  });

  test('if its checkpoints are refused', async () => {
    const world = new GroupWorld(1, 1);
    const refusal = new AppError('Refused', 'the checkpoints are too large');
    const { backend } = world.connect();
    const checkpoints = { ...backend.checkpoints };
    const process = world.start({ backend: { ...backend, checkpoints } });
    await world.run(5_000);
    checkpoints.write = () => Promise.reject(refusal);
    world.stream.write(1);
    expect(await endOf(world, process)).toBe(refusal);
  });

  test('if it may not pin the stream', async () => {
    const world = new GroupWorld(1, 1);
    const refusal = new AppError('PermissionDenied', 'the role is read');
    const source = { ...world.connect().source, pin: () => Promise.reject(refusal) };
    expect(await endOf(world, world.start({ source }))).toBe(refusal);
  });
});
