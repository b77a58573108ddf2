/**
 * Repeats a failure. Every failing test and every failing history of the simulator prints the whole line:
 *
 *   npm run replay -- test/scenario/split.test.ts --test 'S-01 …' --seed 17
 *   npm run replay -- test/property/raft-log.test.ts --test 'the log …' --seed 20476
 *   npm run replay -- test/sim/crash-sweep.test.ts --test 'sweeps merge: …' --seed 11 --fault 138
 *   npm run replay -- --profile merge-storm --seed 42
 *   npm run replay -- node_modules/.cache/sim/failures/lite-42.json
 *
 * The last two take every option of `npm run sim`, such as --trace FILE and --shrink. For tests there are
 *
 *   --test TITLE    the whole title, with those of the groups around it; without it, all tests of the file
 *   --seed N        the first seed, or the seed of a property
 *   --runs N        how many seeds, or cases of a property
 *   --fault N       number of the fault of a sweep
 *   --defect NAME   with a planted defect in the product: does the test notice?
 *
 * SIM_LOG=1 in front of the command prints what stores log, SIM_LOG=debug more. The exit code is 0 if the case passes,
 * 1 if it fails again, 2 if the line names nothing that could run.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { CHOICES } from './replay-choice.js';
import { findDefect } from '../test/defects/sim-defects.js';

const SELF = fileURLToPath(import.meta.url);
const ROOT = dirname(dirname(SELF));
const vitest = join(dirname(createRequire(SELF).resolve('vitest/package.json')), 'vitest.mjs');

class Refusal extends Error {}

/** The arguments, also if the line was pasted whole behind `npm run replay --`. */
function pasted(args) {
  const end = args.lastIndexOf('--');
  const isHead = args.slice(0, Math.max(end, 0)).every((word) => ['replay:', 'npm', 'run', 'replay'].includes(word));
  return end >= 0 && isHead ? args.slice(end + 1) : args;
}

function parse(args) {
  try {
    return parseArgs({
      args,
      allowPositionals: true,
      options: Object.fromEntries(['test', ...CHOICES].map((name) => [name, { type: 'string' }])),
    });
  } catch (error) {
    throw new Refusal(error.message);
  }
}

function choiceOf(values) {
  const choice = {};
  for (const name of CHOICES.filter((each) => values[each] !== undefined)) {
    const number = Number(values[name]);
    if (name === 'defect') {
      if (findDefect(values.defect) === undefined) {
        throw new Refusal(`there is no defect ${values.defect}; the files in test/defects list them`);
      }
      choice.defect = values.defect;
    } else if (/^-?\d+$/.test(values[name]) && Number.isSafeInteger(number) && (number >= 0 || name === 'seed')) {
      choice[name] = number;
    } else {
      throw new Refusal(`--${name} must be a whole number, not "${values[name]}"`);
    }
  }
  return choice;
}

/** Path of the test file from the root of the repository. */
function fileOf(positionals) {
  const [name, ...more] = positionals;
  if (name === undefined) {
    throw new Refusal('which test? Paste the line behind "replay:" of a failure');
  }
  if (more.length > 0) {
    throw new Refusal(`one file at a time, and titles in quotes: what is "${more.join(' ')}"?`);
  }
  const path = resolve(ROOT, name);
  const file = relative(ROOT, path).replaceAll('\\', '/');
  if (!/^(bench\/)?test\/.*\.test\.ts$/.test(file)) {
    throw new Refusal(`${name} is no test: tests are test/…/NAME.test.ts`);
  }
  if (!existsSync(path)) {
    throw new Refusal(`there is no test file ${file}`);
  }
  return file;
}

const runNode = (args, env = {}) =>
  spawnSync(process.execPath, args, { cwd: ROOT, stdio: 'inherit', env: { ...process.env, ...env } }).status ?? 1;

function runTest(args) {
  const { values, positionals } = parse(args);
  const choice = choiceOf(values);
  const file = fileOf(positionals);
  const scratch = mkdtempSync(join(tmpdir(), 'braid-replay-'));
  const report = join(scratch, 'report.json');
  try {
    // Vitest puts " > " between the names of the suites and of the test.
    const title = values.test
      ?.split(' ')
      .map((word) => RegExp.escape(word))
      .join(' (?:> )?');
    const pattern = title === undefined ? [] : ['-t', `^${title}$`];
    const code = runNode(
      [vitest, 'run', file, ...pattern, '--reporter=default', '--reporter=json', `--outputFile.json=${report}`],
      { TEST_REPLAY: JSON.stringify(choice), TEST_DEPTH: 'soak' },
    );
    const { numPassedTests, numFailedTests } = existsSync(report)
      ? JSON.parse(readFileSync(report, 'utf8'))
      : { numPassedTests: 0, numFailedTests: 1 };
    if (code === 0 && numPassedTests + numFailedTests === 0) {
      throw new Refusal(`${file} has no test "${values.test}" that runs here`);
    }
    return code === 0 ? 0 : 1;
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

function main() {
  const args = pasted(process.argv.slice(2));
  if (args.includes('--help') || args.includes('-h')) {
    const text = readFileSync(SELF, 'utf8');
    console.log(
      text
        .slice(text.indexOf('/**') + 4, text.indexOf('*/'))
        .replaceAll(/^ \* ?/gm, '')
        .trimEnd(),
    );
    return 0;
  }
  if (args[0]?.endsWith('.json')) {
    return runNode([join(ROOT, 'scripts/sim.js'), '--replay', ...args]);
  }
  return args.includes('--profile') ? runNode([join(ROOT, 'scripts/sim.js'), ...args]) : runTest(args);
}

try {
  process.exitCode = main();
} catch (error) {
  if (!(error instanceof Refusal)) {
    throw error;
  }
  console.error(`replay: ${error.message}\nnpm run replay -- --help shows what a line looks like.`);
  process.exitCode = 2;
}
