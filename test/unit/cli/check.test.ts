import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { utf8 } from '../../../src/base/bytes.ts';
import { RpcError, RpcStatus } from '../../../src/env/net.ts';
import { DENIED } from '../../../src/rpc/roles.ts';
import { FakeAdmin } from './fake-admin.ts';

interface Found {
  readonly kind: string;
  readonly healthy: boolean;
  readonly items: readonly { readonly code: string; readonly subject?: string; readonly message: string }[];
}

const found = async (admin: FakeAdmin, ...args: readonly string[]): Promise<{ code: number; found: Found }> => {
  const { code, stdout } = await admin.run(['ctl', 'check', ...args, '-o', 'json']);
  return { code, found: JSON.parse(stdout) as Found };
};

describe('ctl check', () => {
  test('prints a suggestion of PD, and still exits with 0', async () => {
    const admin = new FakeAdmin();
    expect((await found(admin)).found).not.toHaveProperty('suggestions');
    admin.suggestions = ['merge'];
    expect(await admin.run(['ctl', 'check'])).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('suggestion: merge'),
    });
    expect((await found(admin)).found).toMatchObject({ healthy: true, suggestions: ['merge'] });
  });

  test('does not mistake the status of a PD that ignores the request for a check', async () => {
    const admin = new FakeAdmin();
    admin.examined = undefined;
    expect((await found(admin)).code).toBe(0);
    for (const what of ['regions', 'config', 'production']) {
      expect(await admin.run(['ctl', 'check', what])).toMatchObject({
        code: 1,
        stderr: expect.stringContaining('upgrade the PD members'),
      });
    }
  });

  test.each(['health', 'regions', 'consistency', 'config', 'clocks'])(
    '%s ends with 0 in every mode when all is well',
    async (what) => {
      for (const mode of ['table', 'wide', 'json', 'jsonl', 'yaml']) {
        const { code, stdout, stderr } = await new FakeAdmin().run(['ctl', 'check', what, '-o', mode]);
        expect([mode, code, code === 0 ? '' : `${stdout}${stderr}`]).toEqual([mode, 0, '']);
        if (mode === 'yaml') {
          expect(parse(stdout)).toMatchObject({ apiVersion: 'braid/v1' });
        }
      }
    },
  );

  test('completes its words and refuses others with the nearest', async () => {
    expect((await new FakeAdmin().run(['__complete', '--', 'ctl', 'check', 'con'])).stdout).toBe(
      'consistency\nconfig\n',
    );
    const wrong = await new FakeAdmin().run(['ctl', 'check', 'region']);
    expect([wrong.code, wrong.stdout]).toEqual([1, '']);
    expect(wrong.stderr).toContain('did you mean regions?');
  });
});

describe('ctl check clocks', () => {
  test('lists every clock and says what to do about one that differs', async () => {
    const admin = new FakeAdmin();
    admin.problems = [
      {
        code: 'ClockDiffers',
        message: 'the clock of store 2 is 4h0m ahead of cluster time',
        hint: 'set it right',
        storeId: 2,
        regionId: 0,
      },
      { code: 'StoreDown', message: 'another matter', hint: '', storeId: 3, regionId: 0 },
    ];
    const { code, stdout, stderr } = await admin.run(['ctl', 'check', 'clocks']);
    expect(code).toBe(5);
    expect(stdout).toMatch(/store 2 +\+4h00m/);
    expect(stdout).toMatch(/placement member pd +-3ms/);
    expect(`${stdout}${stderr}`).toContain('4h0m ahead of cluster time: set it right');
    expect(`${stdout}${stderr}`).not.toContain('another matter');
  });

  test('ctl status names who keeps the cluster at an older feature level', async () => {
    const admin = new FakeAdmin();
    expect((await admin.run(['ctl', 'status'])).stdout).toMatch(/feature level +2\n/);
    const list = admin.processes?.list ?? [];
    admin.processes = {
      clusterUnixMs: 0,
      featureLevel: 1,
      list: list.map((one) => (one.id === 2 ? { ...one, featureLevel: 1 } : one)),
    };
    const { stdout } = await admin.run(['ctl', 'status']);
    expect(stdout).toMatch(/feature level +1, held below 2 by store 2\n/);
    expect(stdout).toMatch(/cluster time +unknown, so no entries expire/);
  });
});

test("ctl check regions passes its limits to PD, and prints PD's findings with their ranges", async () => {
  const admin = new FakeAdmin();
  const texts = { message: 'what', hint: 'next' };
  admin.problems = [
    { ...texts, code: 'RegionDownPeer', storeId: 2, regionId: 5, range: { start: utf8('c'), end: utf8('f') } },
    { ...texts, code: 'KeySpaceHole', storeId: 0, regionId: 0, range: { start: utf8('f'), end: utf8('m') } },
  ];
  const { code, found: list } = await found(admin, 'regions', '--stale-after', '2m', '--certificate-notice', '1s');
  expect(admin.checks).toMatchObject([{ check: 'regions', staleAfterMs: 120_000, certificateNoticeMs: 1_000 }]);
  expect([code, list]).toMatchObject([5, { kind: 'RegionFindingList', healthy: false, regions: 4 }]);
  expect(list.items).toMatchObject([
    { ...texts, code: 'RegionDownPeer', storeId: 2, regionId: 5, startKey: 'c', endKey: 'f' },
    { ...texts, code: 'KeySpaceHole', storeId: null, regionId: null, startKey: 'f', endKey: 'm' },
  ]);
  const table = await admin.run(['ctl', 'check', 'regions', '--where', 'code=RegionDownPeer']);
  expect([table.code, table.stdout.split('\n').length]).toEqual([5, 3]);
});

test("ctl check config prints PD's findings with their subjects", async () => {
  const admin = new FakeAdmin();
  const finding = { code: 'EvenMembers', subject: 'cluster', message: 'what', hint: 'next' };
  admin.problems = [{ ...finding, storeId: 0, regionId: 0 }];
  const { code, found: list } = await found(admin, 'config');
  expect([code, list]).toMatchObject([5, { kind: 'ConfigFindingList', healthy: false, processes: 4 }]);
  expect(list.items).toEqual([{ ...finding, setting: null }]);
});

test('ctl check transactions prints only the findings of PD about transactions', async () => {
  const admin = new FakeAdmin();
  const finding = (code: string) => ({ code, message: code, hint: '', storeId: 0, regionId: 0 });
  admin.problems = [finding('StoreDown')];
  expect(await found(admin, 'transactions')).toMatchObject({ code: 0, found: { healthy: true, items: [] } });
  admin.problems = ['OldLock', 'StoreDown', 'SafePointStuck'].map(finding);
  expect(await found(admin, 'transactions')).toMatchObject({
    code: 5,
    found: { healthy: false, items: [{ code: 'OldLock' }, { code: 'SafePointStuck' }] },
  });
});

test('a question that is denied exits with 3, and one about a missing object with 5', async () => {
  const admin = new FakeAdmin();
  expect((await admin.run(['ctl', 'store', 'show', '9'])).code).toBe(5);
  admin.storeMaintenance.shown = () => {
    throw new RpcError(RpcStatus.PERMISSION_DENIED, `${DENIED}only for administrators`);
  };
  expect(await admin.run(['ctl', 'store', 'show', '1'])).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('PermissionDenied'),
  });
});
