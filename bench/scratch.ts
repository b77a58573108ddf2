/** What every measurement needs around it: a directory that goes afterwards, and Ctrl-C as a signal. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { AppError } from '../src/base/app-error.ts';

/** @param parent must be on a disk, or syncing costs nothing */
export function scratchDirectory(parent: string = '.tmp'): Disposable & { readonly path: string } {
  mkdirSync(parent, { recursive: true });
  const path = mkdtempSync(join(resolve(parent), 'bench-'));
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

/** A wrong argument is worth a sentence, not a stack. */
export function endAtUsage(error: unknown): void {
  if (!(error instanceof AppError) || error.code !== 'Usage') {
    throw error;
  }
  process.stderr.write(`error: ${error.message}\n${error.hint ?? 'see --help'}\n`);
  process.exitCode = 1;
}

export function interruption(): AbortSignal {
  const controller = new AbortController();
  process.once('SIGINT', () => controller.abort(new Error('interrupted')));
  return controller.signal;
}
