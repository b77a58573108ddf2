/** How fast one client reads a whole table of real rows. */
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { Command } from 'commander';
import { type Braid, connect, prefix } from '../src/index.ts';
import { startBraid } from './braid-cluster.ts';
import { endAtUsage, scratchDirectory } from './scratch.ts';

const ROUNDS = 7;
const PUTS_AT_ONCE = 500;

/** Whole lines by their first field. */
function rowsOf(file: string): [string, string][] {
  const bytes = readFileSync(file);
  const lines = (file.endsWith('.gz') ? gunzipSync(bytes) : bytes).toString().split(/\r?\n/);
  return [...new Map(lines.filter((line) => line !== '').map((line) => [line.replace(/\t.*/, ''), line]))];
}

async function rowsPerSecond(db: Braid, table: string, rows: number, copy: boolean): Promise<number> {
  const startMs = performance.now();
  let found = 0;
  for await (const { entries } of db.scan(prefix(table), { copy }).pages()) {
    found += entries.length;
  }
  if (found !== rows) {
    throw new Error(`a scan found ${found} of ${rows} rows`);
  }
  return Math.round((1000 * rows) / (performance.now() - startMs));
}

await new Command('bench:rows')
  .description('Stores the lines of a file in a new cluster, and prints how many a second one client scans.')
  .argument('<file>', 'UTF-8 text, or .gz of it; the key of a line ends at its first tab')
  .addHelpText('after', '\nExample:\n  npm run bench:rows -- packages.tsv.gz')
  .action(async (file: string) => {
    const rows = rowsOf(file);
    using directory = scratchDirectory();
    await using cluster = await startBraid({ directory: directory.path });
    await using db = await connect({ pd: cluster.pd, timeoutMs: 60_000 });
    const rates: Record<string, number[]> = { 'just written': [], again: [], 'again, copy: false': [] };
    for (let round = 0; round < ROUNDS; round++) {
      const table = `${round}/`;
      for (let at = 0; at < rows.length; at += PUTS_AT_ONCE) {
        await db.writeMany(
          rows.slice(at, at + PUTS_AT_ONCE).map(([key, value]) => ({ type: 'put', key: table + key, value })),
        );
      }
      for (const [name, list] of Object.entries(rates)) {
        list.push(await rowsPerSecond(db, table, rows.length, !name.endsWith('false')));
      }
    }
    for (const [name, list] of Object.entries(rates)) {
      list.sort((a, b) => a - b);
      process.stdout.write(`${rows.length} rows, ${name}: ${list[ROUNDS >> 1]}/s (${list[0]}–${list.at(-1)})\n`);
    }
  })
  .parseAsync()
  .catch(endAtUsage);
