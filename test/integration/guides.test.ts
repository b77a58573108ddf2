/**
 * Runs the examples of every page under `docs/` that has the marker `<!-- tested -->`, and compares their output.
 * `kafka.test.ts` runs the examples that need a broker.
 */
import { expect, test } from 'vitest';
import { splitAtKafka } from '../support/manual-page.ts';
import { listFiles, readText } from '../tidy/source-tree.ts';
import { runGuide } from './run-guide.ts';

const PAGES = listFiles('docs').filter((path) => path.endsWith('.md') && /^<!-- tested -->$/m.test(readText(path)));

test('the administration tour is among the tested pages', () => {
  expect(PAGES).toContain('docs/getting-started/administration.md');
});

test.each([...PAGES, 'test/integration/further-examples.md'])(
  'the examples of %s work and print what is shown',
  (path) => runGuide(splitAtKafka(readText(path)).before),
  600_000,
);
