import { expect, test } from 'vitest';
import { endOf } from '../../../src/cli/ending.ts';
import type { CliIo } from '../../../src/cli/io.ts';
import { InvalidArgumentError } from '../../../src/client/core/errors.ts';

async function ending(error: unknown): Promise<{ code: number; text: string }> {
  let text = '';
  const stderr = { write: (more: string) => Promise.resolve(void (text += more)) };
  const io = { stderr, signal: new AbortController().signal } as unknown as CliIo;
  const code = await endOf(io, 'import', error, false);
  return { code, text };
}

test('a failure to close a resource does not hide the failure of the command', async () => {
  const first = new InvalidArgumentError('the key is empty');
  const both = new SuppressedError(new Error('EIO'), new SuppressedError(new Error('ENOSPC'), first));
  expect(await ending(both)).toEqual(await ending(first));
});
