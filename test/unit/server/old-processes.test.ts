import { expect, test } from 'vitest';
import { EMPTY_BYTES } from '../../../src/base/bytes.ts';
import { GetSettingsResponse } from '../../../src/gen/braid/process/v1/process.ts';
import type { Store } from '../../../src/meta/region.ts';
import { ServiceBuilder } from '../../../src/rpc/service-builder.ts';
import { processMethods } from '../../../src/rpc/services/process.ts';
import { refuseOldProcesses } from '../../../src/server/old-processes.ts';
import { FakeCluster } from '../client/fake-cluster.ts';
import { store } from '../pd/machine.ts';

const ADDRESS = 'other:1';

/** Runs the check while a process of this version answers at {@link ADDRESS}. */
function check(version: string, members: readonly string[], stores: readonly Store[] = []): Promise<void> {
  const cluster = new FakeCluster();
  const settings = { ...GetSettingsResponse.decode(EMPTY_BYTES), version };
  cluster.servePd(ADDRESS, undefined, new ServiceBuilder().unary(processMethods.getSettings, () => settings).build());
  return cluster.clock.drive(refuseOldProcesses(cluster.env.net, members, stores));
}

test.each(['0.1.0', '0.4.4', '0.9.0', '0.14.0'])('a server refuses to start beside %s', async (version) => {
  await expect(check(version, ['down:1', ADDRESS])).rejects.toMatchObject({
    code: 'ClusterTooOld',
    message: expect.stringContaining(`but the PD member at ${ADDRESS} runs braid ${version};`),
  });
});

test.each(['0.15.0', '0.16.0', '0.100.0', '1.0.0', ''])('a server starts beside version "%s"', async (version) => {
  await expect(check(version, ['down:1', ADDRESS])).resolves.toBeUndefined();
});

test('an old process at the address of a store counts only until that store is removed', async () => {
  const old = { ...store(2), address: ADDRESS };
  await expect(check('0.13.0', [], [old])).rejects.toThrow(`store 2 at ${ADDRESS} runs braid 0.13.0`);
  await expect(check('0.13.0', [], [{ ...old, state: 'tombstone' }])).resolves.toBeUndefined();
});
