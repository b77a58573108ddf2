/**
 * 63,436 real rows through the command line, on real processes: imported while a store is killed, read back by scan and
 * by get, and again after every process was killed at once. They are also backed up and restored. Skipped with a notice where the data is absent.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { afterEach, describe, expect, test } from 'vitest';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { all, type Braid } from '../../src/index.ts';
import { backUpAndRestore, start } from './busy-backup.ts';
import { braid, Program, TestCluster, waitFor } from './cluster.ts';

const DATA = process.env['BRAID_TEST_ROWS'] ?? '../shared/data/debian-packages.tsv.gz';
const ROWS = 63_436;
const columns = ['package', 'version', 'section', 'size', 'description'];
/** The split size of `braid dev`. */
const DEMO_REGIONS = [
  'raftstore.region-max-size=1MiB',
  'raftstore.region-split-size=512KiB',
  'raftstore.split-check=500ms',
];

let cluster: TestCluster | undefined;

afterEach(async (context) => {
  if (context.task.result?.state === 'fail' && cluster !== undefined) {
    process.stderr.write(`${cluster.logs()}\n`);
  }
  await cluster?.[Symbol.asyncDispose]();
  cluster = undefined;
});

async function expectRows(client: Braid, expected: ReadonlyMap<string, string>): Promise<void> {
  let count = 0;
  let previous = '';
  for await (const { key, value } of client.scan(all(), { pageSize: 1000 })) {
    const name = fromUtf8(key);
    if (Buffer.compare(Buffer.from(previous), Buffer.from(name)) >= 0 && count > 0) {
      throw new Error(`${name} came after ${previous}`);
    }
    previous = name;
    count++;
    if (fromUtf8(value) !== expected.get(name)) {
      throw new Error(`the value of ${name} is not the imported one`);
    }
  }
  expect(count).toBe(expected.size);
  const names = [...expected.keys()];
  for (let at = 0; at < names.length; at += 2000) {
    const page = names.slice(at, at + 2000);
    const values = await client.getMany(page);
    for (const [i, name] of page.entries()) {
      const value = values[i];
      if (value === undefined || fromUtf8(value) !== expected.get(name)) {
        throw new Error(`get of ${name} does not give the imported row`);
      }
    }
  }
}

/** Writes the rows to a file in the cluster's directory, and returns the entries that an import must store. */
function unpackInto({ directory }: TestCluster): { file: string; expected: Map<string, string> } {
  const file = directory.join('packages.tsv');
  const content = gunzipSync(readFileSync(DATA));
  writeFileSync(file, content);
  const expected = new Map<string, string>();
  for (const line of content.toString('utf8').split('\n')) {
    if (line.length > 0) {
      const fields = line.split('\t');
      expected.set(
        fields[0] as string,
        JSON.stringify(Object.fromEntries(columns.map((name, i) => [name, fields[i]]))),
      );
    }
  }
  expect(expected.size).toBe(ROWS);
  return { file, expected };
}

describe('the package list', () => {
  // The rows are input only and not part of the project.
  test.skipIf(!existsSync(DATA))(
    'survives a killed store and a power cut of all (skipped without the data file: set BRAID_TEST_ROWS)',
    async () => {
      cluster = await TestCluster.start({ storeSettings: DEMO_REGIONS });
      const { file, expected } = unpackInto(cluster);
      const names = [...expected.keys()];

      const loading = new Program([
        'import',
        file,
        ...[
          '--format',
          'tsv',
          '--key-column',
          'package',
          '--columns',
          columns.join(','),
          '--quote',
          'none',
          '--pd',
          cluster.pdAddress,
          '-o',
          'json',
        ],
      ]);
      const client = await cluster.client({ timeoutMs: 20_000 });
      await waitFor(
        'a third of the rows',
        async () => (await client.get(names[20_000] as string)) !== undefined,
        60_000,
      );
      const victim = await cluster.leaderOf(client, 'zzz');
      await victim.kill();
      await waitFor(
        'more rows without that store',
        async () => !loading.isRunning || (await client.get(names[36_000] as string)) !== undefined,
        60_000,
      );
      await victim.start();
      const ended = await loading.ended;
      const summary = JSON.parse(ended.stdout) as { readonly stored: number; readonly refused: number };
      // Rows whose write had an unknown outcome are reported as refused; importing them again is harmless.
      if (ended.code !== 0) {
        const again = await braid(
          [
            'import',
            file,
            '--format',
            'tsv',
            '--key-column',
            'package',
            '--columns',
            columns.join(','),
            '--quote',
            'none',
            '--pd',
            cluster.pdAddress,
          ],
          { limitMs: 120_000 },
        );
        expect(again.code, again.stderr).toBe(0);
      } else {
        expect(summary.refused).toBe(0);
      }
      await expectRows(client, expected);
      const regions = await waitFor(
        'at least eight regions',
        async () => {
          const found = await client.regions(all());
          return found.length >= 8 ? found : undefined;
        },
        60_000,
      );
      expect(regions.length).toBeGreaterThanOrEqual(8);

      await cluster.killAll();
      await cluster.startAll();
      await cluster.waitReplicated(3);
      await expectRows(client, expected);
    },
    300_000,
  );

  // This test needs the same file.
  test.skipIf(!existsSync(DATA))(
    'comes back from a backup of a busy cluster (skipped without the data file: set BRAID_TEST_ROWS)',
    async () => {
      const from = await start(3);
      const { file, expected } = unpackInto(from);
      const args = [
        '--key-column',
        'package',
        '--columns',
        columns.join(','),
        '--quote',
        'none',
        '--pd',
        from.pdAddress,
      ];
      const imported = await braid(['import', file, ...args], { limitMs: 180_000 });
      expect(imported.code, imported.stderr).toBe(0);
      await backUpAndRestore(from, expected, '2MiB');
    },
    900_000,
  );
});
