import { describe, expect, it } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import type { AdminCommand, AdminType } from '../../../src/codec/command.ts';
import { NO_MAINTENANCE } from '../../../src/meta/maintenance.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import { assertEpochMoved, checkEpochAtApply, epochChecks } from '../../../src/region/apply/admin-commands.ts';
import { sketchRegion } from '../../support/store-harness.ts';

describe('the epoch table', () => {
  const region = sketchRegion({ id: 1, epoch: { confVer: 4, version: 7 } });
  const target = sketchRegion({ id: 2, start: 'k' });
  const commands: Readonly<Record<AdminType, AdminCommand>> = {
    'batch-split': { type: 'batch-split', children: [] },
    'prepare-merge': { type: 'prepare-merge', minIndex: 1, target },
    'commit-merge': { type: 'commit-merge', source: target, commit: 1, entries: [], sourceMaxRevision: NO_REVISION },
    'rollback-merge': { type: 'rollback-merge', commit: 1 },
    'compact-log': { type: 'compact-log', index: 1, term: 1 },
    'compute-hash': { type: 'compute-hash' },
    'verify-hash': { type: 'verify-hash', index: 1, hash: utf8('h') },
    'change-peer': { type: 'change-peer', changes: [] },
    'set-maintenance': { type: 'set-maintenance', maintenance: NO_MAINTENANCE },
    'set-versioning': { type: 'set-versioning', change: { type: 'stop' } },
    'set-safe-points': { type: 'set-safe-points', safePoints: { safePoint: 2n, outcomeSafePoint: 1n } },
    'set-capture': { type: 'set-capture', wish: { keepsPrevious: false, retentionMs: 0, untilMs: 0 } },
    'drop-history': { type: 'drop-history', ends: true, dropped: [], shortened: [] },
  };
  /** Which of the two counters each command compares and moves: c for confVer, v for version. */
  const table: Readonly<Record<AdminType, readonly [checks: string, changes: string]>> = {
    'batch-split': ['vc', 'v'],
    'prepare-merge': ['vc', 'vc'],
    'commit-merge': ['vc', 'v'],
    'rollback-merge': ['vc', 'v'],
    'compact-log': ['', ''],
    'compute-hash': ['', ''],
    'verify-hash': ['', ''],
    'change-peer': ['c', 'c'],
    'set-maintenance': ['vc', 'v'],
    'set-versioning': ['vc', 'v'],
    'set-safe-points': ['v', ''],
    'set-capture': ['v', ''],
    'drop-history': ['v', ''],
  };

  it.each(Object.keys(table) as AdminType[])('decides for %s', (type) => {
    const [checks, changes] = table[type];
    const row = epochChecks(type);
    expect([row.checksVersion, row.checksConfVer]).toEqual([checks.includes('v'), checks.includes('c')]);
    expect([row.changesVersion, row.changesConfVer]).toEqual([changes.includes('v'), changes.includes('c')]);
    const run = (confVer: number, version: number): boolean =>
      checkEpochAtApply({ type: 'admin', epoch: { confVer, version }, command: commands[type] }, region) === undefined;
    expect(run(4, 7)).toBe(true);
    // Neither an older nor a newer epoch is accepted where the counter is compared.
    for (const version of [6, 8]) {
      expect(run(4, version)).toBe(!checks.includes('v'));
    }
    for (const confVer of [3, 5]) {
      expect(run(confVer, 7)).toBe(!checks.includes('c'));
    }
    const assertMoved = (confVer: number, version: number): void =>
      assertEpochMoved(type, region, { ...region, epoch: { confVer: 4 + confVer, version: 7 + version } });
    const moves: readonly [number, number] = [changes.includes('c') ? 1 : 0, changes.includes('v') ? 1 : 0];
    expect(() => assertMoved(...moves)).not.toThrow();
    expect(() => assertMoved(1 - moves[0], moves[1])).toThrow('epoch');
    expect(() => assertMoved(moves[0], 1 - moves[1])).toThrow('epoch');
  });

  it('compares only the version for data and names the current region', () => {
    const run = (confVer: number, version: number): unknown =>
      checkEpochAtApply({ type: 'write', epoch: { confVer, version }, ops: [] }, region);
    expect(run(9, 7)).toBeUndefined();
    expect(run(4, 6)).toEqual({ type: 'epoch-not-match', currentRegions: [region] });
    expect(run(4, 8)).toEqual({ type: 'epoch-not-match', currentRegions: [region] });
  });
});
