import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { fileURLToPath } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { sleep } from '../../../src/env/clock.ts';
import { parseKafkaAddress } from '../../../src/taskgroup/kafka/address.ts';
import { KafkaCluster } from '../../../src/taskgroup/kafka/cluster.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const ANY_FILE = fileURLToPath(import.meta.url);

test.each(['', `?user=app&password-file=${ANY_FILE}`])('a listener that hangs up is given up (%#)', async (query) => {
  await using server = createServer((socket) => socket.once('data', () => socket.end())).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = parseKafkaAddress(`kafka://127.0.0.1:${(server.address() as AddressInfo).port}${query}`);
  const clock = new ManualClock();
  const kafka = await KafkaCluster.open(address, clock, undefined, (opened) => Promise.resolve(opened));
  onTestFinished(() => kafka.close());
  const ask = () => kafka.askAny('test', (to, api) => api.metadata(to, [], false, false));
  await expect(ask()).rejects.toMatchObject({ retryable: true });
  await clock.settle(sleep(clock, 30_000, 'test'));
  await expect(ask()).rejects.toMatchObject({ retryable: false, hint: expect.stringContaining('kafkas://') });
});
