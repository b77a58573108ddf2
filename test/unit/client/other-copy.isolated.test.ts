/** Codecs and ranges from a second copy of the modules, as after a hot reload. */
import { expect, test, vi } from 'vitest';
import { z } from 'zod';
import { json } from '../../../src/index.ts';
import {
  ObjectNotFoundError,
  ObjectReadError,
  ObjectWriteError,
  WrongKeyError,
} from '../../../src/objectstore/index.ts';
import { withView } from './fake-view.ts';

test('a client understands the codecs and ranges of another copy', async () => {
  vi.resetModules();
  const other = {
    ...(await import('../../../src/client/kv/json-codec.ts')),
    ...(await import('../../../src/client/kv/codecs.ts')),
    ...(await import('../../../src/client/kv/array-key.ts')),
    ...(await import('../../../src/client/kv/ranges.ts')),
  };
  expect(other.json).not.toBe(json);
  await withView(async (root) => {
    const value = other.json(z.object({ price: z.number() }));
    const db = root.withCodec({ key: other.tuple<[string, bigint]>(other.utf8Codec, other.u64be), value });
    await db.withCodec({ value: json() }).put(['ann', 1n], { price: 3, newer: 1 });
    expect(await db.scan(other.prefix(['ann'])).toArray()).toEqual([{ key: ['ann', 1n], value: { price: 3 } }]);
    await expect(db.update(['ann', 1n], (item) => ({ ...item!, price: 4 }))).rejects.toThrow('cannot be written back');
    await expect(db.put(['ann', 2n], {} as never)).rejects.toThrow('does not match the schema');
    expect(await db.scan(other.within(['ann'], { from: [1n], to: [1n] })).toArray()).toEqual([]);
    await root
      .withCodec({ key: other.arrayKey('string', 'float') })
      .sub(['acme'])
      .put([1], '');
    const space = root.withCodec({ key: other.arrayKey('integer', 'float') }).sub([7]);
    await space.put([5, 1.5], '');
    expect(await space.scan(other.prefix([5])).toArray()).toHaveLength(1);
  });
});

test('the errors of an object store are recognized by another copy', async () => {
  vi.resetModules();
  const other = await import('../../../src/objectstore/index.ts');
  expect(other.ObjectNotFoundError).not.toBe(ObjectNotFoundError);
  const errors = [
    new other.ObjectNotFoundError('a'),
    new other.ObjectReadError('a', 'denied'),
    new other.ObjectWriteError('a', 'full'),
    new other.WrongKeyError('another key', 'use the right one'),
  ];
  const kinds = [ObjectNotFoundError, ObjectReadError, ObjectWriteError, WrongKeyError];
  expect(errors.map((error) => kinds.filter((kind) => error instanceof kind))).toEqual([
    [ObjectNotFoundError, ObjectReadError],
    [ObjectReadError],
    [ObjectWriteError],
    [WrongKeyError],
  ]);
});
