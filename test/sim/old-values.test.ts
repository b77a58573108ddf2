/** Old values are kept, and regions are versioned, only while somebody needs that. The history has its default of ten minutes. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { FULL_RANGE, rangeContains } from '../../src/base/key-range.ts';
import { limitsOf, TxnCalls } from '../../src/client/txn/calls.ts';
import type { Commit, Prewrite } from '../../src/codec/txn-command.ts';
import { oldValueRange } from '../../src/engine/keyspace.ts';
import { all, range, utf8 } from '../../src/index.ts';
import { StateIndex } from '../../src/storage/state-index.ts';
import { commit, prewrite } from '../support/txn-requests.ts';
import { CalmCluster } from './calm-cluster.ts';
import { tikvTransactor } from './transactions/tikv-client.ts';

const viewOf = ({ db }: Pick<CalmCluster, 'db'>) => db.withCodec({ key: utf8, value: utf8 });

async function reasons(calm: CalmCluster) {
  await calm.sleep(500);
  return (await calm.admin.regions()).regions.map(({ versionedFor }) => versionedFor ?? 'plain').join();
}

async function oldValues(calm: CalmCluster) {
  await calm.sleep(500);
  const stored = oldValueRange(FULL_RANGE);
  const { view } = calm.machineOf((await calm.region('')).leader).disk.database('db')!;
  return [...view.entriesFrom(stored.start)].filter(([key]) => rangeContains(stored, key)).length;
}

test('plain writes keep old values only while a snapshot is open, and the regions become plain soon after it', () =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf(calm);
    await db.transaction((tx) => tx.get('a'), { timeoutMs: 600_000, details: true });
    await calm.sleep(2_500);
    await db.put('a', '1');
    await db.put('b', '1');
    await db.deleteRange(range('b', 'c'));
    expect([await reasons(calm), await oldValues(calm)]).toEqual(['transaction,plain', 0]);
    const snapshot = await db.snapshot();
    await db.put('a', '2');
    await db.transaction((tx) => tx.put('c', '1'), { details: true });
    await calm.sleep(20_000);
    expect([await reasons(calm), await oldValues(calm), await snapshot.get('a')]).toEqual([
      'transaction,snapshot',
      2,
      '1',
    ]);
    await snapshot.close();
    await calm.sleep(20_000);
    expect([await reasons(calm), await oldValues(calm)]).toEqual(['plain,plain', 0]);
  }));

test('stores free their index of changes when their last region has become plain', () => {
  const forget = vi.spyOn(StateIndex.prototype, 'forgetChanges');
  onTestFinished(() => forget.mockRestore());
  return CalmCluster.run(['m'], async (calm) => {
    const snapshot = await viewOf(calm).snapshot({ range: range('x', 'y') });
    await calm.sleep(500);
    forget.mockClear();
    await calm.sleep(35_000);
    expect([await reasons(calm), forget.mock.calls.length]).toEqual(['plain,snapshot', 0]);
    await snapshot.close();
    await calm.sleep(55_000);
    expect([await reasons(calm), new Set(forget.mock.contexts).size]).toEqual(['plain,plain', 3]);
  });
});

test.each(['serializable', 'snapshot'] as const)(
  'with %s isolation, a reader whose keys are always overwritten runs once',
  (isolation) =>
    CalmCluster.run(['m'], async (calm) => {
      const db = viewOf(calm);
      const other = (await calm.cluster.connect('client-2')).braid;
      let runs = 0;
      const overwrite = () => Promise.all(['a', 'x'].map((key) => other.put(key, String(runs))));
      await overwrite();
      await db.transaction((tx) => tx.count(all()));
      await calm.sleep(2_500);
      const seen = await db.transaction(
        async (tx) => {
          const first = await tx.get('a');
          runs++;
          await overwrite();
          await calm.sleep(15_000);
          return [first, await tx.get('x')];
        },
        { isolation, timeoutMs: 60_000 },
      );
      expect([runs, seen]).toEqual([1, ['0', '0']]);
    }),
);

test('a TiKV client reads old values in a region that it had not used, also after a restart of PD', () =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf(calm);
    await db.transaction((tx) => tx.put('x', 'old'), { details: true });
    const { core } = await calm.cluster.connect('client-2');
    const seen = await tikvTransactor(core, calm.cluster.rng, () => {}).transact(async (tx) => {
      await calm.sleep(6_000);
      calm.cluster.crashPd('kill');
      await calm.sleep(25_000);
      await db.put('x', 'new');
      return tx.getMany(['x']);
    });
    expect(seen).toEqual(['old']);
  }));

test('a backup ends the versioning that nobody else has used', () =>
  CalmCluster.run(['g', 'm'], async (calm) => {
    const db = viewOf(calm);
    const data = calm.admin.regionData();
    const backup = await data.snapshot([FULL_RANGE]);
    await db.put('x', '1');
    expect(await reasons(calm)).toBe('backup,backup,backup');
    await db.transaction((tx) => tx.put('a', '1'), { details: true });
    await using snapshot = await db.snapshot({ range: range('g', 'm') });
    await db.put('h', '1');
    await backup.close();
    expect(await reasons(calm)).toBe('transaction,snapshot,plain');
    expect(await snapshot.get('h')).toBeUndefined();
  }));

test('a versioned region names the reason of a writing transaction, and forgets it when it becomes plain', () =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf(calm);
    const timestampReasons = async () => {
      await calm.sleep(500);
      return (await calm.admin.regions()).regions.map(({ versionedFor, timestampReason }) =>
        [versionedFor, timestampReason].join(),
      );
    };
    await db.transaction((tx) => tx.put('a', '1'), { details: true });
    expect(await timestampReasons()).toEqual(['transaction,details', ',']);
    await calm.sleep(20_000);
    await db.transaction((tx) => tx.get('a'), { details: true });
    expect(await timestampReasons()).toEqual(['transaction,', ',']);
    await db.transaction((tx) => ['a', 'x'].forEach((key) => tx.put(key, '2')));
    expect(await timestampReasons()).toEqual(['transaction,regions', 'transaction,regions']);
  }));

test.each([
  ['paused', 'plain', 'plain,plain,plain'],
  ['unavailable', 'plain', 'plain,plain,plain'],
  ['draining', 'versioned', 'plain,plain,plain'],
  ['lock', 'versioned', 'plain,plain,plain'],
  ['paused', 'versioned', 'plain,plain,transaction'],
  // The last region may have a lock that needs an outcome in the first one.
  ['unavailable', 'versioned', 'transaction,plain,transaction'],
] as const)('after "%s" on a %s region, the regions become %s', (mode, state, expected) =>
  CalmCluster.run(['g', 'm'], async (calm) => {
    const db = viewOf(calm);
    await (state === 'plain' ? db.put('x', '1') : db.transaction((tx) => tx.put('x', '1'), { details: true }));
    await calm.set('x', mode);
    await db.transaction((tx) => tx.put('a', '1'), { details: true });
    await db.transaction((tx) => tx.get('h'), { details: true });
    await calm.sleep(20_000);
    expect(await reasons(calm)).toBe(expected);
  }),
);

test.each(['serializable', 'snapshot'] as const)('after many writers, a %s reader still runs only once', (isolation) =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf({ db: (await calm.cluster.connect('client-2', { timeoutMs: undefined })).braid });
    const overwrite = (value: string) => Promise.all(['a', 'c'].map((key) => viewOf(calm).put(key, value)));
    await overwrite('old');
    for (let i = 0; i < 20; i++) {
      await db.transaction(async (tx) => tx.put('b', (await tx.get('a')) ?? ''), { details: true });
    }
    // The claims of the first writers expire.
    await calm.sleep(11_000);
    const seen = await db.transaction(
      async (tx) => {
        const first = await tx.get('a');
        await overwrite('new');
        if (isolation === 'snapshot') {
          tx.put('b', 'written');
        }
        return [first, await tx.get('c')];
      },
      { isolation },
    );
    expect(seen).toEqual(['old', 'old']);
  }),
);

test('commits keep old values only for a reader, also in a region whose store has not heard of that reader', () =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf(calm);
    const { id, peers } = await calm.region('m');
    const left = (await calm.region('')).leader?.storeId;
    await calm.carryOut(calm.admin.transferLeader(id, peers.find(({ storeId }) => storeId !== left)!.storeId));
    const write = (value: string, keys: string[]) =>
      db.transaction((tx) => keys.forEach((key) => tx.put(key, value)), { details: true });
    await write('1', ['a', 'x']);
    await calm.sleep(1_000);
    const before = await oldValues(calm);
    await write('2', ['a']);
    await write('2', ['x']);
    expect(await oldValues(calm)).toBe(before);
    const snapshot = await db.snapshot();
    // The store of `x` takes the commit timestamp, so the store of `a` still has its last answer from PD.
    await write('3', ['a', 'x']);
    expect([await oldValues(calm), await snapshot.getMany(['a', 'x'])]).toEqual([before + 2, ['2', '2']]);
    await snapshot.close();
  }));

test('a plain get is not repeated after a slow commit, and its claim ends', () =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf(calm);
    const { core } = await calm.cluster.connect('client-2');
    const now = () => core.timestamps.take(limitsOf(core, 5_000));
    const send = (command: Prewrite | Commit) => new TxnCalls(core).send(command, limitsOf(core, 5_000));
    await db.transaction((tx) => tx.put('a', 'old'), { details: true });
    await calm.sleep(1_000);
    const startTs = await now();
    await send(prewrite(startTs, { a: 'new' }, { lockTtlMs: 10_000 }));
    const got = db.get('a');
    await calm.sleep(1_000);
    const commitTs = await now();
    // With the timestamp of this write, the store learns whether any reader needs the value that the commit replaces.
    await db.put('b', '1');
    await send(commit(startTs, commitTs, 'a'));
    expect(await got).toBe('old');
    for (let i = 0; i < 12; i++) {
      await db.transaction((tx) => tx.put('a', String(i)), { details: true });
      await calm.sleep(1_000);
    }
    await now();
    expect(core.timestamps.dropsOldValues).toBe(true);
  }));
