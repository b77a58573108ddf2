/** Arguments that are not UTF-8, as the program gets them from the system. */
import { spawnSync } from 'node:child_process';
import { platform } from 'node:os';
import { describe, expect, test, vi } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { runAlone } from './harness.ts';

// Whole processes are started and compiled here.
vi.setConfig({ testTimeout: 60_000 });

describe('an argument that is not UTF-8', () => {
  const given = (bytes: Uint8Array) => ({ argumentBytes: () => [utf8('get'), bytes] });

  test('is refused with its bytes in forms that can be typed', async () => {
    const ended = await runAlone(['get', 'caf\uFFFD'], given(Uint8Array.of(0x63, 0x61, 0x66, 0xe9)));
    expect(ended).toMatchObject({ code: 1, stdout: '' });
    expect(ended.stderr).toContain('argument 2, "caf�", is not valid UTF-8');
    expect(ended.stderr).toContain(String.raw`write a key as 'caf\xe9', or as 636166e9 with --key-format hex`);
  });

  test('is refused, too, where the system does not show its bytes', async () => {
    const ended = await runAlone(['get', 'caf\uFFFD'], { argumentBytes: () => undefined });
    expect(ended).toMatchObject({ code: 1, stderr: expect.stringContaining('--key-format hex') as string });
  });

  test('is none when the sign for lost bytes was typed itself', async () => {
    const ended = await runAlone(['get', 'caf\uFFFD'], given(utf8('caf\uFFFD')));
    expect(ended.stderr).toContain('must not connect');
  });

  test('is refused in the environment twin of a flag', async () => {
    const ended = await runAlone(['scan'], { env: { BRAID_PREFIX: 'caf\uFFFD' } });
    expect(ended).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('BRAID_PREFIX is not valid UTF-8') as string,
    });
  });

  // Only Linux shows a process its own arguments as bytes.
  test.skipIf(platform() !== 'linux')('is found by the process itself', () => {
    const script = `"${process.execPath}" src/cli/main.ts get "$(printf 'caf\\351')"`;
    const ended = spawnSync('sh', ['-c', script], { encoding: 'utf8', cwd: new URL('../../..', import.meta.url) });
    expect(ended.status).toBe(1);
    expect(ended.stderr).toContain(String.raw`write a key as 'caf\xe9'`);
  });
});
