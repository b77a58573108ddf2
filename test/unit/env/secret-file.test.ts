import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { readSecretFile } from '../../../src/env/real/secret-file.ts';

function read(bytes: Uint8Array): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'braid-secret-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, 'password'), bytes);
  return readSecretFile(join(directory, 'password'));
}

test.each(['utf8', 'utf16le'] as const)('a password that PowerShell has written in %s is read', async (encoding) => {
  expect(await read(Buffer.from('\uFEFFsésame \r\n', encoding))).toBe('sésame ');
});

test('a password in another encoding is refused', async () => {
  await expect(read(Buffer.from('sésame', 'latin1'))).rejects.toMatchObject({
    code: 'InputFile',
    message: expect.stringMatching(/: the text is not valid UTF-8/) as string,
  });
});
