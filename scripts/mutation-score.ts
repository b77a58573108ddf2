/**
 * Measures the tests by mutation. It activates one mutant at a time in a temporary copy of a commit, and runs the related tests
 * until the first failure. `test/README.md` explains the flags and the verdicts.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { type Mutant, mutantsOf, shuffled } from './mutants.ts';
import { AREAS, bundledTestsOf, contains } from './mutation/areas.ts';
import { Bundle } from './mutation/bundle.ts';
import type { Judgement, Verdict } from './mutation/plan.ts';
import { filesUnder, isMutable, sourcesAt, UsageError } from './mutation/selection.ts';
import { Stages } from './mutation/stages.ts';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
const USAGE = `npm run mutate -- [PATH...] [--seed 1] [--count 80] [--skip 0] [--commit HEAD] [--area kv,offline] [--seconds 10] [--list]
npm run mutate -- --survivors-of earlier.jsonl
npm run mutate -- --unreached`;

/** The copy holds the commit and a directory for the temporary files of its tests. */
function copyCommit(commit: string): string {
  if (spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: ROOT }).status !== 0) {
    throw new UsageError(`there is no commit "${commit}"`);
  }
  const copy = mkdtempSync(join(tmpdir(), 'braid-mutants-'));
  process.once('exit', () => rmSync(copy, { recursive: true, force: true, maxRetries: 5 }));
  execFileSync('git', ['archive', '--output', join(copy, 'commit.tar'), commit], { cwd: ROOT });
  execFileSync('tar', ['-xf', 'commit.tar'], { cwd: copy });
  symlinkSync(join(ROOT, 'node_modules'), join(copy, 'node_modules'));
  mkdirSync(join(copy, 'scratch'));
  return copy;
}

/** npm runs a script in the root of the repository, wherever it was called. */
const fromCaller = (path: string): string => resolve(process.env['INIT_CWD'] ?? '', path);

type Judged = Mutant & { readonly verdict: Verdict };

/** Skips the lines that npm prints before the output of a script. */
const readRun = (path: string): Judged[] =>
  readFileSync(path, 'utf8')
    .split('\n')
    .filter((line) => line.startsWith('{'))
    .map((line) => JSON.parse(line) as Judged);

/** The survivors of an earlier run. Code may have moved since: the same edit at the nearest position is taken. */
function survivorsOf(earlier: readonly Judged[], all: readonly Mutant[]): Mutant[] {
  const editOf = ({ file, original, replacement }: Mutant): string => JSON.stringify([file, original, replacement]);
  return earlier
    .filter(({ verdict }) => verdict !== 'caught')
    .flatMap((old) => {
      const distance = ({ start }: Mutant): number => Math.abs(start - old.start);
      const same = all.filter((one) => editOf(one) === editOf(old)).toSorted((a, b) => distance(a) - distance(b));
      if (same.length === 0) {
        console.error(`the code of the mutant at ${old.file}:${old.line} has changed`);
      }
      return same.slice(0, 1);
    });
}

const { values: flags, positionals: paths } = parseArgs({
  allowPositionals: true,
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
    help: { type: 'boolean', default: false },
  },
});

function wholeNumber(flag: 'seed' | 'count' | 'skip'): number {
  if (!/^\d+$/.test(flags[flag])) {
    throw new UsageError(`--${flag} must be a whole number`);
  }
  return Number(flags[flag]);
}

const isBundled = (file: string): boolean => bundledTestsOf(file).length > 0;

/** Returns the files of the paths and areas. The default is the files of the earlier run, or else all of the bundle. */
function chooseFiles(sources: readonly string[], earlier: readonly Mutant[] | undefined): string[] {
  const ofAreas = (flags.area?.split(',') ?? []).flatMap((name) => {
    const area = AREAS.find((one) => one.name === name);
    if (area === undefined) {
      throw new UsageError(`--area must list some of ${AREAS.map((one) => one.name).join(', ')}`);
    }
    return sources.filter((file) => contains(area, file));
  });
  const named = [...ofAreas, ...paths.flatMap((path) => sourcesAt(relative(ROOT, fromCaller(path)), sources))];
  return sources.filter((file) =>
    named.length > 0 ? named.includes(file) : (earlier?.some((old) => old.file === file) ?? isBundled(file)),
  );
}

async function measure(copy: string): Promise<void> {
  const [seed, skip, count] = [wholeNumber('seed'), wholeNumber('skip'), wholeNumber('count')];
  const budgetMs = Number(flags.seconds) * 1_000;
  if (!(budgetMs > 0)) {
    throw new UsageError('--seconds must be a positive number');
  }
  const earlier = flags['survivors-of'] === undefined ? undefined : readRun(fromCaller(flags['survivors-of']));
  if (earlier?.length === 0) {
    throw new UsageError(`${flags['survivors-of']} has no results of an earlier run`);
  }
  const sources = filesUnder(copy, 'src').filter(isMutable);
  const files = chooseFiles(sources, earlier);
  const patterns = [...new Set(files.flatMap(bundledTestsOf))];
  if (flags.unreached && patterns.length === 0) {
    throw new UsageError('--unreached needs files of an area without stages; see scripts/mutation/areas.ts');
  }
  // The bundle always has the same mutants, so that all selections share one recording.
  const all = sources
    .filter((file) => files.includes(file) || isBundled(file))
    .flatMap((file) => mutantsOf(file, readFileSync(join(copy, file), 'utf8')));
  const chosen = all.filter(({ file }) => files.includes(file));
  if (chosen.length === 0) {
    throw new UsageError('the selected files have no code that can be mutated');
  }
  const bundle = new Bundle(
    copy,
    all.filter(({ file }) => isBundled(file)),
  );
  const stages = new Stages(copy);
  if (patterns.length > 0 && (!flags.list || flags.unreached)) {
    await bundle.prepare(patterns);
  }
  const judge = async (mutant: Mutant): Promise<Judgement> =>
    isBundled(mutant.file) ? bundle.judge(mutant, budgetMs) : stages.judge(mutant);

  const ordered = earlier === undefined ? shuffled(chosen, seed) : survivorsOf(earlier, chosen);
  const sample = flags.unreached
    ? chosen.filter((mutant) => isBundled(mutant.file) && !bundle.isReached(mutant))
    : ordered.slice(skip, skip + count);
  const counts = new Map<string, number>();
  for (const [i, mutant] of sample.entries()) {
    const [verdict, by] = flags.list ? ['listed'] : await judge(mutant);
    counts.set(verdict, (counts.get(verdict) ?? 0) + 1);
    console.log(JSON.stringify({ number: skip + i, verdict, ...mutant, by }));
  }
  await bundle.confirm();
  await stages.confirm();
  const score = [...counts].map(([verdict, times]) => `, ${times} ${verdict}`).join('');
  console.error(`${sample.length} of ${chosen.length} possible mutants${score}`);
}

// A signal's default action would skip the listeners that stop the tests and remove the copy.
for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => process.exit(128 + constants.signals[signal]));
}

try {
  if (flags.help) {
    console.log(USAGE);
  } else {
    await measure(copyCommit(flags.commit));
  }
} catch (error) {
  if (!(error instanceof UsageError)) {
    throw error;
  }
  console.error(error.message);
  process.exitCode = 2;
}
