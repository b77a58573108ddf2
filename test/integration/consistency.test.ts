/** A value changed in the files of one stopped store is found, its replica fenced, and the replica replaced. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { all } from '../../src/index.ts';
import { TestCluster, braid, waitFor } from './cluster.ts';
import { changeOffline, readOffline } from './files-of-store.ts';

let cluster: TestCluster | undefined;

afterEach(async () => {
  await cluster?.[Symbol.asyncDispose]();
  cluster = undefined;
});

test('planted divergence on one of three stores', async () => {
  cluster = await TestCluster.start({
    stores: 3,
    storeSettings: [
      'raftstore.consistency-check=500ms',
      'raftstore.store-heartbeat=500ms',
      'raftstore.pd-heartbeat=1s',
    ],
  });
  const { pdAddress } = cluster;
  const client = await cluster.client();
  for (let i = 0; i < 50; i++) {
    await client.put(`key-${i}`, `value-${i}`);
  }
  const [region] = await client.regions(all());
  const victim = cluster.stores.find((store) => store.id !== region?.leader?.storeId);
  const oldPeer = region?.peers.find((peer) => peer.storeId === victim?.id);
  if (victim === undefined || oldPeer === undefined) {
    throw new Error('three stores have a follower');
  }
  await cluster.waitReplicated(3);
  await victim.stop();
  await changeOffline(victim, 'key-7', 'not what was written');
  await victim.start();

  const run = (...args: string[]): ReturnType<typeof braid> => braid([...args, '--pd', pdAddress]);
  const events = await waitFor('a new replica', async () => {
    const [now] = await client.regions(all());
    const peer = now?.peers.find((each) => each.storeId === victim.id);
    return peer !== undefined && peer.id !== oldPeer.id && peer.role === 'voter'
      ? (await run('ctl', 'events')).stdout
      : undefined;
  });
  expect(events).toContain('replica-damaged');
  expect(victim.isRunning).toBe(true);
  const healthy = await waitFor('a healthy cluster', async () => {
    const check = await run('ctl', 'check', 'consistency', '-o', 'json');
    return check.code === 0 ? check.stdout : undefined;
  });
  expect(healthy).toContain('damagedPeerIds');
  for (let i = 0; i < 50; i++) {
    expect(fromUtf8((await client.get(`key-${i}`)) ?? new Uint8Array())).toBe(`value-${i}`);
  }
  // The new replica holds what was written.
  const page = await victim.page<string>('/metrics');
  expect(page).toMatch(/braid_raftstore_fenced_replicas 0/);
  await victim.stop();
  expect(await readOffline(victim, 'key-7')).toBe('value-7');
  rmSync(join(victim.dataDir), { recursive: true, force: true });
}, 120_000);
