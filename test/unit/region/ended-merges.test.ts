/** Which record of an ended merge belongs to which attempt. */
import { expect, test } from 'vitest';
import type { MergePath } from '../../../src/meta/merge-path.ts';
import { type EndedMerge, EndedMerges } from '../../../src/region/merge/ended-merges.ts';

const ended = (path: MergePath, version: number, source = 1) =>
  ({
    targetId: 2,
    planned: { id: 2, epoch: { version, confVer: 5 } },
    path,
    source: { regionId: source },
  }) as EndedMerge;

const ATTEMPT = { sourceId: 1, targetId: 2, targetVersion: 3, targetConfVer: 5 };

test('a rollback belongs only to the attempt that it ended', () => {
  const merges = new EndedMerges();
  merges.add(ended('rollback', 3));
  for (const other of [{ sourceId: 7 }, { targetId: 7 }, { targetVersion: 4 }, { targetConfVer: 6 }]) {
    expect(merges.find({ ...ATTEMPT, ...other }), JSON.stringify(other)).toBeUndefined();
  }
  merges.add(ended('immediate', 4));
  expect(merges.find(ATTEMPT)?.path).toBe('rollback');
  expect(merges.find({ ...ATTEMPT, targetVersion: 4 })?.path).toBe('immediate');
});

test('a store remembers its last 1,024 merges', () => {
  const merges = new EndedMerges();
  for (let source = 1; source <= 1_025; source++) {
    merges.add(ended('immediate', 3, source));
  }
  expect([1, 2, 1_025].map((sourceId) => merges.find({ ...ATTEMPT, sourceId }) !== undefined)).toEqual([
    false,
    true,
    true,
  ]);
});
