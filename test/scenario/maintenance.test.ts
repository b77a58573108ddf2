/** Regions that people rest, drain and take away: what each state lets through, and what becomes of it. */
import { describe, expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { type MaintenanceChange, maintenanceOf } from '../../src/meta/maintenance.ts';
import type { Region } from '../../src/meta/region.ts';
import type { AdminRequestBody } from '../../src/region/messages.ts';
import { refusalOf } from '../../src/region/refusal.ts';
import { EARLY_GC, scenario, type Scenario } from './support/scenario.ts';

let changes = 0;

const stateOn = (s: Scenario, store: number, region: Region) =>
  maintenanceOf(s.record(store, region)?.region ?? region);

const changeTo = (change: Partial<MaintenanceChange>): Extract<AdminRequestBody, { type: 'set-maintenance' }> => ({
  type: 'set-maintenance',
  change: {
    changeId: `change-${++changes}`,
    expectVersion: undefined,
    to: 'available',
    reason: 'a test',
    by: 'ada',
    resumeAtMs: 0,
    holder: '',
    lock: undefined,
    ...change,
  },
});

/** Resolves when every replica knows. */
async function set(s: Scenario, region: Region, change: Partial<MaintenanceChange>): Promise<void> {
  const body = changeTo(change);
  const [changed] = await s.cluster.mustAdmin(region.id, () => body);
  const { version } = maintenanceOf(changed as Region);
  await s.cluster.until('every replica knows', () =>
    s.stores().every((store) => stateOn(s, store, region).version >= version),
  );
  await s.cluster.settle();
}

const modeOn = (s: Scenario, store: number, region: Region): string => stateOn(s, store, region).mode;

/** The word for what stands in the way of one attempt. */
async function refusal(s: Scenario, region: Region, body: AdminRequestBody): Promise<string> {
  const outcome = await s.cluster.run(s.cluster.admin(region.id, body));
  return outcome.type === 'ok' || outcome.type === 'no-leader' ? outcome.type : refusalOf(outcome).code;
}

describe('maintenance', () => {
  scenario('a paused region takes nothing, whoever leads it, until it is resumed', {}, async (s) => {
    const { left, right } = await s.twoRegions();
    await s.put('b', 'before');
    await set(s, left, { to: 'paused' });
    for (const leader of [1, 2]) {
      await s.lead(left, leader);
      expect(await s.answer(s.askWrite(leader, s.region(left), 'b', 'no'))).toBe('maintenance');
      expect(await s.answer(s.askRead(leader, s.region(left), 'b'))).toBe('maintenance');
      expect(await s.answer(s.askRead(3, s.region(left), 'b', true))).toBe('maintenance');
    }
    expect(await s.answer(s.askWrite(s.cluster.leaderStore(right.id) as number, s.region(right), 'y', 'yes'))).toBe(
      'ok',
    );
    await set(s, left, { to: 'resume' });
    s.expectRow('b', 'before');
    await s.put('b', 'after');
  });

  scenario('every replica has the same state after all stores were killed', {}, async (s) => {
    const { left } = await s.twoRegions();
    for (const mode of ['paused', 'unavailable', 'draining'] as const) {
      await set(s, left, { to: mode === 'draining' ? 'resume' : mode });
      if (mode === 'draining') {
        await set(s, left, { to: 'draining' });
      }
      await s.cluster.until('all replicas know', () => s.stores().every((store) => modeOn(s, store, left) === mode));
      await s.restart(...s.stores());
      await s.cluster.until('a leader', () => s.cluster.leaderStore(left.id) !== undefined);
      const leader = s.cluster.leaderStore(left.id) as number;
      expect(s.stores().map((store) => modeOn(s, store, left))).toEqual([mode, mode, mode]);
      expect(await s.answer(s.askWrite(leader, s.region(left), 'b', 'no'))).toBe('maintenance');
    }
    await set(s, left, { to: 'available' });
  });

  scenario('both parts of a split keep the state, and a merge needs equal ones', {}, async (s) => {
    const { left, right } = await s.twoRegions();
    await set(s, left, { to: 'paused' });
    expect(await s.attempt(left, { type: 'merge', target: s.region(right) })).toBe('MaintenanceDiffers');
    for (const part of await s.cluster.mustSplit('c')) {
      expect(maintenanceOf(part).mode).toBe('paused');
      await s.cluster.until('the part is everywhere', () => s.stores().every((store) => s.holds(store, part)));
      await set(s, part, { to: 'resume' });
    }
  });

  scenario('a merge that was prepared rolls back when its target is paused', {}, async (s) => {
    const { left, right } = await s.twoRegions();
    const release = await s.prepareHeld(left, right);
    await s.untilState(left, 'merging');
    await set(s, right, { to: 'paused' });
    release();
    await s.untilState(left, 'normal');
    expect(s.merges.commits).toBe(0);
    await s.put('b', 'serves');
    await set(s, right, { to: 'resume' });
  });

  scenario('a region that is emptied says so, and its range goes to a neighbour', {}, async (s) => {
    const { left, right } = await s.twoRegions();
    await s.put('b', 'last');
    await set(s, left, { to: 'draining' });
    const leader = s.cluster.leaderStore(left.id) as number;
    expect(await s.answer(s.askWrite(leader, s.region(left), 'b', 'no'))).toBe('maintenance');
    expect(await s.answer(s.askRead(leader, s.region(left), 'b'))).toBe('ok');
    expect(await s.attempt(left, { type: 'merge', target: s.region(right) })).toBe('MaintenanceDiffers');
    await s.cluster.mustDelete('a');
    s.expectRow('a', undefined);
    await s.cluster.mustDelete('b');
    await s.mergeAway(s.region(left), s.region(right));
    await s.put('b', 'of the neighbour');
  });

  scenario('a pause with an end is over by itself', {}, async (s) => {
    const { left } = await s.twoRegions();
    const leader = s.cluster.leaderStore(left.id) as number;
    const nowMs = s.cluster.store(leader).cluster?.nowMs() ?? 0;
    await set(s, left, { to: 'paused', resumeAtMs: nowMs + 3_000 });
    expect(modeOn(s, leader, left)).toBe('paused');
    await s.cluster.until('it resumes', () => maintenanceOf(s.region(left)).mode === 'available');
  });

  scenario('a reload compares the replicas and gives the region back', {}, async (s) => {
    const { left } = await s.twoRegions();
    await s.put('b', 'kept');
    const lock = { holder: 'reload-1', kind: 'reload', returnsTo: 'resume', storeId: 1 } as const;
    await set(s, left, { changeId: 'reload-1', to: 'unavailable', holder: 'reload-1', lock });
    await s.cluster.until('it serves again', () => maintenanceOf(s.region(left)).mode === 'available');
    expect(maintenanceOf(s.region(left))).toMatchObject({
      reason: expect.stringMatching(/^reloaded; \d+ keys?, \d+ bytes, checksum [0-9a-f]{16}$/),
      lock: undefined,
    });
    s.expectRow('b', 'kept');
  });

  scenario('an unavailable region is given back though its quorum needs a copy', { config: EARLY_GC }, async (s) => {
    const { left } = await s.twoRegions();
    await s.lead(left, 1);
    const heal = s.cluster.isolate(3);
    await s.fill('b', 20);
    await s.cluster.until('the log is cut', () => (s.status(1, left)?.firstIndex ?? 0) > 10);
    await s.cluster.mustAdmin(left.id, () => changeTo({ changeId: 'away', to: 'unavailable' }));
    const copies = (): number => s.cluster.snapshotsSent.get(`${left.id}>3`) ?? 0;
    await s.cluster.advance(1_000);
    s.cluster.crash(2);
    heal();
    await s.cluster.mustAdmin(left.id, () => changeTo({ changeId: 'back', to: 'available' }));
    expect(copies()).toBeGreaterThan(0);
    await s.put('b', 'serves');
  });

  scenario('an unavailable region is not copied while its log goes on', { config: EARLY_GC }, async (s) => {
    const { left } = await s.twoRegions();
    await s.lead(left, 1);
    const heal = s.cluster.isolate(3);
    await s.fill('b', 20);
    await s.cluster.until('the log is cut', () => (s.status(1, left)?.firstIndex ?? 0) > 10);
    await s.cluster.mustAdmin(left.id, () => changeTo({ to: 'unavailable' }));
    heal();
    for (let i = 0; i < 40; i++) {
      await s.cluster.mustAdmin(left.id, () => changeTo({ to: 'unavailable', resumeAtMs: 2 ** 50 + i }));
    }
    expect(modeOn(s, 3, left)).toBe('available');
    await set(s, left, { to: 'available' });
  });

  scenario('no member changes behind a lock that is on its way', {}, async (s) => {
    const { left } = await s.twoRegions();
    const leader = s.cluster.leaderStore(left.id) as number;
    const lock = { holder: 'mine', kind: 'operator', returnsTo: 'resume', storeId: 0 } as const;
    const locked = s.askAdmin(leader, s.region(left), changeTo({ changeId: 'mine', holder: 'mine', lock }));
    const peer = s.peerOn(left, (leader % 3) + 1);
    expect(await refusal(s, left, { type: 'change-peer', changes: [{ type: 'remove', peer }] })).toBe(
      'CommandInFlight',
    );
    expect(await s.answer(locked)).toBe('ok');
    await set(s, left, { to: 'resume', holder: 'mine' });
  });

  scenario('a locked region stays as it is for everybody else', {}, async (s) => {
    const { left, right } = await s.twoRegions();
    const lock = { holder: 'mine', kind: 'operator', returnsTo: 'resume', storeId: 0 } as const;
    await set(s, left, { changeId: 'mine', holder: 'mine', lock });
    const paused = { changeId: 'p', expectVersion: undefined, reason: '', by: 'bob', resumeAtMs: 0, lock: undefined };
    expect(await refusal(s, left, { type: 'split', keys: [utf8('c')] })).toBe('MaintenanceLocked');
    expect(await refusal(s, left, { type: 'merge', target: s.region(right) })).toBe('MaintenanceLocked');
    expect(await refusal(s, left, { type: 'transfer-leader', peer: s.peerOn(left, 2) })).toBe('MaintenanceLocked');
    expect(
      await refusal(s, left, { type: 'change-peer', changes: [{ type: 'remove', peer: s.peerOn(left, 3) }] }),
    ).toBe('MaintenanceLocked');
    expect(await refusal(s, left, { type: 'set-maintenance', change: { ...paused, to: 'paused', holder: '' } })).toBe(
      'MaintenanceLocked',
    );
    await s.put('b', 'it serves');
    await set(s, left, { to: 'resume', holder: 'mine' });
    expect(await refusal(s, left, { type: 'transfer-leader', peer: s.peerOn(left, 2) })).toBe('ok');
  });
});
