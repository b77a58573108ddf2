/** Planted defects of transactions that stay within one region; see `sim-defects.js`. */

const CLIENT = 'src/client/txn/one-region.ts';
const CHECKED_KEYS = 'of readSet.keys.entries()) {';

const LIST = [
  // The commit checks everything that was read.
  {
    name: 'commit-checks-only-written-keys',
    edits: [
      {
        file: CLIENT,
        find: '{ readSet, compared }: RegionCommit',
        replace: '{ readSet, compared, writes }: RegionCommit',
      },
      {
        file: CLIENT,
        find: CHECKED_KEYS,
        replace:
          'of [...readSet.keys.entries()].filter(([read]) => writes.some(({ key }) => equalBytes(key, read)))) {',
      },
    ],
  },
  {
    name: 'commit-ignores-absent-keys',
    file: CLIENT,
    find: CHECKED_KEYS,
    replace: 'of [...readSet.keys.entries()].filter(([, revision]) => revision >= 0n)) {',
  },
  // Every attempt sees one state.
  {
    name: 'later-read-ignores-earlier-reads',
    file: 'src/client/txn/one-region-reads.ts',
    find: 'this.#advance([...compared, ...checked], present, answer.moment);',
    replace: '',
  },
  {
    name: 'timestamp-ignores-earlier-reads',
    file: 'src/client/txn/attempt.ts',
    find: 'if (isSame === true) {',
    replace: 'if (isSame !== undefined) {',
  },
  {
    name: 'revision-is-taken-after-the-read',
    test: 'test/sim/one-region.test.ts',
    file: 'src/server/service/txn/one-region-read.ts',
    find: '{ ...NOT_READ, revision, memory,',
    replace: '{ ...NOT_READ, revision: String(backend.newestRevision(id)), memory,',
  },
  {
    name: 'get-answers-from-before-the-expiry',
    test: 'test/sim/one-region.test.ts',
    file: 'src/kv/region-access.ts',
    find: '(await this.#remove(header, first, time)) === keys.length',
    replace: 'true',
  },
  {
    name: 'scan-answers-from-before-the-expiry',
    test: 'test/sim/one-region.test.ts',
    file: 'src/server/service/raw/scan-views.ts',
    find: 'time.mustRepeat',
    replace: 'false',
  },
  // Even the existence of a key is hidden from a user without the right to read it.
  {
    name: 'has-needs-no-right',
    test: 'test/unit/server/access-rules.test.ts',
    file: 'src/server/service/calls.ts',
    find: '...request.keysWithoutValues,',
    replace: '',
  },
  // A commit whose answer was lost has a known outcome, and is applied once.
  {
    name: 'stored-commit-id-is-not-found',
    profile: 'lost-writes',
    file: 'src/storage/commit-ids.ts',
    find: 'if (ids.getFloat64(at) === id) {',
    replace: 'if (false) {',
  },
  {
    name: 'stored-commit-ids-are-not-searched',
    profile: 'lost-writes',
    file: 'src/client/core/lost-write.ts',
    find: 'afterRevision !== undefined && storedCommit === undefined',
    replace: 'false',
  },
  // The readers of a recorded region receive commit timestamps, and can rely on their order.
  {
    name: 'recorded-commit-loses-its-timestamp',
    file: 'src/region/write/execute.ts',
    find: 'isCommit ? stamp.commitTimestamps[commits] : undefined',
    replace: 'undefined',
  },
  {
    name: 'commit-timestamps-of-one-call-are-equal',
    file: 'src/store/commit-timestamps.ts',
    find: 'firstTs + BigInt(i)',
    replace: 'firstTs',
  },
  {
    name: 'resolved-timestamp-ignores-stamped-commits',
    test: 'test/sim/one-region.test.ts',
    file: 'src/kv/txn/locks.ts',
    find: 'await backend.whenCommitsAnswered?.(header.regionId);',
    replace: '',
  },
  {
    name: 'tikv-reader-ignores-the-floor',
    test: 'test/sim/tikv-snapshots.test.ts',
    file: 'src/kv/txn/txn-access.ts',
    find: '(segment.floorTs ?? 0n)',
    replace: '0n',
  },
];

export const ONE_REGION_DEFECTS = LIST.map((defect) => ({ room: 'transactions', profile: 'transactions', ...defect }));
