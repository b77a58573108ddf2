/** Key files for tests of encryption. They are removed when the test ends. */
import { writeFile } from 'node:fs/promises';
import { generateIdentity } from 'age-encryption';
import { onTestFinished } from 'vitest';
import { temporaryDirectory } from '../../src/objectstore/directory.ts';

/** Returns the path of a file with these lines, or with one new key. */
export async function keyFileOf(lines?: readonly string[]): Promise<string> {
  const directory = await temporaryDirectory('braid-key-');
  onTestFinished(async () => directory[Symbol.asyncDispose]());
  const path = directory.describe('key.txt');
  await writeFile(path, `${(lines ?? [await generateIdentity()]).join('\n')}\n`);
  return path;
}
