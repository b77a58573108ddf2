/**
 * Loads the LevelDB binding that verifies every block, which `scripts/level-binding.js` builds. This file is two levels below
 * `package.json`, like the bundles that contain it, so one relative path finds the binding from all of them.
 */
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The loader of `classic-level` takes its binary from the directory that this variable names. */
const VARIABLE = 'CLASSIC_LEVEL_PREBUILD';

export interface VerifyingBinding {
  /** The class that `level` exports, on the verifying binding. Undefined if there is a problem. */
  readonly Level?: unknown;
  /** Why this process has no verifying binding. It is empty if the process has one. */
  readonly problem: string;
}

let loaded: VerifyingBinding | undefined;

export const verifyingBinding = (): VerifyingBinding => (loaded ??= load());

function load(): VerifyingBinding {
  try {
    const require = createRequire(createRequire(import.meta.url).resolve('level'));
    const { version } = require('classic-level/package.json') as { readonly version: string };
    const directory = fileURLToPath(new URL(`../../dist/native/classic-level-${version}`, import.meta.url));
    return existsSync(directory)
      ? { Level: loadPrivateCopy(require, directory), problem: '' }
      : { problem: `the package has no binding for classic-level ${version}` };
  } catch (error) {
    return { problem: `the binding cannot be loaded: ${(error as Error).message.split('\n')[0]}` };
  }
}

/** Leaves the module cache and the variable as they were, so that other users of `level` and child processes notice nothing. */
function loadPrivateCopy(require: NodeJS.Require, directory: string): unknown {
  const folder = dirname(require.resolve('classic-level')) + sep;
  const takeFromCache = (): NodeJS.Require['cache'] => {
    const modules = Object.entries(require.cache).filter(([path]) => path.startsWith(folder));
    modules.forEach(([path]) => delete require.cache[path]);
    return Object.fromEntries(modules);
  };
  const shared = takeFromCache();
  const before = process.env[VARIABLE];
  process.env[VARIABLE] = directory;
  try {
    return (require('classic-level') as { readonly ClassicLevel: unknown }).ClassicLevel;
  } finally {
    takeFromCache();
    Object.assign(require.cache, shared);
    if (before === undefined) {
      delete process.env[VARIABLE];
    } else {
      process.env[VARIABLE] = before;
    }
  }
}
