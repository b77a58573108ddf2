/**
 * Runs the adversary of the consensus core over many seeds, or shows which seed finds each planted defect:
 *
 *   node test/property/raft-adversary-search.ts [--from SEED] [--seeds COUNT] [--leases] [--defect NAME | --defects]
 *
 * Without a defect every violation is printed with its seed, and the exit code tells whether there was one. With a
 * defect (or all of them) the search ends at the first seed that notices; not noticing is the failure then.
 */
import { performance } from 'node:perf_hooks';
import { parseArgs } from 'node:util';
import { RAFT_DEFECTS } from '../defects/raft-defects.js';
import { runSeed } from './raft-adversary.ts';
import { importPlanted } from '../support/planted.ts';

const { values } = parseArgs({
  options: {
    from: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '10000' },
    leases: { type: 'boolean', default: false },
    defect: { type: 'string' },
    defects: { type: 'boolean', default: false },
  },
});
const from = Number(values.from);
const count = Number(values.seeds);
const options = { hasLeases: values.leases };

const print = (line: string): boolean => process.stdout.write(`${line}\n`);

const secondsSince = (start: number): string => ((performance.now() - start) / 1000).toFixed(1);

function hunt(): number {
  const start = performance.now();
  const sum = { committed: 0, elections: 0, reads: 0, changes: 0, snapshots: 0, crashes: 0 };
  let violations = 0;
  for (let seed = from; seed < from + count; seed++) {
    const report = runSeed(seed, options);
    for (const key of Object.keys(sum) as (keyof typeof sum)[]) {
      sum[key] += report[key];
    }
    if (report.violation !== undefined) {
      violations++;
      print(`seed ${seed} step ${report.steps}: ${report.violation}`);
    }
  }
  print(`${count} seeds in ${secondsSince(start)} s, ${violations} violations; ${JSON.stringify(sum)}`);
  return violations === 0 ? 0 : 1;
}

async function search(defect: string): Promise<boolean> {
  const planted = await importPlanted<{ runSeed: typeof runSeed }>('test/property/raft-adversary.ts', defect);
  const start = performance.now();
  for (let seed = from; seed < from + count; seed++) {
    const report = planted.runSeed(seed, options);
    if (report.rule !== undefined) {
      print(`| ${defect} | ${report.rule} | ${seed - from + 1} | ${secondsSince(start)} |`);
      return true;
    }
  }
  print(`| ${defect} | not noticed | ${count} | ${secondsSince(start)} |`);
  return false;
}

async function main(): Promise<number> {
  const names = values.leases
    ? ['late-response-ends-a-promise', 'restart-votes-inside-lease']
    : RAFT_DEFECTS.map(({ name }) => name);
  const named = names.find((name) => name === values.defect);
  if (values.defect !== undefined && named === undefined) {
    print(`unknown defect; there are ${names.join(', ')}`);
    return 2;
  }
  if (!values.defects && named === undefined) {
    return hunt();
  }
  print('| planted defect | rule that noticed | seeds | seconds |\n|---|---|---|---|');
  let missed = 0;
  for (const defect of named === undefined ? names : [named]) {
    missed += (await search(defect)) ? 0 : 1;
  }
  return missed === 0 ? 0 : 1;
}

process.exitCode = await main();
