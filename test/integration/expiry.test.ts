/** TTLs in transactions, snapshots and backups on real processes, after PD's timestamps have jumped. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Braid, connect, json, utf8 } from '../../src/index.ts';
import { freePorts } from '../support/free-ports.ts';
import { braid, waitFor } from './cluster.ts';
import { Members } from './placement-members.ts';

let members: Members;
let db: Braid<string, number>;

beforeAll(async () => {
  members = new Members(await freePorts(4));
  await members.found();
  await Promise.all([1, 2, 3].map((n) => members.store(n)));
  db = (await connect({ pd: members.endpoints.split(','), timeoutMs: 30_000 })).withCodec({ key: utf8, value: json() });
  const admin = db.admin();
  await waitFor('a split', async () => {
    const { region } = await admin.region({ key: utf8.encode('x') });
    return region.range.start.length > 0 || (await admin.splitRegion(region.id, [utf8.encode('m')]), false);
  });
  await waitFor('a transaction', () => db.transaction((tx) => tx.getMany(['a', 'x'])));
});

afterAll(async () => {
  await db.close();
  await members[Symbol.asyncDispose]();
});

async function countToFive(keys: string[], ttlMs: number) {
  for (let n = 0; n < 5; n++) {
    await db.transaction(async (tx) => {
      const count = ((await tx.get(keys[0]!)) ?? 0) + 1;
      keys.forEach((key) => tx.put(key, count, { ttlMs }));
    });
  }
  const entries = await Promise.all(keys.map((key) => db.get(key, { details: true })));
  expect(entries).toMatchObject(keys.map(() => ({ value: 5, expireAtMs: entries[0]?.expireAtMs })));
}

test("a counter with a TTL counts after PD's leadership has moved", async () => {
  for (let n = 0; n < 4; n++) {
    expect(await members.ctl('transfer-leader')).toMatchObject({ code: 0 });
  }
  await countToFive(['a', 'x'], 6_000);
});

test('all readers agree after a recovery of PD', async () => {
  const survivor = await members.leader();
  await Promise.all([1, 2, 3].map((n) => members.kill(n)));
  const recovered = await braid(['pd', 'recover', '--data-dir', members.directory.join(`pd${survivor}`), '--yes']);
  expect(recovered.code, recovered.stderr).toBe(0);
  await members.start(survivor);
  await db.put('seat', 1, { ttlMs: 300_000 });
  await using snapshot = await db.snapshot();
  expect(await Promise.all([db.get('seat'), db.transaction((tx) => tx.get('seat')), snapshot.get('seat')])).toEqual([
    1, 1, 1,
  ]);
  const backup = await braid([
    'backup',
    members.directory.join('backup'),
    '--prefix',
    'seat',
    '--pd',
    members.endpoints,
    '-o',
    'json',
  ]);
  expect(JSON.parse(backup.stdout)).toMatchObject({ entries: 1, consistentAt: expect.any(String) });
  await countToFive(['b'], 60_000);
  await countToFive(['c', 'y'], 60_000);
  await db.put('brief', 1, { ttlMs: 200 });
  await waitFor('the expiry', async () => !(await db.transaction((tx) => tx.has('brief'))));
});
