/** Records travel from a real cluster through a real broker to Flink's Debezium reader and Kafka Connect's JsonConverter. */
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { Consumer } from '@platformatic/kafka';
import { expect, onTestFinished, test } from 'vitest';
import { type GroupConfig, prefix } from '../../src/index.ts';
import { BROKER_START_MS, canRunBroker, startBroker } from '../support/kafka-broker.ts';
import { canRunJava, classpathOf, type JavaLibraries } from '../support/maven.ts';
import { Program, TestCluster, waitFor } from './cluster.ts';

const READERS: JavaLibraries = {
  id: 'flink-1.20.1-connect-4.1.1',
  artifacts: [
    'org.apache.flink:flink-json:1.20.1',
    'org.apache.flink:flink-table-common:1.20.1',
    'org.apache.kafka:connect-json:4.1.1',
    'org.apache.kafka:connect-api:4.1.1',
  ],
};
const SOURCE = fileURLToPath(new URL('readers/Readers.java', import.meta.url));
const LIMIT_MS = 240_000;

/** The stream, the settings and the number of Kafka records of each group. */
const GROUPS: Readonly<Record<string, readonly [string, Partial<GroupConfig>, number]>> = {
  released: ['new', { format: 'debezium' }, 7],
  strict: ['keys', { format: 'debezium-strict', keyIndex: 'index/' }, 10],
  schema: ['both', { format: 'debezium-schema', encoding: 'json', keyIndex: 'index/' }, 10],
  stopped: ['new', { format: 'debezium-strict' }, 6],
};

/** The key and the value of each record, as Readers.java takes them. */
async function consume(url: string, topic: string, count: number): Promise<string[]> {
  const bootstrapBrokers = [new URL(url).host];
  const consumer = new Consumer({ clientId: 'test', groupId: topic, bootstrapBrokers, retries: 30, maxWaitTime: 100 });
  onTestFinished(() => consumer.close(true));
  const text = (bytes: Buffer | undefined): string => (bytes?.length ? bytes.toString('base64') : '-');
  const lines: string[] = [];
  for await (const { key, value } of await consumer.consume({ topics: [topic], mode: 'earliest', autocommit: false })) {
    if (lines.push(`${text(key)} ${text(value)} ${topic === 'schema'}`) === count) {
      break;
    }
  }
  return lines;
}

// Needs Java and Maven, and gives a notice without them.
test.skipIf(!canRunBroker() || !canRunJava('Flink', READERS))(
  'standard readers get every change right in the strict formats, and the released format warns',
  { timeout: BROKER_START_MS + LIMIT_MS },
  async () => {
    const broker = await startBroker();
    onTestFinished(() => broker.stop());
    await using cluster = await TestCluster.start({ stores: 1 });
    const db = await cluster.client({ timeoutMs: 60_000 });
    const { streams, groups } = db.admin();
    for (const [name, values] of [
      ['keys', 'keys'],
      ['new', 'new'],
      ['both', 'old+new'],
    ] as const) {
      await streams.create(name, { range: prefix('o/'), values });
    }
    await db.put('o/a', '1');
    const tasks = new Map<string, Program>();
    for (const [name, [stream, config]] of Object.entries(GROUPS)) {
      const sink = `${broker.url}/${name}?partitions=1&tombstones`;
      await groups.create(name, {
        ...config,
        stream,
        sink,
        from: 'initial',
        rebalanceDelayMs: 0,
        sessionTimeoutMs: LIMIT_MS,
      });
      const task = new Program(['group', 'run', name, '--pd', cluster.pdAddress]);
      onTestFinished(async () => void (await task.kill()));
      tasks.set(name, task);
    }
    const isScanned = async (): Promise<boolean> =>
      (await groups.save()).every(({ partitions }) =>
        Object.values(partitions).every(({ progress }) => progress.scanFrom === undefined),
      );
    await waitFor('the initial scans', isScanned, LIMIT_MS);
    await db.put('o/a', '2');
    await db.put(Uint8Array.of(0x6f, 0x2f, 0xff), '3');
    await db.put('o/t', '4', { ttlMs: 1 });
    await waitFor('the expiry', async () => (await db.get('o/t')) === undefined);
    await db.deleteRange(prefix('o/'));

    const lines = await Promise.all(
      Object.entries(GROUPS).map(([name, [, , count]]) => consume(broker.url, name, count)),
    );
    const input = `${lines.flat().join('\n')}\n`;
    const options = { input, encoding: 'utf8', stdio: 'pipe', timeout: LIMIT_MS } as const;
    const output = execFileSync('java', ['-XX:TieredStopAtLevel=1', '-cp', classpathOf(READERS), SOURCE], options);
    const read = output.split('\n').map((line) => line.split('\t'));
    const [released = [], strict = [], schema = [], stopped = []] = lines.map(({ length }) => read.splice(0, length));
    const flinkRows = (records: string[][]): string => records.flatMap(([rows]) => rows || []).join(' ');

    expect(flinkRows(released)).toBe('+I(o/a,null,1) throws +I(by//,base64,3) +I(o/t,null,4) -D(o/t,null,null) throws');
    expect(released[0]?.[1]).toBe('throws');
    expect(tasks.get('released')?.stderr).toMatch(/warning: .*updates.*deleted ranges.*record keys.*debezium-strict/);

    expect(flinkRows(strict)).toBe(
      '+I(o/a,utf8,null) -U(o/a,utf8,null) +U(o/a,utf8,null) +I(by//,base64,null) +I(o/t,utf8,null) -D(o/t,utf8,null) -D(o/a,utf8,null) -D(by//,base64,null)',
    );
    expect(flinkRows(schema)).toBe(
      '+I(o/a,utf8,1) -U(o/a,utf8,1) +U(o/a,utf8,2) +I(by//,base64,3) +I(o/t,utf8,4) -D(o/t,utf8,4) -D(o/a,utf8,null) -D(by//,base64,null)',
    );
    expect([...strict, ...schema, ...stopped].flat()).not.toContain('throws');
    expect(schema.at(-1)).toEqual(['', 'Struct{key=by//,keyEncoding=base64}', 'null']);
    expect(schema[1]?.[2]).toMatch(/^Struct\{before=Struct\{key=o\/a,.*value=1,.*after=Struct\{.*value=2,.*op=u/);
    await waitFor('an empty index', async () => (await db.scan(prefix('index/')).toArray()).length === 0);

    await waitFor('the refusal of the range', async () =>
      (await groups.get('stopped')).problems.some(
        ({ message, hint }) => /deleted range/.test(message) && hint.includes('--key-index'),
      ),
    );
  },
);
