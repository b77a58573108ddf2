/** A faulty client of transactions cannot keep an administrator from backing up and deleting its keys. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { limitsOf, TxnCalls } from '../../src/client/txn/calls.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import { realClock, realRng } from '../../src/env/real/index.ts';
import { createRng } from '../../src/env/rng.ts';
import { all } from '../../src/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { storeClient } from '../../src/server/txn/resolver.ts';
import { type ClientCommand, faultyCommand, INVENTED_TIMESTAMPS } from '../support/faulty-client.ts';
import { seedsOf } from '../support/replay.ts';
import { pessimisticLock, prewrite } from '../support/txn-requests.ts';
import { braid, TestCluster } from './cluster.ts';

const LIMIT_MS = 60_000;

test('the locks of random commands end, and a backup and a deletion then succeed', async () => {
  await using cluster = await TestCluster.start({ pdSettings: ['transactions.history=6s'] });
  await cluster.waitReplicated(3);
  const db = await cluster.client({ timeoutMs: LIMIT_MS });
  const run = async (...args: string[]): Promise<void> => {
    const { code, stderr } = await braid([...args, '--pd', cluster.pdAddress, '--timeout', '60s']);
    expect(code, stderr).toBe(0);
  };
  const admin = db.admin();
  await admin.splitRegion((await admin.region({ key: utf8('m') })).region.id, [utf8('m')]);
  const net = createGrpcNet();
  const env = { net, clock: realClock(), rng: realRng(), log: SILENT_LOGGER };
  const core = storeClient(env, [cluster.pdAddress], admin.clusterId);
  onTestFinished(() => {
    core.destroy();
    return net.close(0);
  });
  const now = () => core.timestamps.take(limitsOf(core, LIMIT_MS));
  const send = (command: ClientCommand) => new TxnCalls(core).send(command, limitsOf(core, LIMIT_MS));

  const startTs = await now();
  for (const command of [
    prewrite(startTs, { a: 'cycle' }, { primary: utf8('x') }),
    prewrite(startTs, { x: 'cycle' }, { primary: utf8('a') }),
    prewrite(startTs, { b: 'long secondary' }, { isAsync: true, secondaries: [utf8('k'.repeat(1_000_000))] }),
    pessimisticLock(1n << 62n, 'future'),
  ]) {
    expect((await send(command)).type).not.toBe('failed');
  }
  const sequences = Array.from({ length: 100 }, async (_, i) => {
    const rng = createRng(seedsOf(1).first).fork(`${i}`);
    const choices = {
      startTs: rng.chance(0.3) ? rng.pick(INVENTED_TIMESTAMPS) : await now(),
      keys: [`a${i}`, `b${i}`, `x${i}`],
      otherKeys: ['', 'absent', 'k'.repeat(10_000)],
      ttlsMs: [0, 1_000, Number.MAX_SAFE_INTEGER],
    };
    for (let step = 0; step < 8; step++) {
      await send(faultyCommand(rng, { ...choices, nowTs: await now() }));
    }
  });
  await Promise.all(sequences);

  await vi.waitFor(async () => expect((await admin.transactions.locks()).locks.length).toBe(0), {
    timeout: LIMIT_MS,
    interval: 500,
  });
  await run('backup', cluster.directory.join('before'));
  await db.deleteRange(all());
  expect(await db.count(all())).toMatchObject({ keys: 0 });
  await run('backup', cluster.directory.join('after'));
});
