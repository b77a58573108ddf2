/**
 * Test projects, named after the folder that they run. `scripts/verify.js` runs them one after the other;
 * `npx vitest run --project unit` runs one, and `npm run replay` a single case.
 */
import { defineConfig, type Plugin, type ViteUserConfig } from 'vitest/config';
import { bundledTests } from './scripts/bundled-tests.js';
import { plantedSource } from './scripts/planting.js';
import type { Choice } from './scripts/replay-choice.js';
import { findDefect } from './scripts/sim-defects.js';

type Project = NonNullable<ViteUserConfig['test']>;

const SECOND_MS = 1_000;
const choice = JSON.parse(process.env['TEST_REPLAY'] ?? '{}') as Choice;
const defect = choice.defect === undefined ? undefined : findDefect(choice.defect);

function pluginsOf(name: string): Plugin[] {
  if (defect !== undefined) {
    return [{ name: 'planted-defect', enforce: 'pre', transform: (_code, id) => plantedSource(defect, id) }];
  }
  // Only for whole runs: watch mode does not see into a bundle.
  return process.env['CI'] !== undefined && ['scenario', 'sim'].includes(name) ? [bundledTests] : [];
}

const project = (name: string, limitMs: number, more: Project = {}): ViteUserConfig => ({
  plugins: pluginsOf(name),
  test: {
    name,
    include: [`test/${name}/**/*.test.ts`],
    testTimeout: limitMs,
    ...more,
    setupFiles: ['test/support/replay-line.ts', ...(more.setupFiles ?? [])],
  },
});
const properties = ['test/support/property-seed.ts'];

/** They run one short program after the other, which keeps one core busy, and none of them races a clock. */
const PAIRED: string[] = [
  'backup',
  'bad-input',
  'cli',
  'dashboard-access',
  'dev',
  'documents',
  'documents-refused',
  'documents-settings',
  'engines',
  'migration',
  'packages/packages',
  'readme',
  'real-data',
  'reload',
  'roles',
  'streams',
  'tls',
].map((name) => `test/integration/${name}.test.ts`);

const config: ViteUserConfig = defineConfig({
  test: {
    // Two cores: more workers only make timing tests wait for each other.
    maxWorkers: 2,
    // A real process does not survive its death; what a simulated one still throws in callbacks of its engine is no error.
    onUnhandledError: (error) => error.name !== 'FailStop',
    projects: [
      project('unit', 10 * SECOND_MS, {
        include: ['test/unit/**/*.test.ts', 'test/tidy/**/*.test.ts'],
        setupFiles: properties,
      }),
      project('contract', 60 * SECOND_MS, { hookTimeout: 60 * SECOND_MS }),
      project('property', 120 * SECOND_MS, { setupFiles: properties }),
      project('conformance', 60 * SECOND_MS),
      project('scenario', 60 * SECOND_MS),
      project('sim', 600 * SECOND_MS, { hookTimeout: 60 * SECOND_MS }),
      project('integration-paired', 180 * SECOND_MS, { hookTimeout: 120 * SECOND_MS, include: PAIRED }),
      // Real processes under load and faults: one file at a time.
      project('integration', 180 * SECOND_MS, {
        hookTimeout: 120 * SECOND_MS,
        fileParallelism: false,
        exclude: PAIRED,
      }),
    ],
  },
});

export default config;
