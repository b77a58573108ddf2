/** Patterns of array keys in `watch`, `changes` and `subscribe`, against a real store. */
import { afterAll, beforeAll, expect, expectTypeOf, test, vi } from 'vitest';
import { ANY, arrayKey, type Braid, bytes, type ChangeContent, json, prefix } from '../../src/index.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';

let cluster: TestCluster;
let db: Braid;

beforeAll(async () => {
  cluster = await startCluster({ stores: 1 });
  db = await cluster.connect({ timeoutMs: 60_000 });
});
afterAll(() => cluster.close());

const WAIT = { timeout: 30_000 };
const PATTERN = ['tracker', ANY, 'issues'] as const;
type Key = readonly [string, string, string, number];

function viewsOf(name: string) {
  const root = db.sub(`${name}/`);
  const key = arrayKey('string', 'string', 'string', 'integer');
  return {
    rows: root.withCodec({ key: arrayKey() }),
    issues: root.withCodec({ key, value: json<{ title: string }>() }),
  };
}

const textOf = (change: ChangeContent<Key, { title: string }>): string =>
  change.type === 'deleteRange' ? change.type : `${change.type} ${change.key.join()}`;

test('every reader receives only the matching changes, and the deleted ranges that may have held one', async () => {
  const { rows, issues } = viewsOf('app');
  await rows.put(['tracker', 'acme', 'users', 'ann'], 'not JSON');
  await issues.put(['tracker', 'acme', 'issues', 1], { title: 'old' });
  await db.admin().streams.create('app', { prefix: 'app/' });
  const seen: string[][] = [[], [], [], []];
  const subscriptions = [{}, { stream: 'app' }, { group: 'app' }].map((source, i) =>
    issues.subscribe({ ...source, pattern: PATTERN, from: 'initial' as const, concurrency: 1 }, (change) => {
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
  await vi.waitUntil(() => seen.every(({ length }) => length === 1), WAIT);
  for (const key of [
    ['tracker', 'acme'],
    ['tracker', 'acme', 'issues2', 1],
    ['tracker', 'acme', 'issues\0', 1],
  ]) {
    await rows.withCodec({ key: bytes }).put(arrayKey().encode(key), 'not JSON');
  }
  await rows.deleteRange(prefix(['tracker', 'acme', 'users']));
  await issues.put(['tracker', 'bolt', 'issues', 2], { title: 'new' });
  await rows.deleteRange(prefix(['tracker', 'acme']));
  await issues.delete(['tracker', 'bolt', 'issues', 2]);
  await vi.waitUntil(() => seen.every((one) => one.at(-1)?.startsWith('delete ')), WAIT);
  const expected = [
    'put tracker,acme,issues,1',
    'put tracker,bolt,issues,2',
    'deleteRange',
    'delete tracker,bolt,issues,2',
  ];
  expect(seen).toEqual(seen.map(() => expected));
  watch.close();
  await Promise.all([watching, ...subscriptions.map((one) => one.close())]);
});

test('positions and checkpoints advance past the changes of other keys', async () => {
  const { rows, issues } = viewsOf('busy');
  await db.admin().streams.create('busy', { prefix: 'busy/' });
  const { promise: handled, resolve } = Promise.withResolvers<unknown>();
  const solo = issues.subscribe({ pattern: PATTERN }, () => expect.unreachable());
  const task = issues.subscribe({ group: 'busy', pattern: PATTERN }, resolve);
  await Promise.all([solo.ready, task.ready]);
  // The range is never quiet while the position advances.
  const positions = new Set<string | undefined>();
  for (let i = 0; positions.size < 4; i++) {
    expect(i).toBeLessThan(100_000);
    await rows.put(['tracker', 'acme', 'users', i], '');
    positions.add(solo.position);
  }
  await solo.close();
  await issues.put(['tracker', 'acme', 'issues', 1], { title: 'last' });
  await handled;
  await task.close();
  await rows.put(['tracker', 'acme', 'users', -1], '');
  const firstOf = async (changes: AsyncIterable<{ readonly key: readonly unknown[] | undefined }>) => {
    for await (const { key } of changes) {
      return key?.at(-1);
    }
    return undefined;
  };
  expect(await firstOf(rows.changes({ pattern: ['tracker'], from: solo.position }))).toBeGreaterThan(0);
  expect(await firstOf(rows.changes({ group: 'busy' }))).toBe(-1);
});

test('a pattern has the types of its view, and one that cannot match is refused', async () => {
  const { issues } = viewsOf('typed');
  const prices = db.withCodec({ key: arrayKey('string', 'string', 'float') }).sub(['price']);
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
  expect(() => db.changes({ pattern: PATTERN })).toThrow('needs a view with array keys');
  await expect(issues.changes({ prefix: ['shop'], pattern: PATTERN }).ready).rejects.toThrow('can match the pattern');
  await db.admin().streams.create('other', { prefix: 'typed/other' });
  await expect(issues.changes({ stream: 'other', pattern: PATTERN }).ready).rejects.toThrow('can match the pattern');
  await expect(issues.changes({ group: 'other', pattern: PATTERN }).ready).rejects.toThrow('can match the pattern');
});

test('a group refuses a task that would skip the changes of its other tasks', async () => {
  const { rows } = viewsOf('shared');
  await db.admin().streams.create('shared', { prefix: 'shared/' });
  const join = (pattern?: typeof PATTERN | readonly string[]) => rows.changes({ group: 'shared', pattern });
  const refused = (text: string) => ({ reason: 'GroupDiffers', message: expect.stringContaining(text) });
  const unfiltered = join();
  await unfiltered.ready;
  await expect(join(PATTERN).ready).rejects.toMatchObject(refused('running tasks without a pattern'));
  await unfiltered.close();
  await using first = join(PATTERN);
  await first.ready;
  await expect(join(['tracker', 'acme']).ready).rejects.toMatchObject(refused('another pattern'));
  await using second = join(PATTERN);
  await second.ready;
});
