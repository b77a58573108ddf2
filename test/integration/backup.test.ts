/** Backups and restores of real clusters. `real-data.test.ts` has the same test with real rows. */
import { writeFileSync } from 'node:fs';
import { crc32 } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { MIB } from '../../src/base/units.ts';
import { all } from '../../src/index.ts';
import { TestCluster, braid } from './cluster.ts';
import { backUpAndRestore, clusters, start } from './busy-backup.ts';

test('the smallest and the largest entries come back from a backup, and from the lines of a scan', async () => {
  const cluster = await TestCluster.start({ stores: 1 });
  clusters.push(cluster);
  const client = await cluster.client({ timeoutMs: 60_000 });
  const run = async (...args: string[]): Promise<string> => {
    const ended = await braid([...args, '--pd', cluster.pdAddress, '--timeout', '2m'], { limitMs: 180_000 });
    expect(ended.code, ended.stderr).toBe(0);
    return ended.stdout;
  };
  const content = async (): Promise<string[]> =>
    (await client.scan(all()).toArray()).map(({ key, value }) => `${fromUtf8(key)} ${value.length} ${crc32(value)}`);
  await client.put('a', new Uint8Array(8 * MIB - 1).fill(0xff));
  await client.put('b', new Uint8Array(3 * MIB));
  await client.put('c'.repeat(8192), '');
  const lines = cluster.directory.join('lines.jsonl');
  writeFileSync(lines, await run('scan', '-o', 'jsonl'));
  const data = client.admin().regionData({ timeoutMs: 60_000 });
  await data.write([{ key: utf8(''), value: utf8('of an older version') }]);
  const before = await content();
  expect(before).toHaveLength(4);
  await run('backup', cluster.directory.join('backup'));

  await client.deleteRange(all());
  await run('import', lines, '--format', 'rows');
  expect(await content()).toEqual(before.slice(1));
  await client.deleteRange(all());
  await client.put('c'.repeat(8192), '');
  await run('restore', cluster.directory.join('backup'), '--on-conflict', 'keep');
  expect(await content()).toEqual(before);
}, 600_000);

describe('a backup of a busy cluster', () => {
  test('brings back every entry with its time to live, and one moment of every region', async () => {
    const from = await start(3);
    const client = await from.client({ timeoutMs: 20_000 });
    const rows = new Map(
      Array.from({ length: 2000 }, (_, i) => [`row/${String(i).padStart(5, '0')}`, `${i} `.repeat(200)]),
    );
    const ops = [...rows].map(([key, value]) => ({ type: 'put' as const, key, value, ttlMs: 3_600_000 }));
    const results = await client.writeMany(ops);
    expect(results.filter(({ type }) => type !== 'written')).toEqual([]);
    // Slow enough that a store can be killed and come back meanwhile.
    await backUpAndRestore(from, rows, '160KiB');
    const elsewhere = await (clusters.at(-1) as TestCluster).client();
    for (const key of [...rows.keys()].filter((_, i) => i % 500 === 0)) {
      const [before, after] = [await client.ttl(key), await elsewhere.ttl(key)];
      expect(Math.abs((before ?? 0) - (after ?? Infinity))).toBeLessThanOrEqual(2000);
    }
  }, 300_000);
});
