/** The built SDK in a process of its own: with two copies of the package, and when it closes while the servers hang. */
import { writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { Program, TestCluster } from './cluster.ts';

const SDK = resolve('dist/index.js');
let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.start({ stores: 1 });
});
afterAll(() => cluster[Symbol.asyncDispose]());

test('a client works with the exports of a module that was loaded again', async () => {
  const program = new Program([cluster.pdAddress, SDK, SDK], { main: resolve('test/integration/two-copies.js') });
  expect(await program.ended).toMatchObject({ code: 0, stdout: 'ok\n' });
});

test('a process exits cleanly after close, although the servers hang', async () => {
  const main = cluster.directory.join('close.mjs');
  writeFileSync(
    main,
    `import { connect, prefix } from ${JSON.stringify(SDK)};
    // Without the deadline of close, these timeouts would outlast the test.
    const db = await connect({ pd: '${cluster.pdAddress}', timeoutMs: 600_000, connectTimeoutMs: 60_000 });
    await db.lock('lock', { ttlMs: 600_000 });
    await (await db.lease({ ttlMs: 600_000 })).put('leased', '');
    await db.snapshot();
    await db.admin().streams.create('orders', { range: prefix('order/') });
    await db.subscribe({ group: 'orders' }, () => {}).ready;
    process.once('SIGUSR2', () => db.close().then(() => console.log('closed')));
    console.log('ready');`,
  );
  const program = new Program([], { main });
  const servers = [cluster.pd.child, cluster.store(1).program.child];
  onTestFinished(() => {
    servers.forEach((child) => child.kill('SIGCONT'));
    program.child.kill('SIGKILL');
  });
  await program.line(/^ready/m, 120_000);
  servers.forEach((child) => child.kill('SIGSTOP'));
  program.child.kill('SIGUSR2');
  expect(await program.ended).toMatchObject({ code: 0, stdout: 'ready\nclosed\n' });
});
