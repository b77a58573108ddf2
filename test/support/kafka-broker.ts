/** A real Kafka broker on loopback. It needs Java 25 or newer, and Maven, which fetches the broker once. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { realClock } from '../../src/env/real/real-clock.ts';
import { parseKafkaAddress } from '../../src/taskgroup/kafka/address.ts';
import { KafkaCluster } from '../../src/taskgroup/kafka/cluster.ts';
import { createAuthority } from './certificates.ts';
import { freePorts } from './free-ports.ts';
import { canRunJava, classpathOf, type JavaLibraries } from './maven.ts';

const BROKER: JavaLibraries = { id: 'kafka-4.1.1', artifacts: ['org.apache.kafka:kafka_2.13:4.1.1'] };
/** For hooks that start a broker. */
export const BROKER_START_MS = 300_000;
/** A short life on few cores: no optimising compiler, no threads for garbage. */
const JVM = ['-Xmx400m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC'];

/** False, with a notice, where no broker can run. */
export const canRunBroker = (): boolean => canRunJava('Kafka', BROKER);

export interface TestBroker {
  /** `kafka://127.0.0.1:PORT` */
  readonly url: string;
  /** A second port, with TLS, for the user `braid`. */
  readonly secured: { readonly url: string; readonly ca: string; readonly passwordFile: string };
  /** Kills it and starts it on the same data and ports. */
  restart(): Promise<void>;
  stop(): Promise<void>;
}

function configure(directory: string, [plain, secured, controller]: readonly number[]): string {
  const authority = createAuthority();
  const { cert, key } = authority.issue();
  writeFileSync(join(directory, 'ca.pem'), authority.ca);
  writeFileSync(join(directory, 'broker.pem'), `${key}\n${cert}`);
  writeFileSync(join(directory, 'password'), 'for-tests\n');
  const settings = {
    'node.id': 1,
    'process.roles': 'broker,controller',
    'log.dirs': join(directory, 'topics'),
    listeners: `OPEN://127.0.0.1:${plain},SECURED://127.0.0.1:${secured},QUORUM://127.0.0.1:${controller}`,
    'listener.security.protocol.map': 'OPEN:PLAINTEXT,SECURED:SASL_SSL,QUORUM:PLAINTEXT',
    'inter.broker.listener.name': 'OPEN',
    'controller.listener.names': 'QUORUM',
    'controller.quorum.voters': `1@127.0.0.1:${controller}`,
    'ssl.keystore.type': 'PEM',
    'ssl.keystore.location': join(directory, 'broker.pem'),
    'sasl.enabled.mechanisms': 'PLAIN',
    'listener.name.secured.plain.sasl.jaas.config':
      'org.apache.kafka.common.security.plain.PlainLoginModule required user_braid="for-tests";',
    'auto.create.topics.enable': false,
    'offsets.topic.num.partitions': 1,
    'offsets.topic.replication.factor': 1,
    'group.initial.rebalance.delay.ms': 0,
    'group.min.session.timeout.ms': 1000,
    'log.cleaner.dedupe.buffer.size': 2 ** 21,
    'initial.broker.registration.timeout.ms': BROKER_START_MS,
  };
  const file = join(directory, 'broker.properties');
  writeFileSync(
    file,
    Object.entries(settings)
      .map(([name, value]) => `${name}=${value}\n`)
      .join(''),
  );
  return file;
}

/** Until it is among the brokers that it lists. Its group coordinator is still asleep then, as users meet it. */
function untilReady(url: string, child: ChildProcess): Promise<void> {
  const gone = new AbortController();
  let said = '';
  child.stderr?.on('data', (chunk: Buffer) => (said += chunk.toString()));
  child.once('exit', (code) => gone.abort(new Error(`the broker ended with ${code}: ${said}`)));
  return KafkaCluster.open(parseKafkaAddress(url), realClock(), gone.signal, async (kafka) => {
    const attempt = (): Promise<void> =>
      kafka.askAny('start', async (to, api) => {
        if ((await api.metadata(to, [], false, false)).brokers.length === 0) {
          throw new Error('not registered yet');
        }
      });
    await kafka.patiently(attempt, { limitMs: BROKER_START_MS });
    kafka.close();
  });
}

/** Call {@link canRunBroker} first. */
export async function startBroker(): Promise<TestBroker> {
  const directory = mkdtempSync(join(tmpdir(), 'braid-kafka-'));
  const ports = await freePorts(3);
  const config = configure(directory, ports);
  const url = `kafka://127.0.0.1:${ports[0]}`;
  const java = [...JVM, '-cp', classpathOf(BROKER)];
  let child: ChildProcess | undefined;
  const killNow = (): boolean => child?.kill('SIGKILL') ?? false;
  const kill = async (): Promise<void> => {
    if (killNow()) {
      await once(child as ChildProcess, 'exit');
    }
  };
  const restart = async (): Promise<void> => {
    await kill();
    child = spawn('java', [...java, 'kafka.Kafka', config], { stdio: ['ignore', 'ignore', 'pipe'] });
    await untilReady(url, child);
  };
  const stop = async (): Promise<void> => {
    await kill();
    process.off('exit', killNow);
    rmSync(directory, { recursive: true, force: true });
  };
  process.on('exit', killNow);
  try {
    await promisify(execFile)('java', [
      ...java,
      'kafka.tools.StorageTool',
      'format',
      '--cluster-id',
      'braid-tests',
      '--config',
      config,
    ]);
    await restart();
  } catch (error) {
    await stop();
    throw error;
  }
  const secured = {
    url: `kafkas://127.0.0.1:${ports[1]}`,
    ca: join(directory, 'ca.pem'),
    passwordFile: join(directory, 'password'),
  };
  return { url, secured, restart, stop };
}
