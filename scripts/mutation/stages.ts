/** Judges a mutant by editing its source file and running whole test files. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Mutant } from '../mutants.ts';
import { areaOf } from './areas.ts';
import { isTimeout, type Judgement } from './plan.ts';

/** A mutant can cause an endless loop, which no timeout inside the test runner interrupts. */
const STAGE_MS_MAX = 240_000;

/** @returns the verdict, and the first test that failed */
async function runStage(copy: string, filters: readonly string[]): Promise<Judgement> {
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
  return [
    code === null || isTimeout(failure) ? 'inconclusive' : 'caught',
    failure.replaceAll(/\s+/g, ' ').slice(0, 300),
  ];
}

export async function judgeInStages(copy: string, { file, start, end, replacement }: Mutant): Promise<Judgement> {
  const path = join(copy, file);
  const source = readFileSync(path, 'utf8');
  writeFileSync(path, source.slice(0, start) + replacement + source.slice(end));
  try {
    for (const filters of areaOf(file)?.stages ?? []) {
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
