import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { DeadlineExceededError, EntryTooLargeError, UndeterminedResultError } from '../../../src/client/core/errors.ts';
import { DuplicateKeys } from '../../../src/cli/import/duplicate-keys.ts';
import {
  LoadStoppedError,
  Loader,
  type LoaderOptions,
  type RowOutcome,
  type WriteRows,
} from '../../../src/cli/import/loader.ts';
import type { Row } from '../../../src/cli/import/row-mapper.ts';
import type { Reject } from '../../../src/cli/import/source-record.ts';

const row = (line: number, key: string, value = 'v'): Row => ({ line, key: utf8(key), value: utf8(value) });

/** A store whose answers the test gives one by one. */
class SlowStore {
  readonly batches: {
    readonly answer: () => void;
  }[] = [];
  inFlightMax = 0;
  #inFlight = 0;

  readonly write: WriteRows = (rows) =>
    new Promise((resolve) => {
      this.#inFlight++;
      this.inFlightMax = Math.max(this.inFlightMax, this.#inFlight);
      this.batches.push({
        answer: () => {
          this.#inFlight--;
          resolve(rows.map(() => 'stored'));
        },
      });
    });
}

function loaderOf(options: Partial<LoaderOptions> & Pick<LoaderOptions, 'write'>): {
  loader: Loader;
  rejects: Reject[];
} {
  const rejects: Reject[] = [];
  const loader = new Loader({
    batchRowsMax: 2,
    batchBytesMax: 1000,
    concurrency: 2,
    onReject: (reject) => rejects.push(reject),
    ...options,
  });
  return { loader, rejects };
}

describe('Loader', () => {
  test('keeps at most so many batches under way', async () => {
    const store = new SlowStore();
    const { loader } = loaderOf({ write: store.write });
    const adding = (async () => {
      for (let i = 0; i < 20; i++) {
        await loader.add(row(i, `k${i}`));
      }
      await loader.finish();
    })();
    for (let answered = 0; answered < 10; answered++) {
      await expect.poll(() => store.batches.length).toBeGreaterThan(answered);
      store.batches[answered]?.answer();
    }
    await adding;
    expect([store.inFlightMax, loader.writtenRows]).toEqual([2, 20]);
  });

  test('reports every row of a failed batch, and tells unknown outcomes and expired rows apart', async () => {
    const outcomes: RowOutcome[][] = [
      [new EntryTooLargeError('too large'), new UndeterminedResultError('lost')],
      ['stored', 'expired'],
    ];
    const { loader, rejects } = loaderOf({ write: () => Promise.resolve(outcomes.shift() ?? []) });
    for (const [i, key] of ['a', 'b', 'c', 'd'].entries()) {
      await loader.add(row(i + 1, key));
    }
    await loader.finish();
    expect(rejects.map((reject) => [reject.line, reject.code])).toEqual([
      [1, 'WriteFailed'],
      [2, 'OutcomeUnknown'],
    ]);
    expect([loader.writtenRows, loader.expiredRows]).toEqual([1, 1]);
  });

  test('gives up when no batch gets through any more', async () => {
    let calls = 0;
    const { loader } = loaderOf({
      concurrency: 1,
      write: (rows) => {
        calls++;
        return Promise.resolve(rows.map(() => new DeadlineExceededError('late')));
      },
    });
    const add = async (): Promise<void> => {
      for (let i = 0; i < 100; i++) {
        await loader.add(row(i, `k${i}`));
      }
    };
    await expect(add()).rejects.toBeInstanceOf(LoadStoppedError);
    expect(calls).toBeLessThan(6);
    await expect(loader.finish()).rejects.toBeInstanceOf(LoadStoppedError);
  });
});

describe('DuplicateKeys', () => {
  test('finds the same rows in memory and with a temporary file', async () => {
    const key = fc.oneof(fc.integer({ min: 0, max: 30 }).map(String), fc.constantFrom('x'.repeat(16), 'x'.repeat(17)));
    await fc.assert(
      fc.property(fc.array(key, { maxLength: 60 }), fc.constantFrom(7, 1000), async (keys, entriesInMemory) => {
        const found = new DuplicateKeys(entriesInMemory);
        try {
          for (const [i, one] of keys.entries()) {
            if (found.isFull) {
              await found.makeRoom();
            }
            found.add(utf8(one), i + 1, i);
          }
          const duplicates = await found.finish();
          expect(duplicates.count).toBe(keys.length - new Set(keys).size);
          keys.forEach((one, i) => {
            expect(duplicates.isReplaced(i)).toBe(keys.lastIndexOf(one) !== i);
            expect(duplicates.isRepeated(i)).toBe(keys.indexOf(one) !== i);
            expect(duplicates.firstLineOf(i)).toBe(keys.indexOf(one) === i ? undefined : keys.indexOf(one) + 1);
          });
          const again = keys.findIndex((one, i) => keys.indexOf(one) !== i);
          expect(duplicates.example).toEqual(
            again < 0 ? undefined : { line: keys.indexOf(keys[again] as string) + 1, againLine: again + 1 },
          );
        } finally {
          await found.close();
        }
      }),
    );
  });
});
