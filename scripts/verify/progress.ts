/** Remembers the gates that have passed, so that an interrupted run can be resumed while the code is unchanged. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { GateResult } from './run-gate.ts';

interface Saved {
  readonly code: string | undefined;
  readonly passed: GateResult[];
}

/** Hashes all files that Git does not ignore, except the manual. Without Git, it returns undefined. */
function hashOfCode(root: string): string | undefined {
  let list: string;
  try {
    const args = ['ls-files', '-z', '--cached', '--others', '--exclude-standard', ':!docs', ':(exclude,glob)*.md'];
    list = execFileSync('git', args, { cwd: root, encoding: 'utf8', stdio: 'pipe' });
  } catch {
    return undefined;
  }
  const hash = createHash('sha256').update(process.version);
  for (const path of list.split('\0').toSorted()) {
    if (statSync(join(root, path), { throwIfNoEntry: false })?.isFile() === true) {
      hash.update(`\0${path}\0`).update(readFileSync(join(root, path)));
    }
  }
  return hash.digest('hex');
}

export class Progress {
  readonly #file: string;
  readonly #code: string | undefined;
  #passed: GateResult[];

  constructor(root: string, suite: string) {
    this.#file = join(root, '.tmp', `progress-${suite}.json`);
    this.#code = hashOfCode(root);
    const saved = existsSync(this.#file) ? (JSON.parse(readFileSync(this.#file, 'utf8')) as Saved) : undefined;
    this.#passed = this.#code !== undefined && saved?.code === this.#code ? saved.passed : [];
  }

  /** Returns the result of a gate if its last run was on this code and passed. */
  resultOf(name: string): GateResult | undefined {
    return this.#passed.find((result) => result.name === name);
  }

  /** A gate without a passed test is not remembered: the build's output may be deleted, and a missing tool installed. */
  record(result: GateResult): void {
    this.#passed = this.#passed.filter(({ name }) => name !== result.name);
    if (result.failed === 0 && result.passed > 0) {
      this.#passed.push(result);
    }
    const saved: Saved = { code: this.#code, passed: this.#passed };
    const temporary = `${this.#file}.${process.pid}`;
    mkdirSync(dirname(this.#file), { recursive: true });
    writeFileSync(temporary, JSON.stringify(saved));
    renameSync(temporary, this.#file);
  }
}
