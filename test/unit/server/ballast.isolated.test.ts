/** When the ballast file gives its space to replicas that must catch up. */
import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { MIB } from '../../../src/base/units.ts';
import { Ballast, BALLAST_FILE, type BallastNeeds, type BallastOptions } from '../../../src/server/ballast.ts';
import { stub } from '../../support/stubs.ts';

test.each([
  [0, 10],
  [2, 7],
  [5, 5],
  [6, 10],
])('if %i MiB are lacking, a file of 10 MiB, of which a restart needs 5, keeps %i', async (lackingMib, keptMib) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'braid-ballast-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  // As on Windows, a handle that appends cannot truncate its file.
  await using handle = await open(dataDir);
  const truncate = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, 'truncate');
  truncate.mockRejectedValue(new Error('EPERM'));
  onTestFinished(() => truncate.mockRestore());
  const ballast = new Ballast(stub<BallastOptions>({ dataDir, bytesMax: 0 }));
  const needs = { workingBytes: 6 * MIB, storedBytes: 6 * MIB, bytesWritten: 0, unclaimedBytes: 10 * MIB };
  ballast.adjust(stub<BallastNeeds>(needs));
  await vi.waitFor(() => expect(ballast.bytes).toBe(10 * MIB), 30_000);
  // A call has no effect until the growth has ended.
  await vi.waitFor(() => {
    if (ballast.bytes === 10 * MIB) {
      ballast.release(lackingMib * MIB, MIB);
    }
    expect(ballast.bytes).toBe(keptMib * MIB);
  }, 30_000);
  await ballast.close();
  expect(statSync(join(dataDir, BALLAST_FILE)).size).toBe(keptMib * MIB);
});
