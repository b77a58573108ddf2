/**
 * Test projects, named after the folder that they run. `npm test` and `npm run test:long` run them all;
 * `npx vitest run --project unit` runs one, and `npm run replay` a single case.
 */
import { readdirSync } from 'node:fs';
import { defineConfig, type Plugin, type ViteUserConfig } from 'vitest/config';
import { bundledTests } from './scripts/bundled-tests.ts';
import { plantedSource } from './scripts/planting.js';
import type { Choice } from './scripts/replay-choice.js';
import { findDefect } from './test/defects/sim-defects.js';
import { isInSuite, projectOf } from './test/support/suites.ts';

type Project = NonNullable<ViteUserConfig['test']>;

const SECOND_MS = 1_000;
const choice = JSON.parse(process.env['TEST_REPLAY'] ?? '{}') as Choice;
const defect = choice.defect === undefined ? undefined : findDefect(choice.defect);

function pluginsOf(name: string, { include = [] }: Project): Plugin[] {
  if (defect !== undefined) {
    return [{ name: 'planted-defect', enforce: 'pre', transform: (_code, id) => plantedSource(defect, id) }];
  }
  // Only for whole runs: watch mode does not see into a bundle, and a replay would overwrite that of the run which started it.
  return process.env['CI'] !== undefined && process.env['TEST_REPLAY'] === undefined
    ? [bundledTests(name, include)]
    : [];
}

/** Without `TEST_DEPTH`, every file can be run by name. */
const depth = process.env['TEST_DEPTH'] ?? 'soak';

const files = ['test', 'bench/test']
  .flatMap((folder) =>
    readdirSync(new URL(folder, import.meta.url), { recursive: true, encoding: 'utf8' }).map(
      (name) => `${folder}/${name.replaceAll('\\', '/')}`,
    ),
  )
  .filter((path) => path.endsWith('.test.ts') && isInSuite(path, depth));

function project(name: string, limitMs: number, more: Project = {}): ViteUserConfig {
  const test = {
    name,
    include: files.filter((path) => projectOf(path) === name),
    testTimeout: limitMs,
    // Without credentials, the AWS SDK would ask a cloud's metadata service. Tests contact only loopback.
    env: { AWS_EC2_METADATA_DISABLED: 'true' },
    ...more,
    setupFiles: ['test/support/replay-line.ts', ...(more.setupFiles ?? [])],
  };
  const plugins = pluginsOf(name, test);
  // The module cache knows only the text of each file, so it would run an outdated bundle or keep a planted defect.
  return { plugins, test: plugins.length === 0 ? test : { ...test, fsModuleCache: false } };
}
/** A whole sweep is one test, and takes more than ten minutes of CPU time. */
const sweepScale = depth === 'soak' ? 4 : 1;
const properties = ['test/support/property-seed.ts'];

const config: ViteUserConfig = defineConfig({
  test: {
    // Two cores: more workers only make timing tests wait for each other.
    maxWorkers: 2,
    // A real process does not survive its death; what a simulated one still throws in callbacks of its engine is no error.
    onUnhandledError: (error) => error.name !== 'FailStop',
    projects: [
      // Loading the modules takes longer than running the tests, so these files share their workers.
      project('unit', 20 * SECOND_MS, { isolate: false, setupFiles: properties }),
      project('unit-isolated', 20 * SECOND_MS, { setupFiles: properties }),
      project('contract', 60 * SECOND_MS, { hookTimeout: 60 * SECOND_MS }),
      // The limits of tests on virtual time only catch hangs. The long suite runs these tests at low priority.
      project('property', 600 * SECOND_MS, { isolate: false, setupFiles: properties }),
      project('conformance', 60 * SECOND_MS),
      project('scenario', sweepScale * 600 * SECOND_MS, { isolate: false }),
      project('sim', sweepScale * 900 * SECOND_MS, { isolate: false, hookTimeout: 900 * SECOND_MS, maxConcurrency: 2 }),
      project('integration-paired', 180 * SECOND_MS, { hookTimeout: 120 * SECOND_MS }),
      // Real processes under load and faults. They wait for timers much of the time, so the long suite runs two files at a time.
      project('integration', 180 * SECOND_MS, { hookTimeout: 120 * SECOND_MS, fileParallelism: depth === 'long' }),
      project('tikv-clients', 180 * SECOND_MS, { hookTimeout: 120 * SECOND_MS }),
    ],
  },
});

export default config;
