/** Commands and later PD leaders decide by fields of PD's records, and not by their texts. */
import { expect, test } from 'vitest';
import { regionId } from '../../../src/base/ids.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { NO_MAINTENANCE, reloadEndId } from '../../../src/meta/maintenance.ts';
import type { RegionTree } from '../../../src/pd/cluster/region-tree.ts';
import { changeIdOf, type ReloadJob } from '../../../src/pd/reload/job.ts';
import { nextStep } from '../../../src/pd/reload/step.ts';
import { packAudit, unpackAudit } from '../../../src/pd/state/audit-log.ts';

const ENTRY = { wallMs: 1, actor: 'ann', reason: '', regionId: 0, storeId: 0, operatorId: 0 };

test.each([
  ['operator-ended', 'operator 7 (split region 2) ended with success', 'success'],
  ['operator-ended', 'operator 7 (split region 2) ended with timeout: too slow', undefined],
  ['store-state', 'store 2 is to be removing', 'removing'],
  ['store-state', 'store 2 was set to up', undefined],
  ['restore', 'a restore began: all keys of the archive of cluster 7', 'archive'],
  ['restore', 'a restore began: all keys of the backup of cluster 7', undefined],
])('an entry of type %s that an earlier version stored as "%s" has the subtype %s', (type, message, subtype) => {
  expect(unpackAudit([1, type, message, 'ann', '', 0, 0, 0]).subtype).toBe(subtype);
});

test('a stored subtype does not depend on the text', () => {
  const entry = { ...ENTRY, type: 'restore', message: 'any text', subtype: 'archive' } as const;
  expect(unpackAudit(packAudit(entry))).toEqual(entry);
});

test.each([
  [3, 'StoreNotCompared'],
  [1, ''],
  [0, ''],
])('a reload for store %i, in which stores 3 and 11 did not take part, ends with the code "%s"', (storeId, code) => {
  const turn = { regionId: regionId(1), range: FULL_RANGE, mode: 'available', version: 0 };
  const job = { id: 1, done: 0, failed: 0, storeId, turn, left: [FULL_RANGE], results: [] } as unknown as ReloadJob;
  const maintenance = { ...NO_MAINTENANCE, changeId: reloadEndId(changeIdOf(job), 'done', [3, 11]) };
  const tree = { get: () => ({ region: { maintenance } }) } as unknown as RegionTree;
  expect(nextStep(job, tree)).toMatchObject({ job: { results: [{ code }] } });
});
