/** A resumed suite may skip a gate only if that gate has passed on the same code. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { Progress } from '../../scripts/verify/progress.ts';

const PASSED = { name: 'unit', note: 'ok', seconds: 1, passed: 3, failed: 0, skipped: 0, files: [] };
let root: string;

beforeEach(({ skip }) => {
  root = mkdtempSync(join(tmpdir(), 'braid-progress-'));
  try {
    execFileSync('git', ['init', '--quiet'], { cwd: root });
  } catch {
    skip('Git is not installed');
  }
  writeFileSync(join(root, '.gitignore'), '.tmp\n');
  writeFileSync(join(root, 'code.ts'), 'one');
  new Progress(root, 'soak').record(PASSED);
});

afterEach(() => rmSync(root, { recursive: true }));

test('a passed gate is remembered for its own suite', () => {
  expect(new Progress(root, 'soak').resultOf('unit')).toEqual(PASSED);
  expect(new Progress(root, 'long').resultOf('unit')).toBeUndefined();
});

test.each(['code.ts', 'new.ts', 'test/examples.md'])('it is forgotten when %s is written', (name) => {
  mkdirSync(join(root, 'test'));
  writeFileSync(join(root, name), 'two');
  expect(new Progress(root, 'soak').resultOf('unit')).toBeUndefined();
});

test.each(['README.md', 'docs/page.md', 'docs/picture.png'])('it is kept when %s is written', (name) => {
  mkdirSync(join(root, 'docs'));
  writeFileSync(join(root, name), 'text');
  expect(new Progress(root, 'soak').resultOf('unit')).toEqual(PASSED);
});

test.each([{ failed: 1 }, { passed: 0, skipped: 3 }])('it is forgotten after a run with %o', (counts) => {
  new Progress(root, 'soak').record({ ...PASSED, ...counts });
  expect(new Progress(root, 'soak').resultOf('unit')).toBeUndefined();
});
