/** A cluster with one stream and a task group on each backend, for the soak test and the benchmark. */
import { Option } from 'commander';
import { choice, words } from '../../../src/cli/common-options.ts';
import type { Braid } from '../../../src/index.ts';
import { canRunBroker, startBroker } from '../../support/kafka-broker.ts';
import { TestCluster } from '../cluster.ts';
import { Tasks, createStream } from './tasks.ts';

export const REGIONS = 12;
const BACKENDS = ['embedded', 'kafka'];

export const backendsFlag = (): Option =>
  new Option('--backends <names>', 'a group runs on each; kafka needs Java')
    .argParser((text) => words(text).map(choice(BACKENDS)))
    .default(BACKENDS);

/** @returns whether the groups could be started and `work` succeeded */
export async function withGroups(
  backends: readonly string[],
  options: Parameters<typeof TestCluster.start>[0],
  work: (groups: readonly Tasks[], cluster: TestCluster, db: Braid) => Promise<boolean>,
): Promise<boolean> {
  const hasKafka = backends.includes('kafka');
  if (hasKafka && !canRunBroker()) {
    process.stderr.write('Leave Kafka out with --backends embedded.\n');
    return false;
  }
  await using cluster = await TestCluster.start(options);
  const db = await cluster.client();
  await createStream(cluster, db, REGIONS);
  const broker = hasKafka ? await startBroker() : undefined;
  const groups = backends.map(
    (name) => new Tasks(cluster, name, name === 'kafka' && broker !== undefined ? ['--kafka', broker.url] : []),
  );
  try {
    return await work(groups, cluster, db);
  } finally {
    await Promise.all(groups.map((tasks) => tasks[Symbol.asyncDispose]()));
    await broker?.stop();
  }
}
