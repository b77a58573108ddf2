/** Each rule on the path of a read or a write has one owner. These tests fail when a second copy appears. */
import { expect, test } from 'vitest';
import * as levels from '../../src/meta/feature-level.ts';
import { isIn, readSources, readText } from './source-tree.ts';

const sources = readSources('src');

const filesWith = (pattern: RegExp, ...except: string[]) =>
  sources.filter(({ path, code }) => !isIn(path, ...except) && pattern.test(code)).map(({ path }) => path);

test('only the Raft core builds App and AppResp messages and advances a commit index by quorum', () => {
  expect(filesWith(/newMessage\(\s*MsgType\.App(Resp)?\b/, 'src/raft')).toEqual([]);
  expect(
    filesWith(/\b(quorumValue|jointQuorumValue|hasMajority)\(|\.match >= /, 'src/raft', 'src/pd', 'src/region'),
  ).toEqual([]);
  expect(filesWith(/[qQ]uorum|[mM]ajority|\.match\b/).filter((path) => isIn(path, 'src/region/fast-path'))).toEqual([]);
});

test('only write/admit.ts decides whether a write may enter the log', () => {
  expect(filesWith(/\b(opProblem|refusedForRoom)\(/, 'src/region/log/gate.ts', 'src/region/maintenance')).toEqual([
    'src/region/write/admit.ts',
  ]);
});

test('the peer FSM, the fast path and nearest reads are the callers of admission', () => {
  expect(filesWith(/\bwriteObstacle\(/)).toEqual([
    'src/region/fast-path/leader.ts',
    'src/region/txn/release.ts',
    'src/region/write/propose.ts',
  ]);
  expect(filesWith(/\breadObstacle\(/, 'src/region/read/admit.ts')).toEqual([
    'src/region/fast-path/leader.ts',
    'src/region/read/read.ts',
    'src/store/nearest-reads.ts',
  ]);
});

test('both paths share the rule for when a read waits, and hibernation counts no majority of its own', () => {
  expect(filesWith(/\bindexToAwait\(/)).toEqual(['src/region/fast-path/reads.ts', 'src/region/read/read.ts']);
  expect(filesWith(/\bisPointRead\b/).filter((path) => isIn(path, 'src/region/fast-path'))).toEqual([]);
  expect(filesWith(/\bmajorityOf\(/).filter((path) => isIn(path, 'src/region'))).toEqual([
    'src/region/voter-quorum.ts',
  ]);
});

test('both paths apply a write with one function and one pipeline, and only waits.ts handles promises', () => {
  const paths = ['apply', 'fast-path', 'write/large-write.ts', 'write/delete-range.ts'].map(
    (path) => `src/region/${path}`,
  );
  const uses = (pattern: RegExp) => sources.flatMap(({ path, code }) => code.match(pattern)?.map(() => path) ?? []);
  const usesInApply = (pattern: RegExp) => uses(pattern).filter((path) => isIn(path, ...paths));
  expect(uses(/(?<!function )\bexecuteObserved\(/g)).toEqual(['src/region/apply/write-entry.ts']);
  expect(usesInApply(/\bwriteLazily\(/g)).toEqual(['src/region/apply/pipeline.ts']);
  expect(usesInApply(/\.then\(|\b(?:async|await|Promise)\b/)).toEqual(['src/region/apply/waits.ts']);
});

test('only the table of families decides which stored keys a range owns', () => {
  const wholeRanges = ['snapshot', 'ending', 'consistency', 'split'].map((subject) => `src/region/${subject}`);
  const callers = filesWith(/\b(dataRange|historyRange)\b/);
  expect(
    callers.filter((path) => isIn(path, ...wholeRanges, 'src/offline/verify-store.ts', 'src/storage/store-content.ts')),
  ).toEqual([]);
});

test('only the engine and the storage layer know stored keys', () => {
  const layout = new Set(readText('src/engine/keyspace.ts').match(/(?<=^export \w+ )\w+/gm));
  const knowsKeys = sources.filter(({ imports }) =>
    imports.some(
      ({ target = '', names }) =>
        target === 'src/engine/keyspace.ts' ||
        (isIn(target, 'src/engine', 'src/storage') && names.some((name) => layout.has(name))),
    ),
  );
  expect(knowsKeys.map(({ path }) => path).filter((path) => !isIn(path, 'src/engine', 'src/storage'))).toEqual([]);
});

test('only the storage layer and PD read from an engine', () => {
  const reads = /engine(\(\))?\s*\.(scan|get|getSync|getMany)\(|new Cursor\(\S*engine/i;
  expect(filesWith(reads, 'src/engine', 'src/storage', 'src/pd')).toEqual([]);
});

test('one function writes old values', () => {
  expect(sources.flatMap(({ code }) => code.match(/(?<!function )\bencodeOldValue\(/g) ?? [])).toHaveLength(1);
});

test('one table knows the calls of a store, and each limit of a request has one check', () => {
  const inService = (pattern: RegExp) => filesWith(pattern).filter((path) => isIn(path, 'src/server/service'));
  expect(inService(/\bRawPut\b|\bBraidWrite\b|Methods\.(raw|kv|write|capture)/)).toEqual([
    'src/server/service/calls.ts',
  ]);
  expect(inService(/\bdenialOf\w*\(|\bredirector\.run\(/)).toEqual(['src/server/service/call-runner.ts']);
  expect(filesWith(/![\w.#]*enableTtl|> [\w.#]*keySizeMaxBytes/)).toEqual(['src/region/log/limits.ts']);
});

test('the core of the client knows no particular call', () => {
  const core = sources.filter(({ path }) => isIn(path, 'src/client/core'));
  const targets = core.flatMap(({ imports }) => imports.map(({ target }) => target ?? ''));
  expect(targets.filter((target) => isIn(target, 'src/client/kv', 'src/client/admin'))).toEqual([]);
  const calls = /\b(dataMethods|changesMethods|tikvMethods\.raw\w+\.path)\b|\.\$case\b/;
  expect(
    core.filter(({ path, code }) => !path.endsWith('pd-client.ts') && calls.test(code)).map(({ path }) => path),
  ).toEqual([]);
});

test('reads decode and expire values in one point read and one page reader, without protobuf', () => {
  expect(filesWith(/\b(decodeDataValue|isExpired|liveValue)\(/).filter((path) => isIn(path, 'src/server'))).toEqual([]);
  const kv = sources.filter(({ path }) => isIn(path, 'src/kv'));
  expect(kv.flatMap(({ code }) => code.match(/(?<!function )\bliveValue\(/g) ?? [])).toHaveLength(2);
  expect(kv.flatMap(({ imports }) => imports).filter(({ specifier }) => /gen\/|-wire/.test(specifier))).toEqual([]);
});

test('feature levels, the layout of timestamps and exponential backoff are each defined once', () => {
  expect(filesWith(/const \w+_LEVEL = \d/)).toEqual(['src/meta/feature-level.ts']);
  expect(filesWith(/(<<|>>|BITS =) 18n?\b/, 'src/gen').filter((path) => !path.includes('base/'))).toEqual([
    'src/meta/timestamp.ts',
  ]);
  expect(filesWith(/_MS\w* \* 2 \*\* [a-z(]/)).toEqual([]);
});

test('no code checks a feature level at or below the floor', () => {
  const compared = (name: string): string[] =>
    filesWith(new RegExp(` ([<>]=?|[!=]==) ${name}\\b|\\b${name} ([<>]=?|[!=]==) `), 'src/gen');
  const low = Object.entries(levels).filter(
    ([name, level]) => name !== 'FEATURE_LEVEL' && typeof level === 'number' && level <= levels.FLOOR_LEVEL,
  );
  expect(filesWith(/[fF]eatureLevel(\(\))? ([<>]=?|[!=]==) [1-9]/, 'src/gen')).toEqual([]);
  // These files keep older processes out, and bring the data of older versions to the floor.
  expect(low.flatMap(([name]) => compared(name)).toSorted()).toEqual([
    'src/cli/ctl/maintenance/reload-command.ts',
    'src/pd/time/process-manager.ts',
    'src/server/known-stores.ts',
    'src/server/pd/pd-process.ts',
    'src/server/store-process.ts',
  ]);
});

test("the names of the merge design can be found in the code, and PD's node only wires its subjects", () => {
  const code = sources.map((file) => file.code).join('\n');
  const names = [
    'class PeerFsm',
    'class ApplyFsm',
    'interface CatchUpLogs',
    'function execPrepareMerge',
    'function* execCommitMerge',
    'function* execRollbackMerge',
  ];
  expect(names.filter((name) => !code.includes(name))).toEqual([]);
  expect(readText('src/pd/pd-node.ts').split('\n').length).toBeLessThan(350);
});

test('decisions about a store use its judged state, and only questions about its process use its own heartbeats', () => {
  expect(filesWith(/\blivenessOf\b/)).toEqual([
    // An unreachable store is still probed, so that its recovery is noticed.
    'src/pd/cluster/health-orders.ts',
    'src/pd/cluster/store-health.ts',
    'src/pd/cluster/store-info.ts',
    // A running process keeps its address, and cannot be declared removed.
    'src/pd/stores/store-planner.ts',
  ]);
});

test('one function decides whether a region may go to other stores, and every change of replicas passes it', () => {
  const [rule, factory] = ['src/pd/schedule/filter/relocation.ts', 'src/pd/schedule/operator/create.ts'];
  const adders = sources.filter(({ path, text }) => isIn(path, 'src/pd') && text.includes("type: 'add-learner',"));
  // The builder plans the step, and step.ts turns it into a command.
  expect(adders.map(({ path }) => path)).toEqual([
    'src/pd/schedule/operator/builder.ts',
    'src/pd/schedule/operator/step.ts',
  ]);
  expect(filesWith(/(?<!function )\bbuildSteps\(|\bcontroller\.make\(|#controller\.make\(/)).toEqual([factory]);
  const [before, ...after] = readText(factory).split('buildSteps(');
  expect(after).toHaveLength(1);
  expect(before).toMatch(
    /= checkRelocation\(.*\);\s+if \(refusal !== undefined\) \{\s+return refused\(refusal\);\s+\}\s+return $/,
  );
  // A Partition's condition quotes the reason, and the controller cancels an operator whose copy is abandoned later.
  expect(filesWith(/(?<!function )\bcheckCanCatchUp\(/)).toEqual([
    'src/pd/documents/partition-phase.ts',
    rule,
    'src/pd/schedule/operator/controller.ts',
  ]);
  // Balancing also keeps a margin below the limit that the rule enforces.
  expect(filesWith(/\bincomingBytes\.of\(/)).toEqual([
    rule,
    'src/pd/schedule/filter/store-filter.ts',
    'src/pd/schedule/scheduler/balance-region.ts',
  ]);
  // These files only rank the stores that they propose.
  expect(filesWith(/\bisolationScore\(/, 'src/pd/cluster', rule)).toEqual([
    'src/pd/schedule/checker/placement-choice.ts',
    'src/pd/schedule/checker/rule-checker.ts',
    'src/pd/schedule/operator/migrate.ts',
  ]);
});
