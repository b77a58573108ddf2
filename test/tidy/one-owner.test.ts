/** Each rule on the path of a read or a write has one owner. These tests fail when a second copy appears. */
import { expect, test } from 'vitest';
import { isIn, readSources } from './source-tree.ts';

const sources = readSources('src');

const filesWith = (pattern: RegExp, ...except: string[]) =>
  sources.filter(({ path, code }) => !isIn(path, ...except) && pattern.test(code)).map(({ path }) => path);

test('only the Raft core builds App and AppResp messages and advances a commit index by quorum', () => {
  expect(filesWith(/newMessage\(\s*MsgType\.App(Resp)?\b/, 'src/raft')).toEqual([]);
  expect(filesWith(/\b(quorumValue|jointQuorumValue|hasMajority)\(|\.match >= /, 'src/raft', 'src/pd', 'src/region')).toEqual([]);
  expect(filesWith(/[qQ]uorum|[mM]ajority|\.match\b/).filter((path) => isIn(path, 'src/region/fast-path'))).toEqual([]);
});

test('only write/admit.ts decides whether a write may enter the log', () => {
  expect(filesWith(/\b(opProblem|refusedForRoom)\(/, 'src/region/log/gate.ts', 'src/region/maintenance')).toEqual([
    'src/region/write/admit.ts',
  ]);
});

test('the peer FSM and the fast path are the callers of admission', () => {
  expect(filesWith(/\bwriteObstacle\(/)).toEqual(['src/region/fast-path/leader.ts', 'src/region/write/propose.ts']);
  expect(filesWith(/\breadObstacle\(/, 'src/region/read/admit.ts')).toEqual([
    'src/region/fast-path/leader.ts',
    'src/region/read/read.ts',
  ]);
});
