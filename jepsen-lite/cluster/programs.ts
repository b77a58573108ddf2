/** The programs that a run starts. It takes its own copy of a build, so that building anew meanwhile does not disturb it. */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { bundleInParts, type Defect } from '../../scripts/planting.js';
import { findDefect } from '../../test/defects/sim-defects.js';
import * as soundSdk from '../../src/client/connect.ts';
import { RunFailure } from '../run/verdict.ts';

export const ROOT: string = fileURLToPath(new URL('../..', import.meta.url));
const MAIN = 'dist/cli/main.js';
export const BUILD: string = join(ROOT, MAIN);

/** @throws RunFailure */
export function defectNamed(name: string): Defect {
  const defect = findDefect(name);
  if (defect === undefined) {
    throw new RunFailure('invalid', `there is no defect ${name}; test/defects/*-defects.js list them`);
  }
  return defect;
}

/**
 * @param source a packed package, which gets the dependencies of this repository; or a `main.js`, which is used where it is
 * @returns the path of the `main.js`
 */
export async function install(directory: string, source: string | undefined, defect?: string): Promise<string> {
  if (source !== undefined && !source.endsWith('.tgz')) {
    return source;
  }
  const main = join(directory, MAIN);
  mkdirSync(directory, { recursive: true });
  symlinkSync(join(ROOT, 'node_modules'), join(directory, 'node_modules'));
  cpSync(join(ROOT, 'package.json'), join(directory, 'package.json'));
  if (source !== undefined) {
    execFileSync('tar', ['-xzf', source, '-C', directory, '--strip-components=1']);
  } else if (defect === undefined) {
    cpSync(dirname(BUILD), dirname(main), { recursive: true });
  } else {
    await bundleInParts('src/cli/main.ts', dirname(main), defectNamed(defect));
  }
  return main;
}

/** The SDK of the clients, with the defect if that lies in it. @param program an installed `main.js` */
export async function sdkOf(program: string, defect: string | undefined): Promise<typeof soundSdk> {
  if (defect === undefined || !defectNamed(defect).edits.some(({ file }) => file.startsWith('src/client/'))) {
    return soundSdk;
  }
  const directory = join(program, '../../client');
  await bundleInParts('src/client/connect.ts', directory, defectNamed(defect));
  return (await import(pathToFileURL(join(directory, 'connect.js')).href)) as typeof soundSdk;
}
