/** Planted defects of the history of changes and of those who watch it; see `sim-defects.js`. */

const BOUNDARY = 'src/region/changes/boundary.ts';
const EXECUTE = 'src/region/changes/execute.ts';
const FEEDS = 'src/region/changes/feeds.ts';
const OUTDATED = 'src/region/changes/outdated.ts';
const READ = 'src/region/changes/read.ts';
const RECORDER = 'src/region/changes/recorder.ts';
const SUMMARIES = 'src/region/changes/summaries.ts';
const WATCH = 'src/changestream/watch.ts';

/** Sets up races of a few milliseconds, and times beyond a short history, which seeds seldom reach. */
const APPLY_TEST = 'test/unit/region/apply-history.test.ts';
const RANGES_TEST = 'test/scenario/recorded-ranges.test.ts';

const LIST = [
  {
    name: 'merge-closes-one-parent',
    file: BOUNDARY,
    find: '  for (const parent of parents) {\n',
    replace: '  for (const parent of parents.slice(0, 1)) {\n',
  },
  {
    name: 'merge-forgets-the-source',
    file: BOUNDARY,
    find: 'const parents = [target, source].flatMap(',
    replace: 'const parents = [target].flatMap(',
  },
  {
    name: 'children-open-with-the-parent',
    file: BOUNDARY,
    find: 'recorded(region, capture, revision,',
    replace: 'recorded(region, capture, capture.openTs,',
  },
  {
    name: 'snapshot-without-history',
    file: 'src/region/snapshot/send.ts',
    find: 'familiesOf(region)',
    replace: 'familiesOf({ versioning: region.versioning })',
  },
  {
    name: 'deletes-not-recorded',
    file: RECORDER,
    find: '    if (before !== undefined && isRecorded',
    replace: '    if (before !== undefined && hasExpired && isRecorded',
  },
  {
    name: 'deleted-ranges-not-recorded',
    file: RECORDER,
    find: "    this.#note({ type: 'delete-range', start: range.start, end: range.end });\n",
    replace: '',
  },
  {
    name: 'swaps-not-recorded',
    edits: [
      {
        file: RECORDER,
        find: '  read(key: Uint8Array): Uint8Array | undefined {\n',
        replace: '  get unrecorded() { return this.#buffer; }\n\n  read(key: Uint8Array): Uint8Array | undefined {\n',
      },
      {
        file: 'src/region/write/execute.ts',
        find: '      buffer.put(op.key, encodeDataValue(op.value, op.expireAtMs, revision));\n    }\n',
        replace:
          '      (buffer.unrecorded ?? buffer).put(op.key, encodeDataValue(op.value, op.expireAtMs, revision));\n    }\n',
      },
    ],
  },
  {
    name: 'requests-share-a-number',
    file: RECORDER,
    find: 'number: this.#number++',
    replace: 'number: 0 * this.#number++',
  },
  {
    name: 'old-format-recorded-at-no-time',
    test: APPLY_TEST,
    file: 'src/region/write/execute.ts',
    find: '      buffer.beginCommit?.(revision);\n      results',
    replace: '      results',
  },
  {
    name: 'forgotten-mark-too-late',
    file: READ,
    find: 'after.ts < floor',
    replace: 'after.ts < floor - 2n ** 28n',
  },
  {
    name: 'commit-shortened-in-the-middle',
    file: 'src/storage/history.ts',
    find: 'keyAt(part, upToTs)',
    replace: 'keyAt(part, upToTs + 1n)',
  },
  {
    name: 'reader-overlooks-what-is-not-on-disk',
    file: READ,
    find: 'pageOf([], tail.changesOf(part), ',
    replace: 'pageOf([], [], ',
  },
  {
    name: 'end-hidden-from-those-who-keep-up',
    test: APPLY_TEST,
    file: READ,
    find: 'const isOpen = closings.read(engine, part) === undefined;',
    replace: 'const isOpen = true;',
  },
  {
    name: 'cleaning-leaves-the-history',
    file: 'src/region/ending/clean-range.ts',
    find: 'storedRanges(stretch)',
    replace: 'storedRanges(stretch).slice(1)',
  },
  {
    name: 'ended-recording-begun-anew-ends-again',
    test: APPLY_TEST,
    file: EXECUTE,
    find: 'if (ends && !isOver(before, dropped, input.stamp?.nowMs ?? 0)) {',
    replace: 'if (ends && before.capture === undefined) {',
  },
  {
    name: 'last-wish-wins',
    test: APPLY_TEST,
    file: EXECUTE,
    find: 'capture === undefined ? wish : unionOf(capture, wish)',
    replace: 'capture === undefined ? wish : wish',
  },
  {
    name: 'child-does-not-wait-for-other-parents',
    file: WATCH,
    find: 'child.missing.filter((name) => name !== own)',
    replace: 'child.missing.filter((name) => name !== own && name === undefined)',
  },
  {
    name: 'earliest-reads-across-a-pause',
    test: 'test/unit/changestream/layout.test.ts',
    file: 'src/changestream/layout.ts',
    find: 'isBrokenOff(part) || ',
    replace: '',
  },
  {
    name: 'watch-reads-across-a-pause',
    test: 'test/unit/changestream/layout.test.ts',
    file: WATCH,
    find: 'child.openTs > recordedTs && ',
    replace: 'child.openTs < 0n && ',
  },
  {
    name: 'recording-ends-under-a-stream',
    test: APPLY_TEST,
    file: OUTDATED,
    find: 'streamsOver(orders, range).length === 0;',
    replace: 'true;',
  },
  {
    name: 'parent-kept-by-the-range-of-its-holder',
    file: OUTDATED,
    find: 'keepsMsOf(orders, part, capture)',
    replace: 'keepsMsOf(orders, region.range, capture)',
  },
  {
    name: 'watermark-ahead-of-the-clock',
    file: 'src/region/changes/watermark.ts',
    find: 'nowMs - TIMES_DIFFER_MS',
    replace: 'nowMs + TIMES_DIFFER_MS',
  },
  {
    name: 'size-of-a-part-forgotten-at-a-restart',
    file: 'src/storage/history.ts',
    find: 'this.#bytes = recordedBytes(',
    replace: 'this.#bytes = 0 * recordedBytes(',
  },
  {
    name: 'deleted-range-wakes-no-reader',
    test: 'test/unit/region/feeds.test.ts',
    file: FEEDS,
    find: 'rangesOverlap(range, change))',
    replace: 'range === change)',
  },
  {
    name: 'filter-drops-deleted-ranges',
    file: READ,
    find: '? rangesOverlap(range, change) :',
    replace: '? false :',
  },
  {
    name: 'summary-omits-deletes',
    file: SUMMARIES,
    find: '      this.#summary.noteKey(key, this.#keysMax);\n    }\n    this.#target.delete(',
    replace: '    }\n    this.#target.delete(',
  },
  {
    name: 'merged-summary-omits-the-source',
    file: SUMMARIES,
    find: '[own, other]',
    replace: '[own]',
  },
  {
    name: 'restored-summary-omits-the-log',
    test: 'test/scenario/watch-gaps.test.ts',
    file: 'src/region/changes/summary-replay.ts',
    find: 'command.ops.map(asWrites)',
    replace: "command.ops.map(() => asWrites({ type: 'delete', key: region.range.start }))",
  },
  {
    name: 'merge-forgets-the-ranges-of-the-source',
    test: RANGES_TEST,
    file: BOUNDARY,
    find: 'merged.range, [target, source]',
    replace: 'merged.range, [target]',
  },
  {
    name: 'added-range-counts-from-the-opening',
    file: EXECUTE,
    find: 'capture === undefined ? 0n : revisionBits(revision)',
    replace: '0n',
  },
  {
    name: 'watch-continues-without-proof',
    file: 'src/changestream/recovery.ts',
    find: 'isUnchanged &&= answer.isUnchanged;',
    replace: '',
  },
];

export const HISTORY_DEFECTS = LIST.map((defect) => ({ room: 'history', profile: 'history', ...defect }));
