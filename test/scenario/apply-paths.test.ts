/** The apply FSM and the fast path give the same stored data, the same changes and the same answers. */
import { expect, vi } from 'vitest';
import { fromUtf8, toHex, utf8 } from '../../src/base/bytes.ts';
import { regionId } from '../../src/base/ids.ts';
import { FULL_RANGE, type KeyRange } from '../../src/base/key-range.ts';
import { readRest, SIZE_TS } from '../../src/codec/change-record.ts';
import type { WriteOp } from '../../src/codec/command.ts';
import { storedRanges } from '../../src/engine/families.ts';
import { historyRange, partsOfHistoryKey } from '../../src/engine/keyspace.ts';
import { changesIn } from '../../src/storage/history.ts';
import { applyStates } from '../../src/storage/region-records.ts';
import { del, plain, put } from '../support/store-harness.ts';
import { type Scenario, scenario } from './support/scenario.ts';

const ID = regionId(1);
const config = { deputyFromRegions: 1, consistencyCheckMs: 0, maintenanceTickMs: 5_000, pdHeartbeatMs: 5_000 };
const OPTIONS = { levelAtMs: 0, isExact: true, config };
const WISH = { keepsPrevious: true, retentionMs: 600_000, untilMs: 0 };
const MODES = ['on', 'off', 'handed over after each entry'] as const;

const contextOf = (s: Scenario, store: number) => s.cluster.store(store).mailboxes.replicaOf(ID)!.ctx;

async function watch(s: Scenario) {
  await s.cluster.advance(1_200);
  await s.cluster.mustAdmin(ID, () => ({ type: 'capture', wish: WISH }));
  await s.cluster.advance(300);
}

/** Sets how a store uses the fast path, and records the result of each entry. */
function observe(s: Scenario, store: number, mode: (typeof MODES)[number]) {
  const { mailboxes } = s.cluster.store(store);
  const { failpoints, recentWrites } = contextOf(s, store);
  const hit = failpoints.hit.bind(failpoints);
  const seen = { store, fastEntries: 0, noted: vi.spyOn(recentWrites, 'note').mock.calls };
  failpoints.hit = (name, key) => {
    if (name === 'deputy::after-execute') {
      seen.fastEntries++;
      if (mode !== 'on') {
        mailboxes.wake(ID);
      }
    }
    return name === 'bias::relieve-deputy' && mode === 'off' ? { type: 'fail' } : hit(name, key);
  };
  return seen;
}

async function storedOn(s: Scenario, store: number) {
  const { engine } = contextOf(s, store);
  const scan = async (range: KeyRange) => (await s.cluster.run(engine.scan({ range, limit: 1_000 }))).entries;
  const records = [];
  for (const range of storedRanges(FULL_RANGE, (family) => !family.needsCapture)) {
    records.push(...(await scan(range)));
  }
  // Each replica groups the changes into blocks by its own batches.
  const history = await scan(historyRange(FULL_RANGE));
  const changes = [...changesIn(history, { ts: 0n, number: 0 })];
  expect(changes.length).toBeGreaterThan(30);
  records.push(...history.filter(([key]) => readRest(partsOfHistoryKey(key).rest).ts < SIZE_TS));
  return [applyStates.read(engine, ID), records.map((pair) => pair.map(toHex)), changes];
}

for (const [offset, leaderMode] of MODES.entries()) {
  scenario(
    `one log has the same effects on every path, with the leader's fast path ${leaderMode}`,
    OPTIONS,
    async (s) => {
      await watch(s);
      const stores = MODES.map((mode, i) => observe(s, 1 + ((3 + i - offset) % 3), mode));
      const model = new Map<string, string>();
      for (let i = 0; i < 60; i++) {
        const [checked, key] = [`k${i % 3}`, `k${i % 4}`];
        const check: WriteOp = { type: 'check', key: utf8(checked), expects: { type: 'absent' } };
        const isConditional = i % 2 === 0;
        const ops = isConditional ? [check, put(key, `${i}`)] : [del(checked), put(key, `${i}`)];
        const outcome = await s.cluster.run(s.cluster.writeOnce(ops, key));
        const [first] = outcome.type === 'ok' ? outcome.results : [];
        const answer = first?.type === 'checked' ? first.previous && fromUtf8(first.previous.value) : first?.type;
        expect([outcome.type, answer]).toEqual(['ok', isConditional ? model.get(checked) : 'done']);
        if (!isConditional || !model.has(checked)) {
          model.delete(checked);
          model.set(key, `${i}`);
        }
        await s.cluster.advance(i % 5 === 0 ? 40 : 2);
      }
      model.forEach((value, key) => s.expectRow(key, value));
      await s.cluster.advance(1_000);

      expect(stores.map(({ fastEntries }) => fastEntries > 0)).toEqual([true, false, true]);
      const effects = [];
      for (const { store, noted } of stores) {
        expect(noted).toHaveLength(60);
        effects.push([await storedOn(s, store), plain(noted.map(([, result]) => result))]);
      }
      expect(effects.slice(1)).toEqual([effects[0], effects[0]]);
    },
  );
}

scenario('the fast path copies no previous value to a full disk', OPTIONS, async (s) => {
  await watch(s);
  await s.put('b', 'x'.repeat(500_000));
  await s.cluster.advance(300);
  const { cluster, engine } = contextOf(s, 1);
  const slot = s.cluster.store(1).mailboxes.replicas.get(ID)!;
  for (let i = 0; i < 10; i++) {
    await s.put('w', `${i}`);
    await s.cluster.advance(30);
  }
  const deleted = s.cluster.writeOnce([del('b')], 'b');
  await s.cluster.until('the fast path has proposed the deletion', () => slot.fastPath?.pending.length === 1);
  const { measured } = cluster.space;
  const before = engine.bytesWritten;
  cluster.space.measured = { ...measured, allowances: { ...measured.allowances, minority: -1 } };
  await s.cluster.advance(500);
  expect(engine.bytesWritten - before).toBeLessThan(10_000);

  cluster.space.measured = measured;
  expect(await s.cluster.run(deleted)).toMatchObject({ type: 'ok' });
  s.expectRow('b', undefined);
  await s.cluster.until('the value is copied', () => engine.bytesWritten - before > 500_000);
});
