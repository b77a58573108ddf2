/** 63,436 real rows in a table with two indexes, on real processes whose regions split. Skipped with a notice where the data is absent. */
import { existsSync, readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { all, json, prefix, utf8 } from '../../src/index.ts';
import { table } from '../../src/table/index.ts';
import { bySoak } from '../support/depth.ts';
import { TestCluster } from './cluster.ts';

const DATA = process.env['BRAID_TEST_ROWS'] ?? '../shared/data/debian-packages.tsv.gz';
const ROWS = 63_436;
const BATCH = 500;

interface Package {
  readonly name: string;
  readonly version: string;
  readonly section: string;
  readonly size: number;
}

const CODECS = { key: utf8, value: json<Package>() };
const section = { fields: { section: 'string', size: 'integer' } } as const;
const release = { fields: { version: 'string', name: 'string' }, unique: true } as const;

// The rows are input only and not part of the project. CI loads a part of them, and the soak suite all.
test.skipIf(!existsSync(DATA))(
  'the package list is loaded with one index, and gets another (skipped without the data file: set BRAID_TEST_ROWS)',
  async () => {
    const lines = gunzipSync(readFileSync(DATA)).toString().trimEnd().split('\n');
    expect(lines.length).toBe(ROWS);
    const rows = lines.slice(0, bySoak(2_000, ROWS)).map((line) => {
      const [key = '', version = '', name = '', size] = line.split('\t');
      return { key, value: { name: key, version, section: name, size: Number(size) } };
    });
    await using cluster = await TestCluster.start({
      storeSettings: [
        'raftstore.region-max-size=4MiB',
        'raftstore.region-split-size=2MiB',
        'raftstore.split-check=500ms',
      ],
    });
    const view = (await cluster.client({ timeoutMs: 60_000 })).sub(['debian']);
    const first = table(view, { ...CODECS, indexes: { section } });
    const packages = table(view, { ...CODECS, indexes: { section, release } });
    const load = async (start: number, end: number): Promise<void> => {
      for (let at = start; at < end; at += BATCH) {
        await first.putMany(rows.slice(at, Math.min(end, at + BATCH)));
      }
    };
    await load(0, rows.length / 2);
    await Promise.all([packages.migrate(), load(rows.length / 2, rows.length)]);

    for (const [name, members] of Map.groupBy(rows, ({ value }) => value.section)) {
      const { entries } = await packages.index('section').page(prefix([name]), { limit: 50, reverse: true });
      const largest = members.toSorted((a, b) => b.value.size - a.value.size || (a.key < b.key ? 1 : -1));
      expect(entries, name).toMatchObject(largest.slice(0, 50));
      expect(await packages.index('section').count(prefix([name])), name).toBe(members.length);
    }
    for (const name of ['section', 'release'] as const) {
      expect([await packages.index(name).count(all()), (await packages.index(name).check()).problems]).toEqual([
        rows.length,
        [],
      ]);
    }
  },
  600_000,
);
