/** A receiver that knows only single keys ends with the keys of the cluster, whatever fails or is repeated. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { AppError } from '../../../src/base/app-error.ts';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import type { Sink, SinkRecord } from '../../../src/taskgroup/sink.ts';
import { expandRanges, type KeyIndex } from '../../../src/taskgroup/sinks/deleted-ranges.ts';
import { changeOf, WANTED } from '../../support/sink-records.ts';

const key = fc.constantFrom(...'abcdef');
const records = fc.oneof(
  { weight: 4, arbitrary: key.map((name) => changeOf(name)) },
  key.map((name) => changeOf(name, '', { type: 'delete' })),
  fc
    .tuple(key, fc.constantFrom('c', 'e', ''))
    .map(([start, end]) => changeOf(start, '', { type: 'delete-range', end: utf8(end) })),
);

const within = (name: string, start: Uint8Array, end: Uint8Array): boolean =>
  name >= fromUtf8(start) && (end.length === 0 || name < fromUtf8(end));

function apply(keys: Set<string>, record: SinkRecord): void {
  if (record.type !== 'change') {
    return;
  }
  const { type, key: start, end } = record.change;
  if (type === 'put') {
    keys.add(fromUtf8(start));
  } else {
    const gone = type === 'delete' ? [fromUtf8(start)] : [...keys].filter((name) => within(name, start, end));
    gone.forEach((name) => keys.delete(name));
  }
}

test('deleted ranges arrive as the deletes of their keys', async () => {
  const faults = fc.array(fc.nat(3), { maxLength: 40 });
  const holds = fc.property(fc.array(records, { maxLength: 20 }), faults, fc.nat(20), async (all, dice, crashTo) => {
    const [source, held, indexed] = [new Set<string>(), new Set<string>(), new Set<string>()];
    all.forEach((record) => apply(source, record));
    const step = async (run: () => void): Promise<void> => {
      await Promise.resolve();
      if (dice.pop() === 0) {
        throw new AppError('Sink', 'later', { retry: 'backoff' });
      }
      run();
    };
    const index: KeyIndex = {
      add: (keys) => step(() => keys.forEach((one) => indexed.add(fromUtf8(one)))),
      remove: (keys) => step(() => keys.forEach((one) => indexed.delete(fromUtf8(one)))),
      first: ({ start, end }) =>
        Promise.resolve(
          [...indexed]
            .filter((name) => within(name, start, end))
            .toSorted()
            .slice(0, 2)
            .map(utf8),
        ),
    };
    const receive: Sink['write'] = async (some, _signal, onSafe) => {
      for (const [i, record] of some.entries()) {
        expect(record).not.toMatchObject({ change: { type: 'delete-range' } });
        await step(() => apply(held, record));
        onSafe?.(i + 1);
      }
    };
    const write = expandRanges(receive, index);
    // The second round is a task that resumes at an older checkpoint.
    for (let safe of [0, crashTo]) {
      for (let tries = 0; safe < all.length && tries < 100; tries++) {
        const from = safe;
        await write(all.slice(from), WANTED, (count) => {
          safe = from + count;
        }).catch((error: unknown) => expect(error).toBeInstanceOf(AppError));
      }
      expect(held).toEqual(source);
      expect([...held].filter((name) => !indexed.has(name))).toEqual([]);
    }
  });
  await fc.assert(holds, { seed: 1, numRuns: 200 });
});

test('a rate limit inside a range repeats no delete and is no failure', async () => {
  const indexed = new Set('abcde');
  const index: KeyIndex = {
    add: () => Promise.resolve(),
    remove: (keys) => Promise.resolve(keys.forEach((one) => indexed.delete(fromUtf8(one)))),
    first: () => Promise.resolve([...indexed].map(utf8)),
  };
  const got: string[] = [];
  const takeOne: Sink['write'] = ([first], _signal, onSafe) => {
    got.push(first?.type === 'change' ? fromUtf8(first.change.key) : '');
    onSafe?.(1);
    return Promise.reject(new AppError('Sink', 'status 429', { retry: 'backoff' }));
  };
  await expandRanges(takeOne, index)([changeOf('a', '', { type: 'delete-range' })], WANTED);
  expect(got.join('')).toBe('abcde');
});
