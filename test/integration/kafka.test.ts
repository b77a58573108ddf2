/** The Kafka backend and the Kafka sink on a real broker, looked at through the ordinary clients of the library. */
import { once } from 'node:events';
import { connect as connectTcp, createServer, type Socket } from 'node:net';
import { Admin, Consumer, compatibilityPartitioner, ProtocolError, stringDeserializers } from '@platformatic/kafka';
import { apiVersionsV3, findCoordinatorV4, joinGroupV9, leaveGroupV5, metadataV12 } from '@platformatic/kafka/apis';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { ENTRY_BYTES_MAX } from '../../src/client/core/defaults.ts';
import { sleep } from '../../src/env/clock.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import { realClock } from '../../src/env/real/real-clock.ts';
import { parseKafkaAddress } from '../../src/taskgroup/kafka/address.ts';
import {
  type KafkaBackend,
  type KafkaBackendOptions,
  openKafkaBackend,
  reachBrokers,
} from '../../src/taskgroup/kafka/backend.ts';
import { KafkaCluster } from '../../src/taskgroup/kafka/cluster.ts';
import { Connections } from '../../src/taskgroup/kafka/connections.ts';
import type { KafkaRequests } from '../../src/taskgroup/kafka/versions.ts';
import { eventually, groupContract, settled, TestMember } from '../contract/group-contract.ts';
import { type Conditions, type Destination, type Fault, sinkContract } from '../contract/sink-contract.ts';
import { freePorts } from '../support/free-ports.ts';
import { BROKER_START_MS, canRunBroker, startBroker, type TestBroker } from '../support/kafka-broker.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { splitAtKafka } from '../support/manual-page.ts';
import { MemoryGroups } from '../support/memory-group.ts';
import { changeOf, TS, testSink, WANTED, WATERMARK } from '../support/sink-records.ts';
import { readText } from '../tidy/source-tree.ts';
import { CHROMIUM, launch, open as openPage } from './browser.ts';
import { freePort, TestCluster, waitFor } from './cluster.ts';
import { STREAM, Tasks, Writer, createStream, keyOf } from './group/tasks.ts';
import { runGuide } from './run-guide.ts';

let broker: TestBroker;
let admin: Admin;
const placement = new MemoryGroups(realClock());
const client = () => ({
  clientId: 'test',
  bootstrapBrokers: [new URL(broker.url).host],
  retries: 30,
  connectTimeout: 30_000,
});

async function open(group: string, more: Partial<KafkaBackendOptions> = {}): Promise<KafkaBackend> {
  const { checkpoints } = await placement.backend(group + (more.cluster ?? ''));
  return openKafkaBackend({
    brokers: broker.url,
    group,
    cluster: '1',
    clock: realClock(),
    log: SILENT_LOGGER,
    checkpoints,
    ...more,
  });
}

async function connect(...given: Parameters<typeof open>): Promise<KafkaBackend> {
  const backend = await open(...given);
  onTestFinished(() => backend.close());
  return backend;
}

async function consume(topic: string, count: number) {
  const consumer = new Consumer({
    ...client(),
    groupId: `reader-${topic}`,
    deserializers: stringDeserializers,
    maxWaitTime: 100,
  });
  onTestFinished(() => consumer.close(true));
  const found = [];
  for await (const { partition, key, value, headers } of await consumer.consume({
    topics: [topic],
    mode: 'earliest',
    autocommit: false,
  })) {
    if (found.push({ partition, key, value, headers: Object.fromEntries(headers) }) === count) {
      break;
    }
  }
  return found;
}

/** The next request that stores records is carried out, and `instead` happens in place of its answer. */
function loseAnswer(instead: () => void = () => {}): void {
  const { use } = Connections.prototype;
  const spy = vi.spyOn(Connections.prototype, 'use').mockImplementation(async function (this: Connections, ...given) {
    const answer = await use.apply(this, given);
    if (answer instanceof Object && 'responses' in answer) {
      spy.mockRestore();
      instead();
      throw new Error('connection reset');
    }
    return answer;
  });
}

async function createTopic(topic: string, settings: Readonly<Record<string, string>>, partitions = 1): Promise<void> {
  const configs = Object.entries(settings).map(([name, value]) => ({ name, value }));
  await admin.createTopics({ topics: [topic], partitions, configs });
}

/** All records of a topic. */
async function contentsOf(topic: string): ReturnType<typeof consume> {
  const consumer = new Consumer({ ...client(), groupId: 'offsets' });
  onTestFinished(() => consumer.close(true));
  const ends = (await consumer.listOffsets({ topics: [topic] })).get(topic) ?? [];
  const count = Number(ends.reduce((sum, end) => sum + end, 0n));
  return count === 0 ? [] : consume(topic, count);
}

/** Replaces some requests of every connection until the test ends. */
function replaceRequests(replace: (api: KafkaRequests) => Partial<KafkaRequests>): void {
  const { use } = Connections.prototype;
  const spy = vi.spyOn(Connections.prototype, 'use').mockImplementation(function (
    this: Connections,
    to,
    signal,
    request,
  ) {
    return use.call(this, to, signal, (connection, api) => request(connection, { ...api, ...replace(api) }));
  });
  onTestFinished(() => spy.mockRestore());
}

/** Listens on `port` until the test ends. */
async function listen(port: number, onConnection: (socket: Socket) => void): Promise<void> {
  const server = createServer((socket) => onConnection(socket.on('error', () => {})));
  await once(server.listen(port, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
}

const FAULT_REASONS: Readonly<Record<Fault, string>> = {
  'rate-limit': 'THROTTLING_QUOTA_EXCEEDED',
  'full-disk': 'KAFKA_STORAGE_ERROR',
  permanent: 'TOPIC_AUTHORIZATION_FAILED',
};
let topics = 0;

/** The size limit is the broker's own. The faults are injected, because a single broker exits when its disk is full. */
async function topicDestination({ bytesMax = 2 ** 20, faultAt, isDown }: Conditions): Promise<Destination> {
  const topic = `contract-${topics++}`;
  await createTopic(topic, { 'max.message.bytes': String(bytesMax) });
  let attempt = 0;
  replaceRequests(({ produce }) => ({
    produce: (...given) => {
      const fault = faultAt?.(attempt++);
      return fault === undefined ? produce(...given) : Promise.reject(new ProtocolError(FAULT_REASONS[fault]));
    },
  }));
  const [port = 0] = await freePorts(1);
  const forward = (socket: Socket): void =>
    void socket.pipe(connectTcp(Number(new URL(broker.url).port), '127.0.0.1').on('error', () => {})).pipe(socket);
  return {
    text: `${isDown === true ? `kafka://127.0.0.1:${port}` : broker.url}/${topic}`,
    comeUp: () => listen(port, forward),
    received: async () => (await contentsOf(topic)).map(({ key }) => key),
  };
}

// The broker is a Java program.
describe.skipIf(!canRunBroker())('Kafka', () => {
  beforeAll(async () => {
    broker = await startBroker();
    admin = new Admin(client());
  }, BROKER_START_MS);
  afterAll(async () => {
    await admin?.close();
    await broker?.stop();
  });

  groupContract('Kafka', open);
  sinkContract('Kafka', topicDestination);

  test('carries tasks of the built program, which the cluster lists and evicts', { timeout: 240_000 }, async () => {
    const dashboard = `127.0.0.1:${await freePort()}`;
    await using cluster = await TestCluster.start({ stores: 1, pdSettings: [`dashboard.addr=${dashboard}`] });
    const db = await cluster.client({ timeoutMs: 60_000 });
    const { groups } = db.admin();
    await createStream(cluster, db, 2);
    await using tasks = new Tasks(cluster, 'built', ['--kafka', broker.url, '--session-timeout', '2m']);
    const [killed] = [tasks.start(), tasks.start()];
    await tasks.untilReading(2);
    await using writer = new Writer(db, 50);
    await waitFor('both tasks in the description', async () => (await groups.describe('built')).tasks.length === 2);
    if (CHROMIUM !== undefined) {
      const faults: string[] = [];
      await using browser = await launch();
      const page = await openPage(browser, `http://${dashboard}/#/streams`, faults);
      await page.getByRole('table', { name: 'Task groups' }).getByRole('link', { name: 'built' }).click();
      await page.getByText('The tasks and partitions of this group are stored in Kafka').waitFor();
      await page.getByRole('row', { name: new RegExp(`^built ${STREAM} `) }).waitFor();
      expect([faults, await page.locator('.failure').count()]).toEqual([[], 0]);
    }
    await killed.kill();
    expect(killed.stderr).not.toContain('DeprecationWarning');
    await groups.evict('built', /task (built-\S+)/.exec(killed.stderr)?.[1] as string);
    await tasks.untilReading(2);
    await writer.stop();
    expect(await tasks.verdict(writer)).toMatchObject({ delivered: writer.count, missing: [], disorder: [] });
    await expect(groups.reset('built', 'now')).rejects.toThrow('has running tasks');

    await groups.create('program', { stream: STREAM, kafka: broker.url, sessionTimeoutMs: 120_000 });
    await db.put(keyOf(0), 'before the reset');
    await groups.reset('program', 'now');
    await db.put(keyOf(0), 'behind it');
    const batches = db.changes({ group: 'program' }).batches();
    expect((await batches.next()).value?.changes).toMatchObject([{ value: utf8('behind it') }]);
    expect((await admin.describeGroups({ groups: ['program'] })).get('program')?.members.size).toBe(1);
    await batches.return();
  });

  test('the Kafka examples of the manual work and print what is shown', { timeout: 240_000 }, async () => {
    const { after } = splitAtKafka(readText('docs/developing/sinks.md'));
    expect(after).toContain('braid group run');
    await runGuide(after, Number(new URL(broker.url).port));
  });

  test('shows the group on its heartbeat topic, and each task in a group of its own on the sync topic', async () => {
    const backend = await connect('orders');
    const [a, b] = [new TestMember(backend, 'a'), new TestMember(await connect('orders'), 'b')];
    const [, { memberId }] = await settled(a, b);
    const ours = (names: Iterable<string>): string[] =>
      [...names].filter((name) => name.startsWith('orders')).toSorted();
    const groups = async (): Promise<string[]> => ours((await admin.listGroups()).keys());
    expect(ours(await admin.listTopics())).toEqual(['orders_connector_heartbeat', 'orders_connector_sync']);
    const described = (await admin.describeGroups({ groups: ['orders'] })).get('orders');
    expect(described?.members.get(memberId)?.metadata?.topics).toEqual(['orders_connector_heartbeat']);
    expect(await backend.members()).toContainEqual({ memberId, taskID: 'b' });
    await eventually(async () =>
      expect(await groups()).toEqual(['orders', 'orders_connector_sync.a', 'orders_connector_sync.b']),
    );
    await backend.evict(memberId);
    await settled(a);
    await a.session.leave();
    await eventually(async () => expect(await groups()).toEqual(['orders']));
    await backend.drop();
    await eventually(async () => expect(ours(await admin.listTopics())).toEqual([]));
  });

  test('generations grow although the broker has forgotten the group', async () => {
    const a = new TestMember(await connect('forgotten'), 'a');
    const [before] = await settled(a);
    await a.session.leave();
    await admin.deleteGroups({ groups: ['forgotten'] });
    const [after] = await settled(new TestMember(await connect('forgotten'), 'b'));
    expect(after.generation).toBeGreaterThan(before.generation);
  });

  test('a group of the same name in another cluster neither reads old messages nor joins', async () => {
    const first = await connect('twin');
    await first.syncLog.append(utf8('old'));
    await settled(new TestMember(first, 'a'));
    const second = await connect('twin', { cluster: '2' });
    await second.syncLog.append(utf8('new'));
    expect((await second.syncLog.read(0, WANTED)).map(({ value }) => fromUtf8(value))).toEqual(['new']);
    const { events } = new TestMember(second, 'b');
    await eventually(() =>
      expect(events).toMatchObject([{ type: 'failed', error: { hint: expect.stringContaining('another name') } }]),
    );
  });

  test('a session time-out that the broker does not allow ends the task', async () => {
    const { events } = new TestMember(await connect('hasty'), 'a', 500);
    await eventually(() =>
      expect(events).toMatchObject([{ type: 'failed', error: { reason: 'INVALID_SESSION_TIMEOUT' } }]),
    );
  });

  test('speaks TLS and signs in, and says which of the two is wrong', async () => {
    const { url, ca, passwordFile } = broker.secured;
    const through = (options: string) =>
      connect('secured', { brokers: `${url}?password-file=${passwordFile}&${options}` });
    await settled(new TestMember(await through(`user=braid&ca=${ca}`), 'a'));
    await expect(through(`user=nobody&ca=${ca}`)).rejects.toMatchObject({ reason: 'SASL_AUTHENTICATION_FAILED' });
    for (const options of ['user=braid', `user=braid&ca=${ca}&cert=${ca}&key=${passwordFile}`]) {
      await expect(through(options)).rejects.toMatchObject({ hint: expect.stringContaining('check ca') });
    }
  });

  test('the sink keeps the order of each key, with tombstones, and ranges in every partition', async () => {
    const sink = await testSink(`${broker.url}/changes?partitions=3&tombstones&control-topic=control`);
    const keys = Array.from({ length: 12 }, (_, i) => `key/${i}`);
    await Promise.all(
      keys.map((key) => sink.write([changeOf(key), changeOf(key, '', { type: 'delete', number: 1 })], WANTED)),
    );
    await sink.write([changeOf('a', '', { type: 'delete-range', end: utf8('z') }), WATERMARK], WANTED);
    const found = await consume('changes', 3 * keys.length + 3);
    for (const key of keys) {
      const partition = compatibilityPartitioner({ topic: 'changes' }, Buffer.from(key)) % 3;
      expect(found.filter((one) => one.key === key)).toMatchObject([
        {
          partition,
          headers: { ts: String(TS), seq: '0', token: '7-4', op: 'put' },
          value: expect.stringContaining('"value":"v"'),
        },
        { partition, headers: { seq: '1', op: 'delete' } },
        { partition, value: undefined },
      ]);
    }
    expect([0, 1, 2].map((i) => found.findLast(({ partition }) => partition === i)?.headers['op'])).toEqual(
      Array(3).fill('deleteRange'),
    );
    expect(await consume('control', 1)).toMatchObject([{ key: 'watermark' }]);
  });

  test('a lost answer neither doubles a record nor swallows the next', async () => {
    const sink = await testSink(`${broker.url}/lossy`);
    await sink.write([changeOf('a')], WANTED);
    loseAnswer();
    await sink.write([changeOf('b')], WANTED);
    const gone = new AbortController();
    loseAnswer(() => gone.abort());
    await expect(sink.write([changeOf('c')], gone.signal)).rejects.toThrow('aborted');
    await sink.write([changeOf('d')], WANTED);
    expect((await consume('lossy', 4)).map(({ key }) => key)).toEqual([...'abcd']);
  });

  test('a retry sends only the records of the partition that failed', async () => {
    await createTopic('retried', {}, 2);
    const sink = await testSink(`${broker.url}/retried`);
    const changes = Array.from({ length: 10 }, (_, i) => changeOf(`key/${i}`));
    // The partitions of a new topic refuse records until the broker leads them.
    await sink.write(changes, WANTED);
    const sent: string[] = [];
    replaceRequests((api) => ({
      produce: (to, acks, timeout, messages, ...rest) => {
        sent.push([...new Set(messages.map(({ partition }) => String(partition)))].toSorted().join(' '));
        // The broker refuses a partition that it does not know with an error that can be retried.
        const misdirected = messages.map((one) => (one.partition === 1 ? { ...one, partition: 9 } : one));
        return api.produce(to, acks, timeout, sent.length === 1 ? misdirected : messages, ...rest);
      },
    }));
    await sink.write(changes, WANTED);
    expect(sent).toEqual(['0 1', '1']);
    expect(await contentsOf('retried')).toHaveLength(20);
  });

  test('a partition that refuses its batch repeats nothing in the others', async () => {
    await createTopic('uneven', { 'max.message.bytes': '20000' }, 3);
    const sink = await testSink(`${broker.url}/uneven`, { onRefused: 'skip' });
    const keys = Array.from({ length: 30 }, (_, i) => `key/${i}`);
    await sink.write([changeOf('big', 'x'.repeat(30_000)), ...keys.map((key) => changeOf(key))], WANTED);
    expect((await contentsOf('uneven')).map(({ key }) => key).toSorted()).toEqual(keys.toSorted());
  });

  test('a deleted range that is sent again is followed by the later changes again', async () => {
    await createTopic('repeated', { 'max.message.bytes': '20000' }, 2);
    const sink = await testSink(`${broker.url}/repeated`, { onRefused: 'skip' });
    const keys = Array.from({ length: 10 }, (_, i) => `key/${i}`);
    const range = changeOf('a', '', { type: 'delete-range', end: utf8('z') });
    await sink.write([range, ...keys.map((key) => changeOf(key)), changeOf('big', 'x'.repeat(30_000))], WANTED);
    const found = await contentsOf('repeated');
    const surviving = [0, 1].flatMap((partition) => {
      const records = found.filter((one) => one.partition === partition);
      return records.slice(records.findLastIndex(({ headers }) => headers['op'] === 'deleteRange') + 1);
    });
    expect(surviving.map(({ key }) => key).toSorted()).toEqual(keys);
  });

  test('an old task notices added partitions, and agrees with a new task', async () => {
    const clock = new ManualClock();
    const warnings: string[] = [];
    const records = Array.from({ length: 12 }, (_, i) => changeOf(`key/${i}`));
    await createTopic('growing', {});
    await testSink(`${broker.url}/growing`);
    const old = await testSink(`${broker.url}/growing`, { clock, warn: (text) => warnings.push(text) });
    await old.write([changeOf('first')], WANTED);
    await admin.createPartitions({ topics: [{ name: 'growing', count: 4, assignments: null }] });
    await eventually(async () => {
      const { topics: found } = await admin.metadata({ topics: ['growing'], forceUpdate: true });
      expect(found.get('growing')?.partitionsCount).toBe(4);
    });
    await (await testSink(`${broker.url}/growing`)).write(records, WANTED);
    await clock.settle(sleep(clock, 500, 'test'));
    await old.write(records, WANTED);
    const places = (await contentsOf('growing')).map(({ key, partition }) => `${key} in ${partition}`);
    expect(new Set(places).size).toBe(records.length + 1);
    expect(warnings).toEqual([expect.stringContaining('now has 4 partitions instead of 1')]);
  });

  test('a compacted sync topic fails permanently, with its reason', async () => {
    await createTopic('compacted_connector_sync', { 'cleanup.policy': 'compact' });
    await expect((await connect('compacted')).syncLog.append(utf8('{}'))).rejects.toMatchObject({
      retryable: false,
      hint: expect.stringContaining('set cleanup.policy of compacted_connector_sync to delete'),
    });
  });

  /** The broker appears to support only the older versions of some requests, by the number of the request. */
  function limitVersions(newest: Readonly<Record<number, number>>): void {
    const { async: ask } = apiVersionsV3.api;
    const spy = vi.spyOn(apiVersionsV3.api, 'async').mockImplementation(async (...given) => {
      const answer = await ask(...given);
      return {
        ...answer,
        apiKeys: answer.apiKeys.map((one) => ({ ...one, maxVersion: newest[one.apiKey] ?? one.maxVersion })),
      };
    });
    onTestFinished(() => spy.mockRestore());
  }

  test('a group works with the request versions of Kafka 3.0', async () => {
    limitVersions({ [metadataV12.api.key]: 11, [joinGroupV9.api.key]: 7, [leaveGroupV5.api.key]: 4 });
    const newer = [metadataV12, joinGroupV9, leaveGroupV5].map(({ api }) => vi.spyOn(api, 'async'));
    onTestFinished(() => newer.forEach((spy) => spy.mockRestore()));
    const backend = await connect('elder');
    const member = new TestMember(backend, 'a');
    await settled(member);
    await member.session.leave();
    expect(await backend.members()).toEqual([]);
    expect(newer.flatMap(({ mock }) => mock.calls)).toEqual([]);
  });

  test('an older broker is refused immediately', async () => {
    limitVersions({ [findCoordinatorV4.api.key]: 3 });
    await expect(reachBrokers(broker.url, realClock(), undefined)).rejects.toMatchObject({
      retryable: false,
      hint: expect.stringContaining('Kafka 3.0 or newer'),
    });
  });

  test('a listener that only hangs up is not tried for ever', async () => {
    const clock = new ManualClock();
    const kafka = await KafkaCluster.open(
      parseKafkaAddress(broker.secured.url.replace('kafkas', 'kafka')),
      clock,
      undefined,
      (opened) => Promise.resolve(opened),
    );
    onTestFinished(() => kafka.close());
    const ask = () => kafka.askAny('test', (to, api) => api.metadata(to, [], false, false));
    await expect(ask()).rejects.toMatchObject({ retryable: true });
    await clock.settle(sleep(clock, 30_000, 'test'));
    await expect(ask()).rejects.toMatchObject({ retryable: false, hint: expect.stringContaining('kafkas://') });
  });

  test('the largest change fits a topic that the sink made', { timeout: 120_000 }, async () => {
    const value = new Uint8Array(ENTRY_BYTES_MAX - 1).fill(1);
    const sink = await testSink(`${broker.url}/largest`, { format: 'cloudevents' });
    await expect(sink.write([changeOf('k', '', { value, previous: value })], WANTED)).resolves.toBeUndefined();
  });

  test('a large value fits a topic that the sink made; another topic says what to raise', async () => {
    const large = [changeOf('k', 'x'.repeat(3_000_000))];
    await (await testSink(`${broker.url}/large`)).write(large, WANTED);
    await admin.createTopics({ topics: ['narrow'] });
    await expect((await testSink(`${broker.url}/narrow`)).write(large, WANTED)).rejects.toMatchObject({
      retryable: false,
      hint: expect.stringContaining('max.message.bytes'),
    });
  });

  test(
    'members and the sync log go on after the broker was killed',
    async () => {
      const backend = await connect('restart');
      const a = new TestMember(backend, 'a', 600_000);
      await settled(a);
      const offset = await backend.syncLog.append(utf8('before'));
      await broker.restart();
      expect(await backend.syncLog.append(utf8('after'))).toBe(offset + 1);
      await settled(a, new TestMember(backend, 'b'));
    },
    BROKER_START_MS,
  );
});
