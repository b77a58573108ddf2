/**
 * Measures the tests of the storage engine, of backup and restore, and of the duplicate check of the import by mutation.
 * It plants one mutant at a time in a temporary copy of a commit, and runs the related test files until the first failure.
 *
 *   npx tsx scripts/mutation-score.ts --seed 1 --count 80 [--skip 0] [--commit HEAD] [--area engine] [--list]
 *   npx tsx scripts/mutation-score.ts --survivors-of earlier.jsonl
 *
 * Prints one JSON line for each mutant, then the score. A survivor is either harmless or shows a gap in the tests.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { type Mutant, mutantsOf, shuffled } from './mutants.ts';

interface Area {
  readonly name: string;
  /** Prefix of the paths of its source files. */
  readonly sources: string;
  /** Filters for test files. Each list is one run of the test runner; the quickest comes first. */
  readonly stages: readonly (readonly string[])[];
}

const AREAS: readonly Area[] = [
  {
    name: 'engine',
    sources: 'src/engine/level/',
    stages: [
      ['test/unit/engine/', 'test/property/engine-p'],
      ['test/contract/engine', '--exclude', '**/engine-{journal,crash}*'],
      ['test/contract/engine-journal', 'test/contract/engine-crash', 'test/contract/reclaim-space'],
      ['test/property/engine-differential', 'test/contract/sync-ledger'],
    ],
  },
  { name: 'backup', sources: 'src/cli/backup/', stages: [['test/unit/cli/backup', 'test/property/backup']] },
  {
    name: 'import',
    sources: 'src/cli/import/duplicate-keys.ts',
    stages: [['test/unit/cli/import-loader', 'test/unit/cli/import-duplicate', 'test/unit/cli/import.test.ts']],
  },
];

const ROOT = fileURLToPath(new URL('..', import.meta.url));
/** A mutant can cause an endless loop, which no timeout inside the test runner interrupts. */
const STAGE_MS_MAX = 240_000;

type Verdict = 'caught' | 'timeout' | 'survived';

/** The copy holds the commit and a directory for the temporary files of its tests. */
function copyCommit(commit: string): string {
  const copy = mkdtempSync(join(tmpdir(), 'braid-mutants-'));
  execFileSync('git', ['archive', '--output', join(copy, 'commit.tar'), commit], { cwd: ROOT });
  execFileSync('tar', ['-xf', 'commit.tar'], { cwd: copy });
  symlinkSync(join(ROOT, 'node_modules'), join(copy, 'node_modules'));
  mkdirSync(join(copy, 'scratch'));
  return copy;
}

function sourcesOf(copy: string, areas: readonly Area[]): string[] {
  return readdirSync(join(copy, 'src'), { recursive: true, encoding: 'utf8' })
    .map((name) => `src/${name}`)
    .filter((file) => file.endsWith('.ts') && areas.some(({ sources }) => file.startsWith(sources)));
}

/** @returns the verdict, and the first test that failed */
async function runStage(copy: string, filters: readonly string[]): Promise<readonly [Verdict, string?]> {
  const args = ['node_modules/vitest/vitest.mjs', 'run', '--bail', '1', '--maxWorkers', '1', ...filters];
  const env = { ...process.env, NO_COLOR: '1', TMPDIR: join(copy, 'scratch') };
  const child = spawn(process.execPath, args, { cwd: copy, env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (part: Buffer) => (output += part.toString()));
  }
  const timer = setTimeout(() => process.kill(-(child.pid as number), 'SIGKILL'), STAGE_MS_MAX);
  const [code] = (await once(child, 'close')) as [number | null];
  clearTimeout(timer);
  if (code === 0) {
    return ['survived'];
  }
  const failure = /^ FAIL .*\n.*/m.exec(output)?.[0] ?? output.slice(-300);
  return [code === null ? 'timeout' : 'caught', failure.replaceAll(/\s+/g, ' ').slice(0, 300)];
}

async function judge(copy: string, { file, start, end, replacement }: Mutant): Promise<readonly [Verdict, string?]> {
  const path = join(copy, file);
  const source = readFileSync(path, 'utf8');
  writeFileSync(path, source.slice(0, start) + replacement + source.slice(end));
  try {
    for (const filters of AREAS.find(({ sources }) => file.startsWith(sources))?.stages ?? []) {
      const result = await runStage(copy, filters);
      if (result[0] !== 'survived') {
        return result;
      }
    }
    return ['survived'];
  } finally {
    writeFileSync(path, source);
  }
}

/** The survivors of an earlier run. Code may have moved since: the same edit on the nearest line is taken. */
function survivorsOf(path: string, all: readonly Mutant[]): Mutant[] {
  const lines = readFileSync(path, 'utf8').trim().split('\n');
  const earlier = lines.map((line) => JSON.parse(line) as Mutant & { readonly verdict: Verdict });
  const editOf = ({ file, original, replacement }: Mutant): string => JSON.stringify([file, original, replacement]);
  return earlier
    .filter(({ verdict }) => verdict === 'survived')
    .flatMap((old) => {
      const distance = ({ line }: Mutant): number => Math.abs(line - old.line);
      const same = all.filter((one) => editOf(one) === editOf(old)).toSorted((a, b) => distance(a) - distance(b));
      if (same.length === 0) {
        console.error(`the code of the mutant at ${old.file}:${old.line} has changed`);
      }
      return same.slice(0, 1);
    });
}

const { values: flags } = parseArgs({
  options: {
    seed: { type: 'string', default: '1' },
    count: { type: 'string', default: '80' },
    skip: { type: 'string', default: '0' },
    commit: { type: 'string', default: 'HEAD' },
    area: { type: 'string' },
    'survivors-of': { type: 'string' },
    list: { type: 'boolean', default: false },
  },
});
const copy = copyCommit(flags.commit);
try {
  const areas = AREAS.filter(({ name }) => flags.area === undefined || name === flags.area);
  const all = sourcesOf(copy, areas).flatMap((file) => mutantsOf(file, readFileSync(join(copy, file), 'utf8')));
  const skip = Number(flags.skip);
  const earlier = flags['survivors-of'];
  const ordered = earlier === undefined ? shuffled(all, Number(flags.seed)) : survivorsOf(earlier, all);
  const sample = ordered.slice(skip, skip + Number(flags.count));
  let caught = 0;
  for (const [i, mutant] of sample.entries()) {
    const [verdict, by] = flags.list ? [] : await judge(copy, mutant);
    caught += Number(verdict === 'caught' || verdict === 'timeout');
    console.log(JSON.stringify({ number: skip + i, verdict, ...mutant, by }));
  }
  console.error(`${sample.length} of ${all.length} possible mutants${flags.list ? '' : `, ${caught} caught`}`);
} finally {
  rmSync(copy, { recursive: true, force: true });
}
