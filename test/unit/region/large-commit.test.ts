/** The order and the answer of a commit that the leader divides. */
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { MIB } from '../../../src/base/units.ts';
import { encodeKeyState, NO_STATE } from '../../../src/codec/txn-records.ts';
import { keyStateKey } from '../../../src/engine/keyspace.ts';
import type { Engine } from '../../../src/env/engine.ts';
import type { WriteOutcome, WriteRequest } from '../../../src/region/messages.ts';
import { commitInParts, movedBytes } from '../../../src/region/write/large-commit.ts';
import { keysOfOp } from '../../../src/region/write/operations.ts';
import { StateIndex } from '../../../src/storage/state-index.ts';
import { commit } from '../../support/txn-requests.ts';

const KEYS = ['a', 'b', 'c'];
const OUTCOMES = {
  done: { type: 'ok', results: [{ type: 'txn', result: { type: 'done' } }] },
  failed: { type: 'ok', results: [{ type: 'txn', result: { type: 'failed' } }] },
  refused: { type: 'refused' },
} as unknown as Record<string, WriteOutcome>;

test.each([
  ['c', ['done', 'done', 'done'], 'cab', 'done'],
  ['c', ['failed'], 'c', 'failed'],
  ['c', ['done', 'refused'], 'ca', 'done'],
  ['elsewhere', ['done', 'refused'], 'ab', 'refused'],
])(
  'with the primary %s and the outcomes %j, the keys %s are sent and the answer is %s',
  (primary, outcomes, order, answer) => {
    const unused = { ttlMs: 0, minCommitTs: 0n, txnSize: 0, isAsync: false, secondaries: [], valueTtlMs: 0 };
    const state = encodeKeyState({
      ...NO_STATE,
      lock: { ...unused, type: 'put', startTs: 5n, primary: utf8(primary), value: new Uint8Array(4 * MIB) },
    });
    const engine = { observers: [], getSync: () => state } as unknown as Engine;
    new StateIndex(engine).onWrite(
      KEYS.map((key) => keyStateKey(utf8(key))),
      [state, state, state],
      Promise.resolve(),
    );
    const answers: WriteOutcome[] = [];
    const request = {
      header: { regionId: 1 },
      ops: [{ type: 'txn', command: commit(5n, 6n, ...KEYS) }],
      respond: (outcome: WriteOutcome) => answers.push(outcome),
    };
    let sent = '';
    commitInParts(
      { engine, router: { unwritten: () => [] } } as never,
      request as unknown as WriteRequest,
      ({ ops, respond }) => {
        sent += ops
          .flatMap(keysOfOp)
          .map((key) => fromUtf8(key))
          .join('');
        respond(OUTCOMES[outcomes[sent.length - 1]!]!);
      },
    );
    expect([sent, answers]).toEqual([order, [OUTCOMES[answer]]]);
  },
);

test('the size of a commit includes the locks that are not in the engine yet', () => {
  const bufferedState = (key: string) => (key === 'c' ? undefined : { lock: { value: new Uint8Array(MIB) } });
  const store = { engine: { observers: [] }, router: { unwritten: () => [{ bufferedState }] } };
  const request = { header: { regionId: 1 }, ops: [{ type: 'txn', command: commit(5n, 6n, ...KEYS) }] };
  expect(movedBytes(store as never, request as unknown as WriteRequest)).toBe(2 * MIB);
});
