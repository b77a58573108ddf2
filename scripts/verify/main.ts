/**
 * Runs the checks and tests, and prints what ran, how long it took and which files were slowest.
 *
 *   npm test                            every kind of test once
 *   npm run test:long                   the slow tests, most of them with real processes
 *   npm run test:soak                   every test with all of its seeds and sweeps; CI does not run it
 *   npm test -- --only types,lint       only the named gates
 *   npm test -- --list                  the names of the gates
 *
 * The duration of every gate, file and slow test is saved in `.tmp/durations-DEPTH.tsv`.
 * The last line is `N passed, N failed`. The exit code is 0 only if nothing failed.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { type Depth, type Gate, ROOT, stagesOf } from './gates.ts';
import { type GateResult, runGate } from './run-gate.ts';
import { durations, summary } from './summary.ts';

async function runStage(gates: readonly Gate[], depth: Depth, scratch: string): Promise<GateResult[]> {
  const waiting = [...gates];
  const results: GateResult[] = [];
  const lane = async (): Promise<void> => {
    for (let gate = waiting.shift(); gate !== undefined; gate = waiting.shift()) {
      console.log(`== ${gate.name} started`);
      const result = await runGate(gate, depth, scratch);
      console.log(`== ${gate.name}: ${result.note} after ${result.seconds.toFixed(0)} s`);
      results.push(result);
    }
  };
  await Promise.all(Array.from({ length: 2 }, lane));
  return results;
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      long: { type: 'boolean', default: false },
      soak: { type: 'boolean', default: false },
      only: { type: 'string' },
      list: { type: 'boolean', default: false },
    },
  });
  const depth = values.soak ? 'soak' : values.long ? 'long' : 'quick';
  const stages = stagesOf(depth);
  const known = stages.flat().map(({ name }) => name);
  if (values.list) {
    console.log(known.join('\n'));
    return 0;
  }
  const chosen = values.only?.split(',').map((name) => name.trim()) ?? known;
  const unknown = chosen.filter((name) => !known.includes(name));
  if (unknown.length > 0) {
    console.error(`There is no gate "${unknown.join('", "')}". The gates are: ${known.join(', ')}.`);
    return 2;
  }
  const startMs = performance.now();
  const scratch = mkdtempSync(join(tmpdir(), 'braid-verify-'));
  process.once('exit', () => rmSync(scratch, { recursive: true, force: true }));
  const results: GateResult[] = [];
  for (const stage of stages) {
    const gates = stage.filter(({ name }) => chosen.includes(name));
    results.push(...(await runStage(gates, depth, scratch)));
    mkdirSync(join(ROOT, '.tmp'), { recursive: true });
    writeFileSync(join(ROOT, '.tmp', `durations-${depth}.tsv`), durations(results));
  }
  console.log(summary(results, (performance.now() - startMs) / 1000));
  return results.some(({ failed }) => failed > 0) ? 1 : 0;
}

process.exitCode = await main();
