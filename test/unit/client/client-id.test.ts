import { expect, test } from 'vitest';
import { connectWith } from '../../../src/client/connect.ts';
import { prefix } from '../../../src/client/kv/ranges.ts';
import { createRng } from '../../../src/env/rng.ts';
import { CLIENT_ID_METADATA, formatClientId } from '../../../src/rpc/client-id.ts';
import { FakeCluster, PD_ADDRESS } from './fake-cluster.ts';

const origin = { program: 'shop.js', host: 'web-1', pid: 42 };

async function idsOf(seed: number, options: { name?: string } = {}): Promise<unknown[]> {
  const { clock, env, net } = new FakeCluster();
  const db = await clock.drive(connectWith({ ...env, rng: createRng(seed), origin }, { pd: PD_ADDRESS, ...options }));
  await clock.drive(Promise.all([db.put('k', 'v'), db.ttl('k'), db.lease(), db.deleteRange(prefix('x'))]));
  const atStores = net.arrivals.filter(({ address }) => address !== PD_ADDRESS);
  expect(new Set(atStores.map(({ method }) => method)).size).toBeGreaterThanOrEqual(3);
  return [...new Set(atStores.map(({ metadata }) => metadata?.[CLIENT_ID_METADATA]))];
}

test('all calls and streams of a client carry one id, which no other client has', async () => {
  expect(await idsOf(1)).toEqual([expect.stringMatching(/^shop\.js@web-1:42#[0-9a-f]{8}$/)]);
  expect(await idsOf(1)).not.toEqual(await idsOf(2));
  expect(await idsOf(1, { name: 'billing' })).toEqual([expect.stringMatching(/^billing@web-1:42#/)]);
});

test('an id is valid metadata, whatever the names are', () => {
  const name = 'é\n 😀x'.repeat(50);
  expect(formatClientId(name, { ...origin, host: name, pid: 2 ** 32 - 1 }, 2 ** 32 - 1)).toMatch(/^[!-~]{87}#f{8}$/);
});

test('only keep-alives have a high priority', async () => {
  const { clock, env, priorities } = new FakeCluster();
  const db = await clock.drive(connectWith(env, { pd: PD_ADDRESS }));
  await clock.drive(db.put('k', 'v'));
  expect(priorities).toEqual([0]);
  await clock.drive(db.lease());
  priorities.length = 0;
  await clock.advance(3_000);
  expect(priorities).toEqual([2]);
});
