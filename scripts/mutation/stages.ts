/** Judges a mutant by editing its source file and running whole test files. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Mutant } from '../mutants.ts';
import { areaOf } from './areas.ts';
import { type Exit, runNode } from './child.ts';
import { isInconclusive, type Judgement } from './plan.ts';
import { importsOfTests, relatedTests } from './selection.ts';

/** A mutant can cause an endless loop, which no timeout inside the test runner interrupts. */
const STAGE_MS_MAX = 240_000;

/** @returns the verdict, and the first test that failed */
export function judgeExit({ status, stdout, stderr }: Exit): Judgement {
  if (status === 0) {
    return ['survived'];
  }
  const output = stdout + stderr;
  const failure = /^ FAIL .*\n.*/m.exec(output)?.[0];
  return [
    status === null || isInconclusive(failure ?? output) ? 'inconclusive' : 'caught',
    (failure ?? output.slice(-300)).replaceAll(/\s+/g, ' ').slice(0, 300),
  ];
}

async function runStage(copy: string, filters: readonly string[]): Promise<Judgement> {
  const args = ['node_modules/vitest/vitest.mjs', 'run', '--bail', '1', '--maxWorkers', '1', ...filters];
  return judgeExit(await runNode(copy, args, STAGE_MS_MAX));
}

export class Stages {
  readonly #copy: string;
  readonly #imports: ReadonlyMap<string, readonly string[]>;
  readonly #catchers = new Map<string, readonly string[]>();

  constructor(copy: string) {
    this.#copy = copy;
    this.#imports = importsOfTests(copy);
  }

  async judge({ file, start, end, replacement }: Mutant): Promise<Judgement> {
    const stages = areaOf(file)?.stages ?? relatedTests(file, this.#imports);
    if (stages.length === 0) {
      return ['unreached', 'no test imports this file or is named after its folder'];
    }
    const path = join(this.#copy, file);
    const source = readFileSync(path, 'utf8');
    writeFileSync(path, source.slice(0, start) + replacement + source.slice(end));
    try {
      for (const filters of stages) {
        const result = await runStage(this.#copy, filters);
        if (result[0] === 'caught') {
          this.#catchers.set(filters.join(), filters);
        }
        if (result[0] !== 'survived') {
          return result;
        }
      }
      return ['survived'];
    } finally {
      writeFileSync(path, source);
    }
  }

  /** Throws unless the stages that caught mutants pass without one. */
  async confirm(): Promise<void> {
    for (const filters of this.#catchers.values()) {
      const [verdict, failure] = await runStage(this.#copy, filters);
      if (verdict !== 'survived') {
        throw new Error(`the score is invalid, because these tests also fail without a mutant:\n${failure}`);
      }
    }
  }
}
