/**
 * Runs the examples of every page under `docs/` that has the marker `<!-- tested -->`, and compares their output.
 * `kafka.test.ts` runs the examples that need a broker.
 */
import { expect, test } from 'vitest';
import { bySoak } from '../support/depth.ts';
import { splitAtKafka } from '../support/manual-page.ts';
import { listFiles, readText } from '../tidy/source-tree.ts';
import { runGuide } from './run-guide.ts';

const PAGES = listFiles('docs').filter((path) => path.endsWith('.md') && /^<!-- tested -->$/m.test(readText(path)));

/** Each page starts a cluster of its own, so CI runs the pages that most users follow. `packages.test.ts` runs the tutorial. */
const PAGES_IN_CI = [
  'docs/getting-started/administration.md',
  'docs/developing/sdk.md',
  'docs/developing/transactions.md',
  'docs/developing/first-month.md',
  'docs/developing/changes.md',
  'docs/operating/backup.md',
  'docs/operating/security.md',
];

test('the pages that CI runs are among the tested pages', () => {
  expect(PAGES).toEqual(expect.arrayContaining(PAGES_IN_CI));
});

test.each(bySoak(PAGES_IN_CI, [...PAGES, 'test/integration/further-examples.md']))(
  'the examples of %s work and print what is shown',
  (path) => runGuide(splitAtKafka(readText(path)).before),
  600_000,
);
