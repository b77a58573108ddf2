/** Links between the pages lead to pages and headings that exist, and the index of the manual lists every page. */
import { existsSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { expect, test } from 'vitest';
import { listFiles, ROOT, readText } from './source-tree.ts';

const DOCS = listFiles('docs').filter((path) => path.endsWith('.md'));
const INDEX = 'docs/README.md';

/** Anchors as GitHub makes them of headings. */
const anchorsOf = (path: string): readonly string[] =>
  [...readText(path).matchAll(/^#+ (.+)$/gm)].map(([, heading]) =>
    (heading as string)
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N}\s_-]/gu, '')
      .replaceAll(' ', '-'),
  );

test.each([
  'README.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'observability/runbook.md',
  'src/README.md',
  'src/engine/README.md',
  'src/region/merge/cases.md',
  'src/region/merge/races.md',
  'src/region/README.md',
  'bench/README.md',
  'jepsen-lite/README.md',
  'test/README.md',
  'test/sim/README.md',
  ...DOCS,
])('links of %s lead somewhere', (path) => {
  for (const [, target] of readText(path).matchAll(/\]\((?!https?:)([^)\s]+)\)/g)) {
    const [file, anchor] = (target as string).split('#') as [string, string | undefined];
    const page = file === '' ? path : join(dirname(path), file);
    expect(existsSync(join(ROOT, page)), `${path}: ${target}`).toBe(true);
    if (anchor !== undefined) {
      expect(anchorsOf(page), `${path}: ${target}`).toContain(anchor);
    }
  }
});

test('the index lists every page', () => {
  const index = readText(INDEX);
  expect(DOCS.filter((path) => path !== INDEX && !index.includes(`(${relative('docs', path)})`))).toEqual([]);
});
