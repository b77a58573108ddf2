/** The SDK against real stores and a real placement service in this process, over gRPC. */
import { DELETE } from '../../src/client/kv/update.ts';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { type Braid, type Submission, all, connect, json, prefix, range } from '../../src/index.ts';
import { type TestCluster, startCluster } from '../../src/testing/index.ts';
import { take } from './watching.ts';

const text = (bytes: Uint8Array | undefined): string | undefined =>
  bytes === undefined ? undefined : Buffer.from(bytes).toString();

/** The cluster refuses changes for as long as a region is not in the state they need. */
async function carryOut(db: Braid, submit: () => Promise<Submission>): Promise<void> {
  const submission = await vi.waitFor(submit, { timeout: 20_000, interval: 50 });
  if (submission.type === 'started') {
    await db.admin().waitOperator(submission.operator.id, { timeoutMs: 30_000 });
  }
}

describe('a cluster of three stores', () => {
  let cluster: TestCluster;
  let db: Braid;

  beforeAll(async () => {
    cluster = await startCluster({ stores: 3 });
    db = await cluster.connect();
  });

  afterAll(async () => {
    await cluster.close();
  });

  test('every region has three replicas on three stores', async () => {
    const [region] = await db.regions(all());
    expect(new Set(region?.peers.map(({ storeId }) => storeId)).size).toBe(3);
  });

  test('point operations, compare-and-swap and time to live', async () => {
    const view = db.sub('point/');
    expect(await view.get('k')).toBeUndefined();
    await view.put('k', 'v');
    expect(text(await view.get('k'))).toBe('v');
    expect(await view.has('k')).toBe(true);
    expect(await view.put('k', 'w', { ifAbsent: true })).toEqual({ written: false });
    const refused = await view.compareAndSwap('k', { expected: 'x', value: 'y' });
    expect([refused.swapped, text(refused.previous)]).toEqual([false, 'v']);
    expect((await view.compareAndSwap('k', { expected: 'v', value: 'y' })).swapped).toBe(true);
    await view.put('t', 'v', { ttlMs: 100_000 });
    const ttl = (await view.ttl('t')) ?? 0;
    expect(ttl).toBeGreaterThan(90_000);
    expect(ttl).toBeLessThanOrEqual(100_000);
    expect(await view.ttl('k')).toBe(Infinity);
    await view.delete('k');
    expect(await view.ttl('k')).toBeUndefined();
  });

  test('batches, scans and range deletion', async () => {
    const view = db.sub('many/').withCodec({ value: json<number>() });
    const names = Array.from({ length: 1000 }, (_, i) => `k${String(i).padStart(4, '0')}`);
    const results = await view.writeMany(names.map((key, i) => ({ type: 'put', key, value: i }) as const));
    expect(results.every(({ type }) => type === 'written')).toBe(true);
    expect(await view.getMany(['k0001', 'none', 'k0999'])).toEqual([1, undefined, 999]);
    const up = await view.scan(all(), { pageSize: 100 }).toArray();
    expect(up.map(({ value }) => value)).toEqual(names.map((_, i) => i));
    const down = await view.scan(prefix('k05'), { reverse: true, limit: 3 }).toArray();
    expect(down.map(({ value }) => value)).toEqual([599, 598, 597]);
    await view.deleteRange(range('k0100', 'k0900'));
    expect(await view.scan(all()).toArray()).toHaveLength(200);
  });

  test('a large range is deleted in steps that report their progress', async () => {
    const view = db.sub('steps/');
    const keyOf = (i: number): string => String(i).padStart(5, '0');
    await view.writeMany(Array.from({ length: 20_000 }, (_, i) => ({ type: 'put', key: keyOf(i), value: '' })));
    const steps: unknown[] = [];
    const result = await view.deleteRange(range(keyOf(1), keyOf(19_999)), {
      onProgress: ({ regionsDone, doneBelow, keysDeleted }) => steps.push([regionsDone, text(doneBelow), keysDeleted]),
    });
    expect(result).toEqual({ regionsDone: 1 });
    expect(steps).toEqual([
      [0, 'steps/08193', 8192],
      [0, 'steps/16385', 16_384],
      [1, undefined, 19_998],
    ]);
    await view.put(keyOf(9000), '');
    const left = await view.scan(all()).toArray();
    expect(left.map(({ key }) => text(key))).toEqual(['00000', '09000', '19999']);
    await view.deleteRange(all());
  });

  test('with details, every write returns the revision that a watch reports for it', async () => {
    const view = db.sub('revisions/');
    const watch = view.watch(all());
    await watch.ready;
    const details = { details: true } as const;
    const first = await view.put('a', '1', details);
    expect(await view.put('a', '2', { ...details, ifAbsent: true })).toEqual({
      written: false,
      revision: first.revision,
    });
    const results: unknown[] = [first, await view.put('b', '1', { ...details, ifAbsent: true, ttlMs: 60_000 })];
    const swapped = await view.compareAndSwap('a', { ...details, expected: '1', value: '2' });
    results.push(
      swapped,
      await view.compareAndSwap('a', { ...details, ifRevision: swapped.revision as bigint, value: undefined }),
      await view.update('b', () => DELETE, details),
      ...(await view.writeMany([{ type: 'put', key: 'c', value: '1' }], details)),
      ...(await view.writeMany([{ type: 'delete', key: 'c' }], details)),
    );
    const again = await view.update('c', () => '2', details);
    results.push(
      again,
      await view.delete('c', { ...details, ifRevision: again.revision as bigint }),
      await view.put('d', '1', details),
      await view.delete('d', details),
      await view.deleteRange(all(), details),
    );
    const changes = await take(watch, results.length);
    expect(results).toMatchObject(changes.map(({ revision }) => ({ revision })));
    // Programs may serialize the results that they have always got, and JSON has no bigint.
    expect(JSON.stringify([await view.put('e', '1'), await view.delete('e')])).toBe('[{"written":true},null]');
  });

  test('many updates of a value that another program spelled all count, and it goes on to expire', async () => {
    await db.put('other-program', '{ "n": 0 }', { ttlMs: 100_000 });
    const view = db.withCodec({ value: json<{ n: number }>() });
    const update = () => view.update('other-program', (current) => ({ n: (current?.n ?? 0) + 1 }));
    await Promise.all(Array.from({ length: 20 }, update));
    expect(await view.get('other-program')).toEqual({ n: 20 });
    expect(await view.ttl('other-program')).toBeLessThanOrEqual(100_000);
    const entry = await view.get('other-program', { details: true });
    expect(entry?.expireAtMs).toBeGreaterThan(Date.now());
    await view.delete('other-program');
  });

  test('a region is read as of one moment by a slow reader, while its entries are deleted', async () => {
    const data = db.admin().regionData({ timeoutMs: 20_000 });
    const value = new Uint8Array(50_000).fill(7);
    const expireAtMs = Math.ceil(Date.now() / 1000) * 1000 + 3_600_000;
    const entries = Array.from({ length: 200 }, (_, i) => ({
      key: utf8(`copy/${String(i).padStart(3, '0')}`),
      value,
      expireAtMs,
    }));
    expect((await data.write(entries, { when: 'if-absent' })).every(({ type }) => type === 'written')).toBe(true);
    expect(await data.write(entries.slice(0, 2), { when: 'if-absent' })).toEqual([{ type: 'kept' }, { type: 'kept' }]);
    const found: string[] = [];
    for await (const part of data.parts(prefix('copy/'))) {
      await db.deleteRange({ start: part.range.start, end: part.range.end });
      for await (const page of part) {
        await db.get('anything');
        found.push(...page.map((entry) => `${text(entry.key)} ${entry.value.length} ${entry.expireAtMs}`));
      }
    }
    expect(found).toEqual(entries.map(({ key }) => `${text(key)} 50000 ${expireAtMs}`));
    expect(await db.scan(prefix('copy/')).toArray()).toEqual([]);
  });

  test('a split, a leader transfer and a merge happen under reads and writes without an error', async () => {
    const view = db.sub('moving/');
    const admin = await cluster.admin();
    const names = Array.from({ length: 64 }, (_, i) => `k${String(i).padStart(2, '0')}`);
    let isRunning = true;
    let rounds = 0;
    const load = (async (): Promise<void> => {
      while (isRunning) {
        const value = String(rounds);
        await Promise.all(names.map((key) => view.put(key, value)));
        const values = await Promise.all(names.map((key) => view.get(key)));
        expect(values.map(text)).toEqual(names.map(() => value));
        rounds++;
      }
    })();
    const change = async (): Promise<void> => {
      const { id } = await view.locate('k32');
      await carryOut(db, () => admin.splitRegion(id, [utf8('moving/k32')]));
      await expect.poll(() => db.regions(prefix('moving/')), { timeout: 20_000, interval: 20 }).toHaveLength(2);
      const [left, right] = await db.regions(prefix('moving/'));
      const other = right?.peers.find((peer) => peer.storeId !== right.leader?.storeId);
      await carryOut(db, () => admin.transferLeader(right?.id ?? 0, other?.storeId ?? 0));
      await carryOut(db, () => admin.mergeRegions({ source: left?.id ?? 0, target: right?.id ?? 0 }));
      await expect.poll(() => db.regions(prefix('moving/')), { timeout: 20_000, interval: 20 }).toHaveLength(1);
    };
    try {
      await change();
    } finally {
      isRunning = false;
    }
    await load;
    expect(rounds).toBeGreaterThan(0);
  });

  test('the loss of one store is survived by the same connection', async () => {
    const view = db.sub('loss/');
    await view.put('k', '1');
    const { leader } = await view.locate('k');
    const store = cluster.stores.find(({ id }) => id === leader?.storeId);
    await cluster.stopStore(store?.number ?? 0);
    expect(text(await view.get('k', { timeoutMs: 20_000 }))).toBe('1');
    await view.put('k', '2', { timeoutMs: 20_000 });
    await cluster.startStore(store?.number ?? 0);
    expect(text(await view.get('k'))).toBe('2');
  });
});

test('connecting to a port where nobody listens names it', async () => {
  await expect(connect({ pd: ['127.0.0.1:1'], connectTimeoutMs: 500 })).rejects.toMatchObject({
    code: 'Unavailable',
    message: expect.stringContaining('127.0.0.1:1'),
  });
});

describe('a cluster with three placement members', () => {
  test('goes on when the one that leads is stopped, and takes it back', async () => {
    await using cluster = await startCluster({ stores: 1, pdMembers: 3 });
    expect(cluster.pd).toHaveLength(3);
    const db = await cluster.connect({ timeoutMs: 20_000 });
    await db.put('a', '1');
    const leader = cluster.pdMembers.find(({ isLeader }) => isLeader);
    expect(leader?.isRunning).toBe(true);
    await cluster.stopPdMember(leader?.number ?? 0);
    await using late = await connect({ pd: cluster.pd, timeoutMs: 20_000, connectTimeoutMs: 20_000 });
    expect(text(await late.get('a'))).toBe('1');
    await cluster.startPdMember(leader?.number ?? 0);
    await vi.waitFor(
      async () => {
        const members = await db.admin().placementMembers({ timeoutMs: 5_000 });
        expect(members.every((member) => member.isAnswering && member.isVoter)).toBe(true);
        expect(members.find((member) => member.isLeader)?.name).not.toBe(leader?.name);
      },
      { timeout: 20_000, interval: 100 },
    );
  });
});
