/** Decides by its folder and name which suites run a test file. Paths are relative to the root of the repository. */
const files = (...names: string[]): ReadonlySet<string> => new Set(names.map((name) => `test/${name}.test.ts`));

/** The files with real processes that `npm test` runs. The long suite runs the others. */
const QUICK_INTEGRATION = files(
  'integration/jepsen-smoke',
  'integration/merge-and-move',
  'integration/pd-failover',
  'integration/readme',
  'integration/sdk-cluster',
  'integration/sdk-views',
  'integration/watch',
);

/** Slow files of other kinds, which `npm test` leaves to the long suite. */
const LONG_ONLY = files(
  'contract/engine-cold-data',
  'contract/engine-journal',
  'contract/reclaim-space',
  'property/backup',
  'property/call-resends',
  'property/call-waits',
  'property/lock-resolution',
  'sim/archive-health',
  'sim/client-outage',
  'sim/affinity',
  'sim/coordination',
  'sim/costs-planted',
  'sim/crash-sweep',
  'sim/disk-space',
  'sim/distance',
  'sim/large-region-jobs',
  'sim/large-regions',
  'sim/large-writes',
  'sim/expiry',
  'sim/maintenance-matrix',
  'sim/maintenance-operations',
  'sim/old-values',
  'sim/pd-leadership',
  'sim/profiles',
  'sim/reload-job',
  'sim/staging-sweep',
  'sim/stall-sweep',
  'sim/txn-progress',
);

/** The files of `npm test` that have further tests for the long suite. */
const ALSO_LONG = files(
  'scenario/fast-path',
  'scenario/forgotten',
  'scenario/hibernation',
  'scenario/history',
  'scenario/merge-hygiene',
  'scenario/merge-isolated',
  'scenario/merge-normal',
  'scenario/merge-races',
  'scenario/recorded-ranges',
  'scenario/large-region-size',
  'scenario/region-size',
  'scenario/snapshot-and-hash',
  'scenario/split-cost',
  'scenario/split-phases',
  'scenario/table-migration',
  'scenario/txn-regions',
  'sim/archive-order',
  'sim/backup-snapshot',
  'sim/defects',
  'sim/each-profile',
  'sim/full-links',
  'sim/group',
  'sim/large-copy',
  'sim/nearest',
  'sim/neighbors',
  'sim/one-region',
  'sim/replica-reads',
  'unit/pd/workloads',
  'sim/queues',
  'sim/replay',
  'unit/region/admission.isolated',
);

/** These files run one short program after another, which keeps one core busy, and none of them races a clock. */
const PAIRED = files(
  'integration/archive',
  'integration/archive-health',
  'integration/backup',
  'integration/bad-input',
  'integration/build',
  'integration/callers',
  'integration/cli',
  'integration/coordination',
  'integration/dashboard-access',
  'integration/dev',
  'integration/documents',
  'integration/documents-refused',
  'integration/documents-settings',
  'integration/engines',
  'integration/faulty-locks',
  'integration/guides',
  'integration/level-binding',
  'integration/migration',
  'integration/packages/packages',
  'integration/pessimistic',
  'integration/readme',
  'integration/real-data',
  'integration/release-types',
  'integration/reload',
  'integration/roles',
  'integration/s3-backup',
  'integration/s3-store',
  'integration/shop',
  'integration/streams',
  'integration/testing-merges',
  'integration/txn-port',
);

export const isInQuickSuite = (path: string): boolean =>
  path.startsWith('test/integration/') ? QUICK_INTEGRATION.has(path) : !LONG_ONLY.has(path);

export const isInLongSuite = (path: string): boolean => !isInQuickSuite(path) || ALSO_LONG.has(path);

/** The soak suite runs every file. */
export const isInSuite = (path: string, depth: string): boolean =>
  depth === 'soak' || (depth === 'quick' ? isInQuickSuite(path) : isInLongSuite(path));

export const LISTED_FILES: readonly string[] = [...QUICK_INTEGRATION, ...LONG_ONLY, ...ALSO_LONG, ...PAIRED];

/** A unit test that replaces globals or modules cannot share a worker with others, and says so in its name. */
export const needsOwnWorker = (path: string): boolean => path.endsWith('.isolated.test.ts');

/** Returns the name of the Vitest project that a file belongs to. */
export function projectOf(path: string): string {
  if (/^(test\/unit|test\/tidy|bench\/test)\//.test(path)) {
    return needsOwnWorker(path) ? 'unit-isolated' : 'unit';
  }
  if (path.startsWith('test/integration/tikv-clients/')) {
    return 'tikv-clients';
  }
  return PAIRED.has(path) ? 'integration-paired' : (/^test\/([^/]+)\//.exec(path)?.[1] ?? '');
}
