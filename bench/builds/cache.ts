/** Keeps the files of running stores in the page cache, or half of their value files out of it. */
import { execFile } from 'node:child_process';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { readIntoPageCache } from '../table/page-cache.ts';
import type { Cache } from './plan.ts';

const EVICT_MS = 1_000;
/** Some machines drop pages that were unused for a minute. */
const REREAD_MS = 20_000;
/** Even a machine with little memory still caches what was written this recently. */
const RECENT_MS = 5_000;
/** Node cannot call posix_fadvise, but GNU dd can. A store may delete a file at any time. */
const EVICT_SCRIPT = 'for f; do dd if="$f" iflag=nocache count=0 status=none || [ ! -e "$f" ] || exit 1; done';

/**
 * Chooses one of each two consecutive value files, by the parity of the bits of its number. Data and history take their numbers
 * in turns, so the odd numbers could all be of one kind.
 */
export function isEvicted(path: string): boolean {
  const number = Number(/(\d+)\.values$/.exec(path)?.[1] ?? 0);
  return number.toString(2).replaceAll('0', '').length % 2 === 1;
}

async function evict(directories: readonly string[]): Promise<void> {
  const paths = directories
    .flatMap((at) => readdirSync(at, { recursive: true, encoding: 'utf8' }).map((name) => join(at, name)))
    .filter(isEvicted)
    .filter((path) => (statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? Infinity) < Date.now() - RECENT_MS);
  await promisify(execFile)('sh', ['-c', EVICT_SCRIPT, 'sh', ...paths]);
}

/** Runs a step now, and again after each pause. The disposal reports the failure of a later step. */
async function repeat(pauseMs: number, step: () => Promise<unknown>): Promise<AsyncDisposable> {
  await step();
  const stop = new AbortController();
  const loop = (async () => {
    while (await sleep(pauseMs, true, { signal: stop.signal }).catch(() => false)) {
      await step();
    }
  })();
  loop.catch(() => {});
  return {
    [Symbol.asyncDispose]: () => {
      stop.abort();
      return loop;
    },
  };
}

export async function withCache<T>(cache: Cache, directories: readonly string[], work: () => Promise<T>): Promise<T> {
  const isCached = (path: string): boolean => cache === 'warm' || !isEvicted(path);
  await using _reads = await repeat(REREAD_MS, () =>
    Promise.all(directories.map((at) => readIntoPageCache(at, isCached))),
  );
  await using _evictions = cache === 'half' ? await repeat(EVICT_MS, () => evict(directories)) : undefined;
  return await work();
}
