/** `docs/internals/merge.md` names the script that covers each line; every name must be the title of a test. */
import { describe, expect, test } from 'vitest';
import { listFiles, readText } from './source-tree.ts';

const DOC = 'docs/internals/merge.md';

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
function rows(first: RegExp): string[][] {
  return readText(DOC)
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

describe('the document about merges', () => {
  const known = titles();
  const isTitle = (name: string): boolean => known.some((title) => title.test(name));

  test('has every race once, each with a script that exists', () => {
    const races = rows(/^R\d+$/);
    const numbers = races.map(([id = '']) => Number(id.slice(1)));
    expect(numbers).toEqual([...new Set(numbers)].toSorted((x, y) => x - y));
    expect(numbers.length).toBeGreaterThanOrEqual(50);
    for (const [id, , , covered = ''] of races) {
      const names = namesIn(covered);
      expect(
        names.filter((name) => !isTitle(name)),
        `${id}`,
      ).toEqual([]);
      expect(names.length, `scripts of ${id}`).toBeGreaterThan(0);
    }
  });

  test('has a script for every line of the crash table and of what a returning store finds', () => {
    const crashes = rows(/^C\d+$/);
    expect(new Set(crashes.map(([id]) => id)).size).toBe(11);
    const text = readText(DOC);
    const found = text.slice(text.indexOf('## What a store finds'), text.indexOf('## Races'));
    const returning = found.split('\n').filter((line) => line.startsWith('| ') && !line.startsWith('| situation'));
    expect(returning.length).toBeGreaterThan(8);
    for (const line of [...crashes.map((cells) => cells.at(-1) ?? ''), ...returning]) {
      const names = namesIn(line);
      expect(names.length, line).toBeGreaterThan(0);
      expect(names.filter((name) => !isTitle(name))).toEqual([]);
    }
  });
});
