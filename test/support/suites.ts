/** Decides by its folder and name which suites run a test file. Paths are relative to the root of the repository. */
const files = (...names: string[]): ReadonlySet<string> => new Set(names.map((name) => `test/${name}.test.ts`));

/** The files with real processes that `npm test` runs. The long suite runs the others. */
const QUICK_INTEGRATION = files(
  'integration/backup',
  'integration/jepsen-smoke',
  'integration/merge-and-move',
  'integration/pd-failover',
  'integration/readme',
  'integration/sdk-cluster',
  'integration/watch',
);

/** Slow files of other kinds, which only the long suite runs. */
const LONG_ONLY = files(
  'contract/engine-cold-data',
  'contract/engine-journal',
  'contract/reclaim-space',
  'sim/coordination',
  'sim/distance',
  'sim/maintenance-matrix',
  'sim/maintenance-operations',
  'sim/profiles',
  'sim/reload-job',
);

/** The long suite runs the files in these folders again, with more seeds. */
const SEEDED_FOLDERS = ['test/property/', 'test/scenario/', 'test/sim/'];

/** The files in those folders that the long suite leaves out. */
const QUICK_ONLY = files(
  'property/backup',
  'property/base',
  'property/bounds',
  'property/codec-change-block',
  'property/codec-put-records',
  'property/coordination-formats',
  'property/coverage',
  'property/engine-places',
  'property/engine-point-cache',
  'property/resolved-marks',
  'property/tick-wheel',
  'property/txn-records',
  'scenario/consistency',
  'scenario/reload',
  'scenario/task-failures',
  'scenario/task-group',
  'scenario/task-lease',
  'sim/backlogs',
  'sim/call-costs',
  'sim/clock',
  'sim/each-profile',
  'sim/expiry',
  'sim/nemesis',
  'sim/network',
  'sim/records',
  'sim/smoke',
  'sim/stream-catalogue',
  'sim/swarm',
);

/** The files in other folders that do more in the long suite than in `npm test`. */
const ALSO_LONG = files('integration/readme', 'unit/cli/txn', 'unit/region/admission.isolated');

export const isInQuickSuite = (path: string): boolean =>
  path.startsWith('test/integration/') ? QUICK_INTEGRATION.has(path) : !LONG_ONLY.has(path);

export const isInLongSuite = (path: string): boolean =>
  SEEDED_FOLDERS.some((folder) => path.startsWith(folder))
    ? !QUICK_ONLY.has(path)
    : !isInQuickSuite(path) || ALSO_LONG.has(path);

/** A unit test that replaces globals or modules cannot share a worker with others, and says so in its name. */
export const needsOwnWorker = (path: string): boolean => path.endsWith('.isolated.test.ts');
