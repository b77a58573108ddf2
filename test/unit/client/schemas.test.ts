/** Schemas that convert values, with the options strict and encode and without them. */
import { randomUUID } from 'node:crypto';
import fc from 'fast-check';
import * as v from 'valibot';
import { describe, expect, expectTypeOf, test } from 'vitest';
import { z } from 'zod';
import { msgpack } from '../../../src/client/kv/msgpack-codec.ts';
import { type Codec, json, type Schema } from '../../../src/index.ts';
import { withView } from './fake-view.ts';

const cents = (euros: number) => euros * 100;
const Item = z.object({ price: z.number().transform(cents) });
const FORMATS: [string, typeof msgpack][] = [
  ['json', json as typeof msgpack],
  ['msgpack', msgpack],
];

describe.each(FORMATS)('%s', (_, format) => {
  test.each([false, true])('writes back a null that was read as undefined (strict: %s)', (strict) =>
    withView(async (root) => {
      const schema = z.object({
        note: z
          .string()
          .nullish()
          .transform((x) => x ?? undefined),
        n: z.number(),
      });
      await root.withCodec({ value: format() }).put('k', { note: null, n: 1 });
      const db = root.withCodec({ value: format({ schema, strict }) });
      expect((await db.update('k', (row) => ({ ...row!, n: 2 }))).value).toEqual({ n: 2 });
    }),
  );

  test('takes a new item whose input equals the output of another', () =>
    withView(async (root) => {
      const db = root.withCodec({ value: format(Item) });
      await db.put('tea', { price: 3 });
      await db.transaction(async (tx) => {
        await tx.get('tea');
        tx.put('kettle', { price: 300 });
      });
      expect(await db.getMany(['tea', 'kettle'])).toEqual([{ price: 300 }, { price: 30_000 }]);
    }));

  test('in a transaction, tells the copy of an item from a new item with its price', () =>
    withView(async (root) => {
      const db = root.withCodec({ value: format(Item.extend({ name: z.string() }).loose()) });
      await db.put('tea', { name: 'tea', price: 3 });
      const copy = (more: object) =>
        db.transaction(async (tx) => {
          await tx.get('kettle');
          tx.put('pot', { name: 'pot', price: 1 });
          tx.put('kettle', { ...(await tx.get('tea'))!, ...more });
        });
      await expect(copy({})).rejects.toThrow('convert it a second time');
      await copy({ name: 'kettle' });
      await expect(copy({ note: 'new' })).rejects.toThrow('convert it a second time');
      expect(await db.get('kettle')).toEqual({ name: 'kettle', price: 30_000 });
    }));

  test('swaps if the expected value omits only generated defaults', () =>
    withView(async (root) => {
      const schema = z.object({ id: z.string().default(randomUUID), role: z.string().default('user'), n: z.number() });
      const db = root.withCodec({ value: format(schema) });
      await db.put('k', { n: 1, role: 'admin' });
      const swapped = [];
      for (const expected of [
        { n: 1 },
        { n: 2, role: 'admin' },
        { n: 1, role: 'admin', id: 'x' },
        { n: 1, role: 'admin' },
      ]) {
        swapped.push((await db.compareAndSwap('k', { expected, value: { n: 9 } })).swapped);
      }
      expect(swapped).toEqual([false, false, false, true]);
    }));

  test.each([{}, { price: '0' }])('knows an object after many reads of %o, also through a new codec', (harmless) =>
    withView(async (root) => {
      const schema = z.object({ price: z.coerce.number().transform(cents).default(0) });
      const codec = format(schema);
      Array.from({ length: 200 }, () => codec.decode(format().encode(harmless)));
      const item = codec.decode(format().encode({ price: '3' }));
      const db = root.withCodec({ value: json({ validate: (input) => schema.parse(input) }) });
      await expect(db.put('k', item)).rejects.toThrow('convert it a second time');
    }),
  );

  test('knows an object from a read wherever it is written', () =>
    withView(async (root) => {
      const carts = root.withCodec({ value: format(z.array(Item)) });
      const items = root.withCodec({ value: format(Item) });
      await carts.put('cart', [{ price: 2 }, { price: 3 }]);
      const cart = (await carts.get('cart'))!;
      for (const call of [
        () => carts.update('cart', (list) => list!.slice(1)),
        () => carts.transaction((tx) => tx.update('cart', (list) => list!.toReversed())),
        () => carts.transaction(async (tx) => tx.use(items).put('copy', (await tx.get('cart'))![1]!)),
        () => items.put('copy', cart[1]!),
        () => items.update('copy', () => cart[1]),
        () => carts.writeMany([{ type: 'put', key: 'copy', value: cart }]),
      ]) {
        await expect(call()).rejects.toThrow('convert it a second time');
      }
      expect(await carts.getMany(['cart', 'copy'])).toEqual([[{ price: 200 }, { price: 300 }], undefined]);
      expect(await carts.compareAndSwap('cart', { expected: cart, value: [] })).toMatchObject({ swapped: true });
      await items.put('copy', Object.assign(cart[1]!, { price: 4 }));
      expect(await items.get('copy')).toEqual({ price: 400 });
    }));

  test('stores generated defaults, also beside fields that must not be stored', () => {
    let now = 0;
    const row = z.strictObject({
      id: z.string().default(randomUUID),
      at: z.number().default(() => now),
      price: z.number(),
    });
    const cases: [Codec<unknown>, object][] = [
      [format(row), { price: 3 }],
      [format({ schema: row, strict: true }), { price: 3 }],
      [format(row.extend({ ...Item.shape, fee: Item.shape.price.prefault(1) })), { price: 300, fee: 100 }],
      [format(row.transform((value) => ({ ...value, twice: 2 * value.price }))), { twice: 6 }],
    ];
    for (const [codec, wanted] of cases) {
      const bytes = codec.encode({ price: 3 });
      const at = now++;
      expect(codec.decode(bytes)).toMatchObject({ ...wanted, at, id: expect.any(String) });
      expect(codec.decode(bytes)).toEqual(codec.decode(bytes));
    }
    const renaming: Codec<unknown> = format(z.object({ a: z.number() }).transform(({ a }) => ({ b: a })));
    expect(format().decode(renaming.encode({ a: 1 }))).toEqual({ a: 1 });
  });

  test('swaps a value that is stored with or without its defaults', () =>
    withView(async (root) => {
      const db = root.withCodec({ value: format(z.object({ role: z.string().default('user'), n: z.number() })) });
      await root.withCodec({ value: format() }).put('k', { n: 1 });
      for (const expected of [{ n: 1 }, { n: 2 }, { role: 'user', n: 3 }]) {
        expect(await db.compareAndSwap('k', { expected, value: { n: expected.n + 1 } })).toMatchObject({
          swapped: true,
        });
      }
      expect(await db.compareAndSwap('k', { expected: { n: 1 }, value: { n: 0 } })).toMatchObject({ swapped: false });
    }));

  test('compares the expected value through a wrapper that reverses the conversion', () =>
    withView(async (root) => {
      const inner = format(Item);
      const value: typeof inner = { ...inner, encode: ({ price }) => inner.encode({ price: price / 100 }) };
      const db = root.withCodec({ value });
      await db.put('k', { price: 30_000 });
      const swap = (price: number) => db.compareAndSwap('k', { expected: { price }, value: { price: 400 } });
      expect([await swap(300), await swap(30_000)]).toMatchObject([{ swapped: false }, { swapped: true }]);
    }));

  test('stores a null as it is, also if the schema generates a value for it', () => {
    const codec: Codec<unknown> = format(
      v.object({ note: v.nullable(v.string(), '(none)'), id: v.nullable(v.string(), () => randomUUID()) }),
    );
    expect(format().decode(codec.encode({ note: null, id: null }))).toEqual({ note: null, id: null });
  });

  test('knows a number that has moved within the array of a read', () =>
    withView(async (root) => {
      const db = root.withCodec({ value: format(z.array(Item.shape.price)) });
      await db.put('k', [2, 3]);
      const prices = (await db.get('k'))!;
      prices.shift();
      await expect(db.put('k', prices)).rejects.toThrow('convert it a second time');
      await expect(db.update('k', (list) => list!.slice(1))).rejects.toThrow('convert it a second time');
    }));

  test('takes an object from a read if nothing in it is converted twice', () =>
    withView(async (root) => {
      const Line = Item.extend({ n: z.number() }).transform((line) => ({ ...line, total: line.price * line.n }));
      const lines = root.withCodec({ value: format(Line) });
      await lines.put('line', { price: 3, n: 1 });
      const line = (await lines.get('line'))!;
      const texts = root.withCodec({ value: format(z.object({ price: z.number().transform((x) => `${x} ct`) })) });
      await texts.put('text', line);
      await lines.put('line', Object.assign(line, { price: 3, n: 2 }));
      const lists = root.withCodec({ value: format(z.array(Item.shape.price)) });
      await lists.put('list', [1, 100]);
      await lists.put('list', Object.assign((await lists.get('list'))!, [1, 100]));
      expect([await texts.get('text'), await lines.get('line'), await lists.get('list')]).toEqual([
        { price: '300 ct' },
        { price: 300, n: 2, total: 600 },
        [100, 10_000],
      ]);
    }));

  test('takes a flag that is computed from a default, and a date that another schema stores as text', () =>
    withView(async (root) => {
      const users = root.withCodec({
        value: format(
          z.object({ name: z.string().optional() }).transform(({ name }) => ({ name: name ?? 'x', isNew: !name })),
        ),
      });
      await users.put('user', {});
      await users.put('user', Object.assign((await users.get('user'))!, { name: 'ann' }));
      const dated = format(z.object({ at: z.number().transform((ms) => new Date(ms)) })).decode(
        format().encode({ at: 0 }),
      );
      const texts = root.withCodec({ value: json<unknown>(z.object({ at: z.string() })) });
      await texts.put('text', dated);
      expect([await users.get('user'), await texts.get('text')]).toEqual([
        { name: 'ann', isNew: false },
        { at: dated.at.toISOString() },
      ]);
    }));

  test('still knows an object from a read after many reads', () =>
    withView(async (root) => {
      const value = format(Item);
      const bytes = value.encode({ price: 3 });
      const items = Array.from({ length: 200 }, () => value.decode(bytes));
      await expect(root.withCodec({ value }).put('k', items.at(-1)!)).rejects.toThrow('convert it a second time');
    }));

  test('with strict, refuses a plain put that would not read back, and allows trimming', () =>
    withView(async (root) => {
      await expect(
        root.withCodec({ value: format({ schema: Item, strict: true }) }).put('k', { price: 3 }),
      ).rejects.toMatchObject({
        code: 'InvalidArgument',
        details: { key: 'k', field: 'price' },
      });
      expect(await root.has('k')).toBe(false);
      expect(format().decode(format({ schema: z.string().trim(), strict: true }).encode(' a '))).toBe('a');
    }));

  test('with encode, takes the output and stores the input', () => {
    const schema = z.object({
      n: z.codec(z.string(), z.number(), { decode: Number, encode: String }),
      name: z.string().trim(),
    });
    const codec = format({ schema, encode: (row) => z.encode(schema, row) });
    expectTypeOf(codec).toEqualTypeOf<Codec<{ n: number; name: string }>>();
    expectTypeOf(json({ schema, encode: (row) => z.encode(schema, row) })).toEqualTypeOf(codec);
    expect(format().decode(codec.encode({ n: 3, name: ' a' }))).toEqual({ n: '3', name: 'a' });
    expect(() => codec.encode({} as never)).toThrow(
      expect.objectContaining({ code: 'InvalidArgument', cause: expect.any(z.ZodError) }),
    );
    const rounding = format({ schema: Item, encode: ({ price }) => ({ price: Math.round(price / 100) }) });
    expect(() => rounding.encode({ price: 350 })).toThrow('the field price would not read back');
  });

  test('refuses options that would have no effect', () => {
    expect(() => format({ strict: true })).toThrow('Standard Schema');
    expect(() => format({ schema: Item, strict: 'yes' as never })).toThrow('true or false');
    expect(() => format({ schema: Item, encode: true as never })).toThrow('must be a function');
  });
});

/** A schema in both libraries, with a stored input and the function that reverses it. */
interface Field {
  readonly zod: z.ZodType;
  readonly valibot: v.GenericSchema;
  readonly input: unknown;
  readonly encode: (output: never) => unknown;
  /** The options with which no write of an output may be refused. */
  readonly worksWith: readonly string[];
}

const same = (value: unknown) => value;
const repeatable = (zod: z.ZodType, valibot: v.GenericSchema, input: unknown): Field => ({
  zod,
  valibot,
  input,
  encode: same,
  worksWith: ['strict', 'encode'],
});
const converted = (input: number, convert: (n: number) => unknown, encode?: Field['encode']): Field => ({
  zod: z.number().transform(convert),
  valibot: v.pipe(v.number(), v.transform(convert)),
  input,
  encode: encode ?? same,
  worksWith: encode ? ['encode'] : [],
});
const leaves = (n: number): Field[] => [
  repeatable(z.number(), v.number(), n),
  repeatable(z.string().trim(), v.pipe(v.string(), v.trim()), ` ${n}`),
  repeatable(
    z.string().default(randomUUID),
    v.optional(v.string(), () => randomUUID()),
    'id',
  ),
  repeatable(
    z
      .number()
      .nullish()
      .transform((x) => x ?? n),
    v.nullish(v.number(), n),
    null,
  ),
  repeatable(
    z.coerce.date(),
    v.pipe(
      v.unknown(),
      v.transform((x) => new Date(x as number)),
    ),
    n,
  ),
  converted(n, cents, (x: number) => x / 100),
  converted(n, String, Number),
  converted(
    n,
    (x) => new Set([x]),
    (set: Set<number>) => [...set][0],
  ),
  converted(n, (x) => Math.floor(x / 2)),
  converted(n, (x) => 5 - x),
];
const listOf = (item: Field): Field => ({
  ...item,
  zod: z.array(item.zod),
  valibot: v.array(item.valibot),
  input: [item.input, item.input],
  encode: (list: never[]) => list.map((one) => item.encode(one)),
});
const pairOf = ([a, b]: [Field, Field]): Field => ({
  zod: z.object({ a: a.zod, b: b.zod }),
  valibot: v.object({ a: a.valibot, b: b.valibot }),
  input: { a: a.input, b: b.input },
  encode: (pair: { a: never; b: never }) => ({ a: a.encode(pair.a), b: b.encode(pair.b) }),
  worksWith: a.worksWith.filter((option) => b.worksWith.includes(option)),
});
const leaf = fc.nat(4).chain((n) => fc.constantFrom(...leaves(n)));
const nested = (inner: fc.Arbitrary<Field>) => fc.oneof(leaf, inner.map(listOf), fc.tuple(inner, inner).map(pairOf));

test('with strict or encode, no reads and writes change a field that the program did not change', async () => {
  type Row = { a: unknown[]; b: number };
  const edits = fc.constantFrom<((row: Row) => Row)[]>(
    (row) => row,
    (row) => Object.assign(row, { b: row.b + 1 }),
    (row) => structuredClone({ ...row, b: row.b + 1 }),
    (row) => ({ ...row, a: [...row.a.slice(1), ...structuredClone(row.a.slice(0, 2))] }),
  );
  const keys = fc.constantFrom('x', 'y');
  const cases = fc.record({
    field: nested(nested(leaf)).map((item) => pairOf([listOf(item), leaves(0)[0]!])),
    library: fc.constantFrom('zod', 'valibot'),
    option: fc.constantFrom('strict', 'encode'),
    format: fc.constantFrom(...FORMATS.map(([, format]) => format)),
    steps: fc.array(fc.tuple(fc.constantFrom('put', 'update', 'swap', 'txPut', 'txUpdate'), edits, keys, keys), {
      minLength: 1,
      maxLength: 5,
    }),
  });
  const property = fc.asyncProperty(cases, ({ field, library, option, format, steps }) =>
    withView(async (root) => {
      const schema = field[library] as Schema<Row>;
      const value =
        option === 'strict'
          ? format({ schema, strict: true })
          : format({ schema, encode: (row) => field.encode(row as never) });
      const db = root.withCodec({ value });
      await Promise.all(['x', 'y'].map((key) => root.put(key, format().encode(field.input))));
      const model = { x: (await db.get('x'))!, y: (await db.get('y'))! };
      for (const [call, edit, from, to] of steps) {
        const calls = {
          put: async () => db.put(to, edit((await db.get(from))!)),
          update: () => db.update(to, (row) => edit(row!)),
          swap: async () => db.compareAndSwap(to, { expected: await db.get(to), value: edit((await db.get(from))!) }),
          txPut: () => db.transaction(async (tx) => tx.put(to, edit((await tx.get(from))!))),
          txUpdate: () => db.transaction((tx) => tx.update(to, (row) => edit(row!))),
        };
        const outcome = await calls[call]().then(
          () => 'written',
          (error: { code: string }) => error.code,
        );
        expect(field.worksWith.includes(option) ? ['written'] : ['written', 'InvalidArgument']).toContain(outcome);
        if (outcome === 'written') {
          model[to] = edit(structuredClone(model[call === 'update' || call === 'txUpdate' ? to : from]));
        }
        expect(await db.getMany(['x', 'y'])).toEqual([model.x, model.y]);
      }
    }),
  );
  await fc.assert(property, { numRuns: 150 });
});

test('strict refuses a conversion that changes a Date', () =>
  withView(async (root) => {
    const schema = z.object({ at: z.coerce.date().transform((at) => new Date(at.getTime() + 3_600_000)) });
    const db = root.withCodec({ value: json({ schema, strict: true }) });
    await expect(db.put('k', { at: new Date(0) })).rejects.toThrow('the field at would not read back unchanged');
  }));

test('a read returns the output although encode changes its argument', () =>
  withView(async (root) => {
    const encode = (item: { price: number }) => Object.assign(item, { price: item.price / 100 });
    await root.withCodec({ value: json() }).put('tea', { price: 3 });
    const db = root.withCodec({ value: json({ schema: Item, encode }) });
    expect(await db.get('tea')).toEqual({ price: 300 });
    await expect(db.put('tea', { price: 400 })).rejects.toThrow('would not read back unchanged');
    expect(await db.get('tea')).toEqual({ price: 300 });
  }));
