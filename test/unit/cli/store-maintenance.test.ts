/** `braid ctl maintenance … --store`: what is asked for, what is waited for, and what is shown. */
import { describe, expect, test } from 'vitest';
import { FakeAdmin } from './fake-admin.ts';

const PAUSE = { sinceUnixMs: 0, untilUnixMs: 60_000, actor: 'ada', reason: 'upgrade' };
const run = (admin: FakeAdmin, ...words: string[]) => admin.run(['ctl', 'maintenance', ...words]);

describe('a store', () => {
  test('is paused for a time and with a reason, and may stop when it leads nothing any more', async () => {
    const admin = new FakeAdmin();
    admin.storeMaintenance.looks.set(3, [
      { pause: { ...PAUSE, leadersLeft: 2 } },
      { pause: { ...PAUSE, leadersLeft: 1 } },
      { pause: { ...PAUSE, leadersLeft: 0 } },
    ]);
    const { code, stdout, stderr } = await run(admin, 'pause', '--store', '3', '--for', '20m', '--reason', 'upgrade');
    expect(code).toBe(0);
    expect(admin.storeChanges).toMatchObject([
      { storeId: 3, to: 'paused', forMs: 1_200_000, force: false, dryRun: false, header: { reason: 'upgrade' } },
    ]);
    expect(stderr).toContain('store 3 still holds 1 leader ');
    expect(stderr).toContain('restart it, then: braid ctl maintenance resume --store 3');
    expect(stdout).toMatch(/paused +by ada until 1970-01-01T00:01:00.000Z: upgrade\n/);
    const detached = new FakeAdmin();
    detached.storeMaintenance.looks.set(3, [{ pause: { ...PAUSE, leadersLeft: 2 } }]);
    expect((await run(detached, 'pause', '--store', '3', '--detach')).stdout).toContain('still holds 2 leaders');
  });

  test('is not waited for when its pause ends first, and that is no success', async () => {
    const admin = new FakeAdmin();
    admin.storeMaintenance.looks.set(3, [{ pause: { ...PAUSE, leadersLeft: 2 } }, { pause: undefined }]);
    expect(await run(admin, 'pause', '--store', '3')).toMatchObject({
      code: 4,
      stderr: expect.stringContaining('expired before its leaders had moved'),
    });
  });

  test('is resumed when it reports anew and has caught up', async () => {
    const admin = new FakeAdmin();
    admin.storeMaintenance.looks.set(3, [
      {},
      { lastHeartbeatAgeMs: 9_000 },
      { lastHeartbeatAgeMs: 9_250 },
      { lastHeartbeatAgeMs: 0, pendingPeerCount: 2 },
      { lastHeartbeatAgeMs: 0 },
    ]);
    const { code, stderr } = await run(admin, 'resume', '--store', '3');
    expect(code).toBe(0);
    expect(admin.storeChanges).toMatchObject([{ storeId: 3, to: 'available' }]);
    expect(stderr).toContain(
      'waiting for the next report of store 3\nstore 3 is back; 2 of its replicas are catching up',
    );
  });

  test('that is being emptied is the same as with "store drain", and resumed like there', async () => {
    const admin = new FakeAdmin();
    expect((await run(admin, 'drain', '--store', '3')).code).toBe(1);
    expect((await run(admin, 'set', 'draining', '--store', '3', '--yes', '--detach')).code).toBe(0);
    expect(admin.storeChanges).toMatchObject([
      { target: 2, dryRun: true },
      { target: 2, dryRun: true },
      { target: 2, dryRun: false },
    ]);
    admin.storeMaintenance.looks.set(3, [{ state: 4 }]);
    expect((await run(admin, 'resume', '--store', '3')).code).toBe(0);
    expect(admin.storeChanges.at(-1)).toMatchObject({ target: 1 });
  });

  test('is refused with the regions that need it', async () => {
    const admin = new FakeAdmin();
    admin.refuse = 'WouldLoseQuorum';
    const { code, stderr } = await run(admin, 'pause', '--store', '3');
    expect([code, stderr]).toEqual([3, expect.stringContaining('(Refused: WouldLoseQuorum)')]);
    expect(stderr).toContain('error: cannot pause store 3\n');
  });

  test.each([
    [['pause', '2', '--store', '3']],
    [['pause', '--key', 'k', '--store', '3']],
    [['pause', '--store', 'x']],
    [['reload', '2', '--authoritative']],
    [['reload', '--cancel', '--store', '3']],
  ])('%j is refused before anything is asked', async (words) => {
    const admin = new FakeAdmin();
    expect(await run(admin, ...words)).toMatchObject({ code: 1, stdout: '' });
    expect([admin.changes, admin.storeChanges]).toEqual([[], []]);
  });

  test('that rests or is emptied stands in the status, and in the list of stores', async () => {
    const admin = new FakeAdmin();
    admin.storeMaintenance.looks.set(1, [{ state: 4, removingSinceUnixMs: 1_000, removingPeers: 5 }]);
    admin.storeMaintenance.looks.set(3, [{ pause: { ...PAUSE, leadersLeft: 1 } }]);
    const { stdout } = await run(admin, 'status');
    expect(stdout).toMatch(/ 1 +- +draining +5 +1970-01-01T00:00:01.000Z .* 2 replicas/);
    expect(stdout).toMatch(/ 3 +- +paused +5 +1970.* ada +upgrade +- +leads 1/);
    const json = JSON.parse((await run(admin, 'status', '--store', '2', '-o', 'json')).stdout) as object;
    expect(json).toMatchObject({ items: [{ storeId: 2, state: 'available' }] });
    expect((await admin.run(['ctl', 'store', 'list'])).stdout).toMatch(/ 3 .* up, paused/);
  });
});
