/** What an operator sees of task groups in trouble, and what groups deliver after a restore. All on real processes. */
import { once } from 'node:events';
import { appendFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { REAL_CONNECTOR } from '../../src/cli/session.ts';
import { type Braid, prefix } from '../../src/index.ts';
import { type RunOutcome, runWith } from '../unit/cli/harness.ts';
import { Program, TestCluster, waitFor } from './cluster.ts';

const LIMIT_MS = 180_000;

let cluster: TestCluster;
let db: Braid;

beforeAll(async () => {
  cluster = await TestCluster.start({ stores: 1 });
  db = await cluster.client({ timeoutMs: 60_000 });
}, LIMIT_MS);

afterAll(() => cluster?.[Symbol.asyncDispose]());

const run = (at: TestCluster, ...words: string[]): Promise<RunOutcome> =>
  runWith(REAL_CONNECTOR, [...words, '--pd', at.pdAddress, '--timeout', '60s']);

async function expectEverywhere(group: string, code: string, cause: string, text: string): Promise<void> {
  await waitFor(
    `${code} of ${group}`,
    async () => (await db.admin().groups.get(group)).problems.some((one) => one.code === code && one.cause === cause),
    LIMIT_MS,
  );
  for (const words of ['ctl check', 'ctl status', 'group list', `group describe ${group}`]) {
    const { code: exitCode, stdout } = await run(cluster, ...words.split(' '));
    expect([exitCode, stdout], words).toEqual([
      words === 'ctl check' ? 5 : 0,
      expect.stringMatching(new RegExp(`${code}.*group ${group} .*${text}`)),
    ]);
  }
  const metrics = await (await fetch(`http://${cluster.pdAddress}/metrics`)).text();
  expect(metrics).toMatch(
    new RegExp(`^braid_group_problem\\{group="${group}".*code="${code}",cause="${cause}"\\} 1`, 'm'),
  );
}

test('lag, a stalled sink and a dropped stream show in every view with their cause', {
  timeout: LIMIT_MS,
}, async () => {
  const { groups, streams } = db.admin();
  let status = 204;
  const receiver = createServer((request, response) =>
    request.resume().on('end', () => response.writeHead(status).end()),
  );
  await once(receiver.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => receiver.close().closeAllConnections());
  const sink = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/secret`;
  await streams.create('mail', { range: prefix('mail/') });
  await groups.create('mail', { sink, maxLagMs: 1, rebalanceDelayMs: 0, sessionTimeoutMs: LIMIT_MS });
  await expectEverywhere('mail', 'GroupLagging', 'no-task', 'no task is running');

  await groups.set('mail', { maxLagMs: LIMIT_MS });
  const task = new Program(['group', 'run', 'mail', '--pd', cluster.pdAddress]);
  onTestFinished(async () => void (await task.kill()));
  await waitFor('the task', async () => (await groups.get('mail')).state === 'stable', LIMIT_MS);
  status = 503;
  await db.put('mail/1', 'hello');
  await expectEverywhere('mail', 'GroupStalled', 'sink', 'status 503');
  status = 204;
  await waitFor('the recovery', async () => (await groups.get('mail')).problems.length === 0, LIMIT_MS);

  status = 404;
  await db.put('mail/2', 'hello');
  await waitFor('the exit of the task', async () => (await groups.get('mail')).state === 'empty', LIMIT_MS);
  await expectEverywhere('mail', 'GroupStalled', 'sink', 'no running task.*status 404');
  await run(cluster, 'stream', 'drop', 'mail', '--yes');
  await expectEverywhere('mail', 'GroupHistoryCut', 'stream-dropped', 'was dropped');
  await groups.drop('mail');
  expect((await groups.list()).length).toBe(0);
});

/** The next `count` changes of a group, after which it stops. An entry of a scan has a star. */
async function next(client: Braid, group: string, count: number): Promise<string[]> {
  const seen: string[] = [];
  let left = count;
  const onReset = ({ action }: { readonly action: string }): void => void seen.push(action);
  for await (const change of client.changes({ group, onReset })) {
    seen.push(`${Buffer.from(change.key).toString()}${change.type === 'put' && change.isInitial ? '*' : ''}`);
    change.ack();
    if (--left === 0) {
      break;
    }
  }
  return seen;
}

test('a restored group delivers next what the restore says', { timeout: LIMIT_MS }, async () => {
  const { groups, streams } = db.admin();
  const settings = { rebalanceDelayMs: 0, sessionTimeoutMs: LIMIT_MS, sink: 'jsonl:./out' };
  await streams.create('orders', { range: prefix('o/') });
  await groups.create('behind', { ...settings, stream: 'orders' });
  for (const key of ['o/1', 'o/2', 'o/3']) {
    await db.put(key, 'v');
  }
  expect(await next(db, 'behind', 2)).toEqual(['o/1', 'o/2']);
  await groups.create('current', { ...settings, stream: 'orders' });
  const backup = cluster.directory.join('backup');
  expect((await run(cluster, 'backup', backup)).stdout).toMatch(/task groups +2/);
  const restore = async (at: TestCluster, ...flags: string[]): Promise<string[]> => {
    const { code, stdout, stderr } = await run(at, 'restore', backup, '-o', 'json', ...flags);
    expect(code, stderr).toBe(0);
    const summary = JSON.parse(stdout) as { groups: { name: string; outcome: string; start: string | null }[] };
    return summary.groups.map(({ name, outcome, start }) => `${name} ${outcome} ${start}`);
  };

  await groups.drop('behind');
  expect(await restore(cluster, '--no-groups')).toEqual([]);
  expect(await restore(cluster)).toEqual(['behind restored position', 'current kept null']);
  expect(await next(db, 'behind', 1)).toEqual(['o/3']);

  await using other = await TestCluster.start({ stores: 1 });
  const copy = await other.client({ timeoutMs: 60_000 });
  const outcomes = ['behind restored initial', 'current restored now'];
  expect([await restore(other, '--dry-run'), await copy.admin().groups.list()]).toEqual([outcomes, []]);
  expect(await restore(other)).toEqual(outcomes);
  expect(await copy.admin().groups.get('behind')).toMatchObject({ stream: 'orders', config: settings });
  expect(await next(copy, 'behind', 3)).toEqual(['backfill', 'o/1*', 'o/2*', 'o/3*']);
  await copy.put('o/4', 'v');
  // If the group stopped before it saw the end of its scan, the scan finds the new key.
  expect((await next(copy, 'behind', 1)).join()).toMatch(/^o\/4\*?$/);
  expect(await next(copy, 'current', 1)).toEqual(['o/4']);

  // The cluster now has an entry that the sink of the group has not got from the original.
  await copy.admin().groups.drop('current');
  expect(await restore(other)).toEqual(['behind kept null', 'current restored initial']);
  await copy.admin().groups.drop('current');
  await run(other, 'stream', 'drop', 'orders', '--yes');
  await copy.admin().streams.create('orders', { range: prefix('p/') });
  expect(await restore(other)).toEqual(['behind kept null', 'current skipped null']);

  appendFileSync(`${backup}/groups.json`, ' ');
  expect(await runWith(REAL_CONNECTOR, ['backup', 'verify', backup])).toMatchObject({
    code: 5,
    stdout: expect.stringContaining('groups.json'),
  });
});
