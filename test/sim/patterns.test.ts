/** Patterns of array keys in `watch`, `changes` and `subscribe`, in a whole cluster on virtual time. */
import * as fc from 'fast-check';
import { expect, expectTypeOf, test } from 'vitest';
import { rangeContains } from '../../src/base/key-range.ts';
import type { RawChange } from '../../src/changestream/change.ts';
import { KeyFilter } from '../../src/client/kv/key-filter.ts';
import { ANY, arrayKey, type Braid, type ChangeContent, json, prefix } from '../../src/index.ts';
import { CalmCluster } from './calm-cluster.ts';

const PATTERN = ['tracker', ANY, 'issues'] as const;
type Key = readonly [string, string, string, number];

function viewsOf(db: Braid) {
  const root = db.sub('app/');
  const key = arrayKey('string', 'string', 'string', 'integer');
  return {
    rows: root.withCodec({ key: arrayKey() }),
    issues: root.withCodec({ key, value: json<{ title: string }>() }),
  };
}

const textOf = (change: ChangeContent<Key, { title: string }>): string =>
  change.type === 'deleteRange' ? change.type : `${change.type} ${change.key.join()}`;

test('every reader receives only the matching changes, and the deleted ranges that may have held one', () =>
  CalmCluster.run([], async (calm) => {
    const { rows, issues } = viewsOf(calm.db);
    await rows.put(['tracker', 'acme', 'users', 'ann'], 'not JSON');
    await issues.put(['tracker', 'acme', 'issues', 1], { title: 'old' });
    await calm.db.admin().streams.create('app', { prefix: 'app/' });
    const seen: string[][] = [[], [], [], []];
    const subscriptions = [{}, { stream: 'app' }, { group: 'app' }].map((source, i) =>
      issues.subscribe({ ...source, pattern: PATTERN, from: 'initial', concurrency: 1 }, (change) => {
        seen[i]!.push(textOf(change));
      }),
    );
    const watch = issues.watch(PATTERN, { initial: true });
    const watching = (async () => {
      for await (const change of watch) {
        seen[3]!.push(textOf(change));
        if (change.type === 'put') {
          expectTypeOf(change.key).toEqualTypeOf<Key>();
          expectTypeOf(change.value).toEqualTypeOf<{ title: string }>();
        }
      }
    })();
    await calm.until(() => Promise.resolve(seen.every(({ length }) => length === 1)));
    for (const key of [
      ['tracker', 'acme'],
      ['tracker', 'acme', 'issues2', 1],
      ['tracker', 'acme', 'issues\0', 1],
    ]) {
      await rows.put(key, 'not JSON');
    }
    await rows.deleteRange(prefix(['tracker', 'acme', 'users']));
    await issues.put(['tracker', 'bolt', 'issues', 2], { title: 'new' });
    await rows.deleteRange(prefix(['tracker', 'acme']));
    await issues.delete(['tracker', 'bolt', 'issues', 2]);
    await calm.until(() => Promise.resolve(seen.every((one) => one.at(-1)?.startsWith('delete '))));
    const expected = [
      'put tracker,acme,issues,1',
      'put tracker,bolt,issues,2',
      'deleteRange',
      'delete tracker,bolt,issues,2',
    ];
    expect(seen).toEqual(seen.map(() => expected));
    watch.close();
    await Promise.all([watching, ...subscriptions.map((one) => one.close())]);
  }));

test('positions and checkpoints advance while only other keys change', () =>
  CalmCluster.run([], async (calm) => {
    const { rows, issues } = viewsOf(calm.db);
    await calm.db.admin().streams.create('app', { prefix: 'app/' });
    const fail = (): never => expect.unreachable();
    const solo = issues.subscribe({ pattern: PATTERN }, fail);
    const task = issues.subscribe({ group: 'app', pattern: PATTERN }, fail);
    await Promise.all([solo.ready, task.ready]);
    for (let i = 0; i < 30; i++) {
      await rows.put(['tracker', 'acme', 'users', i], '');
      await calm.sleep(100);
    }
    const from = solo.position;
    await Promise.all([solo.close(), task.close()]);
    await rows.put(['tracker', 'acme', 'users', 30], '');
    const firstOf = async (changes: AsyncIterable<{ readonly key: readonly unknown[] | undefined }>) => {
      for await (const { key } of changes) {
        return key?.at(-1);
      }
      return undefined;
    };
    expect(await firstOf(rows.changes({ pattern: ['tracker'], from }))).toBeGreaterThanOrEqual(19);
    expect(await firstOf(rows.changes({ group: 'app' }))).toBe(30);
  }));

test('a pattern has the types of its view, and one that cannot match is refused', () =>
  CalmCluster.run([], async (calm) => {
    const { issues } = viewsOf(calm.db);
    const prices = calm.db.withCodec({ key: arrayKey('string', 'string', 'float') }).sub(['price']);
    await using watch = prices.watch([ANY, 2]);
    await watch.ready;
    await prices.put(['tea', 3], 'a');
    await prices.put(['tea', 2], 'b');
    expect((await watch[Symbol.asyncIterator]().next()).value).toMatchObject({ key: ['tea', 2] });
    // @ts-expect-error The last element is an integer.
    expect(() => issues.watch([ANY, ANY, ANY, 'x'])).toThrow('element 3 of the key must be a safe integer');
    // @ts-expect-error The keys have four elements.
    expect(() => issues.watch([ANY, ANY, ANY, ANY, ANY])).toThrow('the pattern has 5 elements');
    expect(() => issues.watch([])).toThrow('an array with elements');
    expect(() => issues.watch([undefined as never])).toThrow('element 0');
    expect(() => calm.db.changes({ pattern: PATTERN })).toThrow('needs a view with array keys');
    await expect(issues.changes({ prefix: ['shop'], pattern: PATTERN }).ready).rejects.toThrow('can match the pattern');
    await calm.db.admin().streams.create('other', { prefix: 'app/other' });
    await expect(issues.changes({ stream: 'other', pattern: PATTERN }).ready).rejects.toThrow('can match the pattern');
    await expect(issues.changes({ group: 'other', pattern: PATTERN }).ready).rejects.toThrow('can match the pattern');
  }));

test('a key matches element by element, and a deleted range with a matching key is always selected', async () => {
  const codec = arrayKey();
  const part = fc.constantFrom<string | number>('', 'a', 'a\0', 255);
  const key = fc.array(part, { maxLength: 4 });
  const bound = fc
    .tuple(key, fc.constantFrom<number[]>([], [0], [2], [255]), fc.nat(1))
    .map(([parts, tail, cut]) => Uint8Array.from([...codec.encode(parts), ...tail].slice(0, -cut || undefined)));
  const pattern = fc.array(fc.oneof(part, fc.constant(ANY)), { minLength: 1, maxLength: 3 });
  const property = fc.property(pattern, key, bound, bound, (wanted, parts, start, end) => {
    const filter = new KeyFilter(new Uint8Array(0), codec, wanted);
    const bytes = codec.encode(parts);
    const matches = wanted.every((one, i) => i < parts.length && (one === ANY || one === parts[i]));
    expect(filter.selects({ type: 'put', key: bytes } as RawChange)).toBe(matches);
    expect(!matches || rangeContains(filter.range, bytes)).toBe(true);
    for (const range of [{ start, end }, { start: bytes, end }, prefix(parts.length > 0 ? parts : 'x')]) {
      expect(!matches || !rangeContains(range, bytes) || filter.mayMatchIn(range)).toBe(true);
    }
  });
  await fc.assert(property, { numRuns: 3_000 });
});
