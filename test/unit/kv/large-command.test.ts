/** Which commands are divided, and how the results of their parts are joined. */
import { expect, test, vi } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { keysOfCommand, type TxnCommand, type TxnResult } from '../../../src/codec/txn-command.ts';
import { runInParts } from '../../../src/kv/txn/large-command.ts';
import { numbered } from '../../support/stubs.ts';
import { mutation, pessimisticLock, prewrite } from '../../support/txn-requests.ts';

const engine = { nextTurn: () => Promise.resolve() };
const NAMES = numbered(2_100, String);
const keys = NAMES.map(utf8);
const mutations = NAMES.map((name) => mutation(name, 'v'));

test.each([
  [{}, [512, 512, 512, 512, 52]],
  [{ isOnePhase: true }, [2_100]],
  [{ isAsync: true }, [2_100]],
  [{ mutations: mutations.slice(0, 2_048) }, [2_048]],
])('a prewrite is divided only if it is large and cannot commit (%#)', async (more, sizes) => {
  const run = vi.fn(
    async (_: TxnCommand): Promise<TxnResult> => ({ type: 'prewritten', minCommitTs: 0n, onePhaseCommitTs: 0n }),
  );
  await runInParts(engine, prewrite(1n, {}, { mutations, ...more }), run);
  expect(run.mock.calls.map(([part]) => keysOfCommand(part).length)).toEqual(sizes);
});

test('a pessimistic lock returns the values of all parts in order, and each part has its own constraints', async () => {
  const acquired = (some: readonly Uint8Array[]): TxnResult => ({
    type: 'acquired',
    keys: some.map((value) => ({ value, conflictTs: 0n })),
  });
  const run = vi.fn(async (part: TxnCommand) => acquired(keysOfCommand(part)));
  expect(await runInParts(engine, pessimisticLock(1n, '0', { keys, absentKeys: [utf8('600')] }), run)).toEqual(
    acquired(keys),
  );
  expect(run.mock.calls.map(([part]) => 'absentKeys' in part && part.absentKeys.length)).toEqual([0, 1, 0, 0, 0]);
});

test.each<TxnResult>([
  { type: 'failed', errors: [] },
  { type: 'secondaries', locks: [], commitTs: 9n },
])('a check of secondaries ends with a part whose result is $type', async (result) => {
  const run = vi
    .fn()
    .mockResolvedValueOnce({ type: 'secondaries', locks: [{}], commitTs: 0n })
    .mockResolvedValue(result);
  expect(await runInParts(engine, { type: 'check-secondaries', startTs: 1n, keys }, run)).toBe(result);
  expect(run).toHaveBeenCalledTimes(2);
});
