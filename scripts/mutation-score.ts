/**
 * Measures the tests by mutation. It activates one mutant at a time in a temporary copy of a commit, and runs the related tests
 * until the first failure. `docs/internals/testing.md` explains the flags and the verdicts.
 *
 *   npx tsx scripts/mutation-score.ts --seed 1 --count 80 [--skip 0] [--commit HEAD] [--area kv,offline] [--seconds 10] [--list]
 *   npx tsx scripts/mutation-score.ts --survivors-of earlier.jsonl
 *   npx tsx scripts/mutation-score.ts --unreached
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { type Mutant, mutantsOf, shuffled } from './mutants.ts';
import { AREAS, areaOf } from './mutation/areas.ts';
import { Bundle } from './mutation/bundle.ts';
import type { Judgement, Verdict } from './mutation/plan.ts';
import { judgeInStages } from './mutation/stages.ts';

const ROOT = fileURLToPath(new URL('..', import.meta.url));

/** The copy holds the commit and a directory for the temporary files of its tests. */
function copyCommit(commit: string): string {
  const copy = mkdtempSync(join(tmpdir(), 'braid-mutants-'));
  execFileSync('git', ['archive', '--output', join(copy, 'commit.tar'), commit], { cwd: ROOT });
  execFileSync('tar', ['-xf', 'commit.tar'], { cwd: copy });
  symlinkSync(join(ROOT, 'node_modules'), join(copy, 'node_modules'));
  mkdirSync(join(copy, 'scratch'));
  return copy;
}

function sourcesOf(copy: string): string[] {
  return readdirSync(join(copy, 'src'), { recursive: true, encoding: 'utf8' })
    .map((name) => `src/${name}`)
    .filter((file) => file.endsWith('.ts') && areaOf(file) !== undefined)
    .toSorted();
}

/** The survivors of an earlier run. Code may have moved since: the same edit on the nearest line is taken. */
function survivorsOf(path: string, all: readonly Mutant[]): Mutant[] {
  const lines = readFileSync(path, 'utf8').trim().split('\n');
  const earlier = lines.map((line) => JSON.parse(line) as Mutant & { readonly verdict: Verdict });
  const editOf = ({ file, original, replacement }: Mutant): string => JSON.stringify([file, original, replacement]);
  return earlier
    .filter(({ verdict }) => verdict !== 'caught')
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
    seconds: { type: 'string', default: '10' },
    unreached: { type: 'boolean', default: false },
    list: { type: 'boolean', default: false },
  },
});
const known = AREAS.map(({ name }) => name);
const names = flags.area?.split(',') ?? AREAS.filter(({ stages }) => stages === undefined).map(({ name }) => name);
if (names.some((name) => !known.includes(name))) {
  throw new Error(`--area must list some of ${known.join(', ')}`);
}
const isBundled = ({ file }: Mutant): boolean => areaOf(file)?.stages === undefined;

const copy = copyCommit(flags.commit);
try {
  const all = sourcesOf(copy).flatMap((file) => mutantsOf(file, readFileSync(join(copy, file), 'utf8')));
  const chosen = all.filter(({ file }) => names.includes(areaOf(file)?.name ?? ''));
  const bundle = new Bundle(copy, all.filter(isBundled));
  if (!flags.list && chosen.some(isBundled)) {
    await bundle.prepare();
  }
  const judge = async (mutant: Mutant): Promise<Judgement> =>
    isBundled(mutant) ? bundle.judge(mutant, Number(flags.seconds) * 1_000) : judgeInStages(copy, mutant);

  const skip = Number(flags.skip);
  const earlier = flags['survivors-of'];
  const ordered = earlier === undefined ? shuffled(chosen, Number(flags.seed)) : survivorsOf(earlier, chosen);
  const sample = flags.unreached
    ? chosen.filter((mutant) => isBundled(mutant) && !bundle.isReached(mutant))
    : ordered.slice(skip, skip + Number(flags.count));
  const counts = new Map<string, number>();
  for (const [i, mutant] of sample.entries()) {
    const [verdict, by] = flags.list ? ['listed'] : await judge(mutant);
    counts.set(verdict, (counts.get(verdict) ?? 0) + 1);
    console.log(JSON.stringify({ number: skip + i, verdict, ...mutant, by }));
  }
  bundle.confirm();
  const score = [...counts].map(([verdict, count]) => `, ${count} ${verdict}`).join('');
  console.error(`${sample.length} of ${chosen.length} possible mutants${score}`);
} finally {
  rmSync(copy, { recursive: true, force: true });
}
