/** What each state of a region lets through, every cell of the table in docs/operating/maintenance.md. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import type { AdminType, WriteOp } from '../../../src/codec/command.ts';
import {
  changeMaintenance,
  type Maintenance,
  type MaintenanceChange,
  type MaintenanceLock,
  type MaintenanceMode,
  MAINTENANCE_MODES,
  NO_MAINTENANCE,
  unequalModes,
} from '../../../src/meta/maintenance.ts';
import type { Region } from '../../../src/meta/region.ts';
import { refusedCommand, refusedRead, refusedTransfer, refusedWrite } from '../../../src/region/maintenance/gate.ts';
import { sketchRegion } from '../../support/store-harness.ts';

const key = utf8('k');
const put: WriteOp = { type: 'put', key, value: key, expireAtMs: 0 };
const remove: WriteOp = { type: 'delete', key };
const swap = { type: 'compare-and-swap', key, expected: undefined, value: key, expireAtMs: 0, nowMs: 0 } as const;

const inMode = (mode: MaintenanceMode, lock?: MaintenanceLock): Region => ({
  ...sketchRegion({ id: 7 }),
  maintenance: { ...NO_MAINTENANCE, mode, version: 1, lock },
});

const codeOf = (error: ReturnType<typeof refusedRead>): string =>
  error === undefined ? 'yes' : error.type === 'maintenance' ? error.code : error.type;

const PAUSED = 'MaintenancePaused';
const DRAINING = 'MaintenanceDraining';
const TAKEN = 'MaintenanceUnavailable';

describe('requests for data', () => {
  test.each<[string, readonly WriteOp[] | 'read', string, string, string, string]>([
    ['a read', 'read', 'yes', 'yes', PAUSED, TAKEN],
    ['a put', [put], 'yes', DRAINING, PAUSED, TAKEN],
    ['a delete', [remove], 'yes', 'yes', PAUSED, TAKEN],
    ['a deletion of a range', [{ type: 'delete-range', range: { start: key, end: key } }], 'yes', 'yes', PAUSED, TAKEN],
    ['compare-and-swap to a value', [{ ...swap, deletes: false }], 'yes', DRAINING, PAUSED, TAKEN],
    ['compare-and-delete', [{ ...swap, deletes: true }], 'yes', 'yes', PAUSED, TAKEN],
    ['a batch of deletes', [remove, remove], 'yes', 'yes', PAUSED, TAKEN],
    ['a batch with a put', [remove, put], 'yes', DRAINING, PAUSED, TAKEN],
    ['the end of a time to live', [{ type: 'expire', key, expireAtMs: 1 }], 'yes', 'yes', PAUSED, TAKEN],
  ])('%s', (_, ops, ...expected) => {
    const seen = MAINTENANCE_MODES.map((mode) =>
      codeOf(ops === 'read' ? refusedRead(inMode(mode)) : refusedWrite(inMode(mode), ops)),
    );
    expect(seen).toEqual(expected);
  });

  test('a region that nobody has touched takes everything', () => {
    expect(refusedRead(sketchRegion({ id: 7 }))).toBeUndefined();
    expect(refusedWrite(sketchRegion({ id: 7 }), [put])).toBeUndefined();
  });
});

describe('commands', () => {
  const lock: MaintenanceLock = { holder: 'a', kind: 'operator', returnsTo: 'resume', storeId: 0 };
  const reload: MaintenanceLock = { ...lock, kind: 'reload' };
  const AWAY = 'MaintenanceUnavailable';
  const LOCKED = 'MaintenanceLocked';

  test.each<[AdminType | 'transfer', string, string, string, string, string, string]>([
    // available, draining, paused, unavailable, locked, reloaded
    ['batch-split', 'yes', 'yes', 'yes', AWAY, LOCKED, LOCKED],
    ['prepare-merge', 'yes', 'yes', 'yes', AWAY, LOCKED, LOCKED],
    ['change-peer', 'yes', 'yes', 'yes', 'yes', LOCKED, LOCKED],
    ['transfer', 'yes', 'yes', 'yes', 'yes', LOCKED, LOCKED],
    ['compute-hash', 'yes', 'yes', 'yes', AWAY, 'yes', 'yes'],
    ['compact-log', 'yes', 'yes', 'yes', 'yes', 'yes', 'yes'],
    ['set-maintenance', 'yes', 'yes', 'yes', 'yes', 'yes', 'yes'],
    ['rollback-merge', 'yes', 'yes', 'yes', 'yes', 'yes', 'yes'],
  ])('%s', (type, ...expected) => {
    const regions = [
      ...MAINTENANCE_MODES.map((mode) => inMode(mode)),
      inMode('available', lock),
      inMode('unavailable', reload),
    ];
    const ask = (region: Region) => (type === 'transfer' ? refusedTransfer(region) : refusedCommand(region, type));
    expect(regions.map((region) => ask(region)?.code ?? 'yes')).toEqual(expected);
  });
});

describe('changes', () => {
  const state = (over: Partial<Maintenance>): Maintenance => ({
    ...NO_MAINTENANCE,
    version: 4,
    changeId: 'old',
    ...over,
  });
  const change = (over: Partial<MaintenanceChange>): MaintenanceChange => ({
    changeId: 'new',
    expectVersion: undefined,
    to: 'available',
    reason: 'why',
    by: 'ada',
    resumeAtMs: 0,
    holder: '',
    lock: undefined,
    ...over,
  });
  const outcome = (from: Maintenance, over: Partial<MaintenanceChange>): string => {
    const result = changeMaintenance(7, from, change(over), { ms: 5, keys: 9 });
    return result.type === 'changed' ? result.maintenance.mode : result.type === 'refused' ? result.code : 'same';
  };

  test.each<[MaintenanceMode, string, string, string, string, string]>([
    // to: available, draining, paused, unavailable, resume
    ['available', 'same', 'draining', 'paused', 'unavailable', 'same'],
    ['draining', 'available', 'same', 'paused', 'unavailable', 'same'],
    ['paused', 'available', 'draining', 'same', 'unavailable', 'available'],
    ['unavailable', 'available', 'InvalidTransition', 'InvalidTransition', 'same', 'available'],
  ])('from %s', (from, ...expected) => {
    const seen = ([...MAINTENANCE_MODES, 'resume'] as const).map((to) =>
      outcome(state({ mode: from, isDraining: from === 'draining' }), { to }),
    );
    expect(seen).toEqual(expected);
  });

  test('whatever interrupts a drain, it goes on afterwards', () => {
    for (const mode of ['paused', 'unavailable'] as const) {
      expect(outcome(state({ mode, isDraining: true }), { to: 'resume' })).toBe('draining');
      expect(outcome(state({ mode, isDraining: true }), { to: 'available' })).toBe('available');
    }
  });

  test('a repetition, another version and a lock of somebody else change nothing', () => {
    const lock: MaintenanceLock = { holder: 'a', kind: 'reload', returnsTo: 'paused', storeId: 0 };
    expect(outcome(state({}), { changeId: 'old', to: 'paused' })).toBe('same');
    expect(outcome(state({}), { expectVersion: 3, to: 'paused' })).toBe('MaintenanceConflict');
    expect(outcome(state({ mode: 'unavailable', lock }), { to: 'resume' })).toBe('MaintenanceLocked');
    expect(outcome(state({ mode: 'unavailable', lock }), { to: 'paused', holder: 'a' })).toBe('paused');
  });

  test('a new end of a pause is a change', () => {
    expect(outcome(state({ mode: 'paused', resumeAtMs: 10 }), { to: 'paused', resumeAtMs: 20 })).toBe('paused');
  });
});

test('regions merge in equal states, and one that is empty for good with a neighbour that serves', () => {
  const seen = MAINTENANCE_MODES.flatMap((from) =>
    MAINTENANCE_MODES.filter((to) => unequalModes(inMode(from), inMode(to), false) === undefined).map((to) => [
      from,
      to,
    ]),
  );
  expect(seen).toEqual([
    ['available', 'available'],
    ['draining', 'draining'],
    ['paused', 'paused'],
  ]);
  expect(unequalModes(inMode('draining'), inMode('available'), true)).toBeUndefined();
  expect(unequalModes(inMode('draining'), inMode('paused'), true)?.code).toBe('MaintenanceDiffers');
});
