/** Planted defects of transactions that stay within one region; see `sim-defects.js`. */

const CLIENT = 'src/client/txn/one-region.ts';
const CHECKS = 'const checks = this.#checks(compared);';

const LIST = [
  // The commit checks everything that was read.
  {
    name: 'commit-checks-only-written-keys',
    file: CLIENT,
    find: CHECKS,
    replace:
      'const checks = this.#checks(compared).filter(({ key }) => keys.some((one) => toLatin1(one) === toLatin1(key)));',
  },
  {
    name: 'commit-ignores-absent-keys',
    file: CLIENT,
    find: CHECKS,
    replace: 'const checks = this.#checks(compared).filter(({ key }) => this.#readSet.keys.get(key) >= 0n);',
  },
  // Every attempt sees one state.
  {
    name: 'later-read-ignores-earlier-reads',
    file: CLIENT,
    find: 'this.#advance([...compared, ...checked], present);',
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
    file: 'src/server/service/txn/one-region.ts',
    find: "obstacle: '', found, revision });",
    replace: "obstacle: '', found, revision: String(store.history.historyTail(id)?.newestTs ?? 0n) });",
  },
  {
    name: 'get-answers-from-before-the-expiry',
    test: 'test/sim/one-region.test.ts',
    file: 'src/kv/region-access.ts',
    find: 'expired.length === keys.length',
    replace: 'true',
  },
  {
    name: 'scan-answers-from-before-the-expiry',
    test: 'test/sim/one-region.test.ts',
    file: 'src/kv/region-access.ts',
    find: 'request.wasChecked?.(value)',
    replace: 'false',
  },
  // Even the existence of a key is hidden from a user without the right to read it.
  {
    name: 'has-needs-no-right',
    test: 'test/unit/server/access-rules.test.ts',
    file: 'src/server/service/calls.ts',
    find: '[...request.keys, ...request.keysWithoutValues]',
    replace: 'request.keys',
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
