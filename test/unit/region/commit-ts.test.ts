/** Commit timestamps: every request its own, never going back through entries of either format, splits, merges and moves. */
import { describe, expect, it } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { regionId } from '../../../src/base/ids.ts';
import type { AdminCommand, Expectation, LoggedOp } from '../../../src/codec/command.ts';
import { decodeDataValue } from '../../../src/codec/data-value.ts';
import { decodeSnapshotDescriptor } from '../../../src/codec/snapshot-record.ts';
import { dataKey } from '../../../src/engine/keyspace.ts';
import type { Region } from '../../../src/meta/region.ts';
import { asRevision, NO_REVISION, revisionBits, type Revision } from '../../../src/meta/revision.ts';
import type { EntryOutcome } from '../../../src/region/messages.ts';
import {
  Aborted,
  adminEntry,
  cas,
  del,
  FRESH,
  put,
  sketchRegion,
  stampedEntry,
  StoreHarness,
  writeEntry,
} from '../../support/store-harness.ts';

const EPOCH = { confVer: 2, version: 3 };
const region: Region = sketchRegion({ id: 1, start: 'b', end: 'm', epoch: EPOCH });
const MS = 1_700_000_000_000;
const at = (ms: number, count = 0): bigint => (BigInt(ms) << 18n) + BigInt(count);

async function store(maxRevision = 0n): Promise<StoreHarness> {
  const s = await StoreHarness.open();
  await s.seed(region, { applyState: { ...FRESH, maxRevision: asRevision(maxRevision) } });
  s.start(1);
  return s;
}

const revisionOf = (s: StoreHarness, key: string): Revision | undefined => {
  const stored = s.engine.getSync(dataKey(utf8(key)));
  return stored === undefined ? undefined : decodeDataValue(stored)?.revision;
};
const maxRevisionOf = (s: StoreHarness, id = 1): Revision | undefined => s.applyStateOf(id)?.maxRevision;
const firstTsOf = (outcome: EntryOutcome | undefined): unknown =>
  outcome?.type === 'write-applied' ? outcome.firstRevision : outcome;

describe('a stamped write', () => {
  it('gives every request a time of its own, which its operations share', async () => {
    const s = await store();
    const outcomes = s.apply(1, [
      stampedEntry(6, EPOCH, MS, [put('c', '1'), put('d', '1')], [put('c', '2')], [del('e')], [put('f', '1')]),
      stampedEntry(7, EPOCH, MS, [put('g', '1')]),
      stampedEntry(8, EPOCH, MS - 5_000, [put('h', '1')]),
      stampedEntry(9, EPOCH, 0, [put('i', '1')]),
      stampedEntry(10, EPOCH, MS + 1, [put('j', '1')]),
    ]);
    await s.run();
    expect(['c', 'd', 'f', 'g', 'h', 'i', 'j'].map((key) => revisionOf(s, key))).toEqual([
      at(MS, 1),
      at(MS, 0),
      at(MS, 3),
      at(MS, 4),
      at(MS, 5),
      at(MS, 6),
      at(MS + 1),
    ]);
    expect(outcomes.map(firstTsOf)).toEqual([at(MS), at(MS, 4), at(MS, 5), at(MS, 6), at(MS + 1)]);
    expect(maxRevisionOf(s)).toBe(at(MS + 1));
  });

  it('that is refused leaves the time alone; one of format 1 goes on behind it, each operation by itself', async () => {
    const s = await store();
    const outcomes = s.apply(1, [
      writeEntry(6, EPOCH, [put('c', 'old')]),
      stampedEntry(7, EPOCH, MS, [put('d', '1')]),
      stampedEntry(8, { confVer: 2, version: 2 }, MS + 9, [put('d', '2')]),
      stampedEntry(9, EPOCH, MS + 9, [put('z', 'outside')]),
      writeEntry(10, EPOCH, [put('e', '1'), put('e', '2')]),
    ]);
    await s.run();
    expect(outcomes.map((outcome) => outcome.type)).toEqual([
      'write-applied',
      'write-applied',
      'refused',
      'refused',
      'write-applied',
    ]);
    expect(['c', 'd', 'e'].map((key) => revisionOf(s, key))).toEqual([0n, at(MS), at(MS, 2)]);
    expect(firstTsOf(outcomes[4])).toBe(0n);
    expect(maxRevisionOf(s)).toBe(at(MS, 2));
  });

  it('comes to the same times after a crash, with ranges to delete as well', async () => {
    const s = await store();
    const entries = [
      stampedEntry(6, EPOCH, MS, [put('c', '1')], [put('d', '1')]),
      stampedEntry(
        7,
        EPOCH,
        MS,
        [{ type: 'delete-range', range: { start: utf8('c'), end: utf8('d') } }],
        [put('e', '1')],
      ),
    ];
    s.apply(1, entries);
    s.round();
    const after = await s.restart();
    after.start(1);
    const from = after.applyStateOf(1)?.appliedIndex ?? 5;
    after.apply(
      1,
      entries.filter(({ index }) => index > from),
    );
    await after.run();
    expect(['c', 'd', 'e'].map((key) => revisionOf(after, key))).toEqual([undefined, at(MS, 1), at(MS, 3)]);
    expect(maxRevisionOf(after)).toBe(at(MS, 3));
  });
});

describe('checks', () => {
  const check = (key: string, expects: Expectation, nowMs = MS): LoggedOp => ({
    type: 'check',
    key: utf8(key),
    expects,
    nowMs,
  });
  const absent: Expectation = { type: 'absent' };
  const value = (text: string): Expectation => ({ type: 'value', value: utf8(text) });
  const revision = (ts: bigint): Expectation => ({ type: 'revision', revision: asRevision(ts) });

  it('of a request decide together before anything changes, and say what was there', async () => {
    const s = await store();
    s.apply(1, [
      writeEntry(6, EPOCH, [put('c', 'old')]),
      stampedEntry(7, EPOCH, MS, [put('d', '1', MS + 100)], [put('e', '1')]),
    ]);
    await s.run();
    const outcomes = s.apply(1, [
      stampedEntry(
        8,
        EPOCH,
        MS + 1,
        [check('d', revision(at(MS))), check('f', absent), put('f', 'all'), del('e')],
        [check('f', value('all')), check('d', revision(at(MS) + 1n)), put('f', 'none'), del('f')],
        [check('f', value('all')), put('f', 'next')],
        // A value of format 1 may have been written anew since it was read: it has no revision to name.
        [check('c', revision(0n)), put('c', 'never')],
        [check('d', absent, MS + 100), put('d', 'ended')],
      ),
    ]);
    await s.run();
    const [outcome] = outcomes;
    const results = outcome?.type === 'write-applied' ? outcome.results : [];
    const verdicts = results.flatMap((result) => (result.type === 'checked' ? [result.holds] : []));
    expect(verdicts).toEqual([true, true, true, false, true, false, true]);
    expect(results[0]).toMatchObject({ previous: { value: utf8('1'), expireAtMs: MS + 100, revision: at(MS) } });
    expect(['c', 'd', 'e', 'f'].map((key) => s.valueOf(key))).toEqual(['old', 'ended', undefined, 'next']);
    expect([revisionOf(s, 'f'), revisionOf(s, 'd')]).toEqual([at(MS + 1, 2), at(MS + 1, 4)]);
  });

  it('remove an expired value that they were told is absent, whoever looks next', async () => {
    const s = await store();
    s.apply(1, [
      stampedEntry(6, EPOCH, MS, [put('c', '1', MS + 100), put('d', '1', MS + 100)]),
      stampedEntry(7, EPOCH, MS + 100, [cas('c', '1', '2', { nowMs: MS + 100 })], [check('d', value('1'), MS + 100)]),
      // The next leader's time lies before the end of the values.
      stampedEntry(
        8,
        EPOCH,
        MS + 99,
        [cas('c', '1', '2', { nowMs: MS + 99 })],
        [check('d', absent, MS + 99), put('d', '3')],
      ),
    ]);
    await s.run();
    expect([s.valueOf('c'), s.valueOf('d')]).toEqual([undefined, '3']);
  });

  it('by bytes alone treat values of both formats alike', async () => {
    const s = await store();
    s.apply(1, [
      writeEntry(6, EPOCH, [put('c', '1', 500_000)]),
      stampedEntry(7, EPOCH, MS, [cas('c', '1', '2', { nowMs: 499_999 })], [cas('c', '2', '3', { nowMs: MS })]),
    ]);
    await s.run();
    expect([s.valueOf('c'), revisionOf(s, 'c')]).toEqual(['3', at(MS, 1)]);
  });
});

describe('a region', () => {
  const split: AdminCommand = {
    type: 'batch-split',
    children: [{ splitKey: utf8('f'), newRegionId: 9, newPeerIds: [91, 92, 93] }],
  };

  it('hands its newest time to the children of a split, which is a commit itself', async () => {
    const s = await store(at(MS));
    s.apply(1, [adminEntry(6, EPOCH, split, 6, MS - 1)]);
    await s.run();
    expect([maxRevisionOf(s, 1), maxRevisionOf(s, 9)]).toEqual([at(MS, 1), at(MS, 1)]);
  });

  it('without any stays so through a split of format 1', async () => {
    const s = await store();
    s.apply(1, [adminEntry(6, EPOCH, split)]);
    await s.run();
    expect([maxRevisionOf(s, 1), maxRevisionOf(s, 9)]).toEqual([0n, 0n]);
  });

  it('does not move it by housekeeping', async () => {
    const s = await store(at(MS));
    s.apply(1, [
      adminEntry(6, EPOCH, { type: 'compact-log', index: 5, term: 5 }, 6, MS + 7),
      adminEntry(7, EPOCH, { type: 'verify-hash', index: 3, hash: utf8('x') }, 6, MS + 7),
    ]);
    await s.run();
    expect(maxRevisionOf(s)).toBe(at(MS));
  });

  it('takes it along in a snapshot', async () => {
    const s = await store();
    s.apply(1, [stampedEntry(6, EPOCH, MS, [put('c', '1')])]);
    s.toApply(regionId(1), { type: 'gen-snapshot', requestId: 1, toPeer: 12 });
    await s.run();
    const [message] = s.messages(1, 'snapshot-generated');
    expect(decodeSnapshotDescriptor(message?.snapshot?.data ?? new Uint8Array(0)).maxRevision).toBe(at(MS));
  });
});

describe('a merge', () => {
  const target = sketchRegion({ id: 2, start: 'm', end: 'z', epoch: EPOCH });
  const merging: Region = { ...region, epoch: { confVer: 3, version: 4 } };

  async function prepared(sourceTs: bigint, targetTs: bigint): Promise<StoreHarness> {
    const s = await store(sourceTs);
    await s.seed(target, { applyState: { ...FRESH, maxRevision: asRevision(targetTs) } });
    s.start(2);
    s.apply(1, [adminEntry(6, EPOCH, { type: 'prepare-merge', minIndex: 6, target }, 6, MS)]);
    await s.run();
    return s;
  }

  async function commit(s: StoreHarness, sourceMaxRevision: bigint, nowMs: number): Promise<void> {
    const command: AdminCommand = {
      type: 'commit-merge',
      source: merging,
      commit: 6,
      entries: [],
      sourceMaxRevision: asRevision(sourceMaxRevision),
    };
    s.apply(2, [adminEntry(6, EPOCH, command, 6, nowMs)]);
    await s.run();
    const [request] = s.messages(1, 'catch-up-logs');
    s.toApply(regionId(1), { type: 'release-target', request: request?.request as never });
    await s.run();
  }

  it.each([
    ['source', at(MS + 50, 3), at(MS), at(MS + 50, 5)],
    ['target', 0n, at(MS + 50, 3), at(MS + 50, 4)],
  ])('goes on behind both regions when the %s is ahead', async (_who, sourceTs, targetTs, expected) => {
    const s = await prepared(sourceTs, targetTs);
    const frozen = s.stateOf(1)?.mergeState?.maxRevision;
    expect(frozen).toBe(sourceTs === 0n ? at(MS) : sourceTs + 1n);
    expect(maxRevisionOf(s, 1)).toBe(frozen);
    await commit(s, revisionBits(frozen ?? NO_REVISION), MS + 1);
    expect(maxRevisionOf(s, 2)).toBe(expected);
  });

  it('stops the store whose source has other times than the merge was decided on', async () => {
    const s = await prepared(0n, 0n);
    await expect(commit(s, at(MS, 1), MS)).rejects.toThrow(Aborted);
    expect(s.aborted).toContain('has committed up to');
  });
});
