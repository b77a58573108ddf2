/** Standard output of a real process: files that take only a part, devices that take nothing, readers that leave. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test, vi } from 'vitest';
import { FileSink, OutputError } from '../../../src/cli/io.ts';

const directory = mkdtempSync(join(tmpdir(), 'braid-io-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Runs a line of the shell. */
const shell = (line: string): { readonly status: number | null; readonly stdout: string; readonly stderr: string } =>
  spawnSync('bash', ['-c', line], { encoding: 'utf8', cwd: new URL('../../..', import.meta.url) });
const RUN = `"${process.execPath}" test/support/printing-program.ts`;

// Whole processes are started and compiled here.
vi.setConfig({ testTimeout: 60_000 });

describe('standard output', () => {
  test('that is a file gets every byte', () => {
    const path = join(directory, 'whole');
    const sink = new FileSink(openSync(path, 'w'));
    void sink.write('käse ');
    void sink.write(Uint8Array.of(0xff, 0x00));
    sink.close();
    expect(readFileSync(path)).toEqual(Buffer.concat([Buffer.from('käse '), Buffer.of(0xff, 0x00)]));
  });

  // The device exists on Linux alone.
  test.skipIf(!existsSync('/dev/full'))('that is full is an error with its cause', async () => {
    const sink = new FileSink(openSync('/dev/full', 'w'));
    await expect(sink.write('x')).rejects.toThrow(OutputError);
    await expect(sink.write('x')).rejects.toThrow('no space left on device (ENOSPC)');
  });

  test('that takes only a part is a failure, not a shorter output', () => {
    // The last write fits in part: the system reports no error for it.
    const ended = shell(`ulimit -f 97; ${RUN} > ${join(directory, 'part')}`);
    expect(ended.status).toBe(1);
    expect(ended.stderr).toContain('standard output could not be written: file too large (EFBIG)');
  });

  test('that nobody reads any more ends the command quietly', () => {
    expect(shell(`${RUN} | head -c 1; exit \${PIPESTATUS[0]}`)).toMatchObject({ status: 0, stdout: 'x', stderr: '' });
  });
});

test('remarks that nobody can read do not end the work', () => {
  expect(shell(`${RUN} remark 2> >(exit) | wc -c`)).toMatchObject({ status: 0, stdout: '100000\n' });
});
