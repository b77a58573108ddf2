import { expect, test } from 'vitest';
import type { ArchivedChange } from '../../../src/backup/archive/segment.ts';
import { WholeCommits } from '../../../src/backup/archive/whole-commits.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import type { WatchedChange } from '../../../src/changestream/watch.ts';

const rangeOf = (token: string) => ({ start: utf8(token[0]!), end: utf8(token[1]!) });

/** The token of a part is its first and its last letter. */
const note = (commits: WholeCommits, token: string, key: string, revision: bigint, commitTs = 0n) =>
  commits.note(
    { token, partRange: rangeOf(token) } as WatchedChange,
    { key: utf8(key), revision, commitTs } as ArchivedChange,
  );

const markOf = (ts: bigint, revisions: Record<string, bigint>) => ({
  askedTs: ts,
  ts,
  isVersioned: false,
  ranges: Object.entries(revisions).map(([token, revision]) => ({ ...rangeOf(token), revision })),
});

test.each([
  [{ am: 4n, mz: 5n }, false],
  [{ am: 5n, mz: 4n }, false],
  [{ am: 5n, mz: 9n }, true],
  [{ am: 3n, mz: 4n }, true],
])('a commit at revision 5 in a merged region, and a mark with %o', (revisions, isWhole) => {
  const commits = new WholeCommits(1n);
  commits.begin();
  note(commits, 'az', 'b', 5n);
  commits.expect(markOf(10n, revisions));
  note(commits, 'az', 'x', 5n);
  expect(commits.end()).toBe(isWhole);
  commits.begin();
  commits.expect(markOf(11n, { az: 9n }));
  expect(commits.end()).toBe(true);
});

test('two regions may use the same revision', () => {
  const commits = new WholeCommits(1n);
  commits.begin();
  commits.expect(markOf(10n, { am: 4n, mz: 5n }));
  note(commits, 'am', 'b', 5n);
  note(commits, 'mz', 'x', 5n);
  expect(commits.end()).toBe(true);
});

test.each([
  ['am', 19n, false],
  ['ac', 19n, false],
  ['am', 20n, true],
  ['mz', 19n, true],
])('a plain change in %s after a commit at 20 in am, and a mark at %s', (token, ts, isWhole) => {
  const commits = new WholeCommits(1n);
  note(commits, 'am', 'b', 1n);
  note(commits, 'am', 'b', 2n, 20n);
  note(commits, token, token[0]!, 3n);
  commits.begin();
  commits.expect(markOf(ts, { az: 3n }));
  expect(commits.end()).toBe(isWhole);
});
