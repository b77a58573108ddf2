/** Two processes of `braid group run` deliver to one webhook, which so sees the true order of their deliveries. */
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { prefix } from '../../src/client/kv/ranges.ts';
import { listen, LOOPBACK } from '../network/ports.ts';
import type { Stage } from '../run/stage.ts';
import { demand, PATIENCE_MS } from '../run/waiting.ts';
import { change, Consumer, deliverNative, type NativeChange } from './readers.ts';
import type { Workload } from './workload.ts';

/** Name of the workload, the stream and the group. */
export const GROUP = 'group';
export const SESSION_MS = 6000;
const TASKS = 2;

async function prepare(stage: Stage): Promise<void> {
  const { streams, groups } = stage.admin;
  const webhook = createServer((request, response) => {
    json(request).then(
      (records) => {
        (records as NativeChange[]).forEach((record) => deliverNative(stage, GROUP, record));
        response.end();
      },
      // Its task was killed while it sent.
      () => response.destroy(),
    );
  });
  const sink = `http://${LOOPBACK}:${await listen(webhook)}/`;
  await demand('a stream', () => streams.create(GROUP, { range: prefix(`${GROUP}/`), timeoutMs: PATIENCE_MS }));
  const args = ['group', 'run', GROUP, '--sink', sink, '--from', 'earliest', '--session-timeout', `${SESSION_MS}ms`];
  for (let task = 1; task <= TASKS; task++) {
    await new Consumer(stage, `${GROUP}-task-${task}`, () => args).start();
  }
  await demand('the tasks to join', async () => (await groups.describe(GROUP)).tasks.length === TASKS);
}

export const GROUP_WORKLOAD: Workload = {
  name: GROUP,
  about: 'a task group delivers every change at least once, first deliveries in order',
  readers: [{ name: GROUP, mayRepeat: true }],
  prepare,
  step: change,
};
