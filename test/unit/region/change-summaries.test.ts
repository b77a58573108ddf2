/** How exact a change summary stays within its limits, and when it is stored, restored or distrusted. */
import { beforeEach, describe, expect, test } from 'vitest';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { logIndex, regionId } from '../../../src/base/ids.ts';
import type { RaftCommand } from '../../../src/codec/command.ts';
import { encodeEntry, encodeRaftCommand } from '../../../src/codec/raft-records.ts';
import { decodeSummary } from '../../../src/codec/summary-record.ts';
import { raftLogKey, summaryKey } from '../../../src/engine/keyspace.ts';
import type { Engine } from '../../../src/env/engine.ts';
import type { Region } from '../../../src/meta/region.ts';
import { asRevision } from '../../../src/meta/revision.ts';
import { tsAt, tsMs } from '../../../src/meta/timestamp.ts';
import { type Entry, EntryType } from '../../../src/raft/types.ts';
import { Summaries } from '../../../src/region/changes/summaries.ts';
import { replayLog } from '../../../src/region/changes/summary-replay.ts';
import { ChangeSummary } from '../../../src/region/changes/summary.ts';
import { initialApplyState } from '../../../src/region/log/storage.ts';
import type { WriteTarget } from '../../../src/storage/values.ts';
import { inBatch, instantEngine } from '../../support/instant-engine.ts';
import { numbered, someRegion, span, stub } from '../../support/stubs.ts';
import { commit, rollback } from '../../support/txn-requests.ts';

const ALL = span('', '');

describe('one summary', () => {
  function withKeys(keys: string[], keysMax = 99) {
    const summary = ChangeSummary.startingAt(ALL, 5n, 1n);
    keys.forEach((key) => summary.noteKey(utf8(key), keysMax));
    return summary;
  }
  const textOf = (ranges: readonly (typeof ALL)[]) =>
    ranges.map(({ start, end }) => `${fromUtf8(start)}-${fromUtf8(end)}`.replace('\0', '')).join(' ');

  describe.each(['key', 'restored key', 'range'])('of a %s', (kind) => {
    test.each([
      [[10, 15, 20, 26], '10-20 26-26'],
      [[10, 30, 40, 60], '10-10 30-30 40-40 60-60'],
      [[10, 30, 40, 60, 90], '10-10 30-40 60-60 90-90'],
    ])('joins the writes at %j s to %s', (seconds, expected) => {
      let summary = withKeys([]);
      for (const second of seconds) {
        summary = kind === 'restored key' ? ChangeSummary.restored(ALL, summary.content) : summary;
        summary.beginCommit(tsAt(second * 1_000));
        if (kind === 'range') {
          summary.noteRange(span('a', 'b'));
        } else {
          summary.noteKey(utf8('a'), 9);
        }
      }
      const { keys, ranges } = summary.content;
      expect(
        (keys[0] ?? ranges[1])?.periods
          .map(({ fromTs, toTs }) => `${tsMs(fromTs) / 1_000}-${tsMs(toTs) / 1_000}`)
          .join(' '),
      ).toBe(expected);
      expect(
        [span('a', 'b'), span('', 'a'), span('b', '')].map((range) => summary.unchangedThrough(range, 1n)),
      ).toEqual([tsAt(10_000) - 1n, summary.throughTs, summary.throughTs]);
    });
  });

  test.each([
    ['a b c d', 4, 'a-a b-b c-c d-d'],
    ['a b c d e', 4, 'a-b c-e'],
    ['a1 a2 a3 a4 a5 a6 a7 a8 b', 8, 'a1-a2 a3-a5 a6-a8 b-b'],
    ['keys1 keys2 keys3', 9, 'keys1-keys1 keys2-keys2 keys3-keys3'],
    ['keys1 keys2 keys3 keyt kez', 2, 'keys1-keyt kez-kez'],
    ['ke1 ke2 ke3 ke4', 2, 'ke1-ke3 ke4-ke4'],
    ['keyss1 keyss2 keyss3 keyt', 2, 'keyss1-keyss3 keyt-keyt'],
  ])('keeps the keys %s, with a limit of %i, as %s', (keys, keysMax, expected) => {
    expect(textOf(withKeys(keys.split(' '), keysMax).content.keys)).toBe(expected);
  });

  test('lets a long key stand for its prefix, and joins the two closest of too many ranges', () => {
    const stem = 'k'.repeat(127);
    const summary = withKeys([`${stem}a`]);
    expect(textOf(summary.content.keys)).toBe(`${stem}a-${stem}b`);
    ['5xxx3', ...numbered(30, (i) => `${40 + i}`), '5xxx1'].forEach((key) => summary.noteRange(span(key, `${key}a`)));
    expect([summary.content.ranges.length, textOf(summary.content.ranges)]).toEqual([
      32,
      expect.stringContaining('59-59a 5xxx1-5xxx3a 60-60a'),
    ]);
  });
});

describe('the summaries of a store', () => {
  const region = someRegion({ range: span('a', 'm'), capture: stub({}) });
  const NOWHERE = stub<WriteTarget>({ put: () => {} });
  const at = (maxRevision: bigint, more: Partial<Region> = {}, log: object = {}) => ({
    region: { ...region, ...more },
    applyState: { ...initialApplyState(asRevision(maxRevision)), appliedIndex: 10, ...log },
  });
  let engine: Engine;
  let summaries: Summaries;

  const quiet = (key: string, afterTs = 10n, id = 2) =>
    summaries.unchangedThrough(regionId(id), 20n, span(key, `${key}z`), afterTs);
  const stores = (maxRevision: bigint) =>
    inBatch(engine, (batch) => {
      summaries.storeIfChanged(batch, at(maxRevision));
      return batch.count;
    });
  const admin = (before: ReturnType<typeof at>, command: object, after: ReturnType<typeof at>, result?: object) =>
    inBatch(engine, (batch) =>
      summaries.noteAdmin({ ...before, batch, entry: { index: 11 } }, command as never, {
        ...after,
        result: result as never,
      }),
    );
  const stored = (start: string) => {
    const bytes = engine.getSync(summaryKey(utf8(start)));
    return bytes && decodeSummary(bytes);
  };

  /** Nothing is known up to 10, and `b` was written at 20. */
  beforeEach(async () => {
    [engine, summaries] = [await instantEngine(), new Summaries()];
    const target = summaries.observe(region, asRevision(10n), NOWHERE);
    target.beginCommit?.(asRevision(20n));
    target.put(utf8('b'), EMPTY_BYTES);
  });

  test('answer only for their range and for the commits that they have seen', () => {
    expect([
      quiet('b'),
      quiet('c'),
      quiet('c', 9n),
      quiet('x'),
      summaries.unchangedThrough(region.id, 21n, region.range, 10n),
    ]).toEqual([19n, 20n, 9n, undefined, undefined]);
    summaries.observe(someRegion(), asRevision(30n), NOWHERE);
    expect(quiet('c')).toBe(10n);
    summaries.forget(region.id);
    expect(summaries.observe(someRegion(), asRevision(30n), NOWHERE)).toBe(NOWHERE);
  });

  test('are stored once, and only when they are current', async () => {
    expect([await stores(21n), await stores(20n), await stores(20n)]).toEqual([0, 1, 0]);
  });

  test.each([
    [at(20n), 20n],
    [at(21n), 10n],
    [at(20n, { id: regionId(3) }), 10n],
    [at(20n, { epoch: { confVer: 3, version: 6 } }), 10n],
  ])('are trusted after a restart only by the same region at the same commit (%#)', async (state, expected) => {
    await stores(20n);
    summaries.restore(engine, state, replayLog);
    expect(quiet('c', 10n, state.region.id)).toBe(expected);
  });

  test.each([
    [10, 15, [20n, 21n, 24n, 22n, 24n]],
    [11, 15, [10n, 10n, 10n, 10n, 10n]],
    [10, 14, [10n, 10n, 10n, 10n, 10n]],
  ])('replay a log from %i to %i', async (truncatedIndex, appliedIndex, expected) => {
    const { epoch } = region;
    const write = (...ops: object[]) => ({
      type: 'write',
      epoch,
      ops,
      stamp: { nowMs: 0, requests: ops.map(() => 1), timestamps: ops.map(() => 1n) },
    });
    const remove = (key: string) => ({ type: 'delete', key: utf8(key) });
    const commands = [
      write(
        remove('c'),
        { type: 'txn', command: commit(1n, 2n, 'd', 'k') },
        { type: 'delete-range', range: span('f', 'g') },
      ),
      { ...write(remove('e')), epoch: { ...epoch, version: 4 } },
      write(remove('e'), remove('x')),
      undefined,
      write({ type: 'txn', command: rollback(1n, 'h') }),
    ];
    await stores(20n);
    await inBatch(engine, (batch) =>
      commands.forEach((command, i) => {
        const data = command === undefined ? EMPTY_BYTES : encodeRaftCommand(command as RaftCommand);
        batch.put(
          raftLogKey(region.id, logIndex(11 + i)),
          encodeEntry(stub<Entry>({ type: EntryType.Normal, index: 11 + i, term: 6, data })),
        );
      }),
    );
    summaries.restore(engine, at(24n, {}, { truncatedIndex, appliedIndex }), replayLog);
    expect(['c', 'd', 'e', 'f', 'h'].map((key) => quiet(key))).toEqual(expected);
  });

  test('are stored with every admin command except a repeated SetCapture', async () => {
    const seen = [];
    for (const [type, ts] of [
      ['set-capture', 21n],
      ['set-capture', 22n],
      ['compact-log', 23n],
    ] as const) {
      await admin(at(ts - 1n), { type }, at(ts));
      seen.push(stored('a')?.throughTs);
    }
    expect([seen, quiet('c')]).toEqual([[21n, 21n, 23n], 23n]);
  });

  test('follow a split and a merge', async () => {
    const [left, middle, right] = [span('a', 'c'), span('c', 'f'), span('f', 'm')].map((range, i) =>
      someRegion({ id: regionId(4 - i), range }),
    );
    await admin(at(20n), {}, at(21n, right), { type: 'split', regions: [left, middle, right], skipped: new Set([3]) });
    expect([stored('a')?.index, stored('c'), stored('f')?.index, quiet('b', 10n, 4)]).toEqual([5, undefined, 11, 19n]);
    const target = { ...at(15n), region: middle! };
    await admin(target, { type: 'compact-log' }, target);
    expect(stored('c')).toBeUndefined();
    await admin(
      target,
      { type: 'commit-merge', sourceMaxRevision: 21n },
      { ...at(22n), region: { ...middle!, range: span('c', 'm') } },
      { type: 'commit-merge', source: right },
    );
    expect([stored('f'), quiet('g', 10n, 3), quiet('d', 14n, 3), quiet('d', 15n, 3)]).toEqual([
      undefined,
      22n,
      14n,
      22n,
    ]);
  });

  test('know nothing before a reload, or before the first commit', async () => {
    const reloaded = at(20n, { maintenance: stub({ sinceMs: 5_000, lock: { kind: 'reload' } }) });
    await admin(at(20n), {}, reloaded);
    await admin(at(20n), {}, at(20n), { type: 'set-maintenance' });
    expect(quiet('c')).toBe(20n);
    await admin(at(20n), {}, reloaded, { type: 'set-maintenance' });
    expect(stored('a')?.ranges).toMatchObject([{ periods: [{ toTs: tsAt(6_000) }] }]);
    await admin(at(0n), {}, at(30n));
    expect(quiet('c')).toBe(10n);
  });
});
