/**
 * Planted defects of transactions; see `sim-defects.js`. A defect with a `test` is found by that scripted test, and the others by
 * the histories of the profile `transactions`.
 */

const QUEUE = 'src/region/txn/queue.ts';
const RELEASE = 'src/region/txn/release.ts';
const RECORDS = 'src/storage/versions.ts';
const EXECUTE = 'src/region/txn/execute.ts';
const COMMAND = 'src/region/txn/commands/command.ts';
const PREWRITE = 'src/region/txn/commands/prewrite.ts';
const STATUS = 'src/region/txn/commands/status.ts';
const PESSIMISTIC = 'src/region/txn/commands/pessimistic.ts';
const LOCKS = 'src/kv/txn/locks.ts';
const ACCESS = 'src/kv/txn/txn-access.ts';
const ROWS = 'src/storage/versions.ts';
const RANGES = 'src/region/txn/scanned-ranges.ts';
const COMMIT = 'src/client/txn/commit.ts';

const QUEUE_TEST = 'test/scenario/txn-queue.test.ts';
const REGIONS_TEST = 'test/scenario/txn-regions.test.ts';
const INDEX = 'src/storage/state-index.ts';
const INDEX_TEST = 'test/unit/kv/state-index.test.ts';
const LOCKS_TEST = 'test/scenario/txn-locks.test.ts';
const COMMANDS_TEST = 'test/unit/region/txn-commands.test.ts';
const SDK_TEST = 'test/unit/client/transactions.test.ts';
const RESOLVING_TEST = 'test/unit/changestream/resolving.test.ts';
const SUMMARIES_TEST = 'test/property/summaries.test.ts';
const PROGRESS_TEST = 'test/sim/txn-progress.test.ts';
const HISTORIES = undefined;

const TAKE_COMMIT_TS = 'await this.#core.timestamps.take(this.#limits)';
const LOCK_ALL = 'const refusal = this.#areAllLocked';

/** Each row has the name, the test, and then file, text and replacement for each edit. */
const ROWS_OF_DEFECTS = [
  // The queue.
  [
    'reads-at-a-timestamp-do-not-wait',
    QUEUE_TEST,
    ACCESS,
    'isTransactional: !isOptional(request), hasWaited }',
    "isTransactional: !isOptional(request), hasWaited: hasWaited || request.type !== 'validate' }",
  ],
  [
    'validation-does-not-wait',
    QUEUE_TEST,
    ACCESS,
    'isTransactional: !isOptional(request), hasWaited }',
    "isTransactional: !isOptional(request), hasWaited: hasWaited || request.type === 'validate' }",
  ],
  [
    'plain-gets-do-not-wait',
    QUEUE_TEST,
    QUEUE,
    'request.hasWaited === true ||',
    'request.hasWaited === true || request.isTransactional !== true ||',
  ],
  [
    'timestamps-from-a-stock',
    HISTORIES,
    RELEASE,
    'askPd(ctx.txn, items.length, doneByMs === undefined ? undefined : ctx.txn.safePoints(doneByMs), needsTime)',
    '(txn.stock = [txn.stock?.[1] ?? askPd(ctx.txn, 64, ctx.txn.safePoints(-Infinity)), askPd(ctx.txn, 64, ctx.txn.safePoints(-Infinity))]).map((p) => (p.catch(() => {}), p))[0]',
  ],
  ['plain-write-uses-its-revision', QUEUE_TEST, EXECUTE, 'let ts = fetchedTs;', 'let ts = revision;'],
  [
    'command-overtakes',
    QUEUE_TEST,
    RELEASE,
    'const blocked = txn',
    'txn.waiting.sort((a, b) => Number(a.ts !== 0n) - Number(b.ts !== 0n));\n  const blocked = txn',
  ],
  ['timestamp-survives-a-new-leader', QUEUE_TEST, RELEASE, 'item.term !== replica.node.term', 'false'],
  [
    'timestamp-survives-a-new-epoch',
    QUEUE_TEST,
    RELEASE,
    'const { header, ops, commitTs } = request;',
    'const { ops, commitTs } = request;\n  const header = { ...request.header, epoch: replica.region.epoch };',
  ],

  // The records.
  [
    'no-old-value-for-a-new-key',
    REGIONS_TEST,
    RECORDS,
    'if (changedTs !== commitTs) {',
    'if (changedTs !== commitTs && stored !== undefined) {',
  ],
  [
    'no-old-value-for-plain-writes',
    QUEUE_TEST,
    RECORDS,
    'if (this.#savings.dropsOldValues !== true) {',
    'if (false) {',
  ],
  [
    'commit-drops-a-value-that-pd-has-not-released',
    'test/sim/old-values.test.ts',
    RECORDS,
    'commitTs > (this.#savings.unreadThroughTs ?? 0n)',
    'this.#savings.unreadThroughTs === undefined',
  ],
  ['no-outcome-for-commits', COMMANDS_TEST, COMMAND, 'records.setOutcome(key, startTs, commitTs);', ''],
  ['replaced-state-loses-its-outcome', COMMANDS_TEST, RECORDS, 'before.touchedBy !== state.touchedBy', 'false'],
  ['outcome-in-a-key-state-is-ignored', COMMANDS_TEST, RECORDS, 'touchedBy === startTs ?', 'false ?'],
  [
    'no-outcome-for-a-rollback-without-a-lock',
    COMMANDS_TEST,
    COMMAND,
    'records.setOutcome(key, startTs, ROLLED_BACK);',
    'if (records.ownLock(key, startTs)) records.setOutcome(key, startTs, ROLLED_BACK);',
  ],
  [
    'state-and-data-read-at-different-moments',
    'test/unit/server/txn-rows.test.ts',
    ROWS,
    '.then((found) => keys.map((key, i) => ({ key, state: decodeKeyState(found[2 * i]), stored: found[2 * i + 1] })));',
    `.then(async (found) => {
      let later;
      for (let i = 0; i < 20; i++) later = await engine.getMany(keys.map(dataKey));
      return keys.map((key, i) => ({ key, state: decodeKeyState(found[2 * i]), stored: later[i] }));
    });`,
  ],
  ['scan-ignores-key-states', REGIONS_TEST, ROWS, 'of states) {', 'of []) {'],

  // The commands.
  ['no-conflict-check', COMMANDS_TEST, PREWRITE, 'state.touchedTs > startTs', 'false'],
  [
    'commit-ignores-the-least-timestamp',
    COMMANDS_TEST,
    'src/region/txn/commands/finish.ts',
    'commitTs < minCommitTs',
    'false',
  ],
  ['check-of-secondaries-writes-nothing', COMMANDS_TEST, STATUS, 'rollBackKey(records, key, startTs);', ''],
  [
    'status-check-rolls-an-async-commit-back',
    COMMANDS_TEST,
    STATUS,
    'lock.isAsync && !command.forcesSyncCommit',
    'false',
  ],
  ['repeated-async-prewrite-takes-a-new-timestamp', COMMANDS_TEST, PREWRITE, 'if (isRepeated) {', 'if (false) {'],
  ['plain-write-ignores-a-lock', QUEUE_TEST, EXECUTE, 'if (lock !== undefined) {', 'if (false) {'],
  [
    'plain-get-ignores-a-lock',
    QUEUE_TEST,
    'src/kv/txn/plain-reads.ts',
    'mayCommitBy(state, LATEST_TS)) === false',
    'false) === false',
  ],

  // Pessimistic locks.
  ['pessimistic-lock-ignores-a-conflict', COMMANDS_TEST, PESSIMISTIC, 'touchedTs > forUpdateTs', 'false'],
  ['pessimistic-lock-ignores-the-outcome', COMMANDS_TEST, PESSIMISTIC, 'commitTs !== undefined', 'false'],
  ['prewrite-ignores-a-lost-lock', COMMANDS_TEST, PREWRITE, 'lock !== undefined || isChanged', 'lock !== undefined'],
  ['former-primary-is-rolled-back', COMMANDS_TEST, STATUS, 'if (isForPessimisticLock) {', 'if (false) {'],

  // Resolved timestamps.
  ['resolved-timestamp-passes-locks', HISTORIES, LOCKS, '.filter(changesValue)', '.filter(() => false)'],
  ['lock-index-misses-new-locks', LOCKS_TEST, INDEX, 'this.#addLock(key, value?.length ?? 0);', ''],
  ['lock-index-misses-stored-locks', INDEX_TEST, INDEX, "this.#status !== 'complete' || ", ''],
  ['lock-index-is-ahead-of-a-snapshot', INDEX_TEST, INDEX, 'at >= firstUnseen || ', ''],
  ['resolved-before-delivery', RESOLVING_TEST, 'src/changestream/resolving.ts', '!watch.hasPassed(mark)', 'false'],

  // The SDK.
  ['no-validation', HISTORIES, COMMIT, '(await this.#validate(commitTs)) ?? commitTs', 'commitTs'],
  [
    'validation-before-the-commit-timestamp',
    SDK_TEST,
    COMMIT,
    `const commitTs = ${TAKE_COMMIT_TS};`,
    `const early = await this.#validate(LATEST_TS >> 2n);\n    const commitTs = ${TAKE_COMMIT_TS};`,
    COMMIT,
    '(await this.#validate(commitTs)) ?? commitTs',
    'early ?? commitTs',
  ],
  ['validation-ignores-locks', REGIONS_TEST, 'src/kv/txn/reads.ts', 'locked.push(error);', ''],
  [
    'commit-timestamp-before-the-prewrites',
    HISTORIES,
    COMMIT,
    `const commitTs = ${TAKE_COMMIT_TS};`,
    'const commitTs = early;',
    COMMIT,
    LOCK_ALL,
    `const early = ${TAKE_COMMIT_TS};\n    ${LOCK_ALL}`,
  ],
  [
    'failed-repetition-counts-without-a-rollback',
    SDK_TEST,
    COMMIT,
    '(delivery.wasLost || isUnknown(failure?.error))',
    'isUnknown(failure?.error)',
  ],
  [
    'absent-keys-are-not-noted',
    SDK_TEST,
    'src/client/txn/read-set.ts',
    'this.keys.set(key, revisionOf(found));',
    'if (found !== undefined) this.keys.set(key, revisionOf(found));',
  ],

  // The shorter commits.
  [
    'primary-does-not-wait-for-the-other-locks',
    HISTORIES,
    COMMIT,
    'await this.#lock(others).catch(failBeforeCommit)',
    'void this.#lock(others).catch(() => {})',
  ],
  ['one-phase-scan-ignores-stored-changes', HISTORIES, RANGES, '[...stored, ...inFlight', '[...inFlight'],
  ['one-phase-scan-ignores-writes-in-flight', QUEUE_TEST, RANGES, '[...newestByKey.keys(), ...unwritten]', '[]'],
  ['memory-misses-outcomes', HISTORIES, INDEX, '(boundTs < startTs || boundTs === 0n)', 'true'],
  [
    'any-new-value-counts-as-a-renewal',
    PROGRESS_TEST,
    'src/client/txn/validation.ts',
    'equalBytes(entry.found.value, value)',
    'true',
  ],

  // A summary takes its last input instead of the lowest or the highest.
  ...[
    ['bound', 'src/storage/highest-by-key.ts', 'ts > (slots[slot] as bigint)', 'true'],
    ['stored-floor', INDEX, 'laterTs(this.#floorTs, ts)', 'ts'],
    ['dropped-floor', INDEX, 'laterTs(this.#floorTs, old.ts)', 'old.ts'],
    ['highest-change', INDEX, 'laterTs(ts, this.#changes.at(-1)?.highestTs ?? 0n)', 'ts'],
    ['shared-claim', 'src/pd/gc/readers.ts', 'Math.min(sinceMs, added.sinceMs)', 'added.sinceMs'],
    ['claimed-deadline', 'src/client/core/open-readers.ts', 'Math.max(this.#dueMs, dueMs)', 'dueMs'],
    ['first-expiry', 'src/client/txn/read-set.ts', 'Math.min(this.firstExpiryMs, expireAtMs)', 'expireAtMs'],
  ].map(([name, ...edit]) => [`${name}-is-the-last-input`, SUMMARIES_TEST, ...edit]),

  // Regions.
  [
    'snapshot-without-outcomes',
    REGIONS_TEST,
    'src/region/snapshot/send.ts',
    'familiesOf(region)',
    'familiesOf(region).filter((family) => family.usesValueFiles || !family.needsVersioning)',
  ],
  [
    'cleaning-leaves-old-values',
    REGIONS_TEST,
    'src/region/ending/clean-range.ts',
    'storedRanges(stretch)',
    'storedRanges(stretch).toSpliced(-2, 1)',
  ],
  [
    'child-of-a-split-is-not-versioned',
    REGIONS_TEST,
    'src/region/split/split-region.ts',
    'versioning: versioningOfPart(versioning, part.range)',
    'versioning: part.id === region.id ? versioningOfPart(versioning, part.range) : undefined',
  ],
  [
    'merge-keeps-the-lower-safe-point',
    REGIONS_TEST,
    'src/meta/versioning.ts',
    'safePoint: laterTs(a.versioning?.safePoint ?? 0n, b.versioning?.safePoint ?? 0n)',
    'safePoint: -laterTs(-(a.versioning?.safePoint ?? 0n), -(b.versioning?.safePoint ?? 0n))',
  ],
  [
    'outcomes-collected-at-the-safe-point',
    REGIONS_TEST,
    'src/meta/versioning.ts',
    'startTs < versioning.outcomeSafePoint',
    'startTs < versioning.safePoint',
  ],
  [
    'boundaries-in-region-errors-stay-plain',
    'test/unit/server/tikv-transactions.test.ts',
    'src/codec/encoded-key.ts',
    'epochNotMatch.currentRegions.map(withEncodedBoundaries)',
    'epochNotMatch.currentRegions',
  ],
];

export const TRANSACTION_DEFECTS = ROWS_OF_DEFECTS.map(([name, test, ...texts]) => ({
  name,
  room: 'transactions',
  profile: 'transactions',
  test,
  edits: texts.flatMap((file, i) => (i % 3 === 0 ? [{ file, find: texts[i + 1], replace: texts[i + 2] }] : [])),
}));

/** The histories of the profile `locks` find these. */
export const LOCK_DEFECTS = [
  [
    'guard-trusts-the-clock',
    'client/coordination/lock.ts',
    'feed.record.claims[0]?.id !== lock.#contender.id',
    'false',
  ],
  ['signal-aborts-after-the-ttl', 'client/coordination/tenure.ts', 'TRUSTED_SHARE = 0.8', 'TRUSTED_SHARE = 2'],
  ['live-claims-are-dropped', 'kv/lock/claims.ts', 'isAlive(claim, nowMs)', 'isAlive(claim, nowMs + 900)'],
  ['dead-holder-is-noticed-late', 'kv/lock/served-lock.ts', 'CHECK_MS = 250', 'CHECK_MS = 4_000'],
].map(([name, file, find, replace]) => ({
  name,
  room: 'client',
  profile: 'locks',
  edits: [{ file: `src/${file}`, find, replace }],
}));
