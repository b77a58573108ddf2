/** From the requests of transactions to the groups of keys that PD finds. */
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { regionId } from '../../../src/base/ids.ts';
import { rangeContains } from '../../../src/base/key-range.ts';
import type { TxnRequest } from '../../../src/codec/txn-request.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import type { TxnStore } from '../../../src/kv/txn/txn-backend.ts';
import { noteUsedKeys } from '../../../src/kv/txn/used-keys.ts';
import { keyGroups } from '../../../src/pd/affinity/key-groups.ts';
import { weightOf } from '../../../src/pd/affinity/samples.ts';
import { TransactionWatch } from '../../../src/region/split/transaction-watch.ts';
import { numbered } from '../../support/stubs.ts';
import { prewrite } from '../../support/txn-requests.ts';

/** Sends the reads and prewrites of TiKV's clients to two regions, and returns the spans of three reports of each. */
function spansOf(boundary: string, keysOf: (rng: Rng) => string[]) {
  const rng = createRng(1);
  return numbered(3, () => {
    const watches = numbered(2, () => new TransactionWatch(rng, 0, 0));
    const store = { transactionsOf: (id: number) => watches[id - 1] } as unknown as TxnStore;
    for (const keys of numbered(500, () => keysOf(rng))) {
      for (const id of [1, 2]) {
        const own = keys.filter((key) => key < boundary === (id === 1));
        if (own.length === 0) {
          continue;
        }
        const requests: TxnRequest[] = [
          { type: 'get', ts: 5n, keys: own.map(utf8) },
          prewrite(5n, Object.fromEntries(own.map((key) => [key, 'v'])), { primary: utf8(keys[0]!) }),
        ];
        requests.forEach((request) => noteUsedKeys(store, regionId(id), request, {}));
      }
    }
    return watches.flatMap((watch) => watch.sample(10_000, 0).spans);
  }).flat();
}

const numberIn = (rng: Rng, from: number, count: number): string => String(from + rng.below(count)).padStart(3, '0');

test.each([
  [1 / 3, 1],
  [0.02, 2],
])('if a share of %f of the transfers crosses a boundary, the accounts are %i groups', (share, groups) => {
  const transfer = (rng: Rng): string[] => {
    const from = rng.pick([0, 500]);
    return [numberIn(rng, from, 500), numberIn(rng, rng.chance(share) ? 500 - from : from, 500)];
  };
  expect(keyGroups(spansOf('500', transfer))).toHaveLength(groups);
});

test.each([300, 4_000])('keys with a common prefix of %i bytes form a group, and the reports stay small', (length) => {
  const prefix = 'x'.repeat(length);
  const spans = spansOf(`${prefix}j`, (rng) =>
    ['index/', 'record/'].map((name) => prefix + name + numberIn(rng, 0, 1_000)),
  );
  const [group, other] = keyGroups(spans);
  expect([rangeContains(group!.range, utf8(`${prefix}j`)), other]).toEqual([true, undefined]);
  expect(spans.map(({ first, last }) => fromUtf8(first) + fromUtf8(last)).join('').length).toBeLessThanOrEqual(
    6 * 32_768,
  );
});

test('a report that omits spans with long keys still stands for all the work', () => {
  const watch = new TransactionWatch(createRng(1), 0, 0);
  const keys = ['a', 'b'].map((end) => utf8('x'.repeat(4_000) + end));
  numbered(500, () => watch.note(2, keys));
  const { spans } = watch.sample(10_000, 0);
  expect([spans.length, weightOf(spans)]).toEqual([4, 100]);
});

test.each([
  [['regions', 'regions'], 4, 0],
  [['regions', undefined], 2, 2],
  [['details', undefined], 0, 4],
] as const)('prewrites with the reasons %j stand for %i crossing keys and %i others', (reasons, crossing, other) => {
  const watch = new TransactionWatch(createRng(1), 0, 0);
  const store = { transactionsOf: () => watch } as unknown as TxnStore;
  for (const reason of reasons) {
    noteUsedKeys(store, regionId(1), { type: 'get', ts: 5n, keys: [utf8('a')] }, {});
    noteUsedKeys(store, regionId(1), prewrite(5n, { a: 'v' }), { reason });
  }
  watch.note(3, []);
  expect(watch.sample(1_000, 0)).toMatchObject({
    transactionKeysPerSecond: 7,
    crossingKeysPerSecond: crossing,
    timestampKeysPerSecond: other,
  });
});
