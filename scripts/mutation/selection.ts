/** Selects the source files to mutate, and the tests for a file outside the areas. Paths are relative to the root of the repository. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { isInQuickSuite } from '../../test/support/suites.ts';

/** The script prints such an error without a stack. */
export class UsageError extends Error {}

export const filesUnder = (root: string, folder: string): string[] =>
  readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .map((name) => `${folder}/${name}`)
    .toSorted();

export const isMutable = (file: string): boolean => /^src\/(?!gen\/).*(?<!\.d)\.ts$/.test(file);

/** @param path a file or a folder, without a trailing slash */
export function sourcesAt(path: string, sources: readonly string[]): string[] {
  const found = sources.filter((file) => file === path || file.startsWith(`${path}/`));
  if (found.length === 0) {
    throw new UsageError(
      `"${path}" must be a committed, hand-written .ts file under src/, or a folder with such files`,
    );
  }
  return found;
}

/** Returns the quick test files that need no build, each with the files that it imports directly. */
export function importsOfTests(root: string): Map<string, string[]> {
  const importsOf = (test: string): string[] =>
    [...readFileSync(join(root, test), 'utf8').matchAll(/^import (?!type )[^;]*?'(\.[^']+)';/gm)].map(([, path = '']) =>
      posix.join(test, '..', path),
    );
  return new Map(
    filesUnder(root, 'test')
      .filter((file) => /^test\/(unit|property|contract|scenario)\/.*\.test\.ts$/.test(file) && isInQuickSuite(file))
      .map((test) => [test, importsOf(test)]),
  );
}

/** Returns the tests that import a file, and then those that are named after its folder, or after the nearest folder above it. */
export function relatedTests(file: string, imports: ReadonlyMap<string, readonly string[]>): string[][] {
  const tests = [...imports.keys()];
  const importing = tests.filter((test) => imports.get(test)?.includes(file));
  const named = file
    .split('/')
    .slice(1, -1)
    .map((folder) => tests.filter((test) => new RegExp(`\\b${folder}\\b`).test(test)))
    .findLast((found) => found.length > 0);
  return [importing, named?.filter((test) => !importing.includes(test)) ?? []].filter((stage) => stage.length > 0);
}
