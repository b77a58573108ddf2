/**
 * Judges mutants from one bundle that contains them all. A first run without a mutant records which tests reach which mutants.
 * Each mutant then gets a new process, which runs only tests that reach it.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build, type OnLoadArgs, type OnLoadResult } from 'esbuild';
import { type Mutant, withSwitches } from '../mutants.ts';
import { areaOf } from './areas.ts';
import { runNode } from './child.ts';
import {
  ENDLESS,
  isInconclusive,
  type Judgement,
  type Plan,
  PLAN_FILE,
  RESULTS_FILE,
  type TestResult,
} from './plan.ts';
import { filesUnder } from './selection.ts';

const CACHE: string = fileURLToPath(new URL('../../node_modules/.cache/mutation', import.meta.url));
const RUN_MS_MAX = 1_800_000;
/** The test of a single rule executes little of its file, and so ranks low. It runs anyway if it takes less than this. */
const CHEAP_MS = 15;

interface Run {
  readonly status: number | null;
  readonly errors: string;
  readonly results: readonly TestResult[];
}

const digestOf = (text: string): string => createHash('sha256').update(text).digest('hex');
const oneLine = (text: string): string => text.replaceAll(/[\s⎯]+/g, ' ').slice(0, 300);

function byFile(tests: readonly TestResult[]): Plan['files'] {
  const files: Record<string, string[]> = {};
  for (const { file, title } of tests) {
    (files[file] ??= []).push(title);
  }
  return files;
}

export class Bundle {
  readonly #copy: string;
  /** The index of a mutant is its id. The mutants of one file are adjacent. */
  readonly #mutants: readonly Mutant[];
  #tests: readonly TestResult[] = [];
  #reached: ReadonlySet<number> = new Set();
  readonly #catchers: TestResult[] = [];

  constructor(copy: string, mutants: readonly Mutant[]) {
    this.#copy = copy;
    this.#mutants = mutants;
  }

  async prepare(patterns: readonly RegExp[]): Promise<void> {
    const files = filesUnder(this.#copy, 'test').filter(
      (file) => file.endsWith('.test.ts') && patterns.some((pattern) => pattern.test(file)),
    );
    await this.#build(files);
    const tests = await this.#record(files);
    for (const { file, title, failure } of tests.filter((test) => test.failure !== undefined)) {
      console.error(oneLine(`left out, because it fails without a mutant: ${file} > ${title}: ${failure}`));
    }
    this.#tests = tests.filter(({ failure }) => failure === undefined);
    this.#reached = new Set(this.#tests.flatMap(({ reached, reachedBefore }) => reached.concat(reachedBefore)));
  }

  isReached(mutant: Mutant): boolean {
    return this.#reached.has(this.#mutants.indexOf(mutant));
  }

  /** @param budgetMs only cheap tests are added once the chosen ones usually take this much CPU time */
  async judge(mutant: Mutant, budgetMs: number): Promise<Judgement> {
    if (!this.isReached(mutant)) {
      return ['unreached'];
    }
    const candidates = this.#testsFor(mutant);
    const chosen: TestResult[] = [];
    let usualMs = 0;
    for (const test of candidates) {
      if (usualMs < budgetMs || test.cpuMs < CHEAP_MS) {
        chosen.push(test);
        usualMs += test.cpuMs;
      }
    }
    const plan = { mutant: this.#mutants.indexOf(mutant), files: byFile(chosen), cpuMsMax: 10_000 + 5 * usualMs };
    const { status, errors, results } = await this.#run(plan);
    const failed = results.find(({ failure }) => failure !== undefined);
    if (failed !== undefined) {
      this.#catchers.push(failed);
      const reason = `${failed.file} > ${failed.title}: ${failed.failure}`;
      return [isInconclusive(reason) ? 'inconclusive' : 'caught', oneLine(reason)];
    }
    if (status === 0) {
      return ['survived', `${results.length} of ${candidates.length} tests ran`];
    }
    const isCaught =
      errors.includes(ENDLESS) || (/Failed Suites|Unhandled Errors/.test(errors) && !isInconclusive(errors));
    return [isCaught ? 'caught' : 'inconclusive', oneLine(errors)];
  }

  /** Throws unless the tests that caught mutants pass without one. A test may depend on another that was skipped. */
  async confirm(): Promise<void> {
    if (this.#catchers.length > 0) {
      const { status, errors } = await this.#run({ files: byFile(this.#catchers) });
      if (status !== 0) {
        throw new Error(`the score is invalid, because these tests also fail without a mutant:\n${errors}`);
      }
    }
  }

  /** The tests that reach the mutant. Those that execute most of its file in the least time come first. */
  #testsFor(mutant: Mutant): TestResult[] {
    const id = this.#mutants.indexOf(mutant);
    const near = areaOf(mutant.file)?.near;
    // A constant is evaluated once, and affects every test that uses its module.
    const loaders = new Set(this.#tests.filter((test) => test.reachedBefore.includes(id)).map(({ file }) => file));
    return this.#tests
      .filter(({ reached }) => loaders.size > 0 || reached.includes(id))
      .map((test) => {
        const share = test.reached.filter((other) => this.#mutants[other]?.file === mutant.file).length;
        const weight = near?.test(`${test.file} ${test.title}`) === true ? 10 : 1;
        return { test, value: (weight * share ** 2) / (test.cpuMs + 5) };
      })
      .filter(({ test, value }) => value > 0 || loaders.has(test.file))
      .toSorted((a, b) => b.value - a.value)
      .map(({ test }) => test);
  }

  async #build(files: readonly string[]): Promise<void> {
    const outdir = join(this.#copy, 'bundled');
    const load = ({ path }: OnLoadArgs): OnLoadResult => {
      const name = relative(this.#copy, path);
      const isOwn = ({ file }: Mutant): boolean => file === name;
      const source = withSwitches(
        readFileSync(path, 'utf8'),
        this.#mutants.filter(isOwn),
        this.#mutants.findIndex(isOwn),
      );
      return { contents: source.replaceAll('import.meta.url', JSON.stringify(pathToFileURL(path).href)), loader: 'ts' };
    };
    const seed = 'test/support/property-seed.ts';
    await build({
      absWorkingDir: this.#copy,
      entryPoints: [
        ...[seed, ...files].map((file) => ({ in: file, out: file })),
        ...['probe', 'runner'].map((out) => ({ in: fileURLToPath(new URL(`${out}.ts`, import.meta.url)), out })),
      ],
      outdir,
      bundle: true,
      splitting: true,
      packages: 'external',
      platform: 'node',
      format: 'esm',
      target: 'node26',
      logLevel: 'error',
      plugins: [{ name: 'mutants', setup: (context) => context.onLoad({ filter: /\.[jt]s$/ }, load) }],
    });
    const importOf = (name: string): string => `await import(${JSON.stringify(join(outdir, `${name}.js`))})`;
    for (const file of files) {
      const lines = [`(${importOf('probe')}).probe(${JSON.stringify(file)})`, importOf(seed), importOf(file)];
      writeFileSync(join(this.#copy, `${file}.mjs`), lines.join(';\n'));
    }
  }

  /** Runs the files without a mutant. The results of a file are cached until it or the mutated sources change. */
  async #record(files: readonly string[]): Promise<TestResult[]> {
    const folder = join(CACHE, digestOf(JSON.stringify(this.#mutants)));
    mkdirSync(folder, { recursive: true });
    const pathOf = (file: string): string =>
      join(folder, digestOf(file + readFileSync(join(this.#copy, file), 'utf8')));
    const unrecorded = files.filter((file) => !existsSync(pathOf(file)));
    // An interrupted run keeps the folders that it has finished.
    for (const tests of new Set(unrecorded.map((file) => dirname(file)))) {
      console.error(`recording what the tests in ${tests} execute`);
      const missing = unrecorded.filter((file) => dirname(file) === tests);
      const { status, errors, results } = await this.#run({
        files: Object.fromEntries(missing.map((file) => [file, null])),
      });
      if (status === null || (status !== 0 && results.length === 0) || /Failed Suites|Unhandled Errors/.test(errors)) {
        throw new Error(`the tests do not run without a mutant:\n${errors}`);
      }
      for (const file of missing) {
        writeFileSync(pathOf(file), JSON.stringify(results.filter((result) => result.file === file)));
      }
    }
    return files.flatMap((file) => JSON.parse(readFileSync(pathOf(file), 'utf8')) as TestResult[]);
  }

  async #run(plan: Omit<Plan, 'mutantCount'>): Promise<Run> {
    const cwd = this.#copy;
    writeFileSync(join(cwd, PLAN_FILE), JSON.stringify({ ...plan, mutantCount: this.#mutants.length }));
    writeFileSync(join(cwd, RESULTS_FILE), '');
    // In a run of a few seconds, the optimizing compiler takes more time than it saves.
    const flags = ['--max-semi-space-size=64', plan.mutant === undefined ? '--no-turbo-inlining' : '--no-opt'];
    const { status, stderr } = await runNode(cwd, [...flags, 'bundled/runner.js'], RUN_MS_MAX);
    const lines = readFileSync(join(cwd, RESULTS_FILE), 'utf8').split('\n').slice(0, -1);
    return { status, errors: stderr, results: lines.map((line) => JSON.parse(line) as TestResult) };
  }
}
