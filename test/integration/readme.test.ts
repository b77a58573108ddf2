/**
 * Runs the examples of the README on a fresh copy of the sources and compares their output. The soak suite installs and builds
 * there, so it needs what `npm ci` needs. The quick suite uses the packages and the build of the checkout.
 */
import { cpSync, existsSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { IS_SOAK, soakTest } from '../support/depth.ts';
import { stepsOf } from '../support/manual-page.ts';
import { ROOT, readText } from '../tidy/source-tree.ts';
import { ensureBuilt, TemporaryDirectory } from './cluster.ts';
import { copySources, outputOf, userEnvironment } from './packages/installation.ts';
import { PageRunner } from './page-runner.ts';

vi.setConfig({ testTimeout: 600_000, hookTimeout: 300_000 });

const BINDING_CACHE = '.tmp/level-binding';
const directory = new TemporaryDirectory();
const copy = directory.join('braid');
const env = userEnvironment(directory.join('global'));

beforeAll(() => {
  copySources(copy);
  if (!IS_SOAK) {
    ensureBuilt();
    cpSync(join(ROOT, 'dist'), join(copy, 'dist'), { recursive: true });
    // With the cache, the build in the copy does not compile the LevelDB binding again.
    if (existsSync(join(ROOT, BINDING_CACHE))) {
      cpSync(join(ROOT, BINDING_CACHE), join(copy, BINDING_CACHE), { recursive: true });
    }
    symlinkSync(join(ROOT, 'node_modules'), join(copy, 'node_modules'), 'junction');
  }
});
afterAll(() => directory[Symbol.dispose]());

test('every command of README works in its order and prints what is shown', async () => {
  const page = readText('README.md');
  const steps = stepsOf(IS_SOAK ? page : page.replaceAll('npm ci && ', ''), IS_SOAK);
  expect(steps.filter((step) => step.type === 'commands' && step.output !== undefined).length).toBeGreaterThan(3);
  await using runner = await PageRunner.open(copy, env);
  await runner.run(steps);
});

soakTest('a package made from a clean clone has the program', () => {
  // The first command of the README installed the dependencies. Packing must build the program again.
  rmSync(join(copy, 'dist'), { recursive: true, force: true });
  expect(outputOf('npm pack --dry-run --json', copy, env)).toContain('"dist/cli/main.js"');
});
