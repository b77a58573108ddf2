/** Schemas, the codec for JavaScript's types, and mistakes with codecs that must not change or hide data. */
import fc from 'fast-check';
import * as v from 'valibot';
import { describe, expect, expectTypeOf, test } from 'vitest';
import { z } from 'zod';
import { connectWith } from '../../../src/client/connect.ts';
import { contentOf, hasChanged } from '../../../src/client/kv/forgotten-return.ts';
import { msgpack } from '../../../src/client/kv/msgpack-codec.ts';
import { hasWarned } from '../../../src/env/real/real-process.ts';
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
  test.each<[string, Codec<number>]>([
    ['an assertion as validate', json({ validate: () => undefined as never })],
    ['another codec', { ...json<number>(), decode: () => undefined as never }],
  ])('with %s', async (_, codec) => {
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
  test.each([json, msgpack])('refuses a write, and names its key', async (codecOf) => {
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
  expectTypeOf(json({ schema: z.object({ n: z.number() }) })).toEqualTypeOf<Codec<{ n: number }>>();
  expectTypeOf(msgpack({ schema: v.date() })).toEqualTypeOf<Codec<Date>>();
  expect(() => json({ schema: z.date() }).encode(new Date(0))).toThrow('expected date');
  const coerced = json({ schema: z.coerce.date() });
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

  test('gives equal values equal bytes, whatever it has encoded before', () => {
    const first = codec.encode({ a: { b: 1 } });
    fc.assert(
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

describe('an update that changes its argument', () => {
  type Row = { n: number; list: number[] };
  const stored = '{"n":1,"list":[]}';
  const update = async (change: (row: Row) => unknown, codec = json<Row>(), explicitDelete = false) => {
    const { cluster, db, end } = await open(codec, stored);
    return [await end(db.update('k', change as never, { explicitDelete })), cluster.get('k')];
  };

  test.each<(row: Row) => unknown>([
    (row) => {
      row.n++;
    },
    (row) => [1].forEach((n) => row.list.push(n)),
    async (row) => {
      row.n += await Promise.resolve(1);
    },
    (row) => {
      if (row === undefined) {
        return { n: 0 };
      }
      return void row.n++;
    },
  ])('and returns nothing deletes, unless deletes must be explicit: %s', async (change) => {
    expect(await update(change)).toEqual([{ value: undefined, revision: undefined }, undefined]);
    expect(hasWarned('BRAID_UPDATE_DELETES')).toBe(true);
    expect(await update(change, json(), true)).toEqual([expect.objectContaining({ code: 'InvalidArgument' }), stored]);
  });

  test('under the option of its view, deletes only with the marker', async () => {
    const { cluster, db, end } = await open(json<Row>(), stored);
    const strict = db.with({ explicitDelete: true }).with({ timeoutMs: 1_000 });
    expect(await end(strict.update('k', () => undefined))).toMatchObject({ code: 'InvalidArgument' });
    expect(await end(strict.update('absent', (row) => row))).toEqual({ value: undefined, revision: undefined });
    expect(cluster.keys()).toEqual(['k']);
    await end(strict.update('k', async (row) => (row && row.n > 1 ? row : DELETE)));
    expect(cluster.keys()).toEqual([]);
  });

  const release = (row: Row) => (--row.n > 0 ? row : undefined);
  test.each<(row: Row) => unknown>([
    () => {},
    () => DELETE,
    (row) => release(row),
    (row) => (--row.n > 0 ? row : undefined),
    (row) => {
      if (--row.n === 0) {
        return undefined;
      }
      return row;
    },
  ])('can still delete on purpose: %s', async (change) => {
    let reads = 0;
    const unsteady = json({ validate: (row) => ({ ...(row as Row), read: reads++ }) });
    expect(await update(change, unsteady)).toEqual([{ value: undefined, revision: undefined }, undefined]);
  });
});

test('a change is noticed in a Map, a Set, a Date, bytes and a value that contains itself', () => {
  const value = { map: new Map([[1, { n: 1 }]]), set: new Set([1]), date: new Date(0), bytes: Uint8Array.of(1) };
  Object.assign(value, { self: value });
  for (const change of [
    () => value.map.get(1)!.n++,
    () => value.set.clear(),
    () => value.date.setTime(1),
    () => value.bytes.fill(2),
  ]) {
    const before = contentOf(value);
    expect(hasChanged(before)).toBe(false);
    change();
    expect(hasChanged(before)).toBe(true);
  }
});

test('withCodec says what is missing', async () => {
  const { db } = await open(json(), '');
  expect(() => db.withCodec({ value: json as never })).toThrow(
    expect.objectContaining({ code: 'InvalidArgument', hint: 'write value: json()' }),
  );
  expect(() => db.withCodec({ key: 'utf8' as never })).toThrow('needs the methods encode and decode');
});
