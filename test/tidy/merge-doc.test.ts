/** Every id in the tables of `src/region/merge/cases.md` has tests in the index, and every name there is the title of a test. */
import { describe, expect, test } from 'vitest';
import { listFiles, readText } from './source-tree.ts';

const DOC = 'src/region/merge/cases.md';
const RACES = 'src/region/merge/races.md';
const INDEX = 'test/scenario/merge-index.md';

/** Titles of all tests, as patterns: parts that a template fills in match anything. */
function titles(): RegExp[] {
  const call = /\b(?:scenario|test|describe)\(\s*(['"`])((?:\\.|(?!\1)[^\\])*)\1/g;
  const out: RegExp[] = [];
  for (const path of listFiles('test')) {
    if (path.endsWith('.test.ts')) {
      for (const [, quote, title = ''] of readText(path).matchAll(call)) {
        const parts = quote === '`' ? title.split(/\$\{(?:[^{}]|\{[^{}]*\})*\}/) : [title];
        const escaped = parts.map((part) => part.replace(/\\(.)/g, '$1').replace(/[.*+?^${}()|[\]\\]/g, '\\$&'));
        // A title that is nothing but a placeholder says nothing.
        if (parts.join('').trim().length > 3) {
          out.push(new RegExp(`^${escaped.join('.+')}$`));
        }
      }
    }
  }
  return out;
}

/** Cells of the table rows whose first cell matches. */
function rows(path: string, first: RegExp): string[][] {
  return readText(path)
    .split('\n')
    .filter((line) => line.startsWith('|'))
    .map((line) =>
      line
        .slice(1, -1)
        .split('|')
        .map((cell) => cell.trim()),
    )
    .filter(([head]) => first.test(head ?? ''));
}

const namesIn = (cell: string): string[] => [...cell.matchAll(/`([^`]+)`/g)].map(([, name]) => name as string);

const idsIn = (path: string, pattern: RegExp): string[] => rows(path, pattern).map(([id = '']) => id);

describe('the document about merges', () => {
  const known = titles();
  const isTitle = (name: string): boolean => known.some((title) => title.test(name));

  test('has every race once, every crash point, and the cases of a store that missed a merge', () => {
    const numbers = idsIn(RACES, /^R\d+$/).map((id) => Number(id.slice(1)));
    expect(numbers).toEqual([...new Set(numbers)].toSorted((x, y) => x - y));
    expect(numbers.length).toBeGreaterThanOrEqual(50);
    expect(new Set(idsIn(DOC, /^C\d+$/)).size).toBe(11);
    expect(idsIn(DOC, /^F\d+$/).length).toBeGreaterThan(8);
  });

  test('has a script that exists for every check, crash point, missed merge and race', () => {
    const anyId = /^[PCFR]\d+$/;
    expect(idsIn(INDEX, anyId)).toEqual([DOC, RACES].flatMap((path) => idsIn(path, anyId)));
    for (const [id, covered = ''] of rows(INDEX, anyId)) {
      const names = namesIn(covered);
      expect(
        names.filter((name) => !isTitle(name)),
        `${id}`,
      ).toEqual([]);
      expect(names.length, `scripts of ${id}`).toBeGreaterThan(0);
    }
  });
});
