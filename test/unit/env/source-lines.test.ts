import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { transform } from 'esbuild';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { nameSourceLines } from '../../../src/env/real/source-lines.ts';

let directory = '';
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'braid-lines-'));
  const source = 'interface Nothing {}\n\nexport function fail(): never {\n  throw new Error("broken");\n}\n';
  const { code, map } = await transform(source, { loader: 'ts', sourcemap: true, sourcefile: 'src/fail.ts' });
  await writeFile(join(directory, 'built.js'), code);
  await writeFile(join(directory, 'built.js.map'), map);
});
afterAll(() => rm(directory, { recursive: true, force: true }));

const errorAt = (place: string, options: ErrorOptions = {}): Error =>
  Object.assign(new Error('broken', options), { stack: `Error: broken\n    at fail (${place})` });

test('the stacks of an error and of its cause name the lines of the sources', () => {
  const file = join(directory, 'built.js');
  const cause = errorAt(`${pathToFileURL(file)}:2:9`);
  const error = errorAt(`${file}:2:9`, { cause });
  cause.cause = error;
  nameSourceLines(error);
  const expected = `Error: broken\n    at fail (${join(directory, 'src/fail.ts')}:4:9)`;
  expect([error.stack, cause.stack]).toEqual([expected, expected]);
});

test('what has no map stays as it is, and no error is in the way', () => {
  const error = errorAt('/nowhere/built.js:2:9');
  nameSourceLines(error);
  expect(error.stack).toBe('Error: broken\n    at fail (/nowhere/built.js:2:9)');
  const frozen = Object.defineProperty(new Error('broken'), 'stack', {
    value: errorAt(`${join(directory, 'built.js')}:2:9`).stack,
    writable: false,
  });
  nameSourceLines(frozen);
  expect(frozen.stack).toContain('built.js:2:9');
  nameSourceLines('a text');
  nameSourceLines(undefined);
});
