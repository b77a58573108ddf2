import { describe, expect, test } from 'vitest';
import { DELETE } from '../../../src/client/kv/update.ts';
import { utf8Codec } from '../../../src/client/kv/codecs.ts';
import { connectWith } from '../../../src/client/connect.ts';
import { json } from '../../../src/client/kv/json-codec.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import type { BadEntry } from '../../../src/client/kv/kv-types.ts';
import { all } from '../../../src/client/kv/ranges.ts';
import { FakeCluster } from './fake-cluster.ts';

const text = (bytes: Uint8Array | undefined): string | undefined =>
  bytes === undefined ? undefined : Buffer.from(bytes).toString();

const open = async (cluster: FakeCluster): Promise<Braid> =>
  cluster.clock.drive(connectWith(cluster.env, { pd: 'pd:1' }));

describe('revisions', () => {
  test('get and scan return revision and expiry on request', async () => {
    const cluster = new FakeCluster();
    cluster.put('p/a', '1', { revision: 2n ** 60n, expireAtMs: 4_000_000_000_123 });
    cluster.put('p/b', '2', { revision: 0n });
    const db = (await open(cluster)).sub('p/').withCodec({ key: utf8Codec, value: utf8Codec });
    const first = {
      key: 'a',
      value: '1',
      revision: 2n ** 60n,
      expireAtMs: 4_000_000_000_123,
    };
    const second = { key: 'b', value: '2', revision: undefined, expireAtMs: undefined };
    expect(await cluster.clock.drive(db.get('a', { details: true }))).toEqual(first);
    expect(await cluster.clock.drive(db.get('c', { details: true }))).toBeUndefined();
    expect(await cluster.clock.drive(db.scan(all(), { details: true, pageSize: 1 }).toArray())).toEqual([
      first,
      second,
    ]);
    expect(await cluster.clock.drive(db.scan(all(), { reverse: true, details: true }).toArray())).toEqual([
      second,
      first,
    ]);
    const [keyOnly] = await cluster.clock.drive(db.scan(all(), { details: true, keysOnly: true }).toArray());
    expect(keyOnly).toEqual({ ...first, value: undefined });
  });

  test('a loop by revision goes on without another read', async () => {
    const cluster = new FakeCluster();
    cluster.put('k', 'a');
    const db = await open(cluster);
    const run = async (): Promise<void> => {
      const entry = await db.get('k', { details: true });
      const first = await db.compareAndSwap('k', { ifRevision: entry?.revision as bigint, value: 'b' });
      expect([first.swapped, text(first.previous)]).toEqual([true, 'a']);
      const second = await db.compareAndSwap('k', { ifRevision: first.revision as bigint, value: 'c' });
      expect(second.swapped).toBe(true);
      const late = await db.compareAndSwap('k', { ifRevision: first.revision as bigint, value: 'd' });
      expect(late).toMatchObject({ swapped: false, revision: second.revision });
      expect(text(late.previous)).toBe('c');
      expect(await db.delete('k', { ifRevision: first.revision as bigint })).toEqual({
        deleted: false,
        revision: second.revision,
      });
      expect(await db.delete('k', { ifRevision: second.revision as bigint })).toEqual({
        deleted: true,
        revision: undefined,
      });
      expect(await db.get('k')).toBeUndefined();
    };
    await cluster.clock.drive(run());
    expect(cluster.receivedKinds('DataGet')).toHaveLength(1);
  });

  test('an undefined revision is an error and never no condition', async () => {
    const cluster = new FakeCluster();
    const db = await open(cluster);
    const ifRevision = undefined as unknown as bigint;
    await expect(db.delete('k', { ifRevision })).rejects.toMatchObject({ code: 'InvalidArgument' });
    await expect(db.compareAndSwap('k', { ifRevision, value: '1' })).rejects.toMatchObject({ code: 'InvalidArgument' });
    await expect(db.compareAndSwap('k', { ifRevision: 1n, expected: '1', value: '1' } as never)).rejects.toMatchObject({
      code: 'InvalidArgument',
    });
    expect(cluster.received).toEqual([]);
  });
});

describe('values of other programs', () => {
  const users = async (cluster: FakeCluster) => (await open(cluster)).withCodec({ value: json<{ n: number }>() });

  test('compare and swap takes a value that was spelled differently', async () => {
    const cluster = new FakeCluster();
    cluster.put('k', '{ "n": 1.0 }');
    const db = await users(cluster);
    const current = await cluster.clock.drive(db.get('k'));
    const swap = db.compareAndSwap('k', { expected: current, value: { n: 2 } });
    expect(await cluster.clock.drive(swap)).toEqual({ swapped: true, previous: { n: 1 } });
    const stale = db.compareAndSwap('k', { expected: current, value: { n: 3 } });
    expect(await cluster.clock.drive(stale)).toEqual({ swapped: false, previous: { n: 2 } });
  });

  test.each(['with', 'without'])('many updates at once all count, %s revisions', async (how) => {
    const cluster = new FakeCluster();
    cluster.put('k', '{ "n": 0 }', { revision: how === 'with' ? 5n : 0n, expireAtMs: 4_000_000_000_000 });
    const db = await users(cluster);
    const update = () => db.update('k', (current) => ({ n: (current?.n ?? 0) + 1 }));
    const results = await cluster.clock.drive(Promise.all(Array.from({ length: 20 }, update)));
    expect(cluster.get('k')).toBe('{"n":20}');
    expect(new Set(results.map(({ revision }) => revision)).size).toBe(20);
    // They line up instead of overtaking each other again and again.
    expect(cluster.receivedKinds('DataWrite').length).toBeLessThan(45);
    expect(cluster.data.get(Buffer.from('k'))?.expireAtMs).toBe(4_000_000_000_000);
  });

  test('update creates, deletes, leaves alone, and passes errors on', async () => {
    const cluster = new FakeCluster();
    const db = await users(cluster);
    const { clock } = cluster;
    expect(await clock.drive(db.update('k', () => undefined))).toEqual({ value: undefined, revision: undefined });
    expect((await clock.drive(db.update('k', () => ({ n: 1 }), { ttlMs: 5000 }))).value).toEqual({ n: 1 });
    expect(await clock.drive(db.ttl('k'))).toBeGreaterThan(4000);
    const writes = cluster.receivedKinds('DataWrite').length;
    expect((await clock.drive(db.update('k', (current) => current))).value).toEqual({ n: 1 });
    expect(cluster.receivedKinds('DataWrite')).toHaveLength(writes);
    const failing = db.update('k', () => Promise.reject(new Error('mine')));
    await expect(clock.drive(failing)).rejects.toThrow('mine');
    expect(await clock.drive(db.update('k', () => DELETE))).toEqual({ value: undefined, revision: undefined });
    expect(cluster.get('k')).toBeUndefined();
  });

  test('an update inside the change of another one of the same key is done first', async () => {
    const cluster = new FakeCluster();
    const db = await users(cluster);
    const inner = () => db.update('k', (current) => ({ n: (current?.n ?? 0) + 1 }));
    const outer = db.update('k', async (current) => {
      if (current === undefined) {
        await inner();
      }
      return { n: (current?.n ?? 0) + 100 };
    });
    expect((await cluster.clock.drive(outer)).value).toEqual({ n: 101 });
  });

  test('an update that waits for another one keeps its own deadline', async () => {
    const cluster = new FakeCluster();
    cluster.put('k', '{"n":0}');
    const db = await users(cluster);
    const slow = (): Promise<{ n: number }> =>
      new Promise((resolve) => cluster.clock.setTimer(1000, () => resolve({ n: 5 }), 'slow'));
    const startMs = cluster.clock.monoMs();
    const all = [1, 2].map(() => db.update('k', slow, { timeoutMs: 60_000 }));
    await cluster.clock.advance(1200);
    const losing = db.update(
      'k',
      async () => {
        cluster.put('k', '{"n":0}');
        return { n: 1 };
      },
      { timeoutMs: 200 },
    );
    await expect(cluster.clock.drive(losing)).rejects.toMatchObject({ code: 'DeadlineExceeded' });
    expect(cluster.clock.monoMs() - startMs).toBeLessThan(1600);
    await cluster.clock.drive(Promise.all(all));
  });

  test('an update that others overtake without end stops at its deadline', async () => {
    const cluster = new FakeCluster();
    cluster.put('k', '{"n":0}');
    const db = await users(cluster);
    cluster.interfere = ({ kind }) => {
      if (kind === 'DataWrite') {
        cluster.put('k', '{"n":0}');
      }
      return 'serve';
    };
    const update = db.update('k', () => ({ n: 1 }), { timeoutMs: 300 });
    await expect(cluster.clock.drive(update)).rejects.toMatchObject({
      code: 'DeadlineExceeded',
      outcome: 'not-applied',
    });
  });

  test('what the codec cannot read names its key', async () => {
    const cluster = new FakeCluster();
    cluster.put('k/1', '{"n":1}');
    cluster.put('k/2', 'not json');
    cluster.put('k/3', '{"n":9007199254740993}');
    cluster.put('k/4', '{"n":4}');
    const db = (await users(cluster)).sub('k/');
    const named = { code: 'Codec', message: expect.stringContaining('"k/2"'), details: { key: 'k/2' } };
    await expect(cluster.clock.drive(db.get('2'))).rejects.toMatchObject(named);
    await expect(cluster.clock.drive(db.getMany(['1', '2']))).rejects.toMatchObject(named);
    await expect(cluster.clock.drive(db.scan(all()).toArray())).rejects.toMatchObject({
      ...named,
      hint: expect.stringContaining('onBadEntry'),
    });
    const bad: BadEntry[] = [];
    const scan = db.scan(all(), { pageSize: 1, onBadEntry: (entry) => bad.push(entry) });
    expect((await cluster.clock.drive(scan.toArray())).map(({ value }) => value.n)).toEqual([1, 4]);
    expect(bad.map(({ key, value, error }) => [text(key), text(value), error.code])).toEqual([
      ['2', 'not json', 'Codec'],
      ['3', '{"n":9007199254740993}', 'Codec'],
    ]);
  });
});
