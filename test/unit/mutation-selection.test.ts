/** Which files `npm run mutate` changes for a path, and which tests it runs for a file outside its areas. */
import { expect, test } from 'vitest';
import { isMutable, relatedTests, sourcesAt, UsageError } from '../../scripts/mutation/selection.ts';

const SOURCES = ['src/a/b.ts', 'src/a/c/d.ts', 'src/ab.ts', 'src/a/e.d.ts', 'src/a/f.md', 'src/gen/g.ts'].filter(
  isMutable,
);

test('a path selects a file, or the files of a folder at any depth', () => {
  expect(sourcesAt('src/a', SOURCES)).toEqual(['src/a/b.ts', 'src/a/c/d.ts']);
  expect(sourcesAt('src/ab.ts', SOURCES)).toEqual(['src/ab.ts']);
});

test.each(['src/gen', 'src/a/f.md', 'src/a/b', 'test'])('the path %s is refused', (path) => {
  expect(() => sourcesAt(path, SOURCES)).toThrow(UsageError);
});

test('the tests that import a file run first, and then those that are named after its nearest folder', () => {
  const imports = new Map([
    ['unit/region/split', ['src/region/split/plan.ts']],
    ['unit/region/read', []],
    ['scenario/split-cost', []],
  ]);
  expect(relatedTests('src/region/split/plan.ts', imports)).toEqual([['unit/region/split'], ['scenario/split-cost']]);
  expect(relatedTests('src/region/log/gate.ts', imports)).toEqual([['unit/region/split', 'unit/region/read']]);
  expect(relatedTests('src/index.ts', imports)).toEqual([]);
});
