/** A store that serves Partitions is drained on a real cluster: they go on elsewhere, and files of them stay right. */
import { afterEach, expect, test } from 'vitest';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { Program, TestCluster, braid, waitFor } from './cluster.ts';

let cluster: TestCluster | undefined;

afterEach(async (context) => {
  if (context.task.result?.state === 'fail' && cluster !== undefined) {
    process.stderr.write(`${cluster.logs()}\n`);
  }
  await cluster?.[Symbol.asyncDispose]();
  cluster = undefined;
});

test('the Partitions of a drained pod move on in phases, and the store ends when it is empty', async () => {
  cluster = await TestCluster.start({
    stores: 4,
    podNames: ['pod1', 'pod2', 'pod3', 'pod4'],
    storeSettings: ['raftstore.store-heartbeat=500ms'],
    // The export and the diff must both finish before the move does.
    pdSettings: ['placement.proxy-threshold=10s'],
  });
  const client = await cluster.client({ timeoutMs: 60_000 });
  const { documents } = client.admin();
  const pd = ['--pd', cluster.pdAddress];
  const partition = async () => (await documents.list({ kind: 'Partition', name: 'p' })).documents[0];
  await documents.apply([
    { kind: 'Partition', metadata: { name: 'p' }, spec: { range: { start: 'a', end: 'o' }, primary: 'pod4' } },
  ]);
  await waitFor('the Partition', async () => (await partition())?.status === 'ready');
  await client.put('k', 'before');

  const leaving = cluster.store(4);
  const drained = await braid(['ctl', 'store', 'drain', String(leaving.id), '--yes', '--detach', ...pd]);
  expect(drained, drained.stderr).toMatchObject({ code: 0 });
  await waitFor('a move', async () => (await documents.list({ kind: 'Assignment' })).documents.length === 1);
  // A file made now says what somebody has written, and compares equal.
  const exported = await braid(['ctl', 'export', 'partition', ...pd]);
  expect(exported.stdout).toContain('primary: pod4');
  const diff = await new Program(['ctl', 'diff', '-f', '-', ...pd], { input: exported.stdout }).ended;
  expect(diff, diff.stderr).toMatchObject({ code: 0 });

  await leaving.program.ended;
  await waitFor(
    'the end of the move',
    async () => (await documents.list({ kind: 'Assignment' })).documents[0]?.settled,
  );
  const moved = await partition();
  expect([moved?.status, moved?.spec['primary']]).toEqual(['ready', expect.stringMatching(/^pod[123]$/)]);
  expect(fromUtf8((await client.get('k')) ?? new Uint8Array())).toBe('before');
});
