/** Task groups with the embedded backend, on real processes: its contract, the commands, and programs as tasks. */
import { readdirSync, readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { COMMON_MODES } from '../../src/cli/output/mode.ts';
import { REAL_CONNECTOR } from '../../src/cli/session.ts';
import { connectCore } from '../../src/client/connect.ts';
import { openBackend } from '../../src/client/group/backend.ts';
import { openGroup } from '../../src/client/group/coordinator-calls.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import { realClock } from '../../src/env/real/real-clock.ts';
import { realRng } from '../../src/env/real/real-rng.ts';
import { type Braid, type ChangesOptions, type GroupDescription, all, json, utf8 } from '../../src/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { groupContract } from '../contract/group-contract.ts';
import { type RunOutcome, runWith } from '../unit/cli/harness.ts';
import { Program, TestCluster, waitFor } from './cluster.ts';
import { ctl } from './ctl.ts';
import { readOutput } from './group/output.ts';
import { STREAM, Tasks, Writer, createStream, keyOf } from './group/tasks.ts';

const LIMIT_MS = 240_000;

let cluster: TestCluster;
let db: Braid;

beforeAll(async () => {
  cluster = await TestCluster.start({ stores: 1 });
  db = await cluster.client({ timeoutMs: 60_000 });
  await createStream(cluster, db, 4);
}, LIMIT_MS);

afterAll(() => cluster?.[Symbol.asyncDispose]());

const group = (...words: string[]): Promise<RunOutcome> =>
  runWith(REAL_CONNECTOR, ['group', ...words, '--pd', cluster.pdAddress, '--timeout', '60s']);

groupContract('embedded', async (name) => {
  const env = { clock: realClock(), rng: realRng(), net: createGrpcNet(), log: SILENT_LOGGER };
  const core = await connectCore(env, { pd: [cluster.pdAddress], timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  const backend = await openBackend(core, await openGroup(core, { name, stream: STREAM, brokers: '' }), {});
  return { ...backend, close: () => core.destroy() };
});

test(
  'tasks lose nothing through a split, a merge, and the death of a task and of the placement service',
  async () => {
    await using tasks = new Tasks(cluster, 'files', ['--session-timeout', '3m']);
    const [first, second] = [tasks.start(), tasks.start()];
    await tasks.untilReading(4);
    await using writer = new Writer(db, 50);
    const regionOf = async (number: number): Promise<string> =>
      String((await db.admin().region({ key: Buffer.from(keyOf(number)) })).region.id);
    await ctl(cluster, 'region', 'split', await regionOf(20), '--key', keyOf(20));
    await ctl(cluster, 'region', 'merge', await regionOf(100), await regionOf(150));
    const described = async (): Promise<GroupDescription> =>
      JSON.parse((await group('describe', 'files', '-o', 'json')).stdout) as GroupDescription;
    const { generation, syncEpoch, leader } = await described();

    await cluster.pd.kill();
    await cluster.startPd();
    expect(await described()).toMatchObject({ state: 'stable', generation, syncEpoch, leader, tasks: [{}, {}] });
    const [killed, survivor] = first.stderr.includes(String(leader)) ? [first, second] : [second, first];
    await killed.kill();
    expect(await group('evict', 'files', String(leader))).toMatchObject({ code: 0 });
    const before = writer.count;
    await waitFor('more writes', () => writer.count > before + 30);
    await writer.stop();
    expect(await tasks.verdict(writer)).toMatchObject({ missing: [], disorder: [], splits: 1, merges: 1 });

    expect((await group('log', 'files')).stdout).toMatch(/ANSWER[\s\S]*NEW_EPOCH[\s\S]* IM /);
    expect(await group('reset', 'files', '--to', 'now', '--yes')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('GroupActive'),
    });
    expect(await survivor.kill('SIGTERM')).toMatchObject({ code: 0 });
    await db.deleteRange(all());
    for (const mode of COMMON_MODES) {
      for (const words of [['list'], ['describe', 'files'], ['drop', 'files', '--dry-run']]) {
        expect(await group(...words, '-o', mode)).toMatchObject({ code: 0, stdout: expect.stringContaining('files') });
      }
    }
    expect(await db.admin().groups.get('files')).toMatchObject({ state: 'empty', partitions: 4, unowned: 4 });
    expect(await group('drop', 'files', '--yes')).toMatchObject({ code: 0 });
    expect(await group('describe', 'files')).toMatchObject({ code: 5 });
  },
  LIMIT_MS,
);

test.each([
  [['nowhere'], /there is no stream nowhere/],
  [['a/b', '--stream', STREAM], /the name of a group has/],
  [[STREAM, '--sink', 'tape:1'], /not a known kind of sink/],
  [[STREAM, '--from', 'soon'], /not a valid start position/],
  [[STREAM, '--from', '2999-01-01'], /is in the future/],
  [[STREAM, '--session-timeout', '1ms'], /sessionTimeoutMs must be from 500 to/],
  [[STREAM, '--heartbeat', '9s'], /two heartbeat intervals/],
])('group run %j is refused and leaves no group', async (words, why) => {
  expect((await group('run', ...words)).stderr).toMatch(why);
  expect((await db.admin().groups.list()).map(({ name }) => name)).not.toContain(words[0]);
});

describe('a program as a task', { timeout: LIMIT_MS }, () => {
  const orders = (): Braid<string, number> => db.sub('order/').withCodec({ key: utf8, value: json<number>() });
  const patient = { stream: STREAM, sessionTimeoutMs: 120_000 };

  /** The values of the next changes, of which those are acknowledged that `acks` says so for. */
  async function take(options: ChangesOptions, acks: readonly boolean[]): Promise<unknown[]> {
    const seen: unknown[] = [];
    for await (const change of orders().changes({ ...patient, ...options })) {
      if (acks[seen.length] === true) {
        change.ack();
      }
      if (seen.push(change.type === 'put' && change.value) === acks.length) {
        break;
      }
    }
    return seen;
  }

  test('goes on behind what it has acknowledged without a gap, within a commit and within the initial scan', async () => {
    const begun = orders().changes({ ...patient, group: 'acks' });
    await begun.ready;
    await begun.close();
    await orders().writeMany(
      [1, 2, 3, 4].map((value) => ({ type: 'put', key: `00${value}`, value })),
      { atomic: 'region' },
    );
    expect(await take({ group: 'acks' }, [true, false, true])).toEqual([1, 2, 3]);
    expect(await take({ group: 'acks' }, [true, true, true])).toEqual([2, 3, 4]);
    expect(await group('reset', 'acks', '--to', 'initial', '--yes')).toMatchObject({ code: 0 });
    expect(await take({ group: 'acks', autoAck: true }, [false, false, false])).toEqual([1, 2, 3]);
    expect(await take({ group: 'acks' }, [true, true])).toEqual([3, 4]);
  });

  test('passes over what it cannot read if it asks to, and is told when it does not acknowledge', async () => {
    const bad: unknown[] = [];
    const changes = orders().changes({
      ...patient,
      group: 'idle',
      ackTimeoutMs: 200,
      onBadEntry: ({ error }) => bad.push(error.code),
    });
    await changes.ready;
    await db.put('order/005', '{');
    await orders().put('006', 6);
    const batches = changes.batches();
    expect((await batches.next()).value).toMatchObject({ changes: [{ key: '006', value: 6 }] });
    await expect(batches.next()).rejects.toThrow(/not acknowledged for 200 ms/);
    expect(bad).toHaveLength(1);
  });

  test('without a group, its position follows what it has acknowledged', async () => {
    const changes = orders().changes({ stream: STREAM });
    await changes.ready;
    await orders().writeMany(
      [1, 2, 3].map((value) => ({ type: 'put', key: `01${value}`, value })),
      { atomic: 'region' },
    );
    for await (const { sequence, ack } of changes) {
      if (sequence !== 1) {
        ack();
      }
      if (sequence === 2) {
        break;
      }
    }
    const keys: unknown[] = [];
    await using _again = orders().subscribe({ range: all(), from: changes.position }, ({ key }) => keys.push(key));
    await waitFor('two changes', () => keys.length >= 2);
    expect(keys).toEqual(['012', '013']);
    await expect(db.subscribe({ stream: 'nowhere' }, () => {}).ready).rejects.toThrow(/nowhere/);
  });

  test('as a subscription, gets again what its handler has failed at', async () => {
    await db.admin().groups.create('calls', { ...patient, rebalanceDelayMs: 0 });
    await orders().put('014', 1);
    await orders().put('014', 2);
    const { done } = orders().subscribe({ group: 'calls' }, (change) =>
      expect(change, 'cannot bill').toMatchObject({ value: 1 }),
    );
    await expect(done).rejects.toThrow('cannot bill');
    expect(await take({ group: 'calls' }, [true])).toEqual([2]);
  });

  test('as a subscription with a dead-letter sink, continues after a change that keeps failing', async () => {
    const out = cluster.directory.join('refused');
    await db.admin().groups.create('letters', { ...patient, rebalanceDelayMs: 0 });
    const calls: unknown[] = [];
    const subscription = orders().subscribe({ group: 'letters', retries: 1, deadLetter: `jsonl:${out}` }, (change) => {
      calls.push(change.type === 'put' && change.value);
      expect(change, 'cannot bill').toMatchObject({ value: 2 });
    });
    await subscription.ready;
    await orders().put('015', 1);
    await orders().put('015', 2);
    await waitFor('the second change', () => calls.includes(2));
    await subscription.close();
    await subscription.done;
    expect(calls).toEqual([1, 1, 2]);
    const letters = readdirSync(out).map((name): unknown => JSON.parse(readFileSync(`${out}/${name}`, 'utf8')));
    expect(letters).toMatchObject([{ op: 'put', key: expect.stringContaining('015'), value: '1' }]);
  });

  test('throws what has ended its task', async () => {
    await expect(take({ group: 'late', from: new Date(1) }, [true])).rejects.toThrow('does not retain all changes');
  });

  test('leaves its group when the connection is closed', async () => {
    const own = await cluster.client({ timeoutMs: 60_000 });
    const changes = own.changes({ ...patient, group: 'closed' });
    await changes.ready;
    const next = changes.batches().next();
    await own.close();
    expect([(await next).done, (await db.admin().groups.get('closed')).state]).toEqual([true, 'empty']);
  });
});

test('workers take sink, settings and start from their group, and can be watched', { timeout: LIMIT_MS }, async () => {
  const out = cluster.directory.join('out-made');
  const terms = ['--stream', STREAM, '--sink', `jsonl:${out}`, '--session-timeout', '3m', '--tasks-min', '3'];
  for (const mode of COMMON_MODES) {
    for (const words of [
      ['create', 'made', ...terms],
      ['set', 'made', '--unset', 'load'],
    ]) {
      expect(await group(...words, '-o', mode)).toMatchObject({ code: 0, stdout: expect.stringContaining('made') });
    }
  }
  await db.writeMany(
    ['order/015', 'order/016'].map((key) => ({ type: 'put', key, value: '1' })),
    { atomic: 'region' },
  );
  expect((await group('create', 'made', '--stream', STREAM)).stderr).toContain('other settings');
  const start = (...words: string[]): Program => {
    const program = new Program(['group', ...words, 'made', '--pd', cluster.pdAddress, '--timeout', '4m']);
    onTestFinished(async () => void (await program.kill()));
    return program;
  };
  const [described, logged] = [start('describe', '-w'), start('log', '-w')];
  await waitFor('the first description', () => described.stdout.includes('empty'), LIMIT_MS);
  const workers = start('run', '--workers', '2');
  const changes = (): unknown[] => readOutput(out).filter(({ type }) => type === 'change');
  await waitFor(
    'both workers to be seen at work',
    () =>
      changes().length >= 2 &&
      /NEW_EPOCH/.test(logged.stdout) &&
      /rebalancing[\s\S]*stable/.test(described.stdout) &&
      [/RUNNING +made-1-/, /RUNNING +made-2-/].every((owner) => owner.test(described.stdout)),
    LIMIT_MS,
  );
  expect(changes().slice(0, 2)).toMatchObject([
    { key: 'order/015', last: false },
    { key: 'order/016', last: true },
  ]);
  expect(described.stdout).toMatch(/recommended tasks +3/);
  expect((await db.admin().groups.get('made')).members).toMatchObject(Array(2).fill({ sessionTimeoutMs: 180_000 }));
  expect(await Promise.all([workers, described, logged].map((one) => one.kill('SIGINT')))).toMatchObject(
    Array(3).fill({ code: 0 }),
  );
});
