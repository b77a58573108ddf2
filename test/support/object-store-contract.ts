/** The tests that every object store must pass. */
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { listAll, ObjectNotFoundError, type ObjectStore, readWhole } from '../../src/objectstore/index.ts';

const textOf = async (store: ObjectStore, name: string): Promise<string> =>
  fromUtf8((await readWhole(store.read(name), Infinity)) as Uint8Array);

const namesOf = async (store: ObjectStore, prefix = ''): Promise<string[]> =>
  (await listAll(store, prefix)).map(({ name }) => name);

/** @param open returns a new, empty store */
export function objectStoreContract(open: () => ObjectStore | Promise<ObjectStore>): void {
  test.each(['', 'text', 'long'.repeat(200_000)])('returns what was created, whole or in parts (%#)', async (text) => {
    const store = await open();
    async function* inParts(): AsyncGenerator<Uint8Array> {
      yield* [text.slice(0, 3), '', text.slice(3)].map(utf8);
    }
    expect([await store.create('whole', utf8(text)), await store.create('a/b/parts', inParts())]).toEqual([true, true]);
    expect([await textOf(store, 'whole'), await textOf(store, 'a/b/parts')]).toEqual([text, text]);
    for (const { sizeBytes } of await listAll(store, '')) {
      expect(sizeBytes ?? text.length).toBe(text.length);
    }
  });

  test('lets exactly one of several writers create a name', async () => {
    const store = await open();
    const results = await Promise.all([0, 1, 2, 3].map((writer) => store.create('name', utf8(String(writer)))));
    expect(results.filter(Boolean)).toHaveLength(1);
    expect(await store.create('name', utf8('late'))).toBe(false);
    expect(await textOf(store, 'name')).toBe(String(results.indexOf(true)));
  });

  test('shows no object while it is written, and none after its content has failed', async () => {
    const store = await open();
    const failure = new Error('the source failed');
    async function* failing(): AsyncGenerator<Uint8Array> {
      yield utf8('half');
      expect(await namesOf(store)).toEqual([]);
      throw failure;
    }
    await expect(store.create('name', failing())).rejects.toBe(failure);
    expect(await namesOf(store)).toEqual([]);
    expect(await store.create('name', utf8('whole'))).toBe(true);
  });

  test('lists by prefix, at any depth and in order', async () => {
    const store = await open();
    const names = ['a-1', 'a/1', 'a/2/x', 'a0', 'b'];
    for (const name of names.toReversed()) {
      await store.create(name, utf8(name));
    }
    expect(await namesOf(store)).toEqual(names);
    expect(await namesOf(store, 'a/')).toEqual(['a/1', 'a/2/x']);
    expect(await namesOf(store, 'a/2')).toEqual(['a/2/x']);
    expect(await namesOf(store, 'c/')).toEqual([]);
  });

  test('removes an object, even twice, and its name can be used again', async () => {
    const store = await open();
    await store.create('name', utf8('old'));
    await store.remove('name');
    await store.remove('name');
    await expect(textOf(store, 'name')).rejects.toBeInstanceOf(ObjectNotFoundError);
    await store.create('name', utf8('new'));
    expect(await textOf(store, 'name')).toBe('new');
  });

  test('is not read beyond a limit', async () => {
    const store = await open();
    await store.create('name', utf8('four'));
    expect(await readWhole(store.read('name'), 4)).toHaveLength(4);
    expect(await readWhole(store.read('name'), 3)).toBeUndefined();
  });

  test.each(['', '../x', '/x', 'a//b', 'a/', 'a\\b'])('refuses the name "%s"', async (name) => {
    const store = await open();
    for (const call of [() => store.create(name, utf8('x')), () => textOf(store, name), () => store.remove(name)]) {
      await expect(call()).rejects.toMatchObject({ code: 'InvalidArgument' });
    }
  });
}
