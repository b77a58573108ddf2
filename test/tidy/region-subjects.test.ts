/** The subjects of `src/region`: each has a file to read first, with a drawing, and the README there names it. */
import { readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { readText } from './source-tree.ts';

const folders = readdirSync('src/region', { withFileTypes: true }).flatMap((entry) =>
  entry.isDirectory() ? [entry.name] : [],
);
const firstFiles = new Map(
  [...readText('src/region/README.md').matchAll(/^\| [^|]+ \| `([\w-]+)\/([\w-]+\.ts)` \|$/gm)].map(
    ([, folder, file]) => [folder, `src/region/${folder}/${file}`],
  ),
);

test('all subjects are on the page', () => {
  expect(new Set(firstFiles.keys())).toEqual(new Set(folders));
});

test.each([...firstFiles])('%s opens with a drawing of its messages', (_, file) => {
  const [head] = readText(file).split('*/');
  expect(head).toMatch(/^\/\*\*\n/);
  expect(head).toContain('```text');
});
