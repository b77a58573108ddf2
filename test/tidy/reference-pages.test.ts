/** The committed reference pages match the commands, settings and error codes in the source. */
import { expect, test } from 'vitest';
import { REFERENCE_PAGES } from '../../scripts/reference-pages.ts';
import { readText } from './source-tree.ts';

test.each([...REFERENCE_PAGES])(
  '%s is up to date',
  async (path, generate) => {
    expect(readText(path), `${path} is out of date: run "npm run gen:docs" and commit the result`).toBe(
      await generate(),
    );
  },
  60_000,
);
