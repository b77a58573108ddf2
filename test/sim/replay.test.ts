/**
 * The line that a failure prints repeats it: for a scenario, a property, a sweep and a history of the simulator. A
 * defect planted in the product makes each of them fail; its name is part of the line.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { stripVTControlCharacters } from 'node:util';
import { describe, expect, test } from 'vitest';
import { firstInCi, longTest } from '../support/depth.ts';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const ENV = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^(VITEST|TEST_REPLAY|FC_|SIM_)/.test(name)),
);

interface Run {
  readonly code: number;
  readonly output: string;
}

/** Runs a command line as somebody would who pasted it. */
function shell(line: string): Promise<Run> {
  return new Promise((resolve, reject) => {
    execFile('sh', ['-c', line], { cwd: ROOT, env: ENV, timeout: 600_000, maxBuffer: 1 << 26 }, (error, out, err) => {
      if (error !== null && typeof error.code !== 'number') {
        reject(new Error(`${line} was ended: ${err}`, { cause: error }));
        return;
      }
      resolve({ code: Number(error?.code ?? 0), output: stripVTControlCharacters(out + err) });
    });
  });
}

const lineOf = ({ output }: Run): string =>
  /replay: (npm run replay -- .*)/.exec(output)?.[1] ?? `no line in ${output}`;

describe('the line that a failure prints', () => {
  longTest.each(
    firstInCi<[string, string, RegExp, RegExp]>(1, [
      [
        'a scenario',
        "test/scenario/split.test.ts --test 'split S-02 five keys at once; senseless keys and ids are refused and change nothing' --runs 2 --defect several-children-one-version",
        / --seed 1 /,
        /Error: seed 1: .*/,
      ],
      [
        'a property',
        "test/property/raft-log.test.ts --test 'the raft log hands every committed entry out once and in order' --seed 77 --defect stale-append-truncates",
        / --seed 77 /,
        /\{ seed: 77, path: .*/,
      ],
      [
        'a sweep',
        "test/sim/crash-sweep.test.ts --test 'sweeps split: death at any effect and after any event, any message lost, doubled or late' --defect restart-forgets-vote",
        / --seed 11 --fault \d+ /,
        /split with \{.*/,
      ],
      [
        'a simulated history',
        '--profile lite --seeds 3 --defect leader-commits-alone',
        /--seed \d+ /,
        /R4 at .*(?= \|)/,
      ],
    ]),
  )('repeats %s', async (_kind, planted, names, symptom) => {
    const first = await shell(`npm run --silent replay -- ${planted}`);
    expect(first.code, first.output).toBe(1);
    const line = lineOf(first);
    expect(line).toMatch(names);
    const again = await shell(line);
    expect(again.code, again.output).toBe(1);
    expect(lineOf(again)).toBe(line);
    const seen = symptom.exec(first.output)?.[0];
    expect(seen, first.output).toBeDefined();
    expect(symptom.exec(again.output)?.[0]).toBe(seen);
  });
});

describe('a line that names nothing', () => {
  longTest.each(
    firstInCi(3, [
      ['', 'which test?'],
      ['test/sim/none.test.ts', 'there is no test file test/sim/none.test.ts'],
      ['src/index.ts', 'src/index.ts is no test'],
      ['test/sim/replay.test.ts --seed seven', '--seed must be a whole number, not "seven"'],
      ['test/sim/replay.test.ts --sed 7', "Unknown option '--sed'"],
      ['test/sim/replay.test.ts --defect none', 'there is no defect none'],
      ['test/tidy/imports.test.ts --test nobody', 'has no test "nobody"'],
      ['--profile none --seed 1', 'there is no profile none'],
    ]),
  )('is refused: %s', async (line, reason) => {
    const { code, output } = await shell(`npm run --silent replay -- ${line}`);
    expect(output).toContain(reason);
    expect(code).toBe(2);
  });

  test('and --help shows one of each kind', async () => {
    const { code, output } = await shell('npm run --silent replay -- --help');
    expect(code).toBe(0);
    for (const part of ['test/scenario/', 'test/property/', '--fault', '--profile merge-storm --seed 42']) {
      expect(output).toContain(part);
    }
  });
});
