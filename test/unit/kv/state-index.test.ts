/** Readers skip the key states that cannot concern them, and never one that does. */
import { expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { encodeKeyState, NO_STATE } from '../../../src/codec/txn-records.ts';
import { dataKey, keyStateKey } from '../../../src/engine/keyspace.ts';
import { withSnapshot } from '../../../src/storage/pages.ts';
import { StateIndex } from '../../../src/storage/state-index.ts';
import { hasOutcomes, scanRows, unsettledStates } from '../../../src/storage/versions.ts';
import { inBatch, instantEngine } from '../../support/instant-engine.ts';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';

const LOCK = {
  type: 'put',
  startTs: 1n,
  primary: EMPTY_BYTES,
  ttlMs: 1,
  minCommitTs: 0n,
  txnSize: 1,
  isAsync: false,
  secondaries: [],
  value: EMPTY_BYTES,
  valueTtlMs: 0,
} as const;

const keysOf = (count: number, bytes = 4): string[] =>
  Array.from({ length: count }, (_, i) => String(i).padStart(4, '0').padEnd(bytes));

async function open() {
  const engine = await instantEngine();
  const write = (keys: string[], change: bigint | 'lock') =>
    inBatch(engine, (batch) => {
      const state = encodeKeyState({ ...NO_STATE, ...(change === 'lock' ? { lock: LOCK } : { changedTs: change }) });
      keys.forEach((key) => batch.put(keyStateKey(utf8(key)), state));
    });
  await write(['locked'], 'lock');
  await write(['old'], 5n);
  const index = new StateIndex(engine);
  const at = (ts: bigint, snapshot = engine.snapshot()) => {
    const found = index.unsettled(snapshot, FULL_RANGE, ts);
    return found && [...found].sort().join();
  };
  expect(at(9n)).toBeUndefined();
  await index.load(() => {});
  return { engine, index, write, at };
}

test('names stored locks and later changes, in whatever order they were committed', async () => {
  const { write, at } = await open();
  await write(['a'], 8n);
  await write(['b'], 6n);
  expect([4n, 5n, 6n, 8n].map((ts) => at(ts))).toEqual([undefined, 'a,b,locked', 'a,locked', 'locked']);
});

test('names a lock for every snapshot that may still show it', async () => {
  const { engine, write, at } = await open();
  const writing = write(['locked'], 6n);
  const during = engine.snapshot();
  await writing;
  expect([at(9n, during), at(9n)]).toEqual(['locked', '']);
});

test('gives no answer about changes that it has dropped', async () => {
  const { engine, write, at } = await open();
  const before = engine.snapshot();
  await write(keysOf(2100, 4000), 7n);
  expect([at(6n), at(7n, before), at(7n)]).toEqual([undefined, undefined, 'locked']);
});

test('forgets the written changes each time, but no lock and no change in flight', async () => {
  const { index, write, at } = await open();
  for (const ts of [7n, 17n]) {
    await write(['a', 'b'], ts);
    const writing = write(['c'], ts + 1n);
    index.forgetChanges();
    await writing;
    expect([at(ts - 1n), at(ts), at(ts + 1n)]).toEqual([undefined, 'c,locked', 'locked']);
  }
});

test('finds the locks that did not fit once others are gone', async () => {
  const { index, write, at } = await open();
  await write([...keysOf(1100, 32_000), 'last'], 'lock');
  expect([at(9n), index.needsLoad]).toEqual([undefined, false]);
  await write(keysOf(1100, 32_000), 7n);
  expect([at(9n), index.needsLoad]).toEqual([undefined, true]);
  await index.load(() => {});
  expect(at(9n)).toBe('last,locked');
});

test.each([1, 100])('a page of %i jobs does not read the states of finished jobs', async (limit) => {
  const { engine, write } = await open();
  const keys = keysOf(3000);
  await write(keys, 6n);
  await write(['2799'], 8n);
  await inBatch(engine, (batch) => keys.slice(2800).forEach((key) => batch.put(dataKey(utf8(key)), EMPTY_BYTES)));
  const { rows } = await withSnapshot(engine, (view) =>
    scanRows(view, FULL_RANGE, { limit, maxBytes: Infinity, reverse: false }, 7n),
  );
  expect(rows.map(({ key }) => fromUtf8(key))).toEqual(keys.slice(2799, 2800 + limit));
});

test('calls a key quiet only if it has no lock and no commit from the timestamp on, also after a restart', async () => {
  const { engine, index } = await open();
  await inBatch(engine, (batch) => batch.put(keyStateKey(utf8('a')), encodeKeyState({ ...NO_STATE, touchedTs: 8n })));
  const quiet = (one: StateIndex) =>
    [8n, 9n].map((ts) => ['a', 'locked', 'new'].filter((key) => one.isQuietBefore(key, ts)).join());
  const restarted = new StateIndex(engine);
  expect([quiet(index), quiet(restarted)]).toEqual([
    ['new', 'a,new'],
    ['', ''],
  ]);
  await restarted.load(() => {});
  expect(quiet(restarted)).toEqual(quiet(index));
});

test('a search for thousands of locks does not read the states of committed keys', async () => {
  const { engine, write } = await open();
  await write(keysOf(5_000, 5), 8n);
  await write(keysOf(2_000), 'lock');
  let read = 0;
  await withSnapshot(engine, async (view) => {
    for await (const page of unsettledStates(view, FULL_RANGE)) {
      read += page.length;
    }
  });
  expect(read).toBe(2_001);
});

test('finds an outcome that only a key state holds, also after a restart', async () => {
  const { engine, index } = await open();
  const state = encodeKeyState({ ...NO_STATE, touchedTs: 9n, touchedBy: 7n });
  await inBatch(engine, (batch) => batch.put(keyStateKey(utf8('a')), state));
  const restarted = new StateIndex(engine);
  await restarted.load(() => {});
  for (const one of [index, restarted]) {
    expect([7n, 8n].map((ts) => one.lacksOutcomes('a', ts))).toEqual([false, true]);
  }
});

test('a range has the outcomes that only its key states hold', async () => {
  const { engine } = await open();
  const state = encodeKeyState({ ...NO_STATE, touchedTs: 9n, touchedBy: 7n });
  await inBatch(engine, (batch) => batch.put(keyStateKey(utf8('a')), state));
  const has = (ts: bigint) => withSnapshot(engine, (view) => hasOutcomes(view, FULL_RANGE, ts));
  expect([await has(7n), await has(8n)]).toEqual([true, false]);
});
