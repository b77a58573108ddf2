/** A TiKV client reads at the timestamp that it has taken, although transactions in plain regions keep no old values. */
import { describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { limitsOf, TxnCalls } from '../../src/client/txn/calls.ts';
import { tsAt } from '../../src/meta/timestamp.ts';
import { openStream } from '../../src/rpc/call.ts';
import { pdMethods } from '../../src/rpc/services/pd.ts';
import { fill, numbersOf } from '../support/txn-progress.ts';
import { CalmCluster } from './calm-cluster.ts';

interface Setup {
  readonly calm: CalmCluster;
  /** Writes the keys in one transaction. */
  readonly commit: (keys: readonly string[], value: number) => Promise<unknown>;
  /** Takes timestamps as TiKV's clients do, and returns the first. */
  readonly begin: (count?: number) => Promise<bigint>;
  /** Returns the value that a get and a scan find, or their error. */
  readonly read: (key: string, ts: bigint) => Promise<string>;
}

/** The keys a and b are in the first region and x is in the second. They have the value 1. */
const scenario = (script: (setup: Setup) => Promise<void>) =>
  CalmCluster.run(['m'], async (calm) => {
    const db = numbersOf(calm.db);
    await fill(db, ['a', 'b', 'x']);
    await calm.sleep(2_000);
    const { core } = await calm.cluster.connect('client-2');
    const calls = new TxnCalls(core);
    const begin = (count = 1) =>
      core.pd.onLeader(pdMethods.tso.path, 1_000, (channel) => {
        const stream = openStream(channel, pdMethods.tso, {});
        stream.send({ header: core.pd.header(), count, dcLocation: '' });
        return new Promise<bigint>((resolve) => {
          stream.onMessage = ({ timestamp }) =>
            resolve(tsAt(timestamp!.physical) + BigInt(timestamp!.logical - count + 1));
        });
      });
    const read = async (key: string, ts: bigint) => {
      const options = { ts, resolvedLocks: [], committedLocks: [] };
      const range = { start: utf8(key), end: utf8(`${key}0`) };
      const page = { reverse: false, limit: 10, maxBytes: 1_000, keysOnly: false };
      const [got, scanned] = [
        await calls.send({ type: 'get', keys: [utf8(key)], ...options }, limitsOf(core, 20_000)),
        await calls.send({ type: 'scan', range, ...page, ...options }, limitsOf(core, 20_000)),
      ].map((reply) => (reply.type === 'failed' ? reply.errors[0]!.type : fromUtf8(reply.entries[0]!.found!.value)));
      expect(scanned).toBe(got);
      return got!;
    };
    const commit: Setup['commit'] = (keys, value) =>
      db.writeMany(
        keys.map((key) => ({ type: 'put', key, value })),
        { atomic: true },
      );
    await script({ calm, commit, begin, read });
  });

const merge = async ({ calm }: Setup, source = 'a', target = 'x') =>
  calm.carryOut(
    calm.admin.mergeRegions({ source: (await calm.region(source)).id, target: (await calm.region(target)).id }),
  );

const EVENTS: [string, (setup: Setup) => Promise<unknown>][] = [
  ['nothing', () => Promise.resolve()],
  ['a split', async ({ calm }) => calm.carryOut(calm.admin.splitRegion((await calm.region('a')).id, [utf8('b')]))],
  ['a merge into its neighbor', merge],
  ['a merge of its neighbor', (setup) => merge(setup, 'x', 'a')],
  [
    'a new leader',
    async ({ calm }) => {
      const { id, peers, leader } = await calm.region('a');
      await calm.carryOut(calm.admin.transferLeader(id, peers.find((peer) => peer.id !== leader!.id)!.storeId));
    },
  ],
  [
    'a restart of all stores',
    async ({ calm }) => {
      await calm.sleep(1_000);
      [...calm.cluster.machines.keys()].forEach((id) => calm.cluster.crashStore(id, 'keep-all'));
      await calm.sleep(8_000);
    },
  ],
];

describe.each(EVENTS)('after %s', (_, happen) => {
  test('a read fails instead of showing a later transaction, and succeeds with a new timestamp', () =>
    scenario(async (setup) => {
      const { commit, begin, read } = setup;
      const ts = await begin();
      await commit(['a', 'b'], 2);
      await happen(setup);
      expect([await read('a', ts), await read('b', ts)]).toEqual(['too-early', 'too-early']);
      expect(await read('a', await begin())).toBe('2');
    }));

  test('a read shows an earlier transaction', () =>
    scenario(async (setup) => {
      const { calm, commit, begin, read } = setup;
      await commit(['a', 'b'], 2);
      // A restart blurs the moment of the commit by a second, and the margin for clock rates by a ninth of its age.
      await calm.sleep(2_500);
      const ts = await begin();
      await happen(setup);
      expect([await read('a', ts), await read('b', ts)]).toEqual(['2', '2']);
    }));
});

test.each<[string, (calm: CalmCluster) => void, number]>([
  ["PD's machine is suspended for 200 ms", ({ cluster }) => cluster.pdHost!.clock.suspend(200), 200],
  ["PD's machine is suspended for 3 s", ({ cluster }) => cluster.pdHost!.clock.suspend(3_000), 3_000],
  [
    "the stores' clocks run 2 % fast",
    ({ cluster }) => cluster.machines.forEach(({ clock }) => clock.setRate(1.02)),
    5_000,
  ],
  ["PD's clock runs 10 % slow", ({ cluster }) => cluster.pdHost!.clock.setRate(0.9), 5_000],
])('a snapshot shows no later transaction if %s', (_, disturb, waitMs) =>
  scenario(async ({ calm, commit, begin, read }) => {
    const [paid, shipped] = ['x', 'a'];
    await read(paid, await begin());
    const ts = await begin();
    await commit([paid], 2);
    await commit([shipped], 2);
    disturb(calm);
    await calm.sleep(waitMs);
    expect([await read(paid, ts), await read(shipped, ts)]).toEqual(['1', 'too-early']);
    expect(await read(shipped, await begin())).toBe('2');
  }),
);

test('a read shows a transaction that was acknowledged just before its timestamp', () =>
  scenario(async ({ commit, begin, read }) => {
    await commit(['a', 'b'], 2);
    const ts = await begin(3);
    await commit(['x'], 2);
    expect([await read('a', ts), await read('x', ts)]).toEqual(['2', 'too-early']);
  }));

test('a read fails instead of showing a transaction that a later plain read has missed', () =>
  scenario(async ({ calm, commit, begin, read }) => {
    const db = numbersOf(calm.db);
    calm.cluster.machines.forEach(({ disk }) => disk.setBehavior({ writeDelayMs: [150, 150] }));
    const committed = commit(['a', 'b'], 2);
    await calm.sleep(20);
    const ts = await begin();
    expect(await db.get('a')).toBe(1);
    await committed;
    expect(await read('a', ts)).toBe('too-early');
  }));

test('a region that is versioned on one side of a merge keeps the old values of a transaction on both sides', () =>
  scenario(async (setup) => {
    const { commit, begin, read } = setup;
    await read('a', await begin());
    await merge(setup);
    const ts = await begin();
    await commit(['a', 'x'], 2);
    expect([await read('a', ts), await read('x', ts)]).toEqual(['1', '1']);
    expect(await read('x', await begin())).toBe('2');
  }));
