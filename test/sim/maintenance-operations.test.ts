/** What follows a drain, locks, replicas that lag, the choices of the SDK and the figures, on the whole stack. */
import { expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { storeId } from '../../src/base/ids.ts';
import type { MaintenanceEvent } from '../../src/client/core/maintenance-policy.ts';
import { all, range } from '../../src/client/kv/ranges.ts';
import { addMaintenanceMetrics } from '../../src/server/figures/maintenance-metrics.ts';
import { Metrics } from '../../src/server/metrics.ts';
import type { RaftStore } from '../../src/store/raft-store.ts';
import { CalmCluster } from './calm-cluster.ts';

const modeOf = async (calm: CalmCluster, key: string) => (await calm.region(key)).maintenance?.mode ?? 'available';

test.each([
  ['resume', ['available', 'available', 'available']],
  ['pause', ['paused', 'paused', 'available']],
  ['merge', ['available']],
] as const)('%s follows a drain when the last key is gone, through a split and restarts', (afterDrain, modes) =>
  CalmCluster.run(['m'], async (calm) => {
    const { admin, db, cluster } = calm;
    await admin.setSwitch('scheduling', false);
    await Promise.all(['a', 'e'].map((key) => db.put(key, 'v')));
    await calm.set('a', 'draining', { afterDrain });
    await calm.carryOut(admin.splitRegion((await calm.region('a')).id, [utf8('d')]));
    cluster.crashPd('power-loss');
    for (const id of cluster.machines.keys()) {
      cluster.crashStore(id, 'power-loss');
    }
    await calm.sleep(12_000);
    expect([await modeOf(calm, 'a'), await modeOf(calm, 'e')]).toEqual(['draining', 'draining']);
    await db.deleteRange(range('a', 'm'));
    const found = async () =>
      (await admin.regions()).regions.map(({ maintenance }) => maintenance?.mode ?? 'available');
    await calm.until(async () => !(await found()).includes('draining'));
    expect(await found()).toEqual(modes);
    expect((await calm.region('a')).maintenance?.afterDrain).toBeUndefined();
    expect((await admin.audit()).entries.map(({ message }) => message).join()).toContain('has drained');
  }),
);

test('a lock keeps a region as it is, its pause included, until its owner or force ends it', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { admin } = calm;
    const other = admin.withActor('bob').maintenance;
    await calm.set('a', 'paused', { forMs: 2_000 });
    await calm.set('a', 'lock');
    await calm.set('z', 'lock');
    await calm.db.put('z', 'clients notice nothing');
    const { id, peers, leader } = await calm.region('z');
    const follower = peers.find((peer) => peer.id !== leader?.id)?.storeId ?? 0;
    for (const ask of [
      () => admin.splitRegion(id, [utf8('x')], { force: true }),
      async () => admin.mergeRegions({ source: id, target: (await calm.region('a')).id }),
      () => admin.transferLeader(id, follower),
      () => admin.removePeer(id, follower),
      () => calm.set('z', 'paused'),
      () => other.set({ regionId: id }, 'lock'),
      () => other.set({ regionId: id }, 'unlock'),
    ]) {
      await expect(ask()).rejects.toMatchObject({ reason: 'MaintenanceLocked' });
    }
    await calm.sleep(4_000);
    expect((await calm.region('a')).maintenance).toMatchObject({ mode: 'paused', lock: { kind: 'operator' } });
    await calm.set('a', 'unlock');
    await other.set({ regionId: id }, 'unlock', { force: true });
    await calm.until(async () => (await admin.regions({ filter: 'maintenance' })).regions.length === 0);
  }));

test('values are refused only when full disks would cost the majority, and taken again when there is room', () =>
  CalmCluster.run(['m'], async (calm) => {
    const stores = [...calm.cluster.machines.values()].map(({ store }) => store as RaftStore);
    const fill = (count: number): void => {
      for (const store of stores) {
        store.cluster.fullStores = stores.slice(0, count).map((one) => storeId(one.storeId));
      }
    };
    fill(1);
    await calm.db.put('a', '1');
    fill(2);
    await expect(calm.db.put('a', '2')).rejects.toMatchObject({ cause: { code: 'DiskFull' } });
    expect(await calm.db.get('a')).toEqual(utf8('1'));
    await calm.db.delete('a');
    await Promise.all([calm.db.put('a', '3'), calm.sleep(500).then(() => fill(0))]);
  }));

test('a store tells that its replica has not applied a change', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { admin } = calm;
    const { id, peers, leader } = await calm.region('a');
    const late = calm.machineOf(peers.find((peer) => peer.id !== leader?.id));
    const heal = calm.cutOff(late);
    await calm.set('a', 'unavailable');
    const behind = async (store: number) => admin.behindOn(await admin.store(store), (await admin.regions()).regions);
    expect([await behind(leader?.storeId ?? 0), await behind(late.storeId)]).toMatchObject([[], [{ id }]]);
    heal();
    await calm.until(async () => (await behind(late.storeId)).length === 0);
  }));

test('a client chooses whether it waits, and hears of states once a second', () =>
  CalmCluster.run(['m'], async (calm) => {
    const events: MaintenanceEvent[] = [];
    const { braid: db } = await calm.cluster.connect('client-2', {
      onPaused: 'fail',
      onMaintenance: (event) => {
        events.push(event);
        throw new Error('the listener fails');
      },
    });
    expect(() => db.with({ onPaused: 'later' as 'wait' })).toThrow("'wait' or 'fail'");
    for (const mode of ['paused', 'unavailable'] as const) {
      await calm.set('a', mode);
      const refusal = { mode, retryable: true, outcome: 'not-applied' };
      const calls = [
        db.put('a', '1'),
        db.get('a'),
        db.getMany(['a', 'b']),
        db.scan(all()).toArray(),
        db.deleteRange(range('a', 'b')),
        db.update('a', () => '1'),
      ];
      await Promise.all(calls.map((call) => expect(call).rejects.toMatchObject(refusal)));
    }
    const told = { regionId: (await calm.region('a')).id, by: 'client-1' };
    expect(events).toMatchObject([
      { ...told, mode: 'paused' },
      { ...told, mode: 'unavailable' },
    ]);
    const outlast = (call: Promise<unknown>) =>
      Promise.all([call, calm.sleep(1_500).then(() => calm.set('a', 'available'))]);
    await outlast(db.with({ onPaused: 'wait' }).put('a', '2'));
    await calm.set('a', 'draining');
    await expect(db.put('a', '3')).rejects.toMatchObject({ mode: 'draining', retryable: false });
    await outlast(db.with({ retryOnDraining: true }).put('a', '4'));
    expect(await db.get('a')).toEqual(utf8('4'));
  }));

test('the figures follow, and a reload gives all replicas and the placement service the size of a scan', () =>
  CalmCluster.run(['m'], async (calm) => {
    const { admin, db, cluster } = calm;
    await admin.setSwitch('scheduling', false);
    const { id, leader } = await calm.region('a');
    const store = calm.machineOf(leader).store as RaftStore;
    const metrics = new Metrics();
    addMaintenanceMetrics(metrics, () => store, { failures: 0, attempts: 0 });
    const expectLines = (...lines: string[]): void =>
      expect(metrics.text().split('\n')).toEqual(
        expect.arrayContaining(lines.map((one) => `braid_maintenance_${one}`)),
      );
    await Promise.all(['a', 'b', 'c'].map((key) => db.put(key, 'v')));
    await calm.set('a', 'paused');
    await admin.maintenance.reload([range('a', 'b')], { keepPaused: true });
    await calm.sleep(1_500);
    const { keys, sizeBytes } = await calm.region('a');
    expect(keys).toBe(3);
    for (const machine of cluster.machines.values()) {
      const status = machine.store?.status().find(({ region }) => region.id === id);
      expect(status).toMatchObject({ approximateKeys: 3, approximateSizeBytes: sizeBytes });
    }
    // More than a region holds back.
    const hasty = db.with({ onPaused: 'fail' });
    await hasty.get('a').catch(() => undefined);
    const gets = Promise.allSettled(Array.from({ length: 1_100 }, () => hasty.get('a')));
    await calm.sleep(30);
    expectLines('waiters 1024', 'regions{state="paused"} 1', 'reloads_total{result="done"} 1', 'overdue_regions 0');
    await gets;
    expectLines('waiters 0', 'refused_total{op="read",error="MaintenancePaused"} 1101');
    await calm.set('a', 'draining');
    // A region that drains is scanned.
    await calm.sleep(6_000);
    expect(await calm.region('a')).toMatchObject({ keys, sizeBytes });
    await calm.set('a', 'paused', { forMs: 500 });
    await calm.set('a', 'lock');
    await calm.sleep(1_000);
    expectLines('drain_keys 3', 'overdue_regions 1', 'transitions_total{from="paused",to="draining"} 1');
  }));
