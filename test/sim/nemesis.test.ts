/** The part of the simulator that plays faults and operators must not cause by itself what its checkers look for. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { peerId, regionId, storeId } from '../../src/base/ids.ts';
import type { Peer, PeerRole, Region } from '../../src/meta/region.ts';
import { runLite } from './lite-world.ts';
import { Crowds } from './nemesis/crowds.ts';
import { FaultAtlas } from './nemesis/fault-atlas.ts';
import type { Action } from './nemesis/faults.ts';
import type { ScriptedHost } from './nemesis/host.ts';
import { repairOf } from './nemesis/repair.ts';
import { drawCase } from './profiles/scripted-pd.ts';
import { StoreCluster } from './store-cluster.ts';

const CROWD: Action = { atMs: 0, kind: 'crowd', a: 0, b: 0, c: 0, forMs: 0 };

/** A world in which nothing happens but what the test does. */
function hostOf(cluster: StoreCluster, written: string[] = []): ScriptedHost {
  return {
    cluster,
    config: drawCase('lite', 1).config,
    act: () => {},
    fire: () => {},
    ask: () => {},
    count: () => {},
    say: () => {},
    writing: (_, pairs) => {
      written.push(...pairs.map(([key, value]) => `${key}=${value.trimEnd()}`));
      return () => {};
    },
    later: () => {},
    soon: () => {},
    openMembershipChanges: () => 0,
    reboot: () => {},
  };
}

test('a fault that the PD of a case does not have fails the history', async () => {
  const { failure } = await runLite({ ...drawCase('lite', 1), schedule: [{ ...CROWD, kind: 'crash-pd' }] });
  expect(failure?.message).toContain('the fault crash-pd does not exist with the scripted PD');
});

describe('crowds of requests', () => {
  test('that reach a stalled store together write different values', async () => {
    const cluster = await StoreCluster.start({ seed: 1, stores: 3, config: { entrySizeMaxBytes: 32_768 } });
    const leader = await cluster.mustLeader(1);
    const written: string[] = [];
    const crowds = new Crowds(hostOf(cluster, written));
    cluster.machine(leader).clock.stall(50);
    crowds.act(CROWD);
    crowds.act(CROWD);
    expect(written).toEqual([]);
    await cluster.advance(100);
    expect(written.length).toBeGreaterThan(0);
    expect(new Set(written).size).toBe(written.length);
  });
});

describe('the budget of lost disks', () => {
  test('waits for a membership change that a former leader has given up', async () => {
    const cluster = await StoreCluster.start({ seed: 2, stores: 4 });
    const leader = await cluster.mustLeader(1);
    await cluster.settle();
    const atlas = new FaultAtlas(hostOf(cluster), false);
    const heal = cluster.isolate(leader);
    const learner: Peer = { id: peerId(cluster.nextId()), storeId: storeId(4), role: 'learner' };
    const body = { type: 'change-peer', changes: [{ type: 'add-learner', peer: learner }] } as const;
    const outcome = await cluster.run(cluster.admin(1, body));
    expect(outcome).toMatchObject({ type: 'refused', error: { type: 'undetermined-result' } });
    expect(atlas.claim(4)).toBe(false);
    heal();
    await cluster.settle();
    expect(atlas.claim(4)).toBe(true);
  });
});

describe('the repair of a region', () => {
  /** Replicas on stores 1, 2, … */
  const region = (...roles: PeerRole[]): Region => ({
    id: regionId(1),
    range: { start: utf8(''), end: utf8('') },
    epoch: { version: 1, confVer: 1 },
    peers: roles.map((role, i) => ({ id: peerId(i + 11), storeId: storeId(i + 1), role })),
  });

  test.each<[string, Region, lost: number[], string]>([
    [
      'a lost learner goes before anybody is promoted',
      region('voter', 'voter', 'voter', 'learner'),
      [2, 4],
      'remove 14',
    ],
    [
      'a live learner takes the place of a lost voter',
      region('voter', 'voter', 'voter', 'learner'),
      [2],
      'add-voter 14',
    ],
    ['without a learner one is added', region('voter', 'voter', 'voter'), [2], 'add-learner 99'],
    ['a lost voter goes when it is replaced', region('voter', 'voter', 'voter', 'voter'), [2], 'remove 12'],
    ['a joint membership is left first', region('voter', 'voter', 'incoming-voter'), [2], ''],
    ['a whole region stays as it is', region('voter', 'voter', 'voter'), [], 'nothing'],
  ])('%s', (_, of, lost, expected) => {
    const changes = repairOf(
      of,
      (store) => lost.includes(store),
      [storeId(1), storeId(5)],
      () => peerId(99),
    );
    expect(changes?.map(({ type, peer }) => `${type} ${peer.id}`).join() ?? 'nothing').toBe(expected);
  });
});
