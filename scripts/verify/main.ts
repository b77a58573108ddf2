/**
 * Runs the checks and tests, and prints what ran, how long it took and which files were slowest.
 *
 *   npm test                            every kind of test once
 *   npm run test:long                   the slow tests, most of them with real processes
 *   npm run test:soak                   every test with all of its seeds and sweeps; CI does not run it
 *   npm run test:soak -- --resume       without the gates that have already passed on this code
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
import { type Gate, ROOT, stagesOf } from './gates.ts';
import { Progress } from './progress.ts';
import { type GateResult, runGate } from './run-gate.ts';
import { durations, summary } from './summary.ts';

async function runStage(gates: readonly Gate[], run: (gate: Gate) => Promise<GateResult>): Promise<GateResult[]> {
  const waiting = [...gates];
  const results: GateResult[] = [];
  const lane = async (): Promise<void> => {
    for (let gate = waiting.shift(); gate !== undefined; gate = waiting.shift()) {
      results.push(await run(gate));
    }
  };
  await Promise.all(Array.from({ length: 2 }, lane));
  return results;
}

/** The name of a sharded gate selects all of its shards. */
const hasName = (gate: Gate, name: string): boolean => gate.name === name || gate.shardOf === name;

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      long: { type: 'boolean', default: false },
      soak: { type: 'boolean', default: false },
      only: { type: 'string' },
      resume: { type: 'boolean', default: false },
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
  const unknown = chosen.filter((name) => !stages.flat().some((gate) => hasName(gate, name)));
  if (unknown.length > 0) {
    console.error(`There is no gate "${unknown.join('", "')}". The gates are: ${known.join(', ')}.`);
    return 2;
  }
  const startMs = performance.now();
  const scratch = mkdtempSync(join(tmpdir(), 'braid-verify-'));
  process.once('exit', () => rmSync(scratch, { recursive: true, force: true }));
  const progress = new Progress(ROOT, depth);
  const run = async (gate: Gate): Promise<GateResult> => {
    const earlier = values.resume ? progress.resultOf(gate.name) : undefined;
    if (earlier !== undefined) {
      console.log(`== ${gate.name} has already passed on this code`);
      return { ...earlier, note: 'ok in an earlier run' };
    }
    console.log(`== ${gate.name} started`);
    const result = await runGate(gate, depth, scratch);
    console.log(`== ${gate.name}: ${result.note} after ${result.seconds.toFixed(0)} s`);
    progress.record(result);
    return result;
  };
  const results: GateResult[] = [];
  for (const stage of stages) {
    const gates = stage.filter((gate) => chosen.some((name) => hasName(gate, name)));
    results.push(...(await runStage(gates, run)));
    mkdirSync(join(ROOT, '.tmp'), { recursive: true });
    writeFileSync(join(ROOT, '.tmp', `durations-${depth}.tsv`), durations(results));
  }
  console.log(summary(results, (performance.now() - startMs) / 1000));
  return results.some(({ failed }) => failed > 0) ? 1 : 0;
}

process.exitCode = await main();
