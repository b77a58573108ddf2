/** Schemas, the codec for JavaScript's types, and mistakes with codecs that must not change or hide data. */
import * as fc from 'fast-check';
import * as v from 'valibot';
import { describe, expect, expectTypeOf, test } from 'vitest';
import { z } from 'zod';
import type { ValueCodec } from '../../../src/client/kv/schema.ts';
import { connectWith } from '../../../src/client/connect.ts';
import { msgpack } from '../../../src/client/kv/msgpack-codec.ts';
import { all, BraidError, type Codec, DELETE, json, type Schema } from '../../../src/index.ts';
import { FakeCluster } from './fake-cluster.ts';

async function open<V>(value: Codec<V>, stored: string) {
  const cluster = new FakeCluster();
  const { clock } = cluster;
  const db = (await clock.drive(connectWith(cluster.env, { pd: 'pd:1' }))).withCodec({ value });
  cluster.put('k', stored);
  return { cluster, db, end: (call: Promise<unknown>) => clock.drive(call.catch((error: unknown) => error)) };
}

describe('a present key never looks absent', () => {
  test('with an assertion as validate', async () => {
    const { cluster, db, end } = await open(json<number>({ validate: () => undefined as never }), '100');
    expect(await end(db.get('k'))).toMatchObject({ code: 'Codec', hint: expect.stringContaining('validate') });
    expect(await end(db.put('new', 1))).toMatchObject({
      code: 'InvalidArgument',
      message: expect.stringContaining('returned nothing'),
    });
    expect(cluster.keys()).toEqual(['k']);
  });

  test('with another codec', async () => {
    const codec: Codec<number> = { ...json<number>(), decode: () => undefined as never };
    const { cluster, db, end } = await open(codec, '100');
    for (const call of [
      () => db.get('k'),
      () => db.getMany(['k']),
      () => db.update('k', (n) => (n ?? 0) + 1),
      () => db.update('new', () => 1),
      () => db.compareAndSwap('k', { expected: 1, value: 2 }),
      () => db.transaction((tx) => tx.get('k')),
      () => db.transaction((tx) => tx.getMany(['k'])),
    ]) {
      expect(await end(call())).toMatchObject({
        code: 'Codec',
        outcome: 'not-applied',
        hint: expect.stringContaining('validate'),
      });
    }
    expect([cluster.keys(), cluster.get('k')]).toEqual([['k'], '100']);
  });

  test('with an asynchronous assertion', async () => {
    const { db, end } = await open(json({ validate: () => Promise.resolve() }), '100');
    expect(await end(db.get('k'))).toMatchObject({ code: 'Codec' });
  });

  test('but a codec without values still scans', async () => {
    const { db, end } = await open<void>({ encode: () => new Uint8Array(0), decode: () => {} }, '');
    expect(await end(db.scan(all()).toArray())).toHaveLength(1);
  });
});

describe.each<[string, Schema<{ n: number }>]>([
  ['Zod', z.object({ n: z.number() })],
  ['Valibot', v.object({ n: v.number() })],
])('a schema of %s', (_, schema) => {
  test.each<typeof msgpack>([json, msgpack])('refuses a write, and names its key', async (codecOf) => {
    const { cluster, db, end } = await open(codecOf({ schema }), '');
    const bad = { n: 'one' } as never;
    for (const call of [
      () => db.put('new', bad),
      () => db.update('new', () => bad),
      () => db.writeMany([{ type: 'put', key: 'new', value: bad }]),
      () => db.transaction((tx) => tx.put('new', bad)),
      () => db.election('new').campaign(bad),
    ]) {
      const error = await end(call());
      expect(error).toBeInstanceOf(BraidError);
      expect(error).toMatchObject({ code: 'InvalidArgument', details: { key: 'new', issues: [{ path: 'n' }] } });
    }
    expect(cluster.keys()).toEqual(['k']);
    await end(db.put('new', { n: 1 }));
    expect(await end(db.get('new'))).toEqual({ n: 1 });
  });

  test('refuses a read, and names its key', async () => {
    const { db, end } = await open(json({ schema }), '{}');
    for (const error of [await end(db.get('k')), await end(db.scan(all()).toArray())]) {
      expect(error).toMatchObject({ code: 'Codec', details: { key: 'k', issues: [{ path: 'n' }] } });
    }
  });
});

test('a schema gives the type, and refuses what could not be read again', () => {
  expectTypeOf(json({ schema: z.object({ n: z.number() }) })).toEqualTypeOf<ValueCodec<{ n: number }>>();
  expectTypeOf(msgpack({ schema: v.date() })).toEqualTypeOf<ValueCodec<Date>>();
  expect(() => json({ schema: z.date() }).encode(new Date(0))).toThrow('the value would change');
  const coerced = json({ schema: z.coerce.date(), encode: (at) => at.toISOString() });
  expect(coerced.decode(coerced.encode(new Date(5)))).toEqual(new Date(5));
  expect(() => json({ schema: z.number().refine(() => Promise.resolve(true)) }).encode(1)).toThrow('asynchronous');
  expect(() => json({ schema: {} as never })).toThrow('Standard Schema');
});

describe('msgpack', () => {
  const codec = msgpack();

  test("keeps JavaScript's types", () => {
    const value = {
      date: new Date(-1),
      map: new Map<unknown, unknown>([
        [1, { a: new Set(['x']) }],
        ['a', new Map()],
      ]),
      big: [1n, -(2n ** 63n), 2n ** 64n - 1n, -(2n ** 100n)],
      numbers: [Number.NaN, -Infinity, 0.1, 2 ** 53],
      bytes: Uint8Array.of(0, 255),
      nothing: [null, undefined, {}],
    };
    expect(codec.decode(codec.encode(value))).toStrictEqual(value);
  });

  test('gives equal values equal bytes, whatever it has encoded before', async () => {
    const first = codec.encode({ a: { b: 1 } });
    await fc.assert(
      fc.property(fc.dictionary(fc.string(), fc.nat()), (other) => {
        codec.decode(codec.encode(other));
        expect(codec.encode({ a: { b: 1 } })).toEqual(first);
      }),
    );
    expect(codec.decode(first)).toEqual({ a: { b: 1 } });
  });

  test('refuses what it cannot store or read', () => {
    const loop: unknown[] = [];
    loop.push(loop);
    for (const value of [undefined, loop, { a: Promise.resolve() }]) {
      expect(() => codec.encode(value)).toThrow(expect.objectContaining({ code: 'InvalidArgument' }));
    }
    expect(() => codec.decode(Buffer.from('{"a":1}'))).toThrow(expect.objectContaining({ code: 'Codec' }));
  });
});

describe('an update', () => {
  type Row = { plan: string };
  const stored = '{"plan":"pro"}';

  test.each<(row: Row | undefined) => unknown>([
    (row) => (row!.plan === 'pro' ? undefined : row),
    (row) => void (row!.plan = 'free'),
    () => Promise.resolve(),
  ])('that returns nothing fails, and keeps the value: %s', async (change) => {
    const { cluster, db, end } = await open(json<Row>(), stored);
    const refusal = { code: 'InvalidArgument', outcome: 'not-applied', hint: expect.stringContaining('DELETE') };
    expect(await end(db.update('k', change as never))).toMatchObject(refusal);
    expect(await end(db.transaction((tx) => tx.update('k', change as never)))).toMatchObject(refusal);
    expect(cluster.get('k')).toBe(stored);
  });

  test('may return nothing for an absent key, and deletes with the marker', async () => {
    const { cluster, db, end } = await open(json<Row>(), stored);
    expect(await end(db.update('absent', (row) => row))).toEqual({ value: undefined, revision: undefined });
    expect(cluster.keys()).toEqual(['k']);
    await end(db.update('k', () => DELETE));
    expect(cluster.keys()).toEqual([]);
  });
});

test('withCodec says what is missing', async () => {
  const { db } = await open(json(), '');
  expect(() => db.withCodec({ value: json as never })).toThrow(
    expect.objectContaining({ code: 'InvalidArgument', hint: 'write value: json()' }),
  );
  expect(() => db.withCodec({ key: 'utf8' as never })).toThrow('needs the methods encode and decode');
});
