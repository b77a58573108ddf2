import { describe, expect, test } from 'vitest';
import { connectWith } from '../../../src/client/connect.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import { utf8Codec } from '../../../src/client/kv/codecs.ts';
import { all, from, prefix, range } from '../../../src/client/kv/ranges.ts';
import { FakeCluster } from './fake-cluster.ts';

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1');
const name = (i: number): string => `k${String(i).padStart(4, '0')}`;

async function open(cluster: FakeCluster): Promise<Braid> {
  return cluster.clock.drive(connectWith(cluster.env, { pd: 'pd:1' }));
}

function filled(count: number, options: ConstructorParameters<typeof FakeCluster>[0] = {}): FakeCluster {
  const cluster = new FakeCluster(options);
  for (let i = 0; i < count; i++) {
    cluster.put(name(i), `v${i}`);
  }
  return cluster;
}

const names = (count: number): string[] => Array.from({ length: count }, (_, i) => name(i));

describe('forward scans', () => {
  test('every key comes once and in order, over regions and pages', async () => {
    const cluster = filled(1000, { splits: [name(100), name(101), name(500)] });
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all(), { pageSize: 64 }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual(names(1000));
    expect(text(entries[7]?.value as Uint8Array)).toBe('v7');
  });

  test('a long scan asks for ever more at a time, and still gives pages of 256 that can be resumed', async () => {
    const cluster = filled(5000);
    const db = await open(cluster);
    const pages: { keys: string[]; resume: string | undefined }[] = [];
    const read = async () => {
      for await (const { entries, resume } of db.scan(all()).pages()) {
        pages.push({ keys: entries.map(({ key }) => text(key)), resume: resume && text(resume) });
      }
    };
    await cluster.clock.drive(read());
    expect(cluster.receivedKinds('RawScan')).toHaveLength(5);
    expect(pages.map(({ keys }) => keys.length)).toEqual([...Array.from({ length: 19 }, () => 256), 136]);
    expect(pages.flatMap(({ keys }) => keys)).toEqual(names(5000));
    expect(pages.map(({ resume }) => resume)).toEqual([
      ...pages.slice(0, -1).map(({ keys }) => keys.at(-1)),
      undefined,
    ]);
  });

  test.each([undefined, false])('keys and values have memory of their own unless copy is false: %s', async (copy) => {
    const cluster = filled(3);
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all(), copy === undefined ? {} : { copy }).toArray());
    const parts = entries.flatMap(({ key, value }) => [key, value]);
    expect(parts.map(text)).toEqual(['k0000', 'v0', 'k0001', 'v1', 'k0002', 'v2']);
    expect(parts.filter((part) => part.buffer.byteLength === part.length)).toHaveLength(copy === false ? 0 : 6);
  });

  test('a page with more than a store puts into one answer is asked for in smaller ones', async () => {
    const cluster = filled(600);
    const raftEntryTooLarge = { regionId: 1, entrySize: 1 };
    let refusals = 0;
    cluster.interfere = ({ kind }) =>
      kind === 'RawScan' && refusals++ < 2 ? { regionError: { raftEntryTooLarge } } : 'serve';
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all(), { pageSize: 512 }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual(names(600));
  });

  test('a page that ends exactly at a region border goes on in the next region', async () => {
    const cluster = filled(20, { splits: [name(10)] });
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all(), { pageSize: 10 }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual(names(20));
  });

  test('empty regions in the middle are passed over', async () => {
    const cluster = filled(3, { splits: ['a', 'b', 'c', 'z'] });
    cluster.put('zz', 'last');
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all()).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual([...names(3), 'zz']);
  });

  test('bounds are half-open', async () => {
    const cluster = filled(10, { splits: [name(5)] });
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(range(name(3), name(7))).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual([3, 4, 5, 6].map(name));
    const tail = await cluster.clock.drive(db.scan(from(name(8))).toArray());
    expect(tail.map(({ key }) => text(key))).toEqual([8, 9].map(name));
  });

  test('limit cuts off in the middle of a region and asks for no more than needed', async () => {
    const cluster = filled(50);
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all(), { limit: 7, pageSize: 5 }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual(names(7));
    expect(cluster.receivedKinds('RawScan')).toHaveLength(2);
    expect(await cluster.clock.drive(db.scan(all(), { limit: 0 }).toArray())).toEqual([]);
  });

  test('keysOnly leaves values out', async () => {
    const cluster = filled(2);
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all(), { keysOnly: true }).toArray());
    expect(entries.map(({ value }) => value)).toEqual([undefined, undefined]);
  });

  test('pages carry a key to resume from, and the last one none', async () => {
    const cluster = filled(25, { splits: [name(10)] });
    const db = await open(cluster);
    const run = async (): Promise<void> => {
      const seen: string[] = [];
      let resume: Uint8Array | undefined;
      let rounds = 0;
      do {
        // Each round is a scan of its own, as after a restart of the reader.
        const pages = db.scan(all(), { pageSize: 10, ...(resume === undefined ? {} : { resume }) }).pages();
        const page = await pages.next();
        await pages.return();
        expect(page.done).toBe(false);
        if (page.done !== true) {
          seen.push(...page.value.entries.map(({ key }) => text(key)));
          resume = page.value.resume;
        }
        rounds++;
      } while (resume !== undefined && rounds < 10);
      expect(seen).toEqual(names(25));
    };
    await cluster.clock.drive(run());
  });

  test('toArray refuses to cut off silently', async () => {
    const cluster = filled(11);
    const db = await open(cluster);
    await expect(cluster.clock.drive(db.scan(all()).toArray({ max: 10 }))).rejects.toMatchObject({
      code: 'InvalidArgument',
    });
    await expect(cluster.clock.drive(db.scan(all()).toArray({ max: 11 }))).resolves.toHaveLength(11);
  });

  test('heavy values make pages smaller', async () => {
    const cluster = new FakeCluster();
    const db = await open(cluster);
    for (let i = 0; i < 40; i++) {
      cluster.put(name(i), 'x'.repeat(512 * 1024));
    }
    const sizes: number[] = [];
    const run = async (): Promise<void> => {
      for await (const page of db.scan(all(), { pageSize: 16 }).pages()) {
        sizes.push(page.entries.length);
      }
    };
    await cluster.clock.drive(run());
    expect(sizes[0]).toBe(16);
    expect(Math.max(...sizes.slice(2))).toBeLessThanOrEqual(4);
    expect(sizes.reduce((a, b) => a + b)).toBe(40);
  });

  test('a scan that is left early leaves nothing behind', async () => {
    const cluster = filled(500);
    const db = await open(cluster);
    const run = async (): Promise<string | undefined> => {
      for await (const { key } of db.scan(all(), { pageSize: 10 })) {
        return text(key);
      }
      return undefined;
    };
    expect(await cluster.clock.drive(run())).toBe(name(0));
    expect(cluster.receivedKinds('RawScan').length).toBeLessThanOrEqual(2);
    await cluster.clock.drive(db.close());
  });

  test('a scan whose cluster goes away throws instead of ending', async () => {
    const cluster = filled(500);
    const db = await open(cluster);
    let count = 0;
    const run = async (): Promise<void> => {
      for await (const entry of db.scan(all(), { pageSize: 100, timeoutMs: 500 })) {
        expect(entry.key.length).toBeGreaterThan(0);
        count++;
        if (count === 150) {
          [1, 2, 3].forEach((store) => cluster.stopStore(store));
        }
      }
    };
    await expect(cluster.clock.drive(run())).rejects.toMatchObject({ code: 'Unavailable' });
    expect(count).toBeLessThan(500);
  });
});

describe('reverse scans', () => {
  test('every key comes once, descending, over regions and pages', async () => {
    const cluster = filled(300, { splits: [name(100), name(101), name(250)] });
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all(), { reverse: true, pageSize: 30 }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual(names(300).reverse());
  });

  test('bounds are those of the range, whatever the direction', async () => {
    const cluster = filled(10, { splits: [name(5), name(7)] });
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(range(name(3), name(7)), { reverse: true }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual([6, 5, 4, 3].map(name));
  });

  test('the empty key is the last one of a descending scan', async () => {
    const cluster = filled(2);
    cluster.put('', 'empty');
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all(), { reverse: true, pageSize: 1 }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual([name(1), name(0), '']);
  });

  test('a key of the greatest length and value is found from an open end', async () => {
    const cluster = new FakeCluster();
    const greatest = '\xff'.repeat(8192);
    cluster.put(greatest, 'top');
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all(), { reverse: true }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual([greatest]);
  });

  test('resume goes on below the key', async () => {
    const cluster = filled(6, { splits: [name(3)] });
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(all(), { reverse: true, resume: name(3) }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual([2, 1, 0].map(name));
    expect(await cluster.clock.drive(db.scan(all(), { reverse: true, resume: '' }).toArray())).toEqual([]);
  });

  test('inside a view the prefix bounds it', async () => {
    const cluster = filled(3);
    cluster.put('a', '1');
    cluster.put('z', '1');
    const db = (await open(cluster)).sub('k');
    const entries = await cluster.clock.drive(db.scan(all(), { reverse: true }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual(['0002', '0001', '0000']);
  });

  test('a descending prefix scan starts at the end of the prefix', async () => {
    const cluster = filled(30);
    const db = await open(cluster);
    const entries = await cluster.clock.drive(db.scan(prefix('k001'), { reverse: true, limit: 2 }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual([name(19), name(18)]);
  });
});

describe.each([false, true])('scans of regions that are known to be small, reverse: %s', (reverse) => {
  const ordered = (keys: string[]): string[] => (reverse ? keys.toReversed() : keys);

  async function scanned(): Promise<{ cluster: FakeCluster; db: Braid }> {
    const cluster = filled(100, { splits: names(100).filter((_, i) => i > 0 && i % 10 === 0) });
    const db = await open(cluster);
    await cluster.clock.drive(db.scan(all(), { reverse }).toArray());
    return { cluster, db };
  }

  test('the regions that the limit needs are requested before the first page is returned', async () => {
    const { cluster, db } = await scanned();
    const before = cluster.receivedKinds('RawScan').length;
    const pages = db.scan(range(name(10), name(90)), { reverse, limit: 35 }).pages();
    await cluster.clock.drive(pages.next());
    expect(cluster.receivedKinds('RawScan')).toHaveLength(before + 4);
    const last = await cluster.clock.drive(
      pages
        .next()
        .then(() => pages.next())
        .then(() => pages.next()),
    );
    const keys = ordered(names(90).slice(10)).slice(30, 35);
    expect(last.value?.entries.map(({ key }) => text(key))).toEqual(keys);
    expect(text(last.value?.resume as Uint8Array)).toBe(keys.at(-1));
    expect(await cluster.clock.drive(pages.next())).toMatchObject({ done: true });
    expect(cluster.receivedKinds('RawScan')).toHaveLength(before + 4);
  });

  test.each([undefined, 77])('a region that has grown since loses no key, with the limit %s', async (limit) => {
    const { cluster, db } = await scanned();
    const added = names(60).map((suffix) => `${name(55)}/${suffix}`);
    added.forEach((key) => cluster.put(key, 'v'));
    const scan = db.scan(all(), { reverse, pageSize: 40, ...(limit === undefined ? {} : { limit }) });
    const entries = await cluster.clock.drive(scan.toArray());
    expect(entries.map(({ key }) => text(key))).toEqual(ordered([...names(100), ...added].sort()).slice(0, limit));
  });
});

describe('scans over many empty regions', () => {
  async function roundTripsOfFirstRow(prepare: (db: Braid) => Promise<unknown>): Promise<number> {
    const cluster = new FakeCluster({ stores: 1, splits: names(17).slice(1) });
    cluster.put(name(16), 'v');
    const db = await open(cluster);
    await cluster.clock.drive(prepare(db));
    const before = cluster.batchSizes.length;
    const entries = await cluster.clock.drive(db.scan(all(), { limit: 1 }).toArray());
    expect(entries.map(({ key }) => text(key))).toEqual([name(16)]);
    return cluster.batchSizes.length - before;
  }

  test('request them in growing groups', async () => {
    expect(await roundTripsOfFirstRow((db) => db.getMany(names(17)))).toBeLessThanOrEqual(7);
  });

  test('request them together if the same client has emptied them', async () => {
    const deleteBelow = (db: Braid) =>
      db.get(name(16)).then(() => db.deleteRange(range(undefined, name(16), utf8Codec)));
    expect(await roundTripsOfFirstRow(deleteBelow)).toBe(1);
  });
});

describe('scans while regions move', () => {
  const changes: readonly [string, (cluster: FakeCluster, n: number) => void][] = [
    ['splits', (cluster, n) => cluster.split(name((n * 37) % 400))],
    ['leader changes', (cluster, n) => cluster.setLeader(name((n * 53) % 400), 1 + (n % 3))],
    [
      'splits and merges in turn',
      (cluster, n) => {
        const border = cluster.regions[1]?.region.range.start;
        if (n % 2 === 0 || border === undefined) {
          cluster.split(name((n * 61) % 400));
        } else {
          cluster.mergeAt(text(border));
        }
      },
    ],
  ];

  for (const reverse of [false, true]) {
    test.each(changes)(
      `${reverse ? 'descending' : 'ascending'}, during %s each key comes exactly once and in order`,
      async (_, change) => {
        const cluster = filled(400, { splits: [name(200)] });
        const db = await open(cluster);
        let n = 0;
        const seenBorders = new Set<string>();
        cluster.interfere = ({ kind }) => {
          if (kind === 'RawScan') {
            n++;
            const before = cluster.regions.length;
            if (n % 3 === 0 && before < 40) {
              const at = name((n * 37) % 400);
              if (!seenBorders.has(at) || before > 1) {
                seenBorders.add(at);
                change(cluster, n);
              }
            }
          }
          return 'serve';
        };
        const entries = await cluster.clock.drive(db.scan(all(), { pageSize: 7, reverse }).toArray());
        const expected = reverse ? names(400).reverse() : names(400);
        expect(entries.map(({ key }) => text(key))).toEqual(expected);
      },
    );
  }
});
