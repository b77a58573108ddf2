/** Named parts of the product, and the tests that judge them. The first area that contains a file chooses its tests. */
export interface Area {
  readonly name: string;
  /** Prefixes of the paths of its source files. */
  readonly sources: readonly string[];
  /** Tests whose path or title matches are preferred. */
  readonly near?: RegExp;
  /**
   * Filters for test files that run from the sources, as tests that start other processes must. Each list is one run of the
   * test runner; the quickest comes first. An area without stages is judged from a bundle.
   */
  readonly stages?: readonly (readonly string[])[];
  /** The test files of the bundle. The default is `DATA_PATH_TESTS`. */
  readonly tests?: readonly RegExp[];
}

const REGION_TESTS: readonly RegExp[] = [
  /^test\/unit\/(region\/|raft\/lease|server\/transport)/,
  /^test\/property\/raftstore/,
  /^test\/scenario\/(?!task-)/,
];

export const AREAS: readonly Area[] = [
  { name: 'merge', sources: ['src/region/merge/'], near: /merge/, tests: REGION_TESTS },
  { name: 'membership', sources: ['src/region/membership/'], near: /member|peers|transfer/, tests: REGION_TESTS },
  { name: 'apply', sources: ['src/region/apply/'], near: /apply/, tests: REGION_TESTS },
  { name: 'snapshot', sources: ['src/region/snapshot/'], near: /snapshot/, tests: REGION_TESTS },
  {
    name: 'lease',
    sources: ['src/raft/lease', 'src/region/hibernation/lease.ts', 'src/region/hibernation/promises.ts'],
    near: /lease|liveness/,
    tests: REGION_TESTS,
  },
  {
    name: 'merge-planning',
    sources: ['src/pd/schedule/checker/merge-', 'src/pd/schedule/range-merge.ts', 'src/meta/merge-plan.ts'],
    near: /merge/,
    tests: [/^test\/unit\/pd\/.*(merge|checkers|pauses|rules|maintenance)/, /^test\/.*(merge-plan|range-merge)/],
  },
  { name: 'collector', sources: ['src/backup/archive/garbage.ts'], tests: [/^test\/unit\/backup\/archive/] },
  {
    name: 'rights',
    sources: ['src/server/access/', 'src/server/pd/group-rights.ts', 'src/meta/access.ts', 'src/rpc/roles.ts'],
    tests: [/^test\/unit\/(server\/access|pd\/(user-groups|audit)|rpc\/roles)/],
  },
  {
    name: 'engine',
    sources: ['src/engine/level/'],
    stages: [
      ['test/unit/engine/', 'test/property/engine-p'],
      ['test/contract/engine', '--exclude', '**/engine-{journal,crash}*'],
      ['test/contract/engine-journal', 'test/contract/engine-crash', 'test/contract/reclaim-space'],
      ['test/property/engine-differential', 'test/contract/sync-ledger'],
    ],
  },
  {
    name: 'backup',
    sources: ['src/backup/', 'src/cli/backup/'],
    stages: [['test/unit/backup', 'test/unit/cli/backup', 'test/property/backup']],
  },
  {
    name: 'import',
    sources: ['src/cli/import/duplicate-keys.ts'],
    stages: [['test/unit/cli/import-loader', 'test/unit/cli/import-duplicate', 'test/unit/cli/import.test.ts']],
  },
  { name: 'region-txn', sources: ['src/region/txn/'], near: /txn|transaction/ },
  { name: 'storage', sources: ['src/storage/'], near: /kv|txn|history|offline|apply/ },
  { name: 'kv', sources: ['src/kv/'], near: /kv|txn|transaction|expiry/ },
  { name: 'client-txn', sources: ['src/client/txn/'], near: /txn|transaction/ },
  { name: 'coordination', sources: ['src/client/coordination/'], near: /coordination|locks/ },
  {
    name: 'lock-service',
    sources: ['src/kv/lock/', 'src/codec/lock-record.ts'],
    near: /coordination|lock/,
  },
  { name: 'fast-path', sources: ['src/region/fast-path/'], near: /fast-path|deputies/ },
  { name: 'hibernation', sources: ['src/region/hibernation/'], near: /hibernat|lease|idle/ },
  { name: 'changes', sources: ['src/region/changes/'], near: /history|watch|change|recorded/ },
  { name: 'roles', sources: ['src/rpc/roles.ts', 'src/rpc/grpc/certificate-role.ts'] },
  { name: 'rebuild', sources: ['src/pd/replication/rebuild.ts', 'src/server/pd/rebuild.ts'] },
  { name: 'offline', sources: ['src/offline/'] },
];

const DATA_PATH_TESTS: readonly RegExp[] = [
  /^test\/unit\/(client|kv|offline|region)\//,
  /^test\/unit\/.*(offline|txn|transaction|rebuild|roles|\block|deadlock|-kv|data-service|batch-stream|garbage|consistent)/,
  /^test\/property\/(bounds|coordination|coverage|raftstore|txn)/,
  /^test\/scenario\/(fast-path|hibernation|history|read|recorded|store-lease|txn|watch)/,
  /^test\/sim\/(coordination|distance|each-profile|expiry)/,
];

export const contains = ({ sources }: Area, file: string): boolean => sources.some((prefix) => file.startsWith(prefix));

export const areaOf = (file: string): Area | undefined => AREAS.find((area) => contains(area, file));

/** Returns the patterns of the tests that judge a file from the bundle, or none if it is judged in stages. */
export function bundledTestsOf(file: string): readonly RegExp[] {
  const area = areaOf(file);
  return area === undefined || area.stages !== undefined ? [] : (area.tests ?? DATA_PATH_TESTS);
}
