/** What the apply FSM does before it waits, and what it tells proposers, readers and the peer FSM. */
import { expect, test, vi } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { peerId, regionId } from '../../../src/base/ids.ts';
import type { WriteCommand } from '../../../src/codec/command.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { EntryOutcome } from '../../../src/region/messages.ts';
import {
  adminEntry,
  cas,
  del,
  delRange,
  put,
  stampedEntry,
  StoreHarness,
  writeEntry,
} from '../../support/store-harness.ts';
import { numbered, patch, someRegion, stub } from '../../support/stubs.ts';

const { epoch, id } = someRegion();

async function started() {
  const s = await StoreHarness.open();
  await s.seed(someRegion());
  const fsm = s.start(id);
  return { s, fsm, applier: fsm.applier };
}

test('the reports count the written and deleted keys, with those of range deletions', async () => {
  const { s } = await started();
  s.apply(id, [
    writeEntry(6, epoch, [put('a', ''), put('b', ''), del('c')]),
    writeEntry(7, epoch, [delRange('a', 'z')]),
  ]);
  await s.run();
  expect(s.results(id)).toMatchObject([
    { keysWritten: 3, keysDeleted: 1, bytesWritten: expect.toSatisfy((bytes: number) => bytes >= 3) },
    { keysWritten: 2, keysDeleted: 2, bytesWritten: 0 },
  ]);
});

test.each(['a full disk', 'a failpoint'])(
  'earlier entries become durable while an entry waits for %s',
  async (cause) => {
    const { s } = await started();
    const wish = { keepsPrevious: true, retentionMs: 10, untilMs: 0 };
    s.points.held.add('apply::before-rollback-merge');
    Object.assign(s.ctx.cluster, { space: { measured: { allowances: { minority: -1 } }, noteNeed() {} } });
    const waiting =
      cause === 'a full disk'
        ? stampedEntry(7, epoch, 60, [put('a', '')])
        : adminEntry(7, epoch, { type: 'rollback-merge', commit: 1 });
    const outcomes = s.apply(id, [adminEntry(6, epoch, { type: 'set-capture', wish }, 6, 50), waiting]);
    await s.wait(sleep(s.clock, 300, 'test'));
    expect([outcomes.length, s.applyStateOf(id)?.appliedIndex]).toEqual([1, 6]);
  },
);

test('only admin commands that took effect reach the change summaries, which are stored for a snapshot', async () => {
  const { s } = await started();
  const [noteAdmin, storeIfChanged] = [vi.fn(), vi.fn()];
  patch(s.meta.summaries, { noteAdmin, storeIfChanged });
  const children = [
    { splitKey: utf8('m'), newRegionId: regionId(3), newPeerIds: [31, 32, 33].map((peer) => peerId(peer)) },
  ];
  s.apply(
    id,
    [6, 7].map((index) => adminEntry(index, epoch, { type: 'batch-split', children })),
  );
  s.toApply(id, { type: 'gen-snapshot', requestId: 1, toPeer: 12 });
  await s.run();
  expect(noteAdmin.mock.calls).toMatchObject([[{ entry: { index: 6 } }, { type: 'batch-split' }, { type: 'applied' }]]);
  expect(storeIfChanged).toHaveBeenCalledOnce();
});

test.each([2, 3])('%i entries that are read ahead are decoded once', async (count) => {
  const { s } = await started();
  const entries = numbered(count, (i) => writeEntry(6 + i, epoch, [cas(`k${i}`, undefined, 'value')]));
  const readAhead = vi.fn(() => entries.forEach((entry) => Object.assign(entry, { data: utf8('?') })));
  patch(s.engine, { isCold: () => true, isCached: () => false, readAhead });
  s.apply(id, entries);
  await s.run();
  expect([(await s.keys()).length, readAhead.mock.calls.length]).toEqual([count, 1]);
});

test.each([
  [6, 6, 'proposed'],
  [7, 6, 'logged'],
  [6, 5, 'logged'],
])('with a proposal at index %i of term %i, entry 6 of term 6 executes the %s command', async (index, term, value) => {
  const { s } = await started();
  const command: WriteCommand = { type: 'write', epoch, ops: [put('a', 'proposed')] };
  s.toApply(id, {
    type: 'apply',
    entries: [writeEntry(6, epoch, [put('a', 'logged')])],
    commitIndex: 6,
    commitTerm: 6,
    proposals: [{ index, term, command, complete: () => {} }],
  });
  await s.run();
  expect(s.valueOf('a')).toBe(value);
});

test('an entry answers the proposals up to its own, and the others wait', async () => {
  const { applier, fsm } = await started();
  const answers: string[] = [];
  applier.proposals = [
    [9, 5],
    [6, 6],
    [7, 6],
    [8, 6],
    [6, 7],
  ].map(([index, term]) => stub({ index, term, complete: ({ type }: EntryOutcome) => answers.push(type) }));
  applier.answer(stub({ index: 7, term: 6 }), stub({ type: 'write-applied' }));
  applier.answer(stub({ index: 9, term: 6 }), stub({ type: 'write-applied' }));
  expect([fsm.isIdle, applier.pipeline.hasPending]).toEqual([false, true]);
  applier.pipeline.sendAnswers();
  applier.close({ type: 'lead-lost' });
  expect(answers).toEqual(['overwritten', 'overwritten', 'write-applied', 'overwritten', 'lead-lost']);
  expect([applier.proposals, applier.isSettled]).toEqual([[], false]);
});

test('a shutdown answers the entries that are being written, queued or in the mailbox as unknown', async () => {
  const { s, fsm } = await started();
  const outcomes = [
    s.apply(id, [writeEntry(6, epoch, [put('a', '')]), writeEntry(7, epoch, [delRange('a', 'b')])]),
    s.apply(id, [writeEntry(8, epoch, [del('a')])]),
  ];
  s.round();
  outcomes.push(s.apply(id, [writeEntry(9, epoch, [del('a')])]));
  fsm.abandon([{ type: 'retry' }, ...(s.applies.get(id)?.takeTasks() ?? [])]);
  await s.run();
  expect(outcomes.flat()).toEqual(numbered(4, () => ({ type: 'lead-lost' })));
  expect([fsm.isStopped, fsm.isIdle]).toEqual([true, false]);
});

test('more than 10,000 waiting tasks cause a warning', async () => {
  const { s, fsm } = await started();
  const warn = vi.fn();
  Object.assign(s.ctx, { log: { warn } });
  s.apply(id, [writeEntry(6, epoch, [delRange('a', 'b')])]);
  s.round();
  numbered(10_001, (requestId) => fsm.handle({ type: 'gen-snapshot', requestId, toPeer: 12 }));
  expect(warn).toHaveBeenCalledOnce();
});
