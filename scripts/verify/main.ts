/**
 * Runs the checks and tests, and prints what ran, how long it took and which files were slowest.
 *
 *   npm test                            every kind of test once
 *   npm run test:long                   the remaining seeds, the sweeps and the slow tests with real processes
 *   npm test -- --only types,lint       only the named gates
 *   npm test -- --list                  the names of the gates
 *
 * The last line is `N passed, N failed`. The exit code is 0 only if nothing failed.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { type Depth, type Gate, stagesOf } from './gates.ts';
import { type GateResult, runGate } from './run-gate.ts';
import { summary } from './summary.ts';

/** Each stage runs at most this many gates at the same time. */
const LANES = 2;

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
  await Promise.all(Array.from({ length: LANES }, lane));
  return results;
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      long: { type: 'boolean', default: false },
      only: { type: 'string' },
      list: { type: 'boolean', default: false },
    },
  });
  const depth = values.long ? 'long' : 'quick';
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
  }
  console.log(summary(results, (performance.now() - startMs) / 1000));
  return results.some(({ failed }) => failed > 0) ? 1 : 0;
}

process.exitCode = await main();
