/** Planted defects that let an observer see writes out of order; see `sim-defects.js`. The profile `observers` finds most of them. */

/** Each region is cut where the archiver has reached it, and not at one moment. */
const CUT_AT_MARK = {
  file: 'src/backup/archive/follower.ts',
  find: 'this.#addPoint(barrier, {',
  replace: 'this.#addPoint({ ts: barrier.ts, ranges: mark.ranges }, {',
};

const LIST = [
  {
    name: 'expiry-is-shown-beside-older-values',
    file: 'src/kv/region-access.ts',
    find: 'this.#getAfterRemoval(header, keys, expired, time).then(found, failed);',
    replace: 'this.#remove(header, expired, time).then(() => found(values), failed);',
  },
  { name: 'point-has-a-later-put-without-an-earlier', ...CUT_AT_MARK },
  {
    name: 'point-has-a-later-commit-without-an-earlier',
    edits: [
      CUT_AT_MARK,
      {
        file: 'src/backup/archive/segment.ts',
        find: 'commitTs: change.commitTs ?? 0n,',
        replace: 'commitTs: 0n,',
      },
    ],
  },
  {
    name: 'tikv-snapshot-shows-a-later-commit',
    file: 'src/kv/txn/txn-access.ts',
    find: '(segment.floorTs ?? 0n)',
    replace: '0n',
  },
  {
    name: 'tikv-snapshot-shows-half-a-commit-after-a-merge',
    edits: [
      { file: 'src/region/write/admit.ts', find: '? undefined : PARTLY_VERSIONED', replace: '? undefined : undefined' },
      {
        file: 'src/region/txn/versioning.ts',
        find: 'floorTs !== undefined && { floorTs }',
        replace: 'floorTs !== undefined && isWoundDown(before) && { floorTs }',
      },
    ],
  },
  {
    name: 'item-misses-the-renewal-of-its-cart',
    profile: 'features',
    file: 'src/client/txn/read-set.ts',
    find: 'this.#isComparable && this.#expiriesUsed?.has(key) !== true',
    replace: 'this.#isComparable',
  },
];

export const OBSERVER_DEFECTS = LIST.map((defect) => ({ room: 'transactions', profile: 'observers', ...defect }));
