/** The three rules of schemas: what a read calls, what a write stores, and what strict and encode guarantee. */
import { randomUUID } from 'node:crypto';
import * as v from 'valibot';
import { describe, expect, test, vi } from 'vitest';
import { z } from 'zod';
import { convertedFields } from '../../../src/client/kv/conversions.ts';
import { msgpack } from '../../../src/client/kv/msgpack-codec.ts';
import { all, type Codec, json } from '../../../src/index.ts';
import { withView } from './fake-view.ts';

const storedBy = (codec: Codec<never, unknown> | Codec<unknown>, value: unknown) =>
  json().decode(codec.encode(value as never));
const Item = z.object({ price: z.number().transform((euros) => euros * 100) });

describe('a read calls the function once, with the stored value', () => {
  test('a function that renames a field sees only stored rows', () =>
    withView(async (root) => {
      const rows = Array.from({ length: 200 }, (_, i) => ({ user_id: i }));
      await Promise.all(rows.map((row, i) => root.put(`k${1000 + i}`, JSON.stringify(row))));
      const validate = vi.fn((row: unknown) => ({ userId: (row as { user_id: number }).user_id }));
      expect(
        await root
          .withCodec({ value: json({ validate }) })
          .scan(all())
          .toArray(),
      ).toHaveLength(200);
      expect(validate.mock.calls.flat()).toEqual(rows);
    }));

  test('a function that keeps one object for each id converts once', () =>
    withView(async (root) => {
      const known = { id: 1, price: 0 };
      const validate = (row: unknown) => Object.assign(known, { price: (row as typeof known).price * 100 });
      await root.put('k', '{"id":1,"price":3}');
      expect(await root.withCodec({ value: json({ validate }) }).get('k')).toEqual({ id: 1, price: 300 });
    }));

  test.each([{}, { strict: true }, { encode: vi.fn() }])('so does a schema with the options %o', (options) => {
    const convert = vi.fn((euros: number) => euros * 100);
    const codec = json({ schema: z.object({ price: z.number().transform(convert) }), ...options });
    expect(codec.decode(json().encode({ price: 3 }))).toEqual({ price: 300 });
    expect([convert.mock.calls.length, options.encode?.mock.calls.length ?? 0]).toEqual([1, 0]);
  });

  test.each<[string, (row: never) => unknown]>([
    ['in place', (row: { price: number }) => Object.assign(row, { price: row.price * 100 })],
    ['to a Map', (row: { tags: object }) => ({ ...row, tags: new Map(Object.entries(row.tags)) })],
  ])('an object that was converted %s is still not written back', (_, validate) =>
    withView(async (root) => {
      await root.put('k', '{"price":3,"tags":{"a":1}}');
      const db = root.withCodec({ value: json({ validate: validate as (row: unknown) => unknown }) });
      await expect(db.put('copy', await db.get('k'))).rejects.toThrow('convert it a second time');
    }),
  );

  class Order {
    readonly lines: unknown[];
    constructor(row: unknown) {
      this.lines = (row as { lines: unknown[] }).lines.map((line) => Item.parse(line));
    }
    toJSON(): unknown {
      return { lines: this.lines };
    }
  }
  const cents = Item.shape.price;

  test.each<[string, Codec<unknown>, unknown]>([
    ['an object with toJSON', json<unknown>((row) => new Order(row)), { lines: [{ price: 3 }] }],
    ['a Map', msgpack<unknown>(z.object({ m: z.map(z.string(), cents) })), { m: new Map([['a', 3]]) }],
    ['a Set', msgpack<unknown>(z.object({ s: z.set(cents) })), { s: new Set([3]) }],
    ['a list that it extends', json<unknown>(z.array(z.number()).transform((list) => [...list, 0])), [1]],
  ])('neither is what a read has converted in %s', (_, value, input) =>
    withView(async (root) => {
      const db = root.withCodec({ value });
      await db.put('k', input);
      await expect(db.put('copy', await db.get('k'))).rejects.toThrow('convert it a second time');
      await db.put('copy', input);
    }),
  );

  test('a conversion in place is still noticed after many reads', () =>
    withView(async (root) => {
      const codec = json((row) => Object.assign(row as object, Item.parse(row)));
      Array.from({ length: 200 }, () => codec.decode(json().encode({ price: 3 })));
      await root.put('k', '{"price":3}');
      const db = root.withCodec({ value: codec });
      await expect(db.put('copy', (await db.get('k'))!)).rejects.toThrow('convert it a second time');
    }));

  test('a transaction remembers a converted value after it has read many megabytes', () =>
    withView(async (root) => {
      const keys = Array.from({ length: 10 }, (_, i) => `large${i}`);
      await Promise.all(keys.map((key) => root.put(key, JSON.stringify({ price: 0, text: 'x'.repeat(500_000) }))));
      await root.put('k', '{"price":3}');
      const written = root.withCodec({ value: json(z.object(Item.shape)) }).transaction(async (tx) => {
        const item = await tx.get('k');
        await tx.getMany(keys);
        tx.put('k', { ...item! });
      });
      await expect(written).rejects.toThrow('convert it a second time');
    }));

  test('only the latest read of an object is remembered', () => {
    const known = {};
    const codec = json((row) => Object.assign(known, Item.parse(row)));
    [1, 2, 3].forEach((price) => codec.decode(json().encode({ price })));
    expect(convertedFields.get(known)).toMatchObject([{ name: 'price', before: 300, after: 3 }]);
  });

  test('an object from one schema is input for another that converts the same field', () =>
    withView(async (root) => {
      await root.put('old', '{"price":"3"}');
      const old = root.withCodec({ value: json(z.object({ price: z.string().transform(Number) })) });
      const items = root.withCodec({ value: json(Item) });
      await items.put('new', (await old.get('old'))!);
      await items.transaction(async (tx) => tx.put('newer', (await tx.use(old).get('old'))!));
      expect(await items.getMany(['new', 'newer'])).toEqual([{ price: 300 }, { price: 300 }]);
    }));
});

describe('a write stores what the program gave, and the defaults of omitted fields', () => {
  const fields = { cipher: z.string(), role: z.enum(['user', 'admin']).default('user') };
  const decrypt = <T extends { cipher: string }>(row: T) => ({ ...row, plain: atob(row.cipher) });
  const SCHEMAS = {
    'drops unknown fields': z.object(fields).transform(decrypt),
    'keeps unknown fields': z.looseObject(fields).transform(decrypt),
    'refuses unknown fields': z.strictObject(fields).transform(decrypt),
    'declares the field': z.object({ ...fields, plain: z.email().optional() }).transform(decrypt),
    'declares a date': z
      .object({ ...fields, born: z.date().or(z.iso.datetime()).optional() })
      .transform((row) => ({ ...row, born: new Date(0) })),
    'adds an object': z
      .object({ ...fields, key: z.object({ text: z.string(), nonce: z.number() }).optional() })
      .transform((row) => ({ ...row, key: { text: atob(row.cipher), nonce: 1 } })),
    'adds the time of the read': z
      .object(fields)
      .transform((row) => ({ ...row, read: decrypt({ ...row, at: randomUUID() }) })),
  };
  const cipher = btoa('ann@example.com');

  test.each(Object.entries(SCHEMAS))('a schema that %s does not store what it decrypts', (_, schema) => {
    expect(storedBy(json<unknown>(schema), { cipher })).toEqual({ cipher, role: 'user' });
    const list = msgpack<unknown>(z.array(schema)).encode([{ cipher }, { cipher, role: 'admin' }]);
    expect(msgpack().decode(list)).toEqual([
      { cipher, role: 'user' },
      { cipher, role: 'admin' },
    ]);
  });

  test.each([{ strict: true }, { encode: (row: unknown) => row }])('neither does one with %o', (options) => {
    const codec = json<unknown>({ schema: SCHEMAS['keeps unknown fields'], ...options });
    expect(storedBy(codec, { cipher })).toEqual({ cipher, role: 'user' });
  });

  describe.each([{}, { strict: true }])('with the options %o', (options) => {
    const stored = (schema: z.ZodType, value: unknown) => storedBy(json<unknown>({ schema, ...options }), value);

    test('a secret that is computed from a generated default is not stored', () => {
      const schema = z.object({ id: z.uuid().default(randomUUID) }).transform((row) => ({ ...row, key: btoa(row.id) }));
      expect(stored(schema, {})).toEqual({ id: expect.any(String) });
    });

    test('a secret within a default is not stored', () => {
      const login = z.object({ ...fields, cipher: z.string().default(cipher) }).transform(decrypt);
      const schema = z.object({ login: login.prefault({}), others: z.array(login).prefault([{}]) });
      expect(stored(schema, {})).toEqual({ login: { cipher, role: 'user' }, others: [{ cipher, role: 'user' }] });
    });

    test('a default keeps a field that the schema limits', () => {
      const limits = z.object({ id: z.string(), n: z.number().transform((n) => Math.min(n, 10)) });
      const schema = z.object({ limits: limits.prefault(() => ({ id: randomUUID(), n: 10 })) });
      expect(stored(schema, {})).toEqual({ limits: { id: expect.any(String), n: 10 } });
    });
  });

  test('strict stores no computed field, whenever the clock advances', () => {
    const outcomes = Array.from({ length: 30 }, (_, tickAt) => {
      let calls = 0;
      const schema = z.object(fields).transform((row) => ({ ...decrypt(row), readAt: Number(calls++ > tickAt) }));
      try {
        return JSON.stringify(storedBy(json({ schema, strict: true }), { cipher }));
      } catch (error) {
        return (error as Error).message;
      }
    });
    expect(new Set(outcomes)).toEqual(
      new Set([JSON.stringify({ cipher, role: 'user' }), 'the field readAt would not read back unchanged']),
    );
  });

  test('encode stores a generated default that the schema renames', () => {
    const schema = z.object({ user_id: z.uuid().default(randomUUID) }).transform((row) => ({ userId: row.user_id }));
    const codec = json({ schema, encode: ({ userId }) => ({ user_id: userId }) });
    expect(storedBy(codec, {})).toEqual({ user_id: expect.any(String) });
  });

  test('a computed field may have the name of a default elsewhere', () => {
    const schema = z.object({
      user: z.object({ plain: z.enum(['no']).default('no') }),
      secret: z.looseObject({ cipher: z.string() }).transform(decrypt),
    });
    expect(storedBy(json<unknown>(schema), { user: {}, secret: { cipher } })).toEqual({
      user: { plain: 'no' },
      secret: { cipher },
    });
  });

  test('a null stays, although the clock advances', () => {
    let now = 0;
    const codec = json(v.object({ endedAt: v.nullable(v.number(), () => now++), n: v.optional(v.number(), 1) }));
    expect(storedBy(codec, { endedAt: null })).toEqual({ endedAt: null, n: 1 });
  });

  test('the trials of a list do not grow with its length', () => {
    const check = vi.fn(() => true);
    const codec = json<unknown>(
      z.array(z.object({ id: z.uuid().default(randomUUID), on: z.boolean().default(false) })).refine(check),
    );
    const stored = storedBy(
      codec,
      Array.from({ length: 500 }, () => ({})),
    );
    expect(stored).toEqual(Array.from({ length: 500 }, () => ({ id: expect.any(String), on: false })));
    expect(check.mock.calls.length).toBeLessThan(10);
  });
});

describe('with strict or encode, a write reads back as it was passed, or is refused', () => {
  const Post = z.object({
    id: z.string().default(randomUUID),
    title: z.string().trim(),
    status: z.string().default('draft'),
    note: z.string().optional(),
  });
  const forgetting = (name: string) => json({ schema: Post, encode: (post) => ({ ...post, [name]: undefined }) });

  test.each(['status', 'note', 'id'])('encode forgets the field %s', (name) =>
    withView(async (root) => {
      await root.put('k', '{"title":"a"}');
      const update = root.withCodec({ value: forgetting(name) }).update('k', (post) => ({ ...post!, [name]: 'live' }));
      await expect(update).rejects.toMatchObject({ code: 'InvalidArgument', details: { field: name } });
      expect(await root.withCodec({ value: json() }).get('k')).toEqual({ title: 'a' });
    }),
  );

  test.each<[string, z.ZodType, unknown]>([
    ['NaN', z.number().nullable(), NaN],
    ['Infinity', z.unknown(), Infinity],
    ['a Date', z.string(), new Date(0)],
    ['a Map', z.record(z.string(), z.number()), new Map([['a', 1]])],
  ])('JSON loses %s', (_, schema, value) => {
    expect(() => json({ schema, strict: true }).encode(value)).toThrow('the value would not read back unchanged');
    expect(() => json({ schema: z.object({ n: schema }), strict: true }).encode({ n: value })).toThrow('the field n');
  });

  test('the schema may still trim, fill in and compute', () => {
    const schema = Post.transform((post) => ({ ...post, length: post.title.length }));
    const codec = json({ schema, encode: ({ title, status, id }) => ({ title: title.trim(), status, id }) });
    const post = codec.decode(codec.encode({ title: ' ab', status: 'live', length: 9 } as never));
    expect(post).toEqual({ id: expect.any(String), title: 'ab', status: 'live', length: 2 });
  });

  test('both options work with validate', () =>
    withView(async (root) => {
      const validate = (row: unknown) => Item.parse(row);
      const db = root.withCodec({ value: json({ validate, encode: ({ price }) => ({ price: price / 100 }) }) });
      await db.put('k', { price: 300 });
      await db.update('k', (item) => ({ price: item!.price + 100 }));
      expect([await db.get('k'), await root.withCodec({ value: json() }).get('k')]).toEqual([
        { price: 400 },
        { price: 4 },
      ]);
      const strict = root.withCodec({ value: json({ validate, strict: true }) });
      await expect(strict.put('k', { price: 3 })).rejects.toThrow('the field price would not read back');
      await expect(strict.put('k', {} as never)).rejects.toMatchObject({ code: 'InvalidArgument' });
      await root.put('k', '{}');
      await expect(db.get('k')).rejects.toMatchObject({ code: 'Codec' });
    }));
});
