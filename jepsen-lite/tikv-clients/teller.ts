/**
 * Runs `teller.go` or `teller.rs`. A teller gets PD's transaction ports as arguments, serves its requests concurrently, and exits when
 * its input ends.
 *
 * ```text
 * input    ID transfer FROM TO AMOUNT | ID audit KEY... | ID deadlock KEY... (only in Go)
 * output   ID ok NUMBER... | ID fail REASON | ID unknown REASON
 * ```
 */
import { type ChildProcessWithoutNullStreams, execFile, spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { AppError } from '../../src/base/app-error.ts';
import { buildWithClientGo } from './go-builds.ts';

const CACHE: string = fileURLToPath(new URL('../../node_modules/.cache/tellers', import.meta.url));
const BUILD_LIMIT_MS: number = 15 * 60_000;
const REASON_CHARS_MAX = 400;

export type Language = 'go' | 'rust';

/** Returns the path of the program. The first build takes minutes. */
export async function buildTeller(language: Language): Promise<string> {
  const directory = join(CACHE, language);
  if (language === 'go') {
    return buildWithClientGo(directory, 'v2.0.8', [new URL('teller.go', import.meta.url)]);
  }
  const options = { cwd: fileURLToPath(new URL('.', import.meta.url)), timeout: BUILD_LIMIT_MS };
  await promisify(execFile)('cargo', ['build', '--quiet', '--locked', '--target-dir', directory], options);
  return join(directory, 'debug', 'teller');
}

export class Teller implements Disposable {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #waiting = new Map<string, (words: readonly string[]) => void>();
  #lastId = 0;

  constructor(program: string, endpoints: readonly string[]) {
    this.#child = spawn(program, endpoints);
    this.#child.stderr.pipe(process.stderr);
    createInterface(this.#child.stdout).on('line', (line) => {
      const [id = '', ...words] = line.split(' ');
      this.#waiting.get(id)?.(words);
    });
  }

  /** @throws AppError with the outcome that the client has reported */
  ask(request: readonly (string | number)[], timeoutMs: number): Promise<number[]> {
    const id = String(++this.#lastId);
    return new Promise((resolve, reject) => {
      const settle = ([outcome, ...words]: readonly string[]): void => {
        clearTimeout(timer);
        this.#waiting.delete(id);
        if (outcome === 'ok') {
          resolve(words.map(Number));
        } else {
          // The history keeps only the code of an error.
          const reason = words
            .join(' ')
            .replaceAll(/\w+: None, |\d[\d, ]*/g, '')
            .slice(0, REASON_CHARS_MAX);
          reject(new AppError(reason, words.join(' '), { outcome: outcome === 'fail' ? 'not-applied' : 'unknown' }));
        }
      };
      const timer = setTimeout(() => settle(['unknown', 'DeadlineExceeded']), timeoutMs);
      this.#waiting.set(id, settle);
      this.#child.stdin.write(`${id} ${request.join(' ')}\n`);
    });
  }

  [Symbol.dispose](): void {
    this.#child.kill('SIGKILL');
  }
}
