import { describe, expect, test } from 'vitest';
import { connectWith } from '../../../src/client/connect.ts';
import { UnavailableError } from '../../../src/client/core/errors.ts';
import { all, range } from '../../../src/client/kv/ranges.ts';
import type { RegionData, RegionPart } from '../../../src/client/kv/region-data.ts';
import { FakeCluster } from './fake-cluster.ts';

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1');
const name = (i: number): string => `k${String(i).padStart(4, '0')}`;
const bytes = (word: string): Uint8Array => new Uint8Array(Buffer.from(word));

async function open(cluster: FakeCluster, signal?: AbortSignal): Promise<RegionData> {
  const db = await cluster.clock.drive(connectWith(cluster.env, { pd: 'pd:1' }));
  return db.admin().regionData({ timeoutMs: 5000, signal });
}

async function keysOf(part: RegionPart): Promise<string[]> {
  const keys: string[] = [];
  for await (const entries of part) {
    keys.push(...entries.map(({ key }) => text(key)));
  }
  return keys;
}

describe('reading a region', () => {
  test('the parts of a range follow each other without a gap, with expiry and revision', async () => {
    const cluster = new FakeCluster({ splits: [name(3), name(250)] });
    cluster.pageEntries = 7;
    for (let i = 0; i < 300; i++) {
      cluster.put(name(i), `v${i}`, { revision: BigInt(i), expireAtMs: i % 2 === 0 ? 0 : 4_000_000_000_000 + i });
    }
    const data = await open(cluster);
    const read = async (): Promise<void> => {
      const parts: { readonly end: string; readonly keys: number }[] = [];
      let i = 0;
      for await (const part of data.parts(all())) {
        const first = i;
        expect(part.nowMs).toBe(Math.floor(cluster.clock.wallMs()));
        for await (const entries of part) {
          for (const entry of entries) {
            expect([text(entry.key), text(entry.value)]).toEqual([name(i), `v${i}`]);
            expect(entry.revision).toBe(i === 0 ? undefined : BigInt(i));
            expect(entry.expireAtMs).toBe(i % 2 === 0 ? undefined : 4_000_000_000_000 + i);
            i++;
          }
        }
        parts.push({ end: text(part.range.end), keys: i - first });
      }
      expect(parts).toEqual([
        { end: name(3), keys: 3 },
        { end: name(250), keys: 247 },
        { end: '', keys: 50 },
      ]);
    };
    await cluster.clock.drive(read());
  });

  test('a part ends where the asked range ends', async () => {
    const cluster = new FakeCluster();
    'abcd'.split('').forEach((key) => cluster.put(key, key));
    const data = await open(cluster);
    const part = await cluster.clock.drive(data.read(range('b', 'd')));
    expect([text(part.range.start), text(part.range.end)]).toEqual(['b', 'd']);
    expect(await cluster.clock.drive(keysOf(part))).toEqual(['b', 'c']);
  });

  test('the leader is found before the part begins', async () => {
    const cluster = new FakeCluster();
    cluster.put('a', '1');
    const data = await open(cluster);
    await cluster.clock.drive(data.read(all()).then(keysOf));
    cluster.setLeader('a', 2);
    expect(await cluster.clock.drive(data.read(all()).then(keysOf))).toEqual(['a']);
  });

  test('a part that is cut off throws instead of looking complete', async () => {
    const cluster = new FakeCluster();
    cluster.pageEntries = 2;
    'abcde'.split('').forEach((key) => cluster.put(key, key));
    cluster.interfere = () => 'serve-and-break';
    const data = await open(cluster);
    const part = await cluster.clock.drive(data.read(all()));
    const error = await cluster.clock.drive(keysOf(part).catch((cause: unknown) => cause));
    expect(error).toBeInstanceOf(UnavailableError);
    expect((error as UnavailableError).retryable).toBe(true);
  });

  test('a store that stops sending is given up after the time for one page', async () => {
    const cluster = new FakeCluster();
    const data = await open(cluster);
    cluster.interfere = () => 'ignore';
    await expect(cluster.clock.drive(data.read(all()))).rejects.toMatchObject({ code: 'DeadlineExceeded' });
  });

  test('an aborted reader stops at the next page and closes the stream', async () => {
    const cluster = new FakeCluster();
    cluster.pageEntries = 1;
    'abcde'.split('').forEach((key) => cluster.put(key, key));
    const controller = new AbortController();
    const data = await open(cluster, controller.signal);
    const part = await cluster.clock.drive(data.read(all()));
    const read = async (): Promise<void> => {
      for await (const _entries of part) {
        controller.abort();
      }
    };
    await expect(cluster.clock.drive(read())).rejects.toMatchObject({ code: 'Aborted' });
  });
});

describe('writing entries', () => {
  const entries = (count: number): { key: Uint8Array; value: Uint8Array; expireAtMs: number }[] =>
    Array.from({ length: count }, (_, i) => ({
      key: bytes(name(i)),
      value: bytes(`new${i}`),
      expireAtMs: 4_000_000_000_000 + i,
    }));

  test('entries go to their regions in batches and keep their expiry', async () => {
    const cluster = new FakeCluster({ splits: [name(100), name(1500)] });
    const data = await open(cluster);
    const outcomes = await cluster.clock.drive(data.write(entries(2000)));
    expect(outcomes.every(({ type }) => type === 'written')).toBe(true);
    expect(cluster.data.get(bytes(name(1999)))?.expireAtMs).toBe(4_000_000_001_999);
    expect(cluster.receivedKinds('DataWrite').length).toBeLessThan(10);
  });

  test('if-absent keeps what is there and writes the rest of the batch', async () => {
    const cluster = new FakeCluster();
    cluster.put(name(3), 'old');
    cluster.put(name(5), 'old');
    const data = await open(cluster);
    const outcomes = await cluster.clock.drive(data.write(entries(8), { when: 'if-absent' }));
    expect(outcomes.map(({ type }) => type).join(' ')).toBe(
      'written written written kept written kept written written',
    );
    expect([cluster.get(name(3)), cluster.get(name(4))]).toEqual(['old', 'new4']);
  });

  test('if-older overwrites lower revisions only, and values without one', async () => {
    const cluster = new FakeCluster();
    cluster.put('a', 'old', { revision: 0n });
    cluster.put('b', 'old', { revision: 4n });
    cluster.put('c', 'old', { revision: 5n });
    cluster.put('d', 'old', { revision: 6n });
    const data = await open(cluster);
    const given = 'abcde'.split('').map((key) => ({ key: bytes(key), value: bytes('new'), revision: 5n }));
    const outcomes = await cluster.clock.drive(data.write(given, { when: 'if-older' }));
    expect(outcomes.map(({ type }) => type)).toEqual(['written', 'written', 'kept', 'kept', 'written']);
    expect('abcde'.split('').map((key) => cluster.get(key))).toEqual(['new', 'new', 'old', 'old', 'new']);
  });

  test('a write between the look and the condition is seen', async () => {
    const cluster = new FakeCluster();
    cluster.put('a', 'old', { revision: 4n });
    cluster.put('b', 'old', { revision: 4n });
    const data = await open(cluster);
    cluster.interfere = ({ kind }) => {
      if (kind === 'DataWrite' && cluster.get('a') === 'old') {
        cluster.put('a', 'rival', { revision: 9n });
      }
      return 'serve';
    };
    const given = ['a', 'b'].map((key) => ({ key: bytes(key), value: bytes('new'), revision: 5n }));
    const outcomes = await cluster.clock.drive(data.write(given, { when: 'if-older' }));
    expect(outcomes.map(({ type }) => type)).toEqual(['kept', 'written']);
    expect([cluster.get('a'), cluster.get('b')]).toEqual(['rival', 'new']);
  });

  test('each entry has its own outcome when one region fails', async () => {
    const cluster = new FakeCluster({ splits: ['m'] });
    const data = await open(cluster);
    const failing = cluster.regionOf('z').region.id;
    cluster.interfere = ({ regionId }) => (regionId === failing ? 'serve-silently' : 'serve');
    const given = ['a', 'z'].map((key) => ({ key: bytes(key), value: bytes('new') }));
    await expect(cluster.clock.drive(data.write(given))).rejects.toMatchObject({
      outcome: 'unknown',
      results: [{ type: 'written' }, { type: 'failed', error: { outcome: 'unknown' } }],
    });
  });
});
