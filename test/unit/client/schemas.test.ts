/** The contract of codecs: a value reads back as it was written or is refused, and a write-back changes only what the program changed. */
import { type } from 'arktype';
import * as v from 'valibot';
import { describe, expect, expectTypeOf, test, vi } from 'vitest';
import { z } from 'zod';
import type { ValueCodec } from '../../../src/client/kv/schema.ts';
import { msgpack } from '../../../src/client/kv/msgpack-codec.ts';
import { all, type Braid, bytes, type Codec, DELETE, json, type Schema, utf8 } from '../../../src/index.ts';
import { withView } from './fake-view.ts';

type Row = Record<string, unknown>;
type Format = (options?: { schema?: unknown; encode?: (output: never) => unknown }) => Codec<Row>;

const FORMATS = [
  ['json', json as Format],
  ['msgpack', msgpack as Format],
] as const;

const cents = (euros: number) => euros * 100;
const Priced = z.object({ price: z.number().transform(cents), n: z.number() });
const Secret = z
  .object({ cipher: z.string(), n: z.number() })
  .transform((row) => ({ ...row, plain: atob(row.cipher) }));

const refusal = (field: string, more: object = {}) => ({
  code: 'InvalidArgument',
  outcome: 'not-applied',
  message: expect.stringMatching(new RegExp(`"k".*${field === '' ? 'the value' : `field ${field}`}`)),
  details: { key: 'k', field },
  ...more,
});

class Money {
  readonly #cents: number;
  constructor(amount: number) {
    this.#cents = amount;
  }
  toJSON(): number {
    return this.#cents;
  }
}

class Tags extends Set<string> {}

test.each<[string, Codec<never>, unknown, string]>([
  ['a Set in JSON', json(), { a: new Set([1]) }, 'a'],
  ['a Map in JSON', json(), [new Map([[1, 2]])], '0'],
  ['an Error in JSON', json(), { a: { b: new Error('x') } }, 'a.b'],
  ['NaN in JSON', json(), Number.NaN, ''],
  ['a Date in JSON', json(), { at: new Date(0) }, 'at'],
  ['bytes in JSON', json(), { a: Uint8Array.of(1) }, 'a'],
  ['undefined in a JSON array', json(), [1, undefined], '1'],
  ['a named field of an array in JSON', json(), { a: Object.assign([1], { total: 5 }) }, 'a.total'],
  ['a named field of an array in MessagePack', msgpack(), /b/.exec('ab'), 'index'],
  ['a function in JSON', json(), { a: () => 1 }, 'a'],
  ['a small bigint in JSON', json({ numbers: 'bigint' }), { id: 5n }, 'id'],
  ['private fields in MessagePack', msgpack(), { price: new Money(1) }, 'price'],
  ['a subclass in MessagePack', msgpack(), { tags: new Tags() }, 'tags'],
  ['a class in a Map in MessagePack', msgpack(), new Map([['a', new URL('file:///a')]]), '0.1'],
])('%s is refused', (_, value, given, field) =>
  withView(async (root) => {
    const hint = expect.stringMatching(/^(JSON|MessagePack) keeps/);
    await expect(root.withCodec({ value }).put('k', given as never)).rejects.toMatchObject(refusal(field, { hint }));
    expect(await root.has('k')).toBe(false);
  }),
);

test.each([utf8, bytes])('half a character is refused as a value', (value) =>
  withView(async (root) => {
    const db = root.withCodec({ value: value as Codec<string> });
    await expect(db.put('k', '😀'.slice(0, 1))).rejects.toThrow(/"k".*unpaired surrogate/);
    expect(await root.has('k')).toBe(false);
  }),
);

test('JSON keeps half a character and objects without a prototype, and takes undefined for absent', () => {
  const value = Object.assign(Object.create(null), { text: '\ud83d', toString: undefined, list: [null, -0] });
  expect(json().decode(json().encode(value))).toEqual({ text: '\ud83d', list: [null, 0] });
});

test('validate checks writes, and its own error reaches a reader', () =>
  withView(async (root) => {
    const db = root.withCodec({ value: json({ validate: (value) => z.object({ n: z.number() }).parse(value) }) });
    await expect(db.put('k', { n: 'one' } as never)).rejects.toMatchObject({
      code: 'InvalidArgument',
      details: { key: 'k' },
      cause: expect.any(z.ZodError),
    });
    expect(await root.has('k')).toBe(false);
    await root.put('k', '{}');
    await expect(db.get('k')).rejects.toBeInstanceOf(z.ZodError);
    await expect(db.increment('hits')).rejects.toThrow('increment cannot check its result');
  }));

const edit = (row: Row | undefined) => ({ ...row, n: 2 });
const WRITE_BACKS: [string, (db: Braid<string, Row>) => Promise<unknown>][] = [
  ['update', (db) => db.update('k', edit)],
  ['tx.update', (db) => db.transaction((tx) => tx.update('k', edit))],
  ['tx.get', (db) => db.transaction(async (tx) => tx.put('k', edit(await tx.get('k'))))],
  ['details', (db) => db.transaction(async (tx) => tx.put('k', edit((await tx.get('k', { details: true }))!.value)))],
  ['tx.getMany', (db) => db.transaction(async (tx) => tx.put('k', edit((await tx.getMany(['k']))[0])))],
  ['tx.scan', (db) => db.transaction(async (tx) => tx.put('k', edit((await tx.scan(all()).toArray())[0]!.value)))],
  [
    'tx.page',
    (db) => db.transaction(async (tx) => tx.put('k', edit((await tx.page(all(), { limit: 1 })).entries[0]!.value))),
  ],
  [
    'ifRevision',
    async (db) => {
      const { value, revision } = (await db.get('k', { details: true }))!;
      return db.compareAndSwap('k', { ifRevision: revision!, value: edit(value) });
    },
  ],
];

describe.each(FORMATS)('%s', (_, format) => {
  const stored = (root: unknown) => (root as Braid).withCodec({ key: utf8, value: format() });
  const viewOf = (root: unknown, value: Codec<Row>) => (root as Braid).withCodec({ key: utf8, value });

  test.each<[string, Parameters<Format>[0], Row, string]>([
    [
      'a field that the schema drops',
      { schema: z.object({ name: z.string() }) },
      { name: 'a', password: 'x' },
      'password',
    ],
    ['an omitted default', { schema: z.object({ role: z.string().default('user') }) }, {}, 'role'],
    ['text that the schema trims', { schema: z.object({ name: z.string().trim() }) }, { name: ' a' }, 'name'],
    [
      'an element that the schema adds',
      { schema: z.object({ a: z.array(z.number()).transform((a) => [...a, 0]) }) },
      { a: [1] },
      'a.length',
    ],
    ['a converted field', { schema: Priced }, { price: 3, n: 1 }, 'price'],
    [
      'a renamed field that encode forgets',
      {
        schema: z.object({ is_admin: z.boolean().default(false) }).transform((row) => ({ isAdmin: row.is_admin })),
        encode: () => ({}),
      },
      { isAdmin: true },
      'isAdmin',
    ],
    [
      'private fields that encode changes',
      { schema: z.object({ a: z.number().transform((n) => new Money(n)) }), encode: () => ({ a: 1 }) },
      { a: new Money(2) },
      'a',
    ],
  ])('a put with %s is refused', (_, options, value, field) =>
    withView(async (root) => {
      const hint = expect.stringContaining('schema.parse(input)');
      await expect(viewOf(root, format(options)).put('k', value)).rejects.toMatchObject(refusal(field, { hint }));
      expect(await root.has('k')).toBe(false);
    }),
  );

  describe.each<[string, z.ZodType, Row, Row, string]>([
    ['a newer field', z.object({ n: z.number() }), { n: 1, newer: 1 }, { n: 1 }, 'newer'],
    ['a missing field', z.object({ n: z.number(), a: z.number().default(0) }), { n: 1 }, { n: 1, a: 0 }, 'a'],
    ['a decrypted field', Secret, { cipher: 'aGk=', n: 1 }, { cipher: 'aGk=', n: 1, plain: 'hi' }, 'plain'],
    ['euros', Priced, { price: 3, n: 1 }, { price: 300, n: 1 }, 'price'],
    [
      'a fallback',
      z.object({ role: z.enum(['user']).catch('user'), n: z.number() }),
      { role: 'owner', n: 1 },
      { role: 'user', n: 1 },
      'role',
    ],
  ])('a record with %s', (_, schema, row, output, field) => {
    test('can be read, replaced and deleted, but not written back', () =>
      withView(async (root) => {
        await stored(root).put('k', row);
        const db = viewOf(root, format({ schema }));
        expect(await db.get('k')).toEqual(output);
        const hint = expect.stringMatching(/keeps unknown fields.*encode/);
        for (const [name, writeBack] of WRITE_BACKS) {
          // A swap checks its new value first, and that refusal has another hint.
          const more = name === 'ifRevision' && ['price', 'a', 'plain'].includes(field) ? {} : { hint };
          await expect(writeBack(db), name).rejects.toMatchObject(refusal(field, more));
        }
        expect((await db.update('k', (same) => same)).value).toEqual(output);
        expect((await db.update('k', (same) => ({ ...same }), { ttlMs: 60_000 })).value).toEqual(output);
        expect(await db.ttl('k')).toBeLessThanOrEqual(60_000);
        await expect(db.compareAndSwap('k', { expected: output, value: edit(output) })).rejects.toMatchObject(
          refusal(field),
        );
        expect(await stored(root).get('k')).toEqual(row);
        await db.transaction(async (tx) => tx.use(stored(root)).put('copy', { n: (await tx.get('k'))!['n'] }));
        await db.update('k', () => DELETE);
        expect(await stored(root).getMany(['k', 'copy'])).toEqual([undefined, { n: 1 }]);
      }));
  });

  test('a swap that fails or deletes is not a write-back', () =>
    withView(async (root) => {
      const db = viewOf(root, format({ schema: z.object({ n: z.number() }) }));
      const put = async () => (await stored(root).put('k', { n: 1, newer: 1 }, { details: true })).revision!;
      const [outdated, current] = [await put(), await put()];
      expect(await db.compareAndSwap('k', { ifRevision: outdated, value: { n: 2 } })).toMatchObject({ swapped: false });
      expect(await db.compareAndSwap('k', { ifRevision: current, value: undefined })).toMatchObject({ swapped: true });
      await put();
      expect(await db.compareAndSwap('k', { expected: { n: 1 }, value: undefined })).toMatchObject({ swapped: true });
    }));

  test.each(WRITE_BACKS)(
    '%s keeps a newer field with a loose schema, and stores no secret with encode',
    (_, writeBack) =>
      withView(async (root) => {
        await stored(root).put('k', { cipher: 'aGk=', n: 1 });
        await writeBack(viewOf(root, format({ schema: z.looseObject({ n: z.number() }) })));
        expect(await stored(root).get('k')).toEqual({ cipher: 'aGk=', n: 2 });
        await stored(root).put('k', { cipher: 'aGk=', n: 1 });
        await writeBack(viewOf(root, format({ schema: Secret, encode: ({ cipher, n }: Row) => ({ cipher, n }) })));
        expect(await stored(root).get('k')).toEqual({ cipher: 'aGk=', n: 2 });
      }),
  );

  test.each<[string, Row, string]>([
    ['newer', { n: 1, address: { city: 'Bern' }, items: [], newer: 1 }, 'the value'],
    ['address.zip', { n: 1, address: { city: 'Bern', zip: 3000 }, items: [] }, 'the nested object address'],
    ['items.1.tax', { n: 1, address: { city: 'Bern' }, items: [{ id: 1 }, { id: 2, tax: 8 }] }, 'object items.1'],
  ])('encode does not permit a write-back that loses the field %s', (field, row, holder) =>
    withView(async (root) => {
      await stored(root).put('k', row);
      const schema = z.object({
        n: z.number(),
        plan: z.string().default('free'),
        address: z.object({ city: z.string() }),
        items: z.array(z.object({ id: z.number() })),
      });
      const db = viewOf(root, format({ schema, encode: (value) => value }));
      const hint = expect.stringContaining(`${holder} with a schema that keeps unknown fields`);
      for (const [name, writeBack] of WRITE_BACKS) {
        await expect(writeBack(db), name).rejects.toMatchObject(refusal(field, { hint }));
      }
      await db.update('k', (same) => same);
      expect(await stored(root).get('k')).toEqual(row);
    }),
  );

  test('encode may remove a stored field that the schema keeps, or restore one that it has renamed', () =>
    withView(async (root) => {
      await stored(root).put('k', { n: 1, old: 1, snake_case: 1 });
      const schema = z
        .object({ n: z.number(), old: z.number().optional(), snake_case: z.number() })
        .transform(({ n, old, snake_case }) => ({ n, old, camelCase: snake_case }));
      const db = viewOf(root, format({ schema, encode: ({ n, camelCase }: Row) => ({ n, snake_case: camelCase }) }));
      await db.update('k', (row) => ({ ...row, n: 2, old: undefined }));
      expect(await stored(root).get('k')).toEqual({ n: 2, snake_case: 1 });
    }));

  test('any update removes a stored field that the schema returns as undefined', () =>
    withView(async (root) => {
      await stored(root).put('k', { n: 1, old: 1 });
      const schema = z.looseObject({}).transform((row) => ({ ...row, old: undefined }));
      await viewOf(root, format({ schema, encode: ({ n }: Row) => ({ n }) })).update('k', (row) => row);
      expect(await stored(root).get('k')).toStrictEqual({ n: 1 });
    }));

  test.each<[string, (row: Row) => unknown, (row: Row) => Row]>([
    ['plain', (row) => ({ ...row, plain: 'hi' }), (row) => row],
    ['plain', (row) => Object.assign(row, { plain: 'hi' }), (row) => row],
    [
      'cards.1.plain',
      (row) => ({
        ...row,
        cards: (row['cards'] as Row[]).map((card) => (card['cipher'] ? { ...card, plain: 'hi' } : card)),
      }),
      (row) => ({ ...row, cards: [{}, ...(row['cards'] as Row[])] }),
    ],
  ])('a put of the field %s, which a read has added, is refused (%#)', (field, add, change) =>
    withView(async (root) => {
      const row = { n: 1, cards: [{ cipher: 'aGk=' }] };
      await stored(root).put('source', row);
      const validate = (value: Row) => ({ value: add(value) });
      const db = viewOf(root, format({ schema: { '~standard': { version: 1, validate } } }));
      const put = db.put('k', { ...change((await db.get('source'))!), n: 2 });
      await expect(put).rejects.toMatchObject(refusal(field, { hint: expect.stringContaining('encode') }));
      expect(await root.has('k')).toBe(false);
    }),
  );

  test('one more cent is one more cent', () =>
    withView(async (root) => {
      await stored(root).put('k', { price: 3, n: 1 });
      const encode = (row: { price: number }) => ({ ...row, price: row.price / 100 });
      const db = viewOf(root, format({ schema: Priced, encode }));
      await db.update('k', (row) => ({ ...row, price: (row!['price'] as number) + 1 }));
      expect([await db.get('k'), await stored(root).get('k')]).toEqual([
        { price: 301, n: 1 },
        { price: 3.01, n: 1 },
      ]);
    }));

  test('a codec that wraps another one, and a schema that changes its argument, hide no write-back', () =>
    withView(async (root) => {
      const validate = (row: unknown) => ({ value: Object.assign(row as Row, { added: 1 }) });
      const reversed = (inner: Codec<Row>): Codec<Row> => ({
        encode: (row) => inner.encode(row).toReversed(),
        decode: (data) => inner.decode(data.toReversed()),
      });
      await viewOf(root, reversed(format())).put('k', { n: 1 });
      const db = viewOf(root, reversed(format({ schema: { '~standard': { version: 1, validate } } })));
      for (const [name, writeBack] of WRITE_BACKS) {
        await expect(writeBack(db), name).rejects.toMatchObject(refusal('added'));
      }
    }));

  test('an update that returns its argument stores the new shape once', () =>
    withView(async (root) => {
      await stored(root).put('k', { n: 1 });
      const schema = z.object({ role: z.string().default('user'), n: z.number() });
      const db = viewOf(root, format({ schema, encode: (row) => row }));
      const { revision } = await db.update('k', (row) => row);
      expect(await stored(root).get('k')).toEqual({ n: 1, role: 'user' });
      expect((await db.update('k', (row) => row)).revision).toBe(revision);
      // The order of the fields is no reason to write.
      const written = await stored(root).put('k', { n: 1, role: 'user' }, { details: true });
      expect((await db.update('k', (row) => row)).revision).toBe(written.revision);
    }));

  test('a read calls the schema once', () =>
    withView(async (root) => {
      await stored(root).put('k', { n: 1 });
      const validate = vi.fn((value: unknown) => ({ value }));
      const db = viewOf(root, format({ schema: { '~standard': { version: 1, validate } } }));
      await db.get('k');
      await db.scan(all()).toArray();
      await db.transaction((tx) => tx.get('k'));
      expect(validate.mock.calls).toEqual([[{ n: 1 }], [{ n: 1 }], [{ n: 1 }]]);
    }));

  test('encode needs a schema', () => {
    expect(() => format({ schema: Priced, encode: true as never })).toThrow('must be a function');
    expect(() => format({ encode: (row) => row })).toThrow('needs a schema');
  });
});

test('TypeScript requires encode if the input and the output of a schema differ', () => {
  const User = z.object({ name: z.string(), note: z.string().optional() });
  type User = z.infer<typeof User>;
  const generic = <T>(schema: Schema<T>) => json(schema);
  for (const codec of [json(User), json({ schema: User }), msgpack(User), generic(User)]) {
    expectTypeOf(codec).toEqualTypeOf<ValueCodec<User>>();
  }
  const ark = json(type({ n: 'number' }));
  expectTypeOf(ark).toEqualTypeOf<ValueCodec<{ n: number }>>();
  const valibot = json(v.object({ n: v.number() }));
  expectTypeOf(valibot).toEqualTypeOf<ValueCodec<{ n: number }>>();
  const WithRole = User.extend({ role: z.string().default('user') });
  // @ts-expect-error A default makes a field of the input optional.
  json(WithRole);
  // @ts-expect-error The same holds with braces.
  json({ schema: WithRole });
  // @ts-expect-error The same holds for MessagePack.
  msgpack({ schema: WithRole });
  // @ts-expect-error The same holds for Valibot.
  json(v.object({ role: v.optional(v.string(), 'user') }));
  // @ts-expect-error A schema of ArkType does not pass as a function.
  json(type({ n: 'string.numeric.parse' }));
  // @ts-expect-error The output lacks a field.
  json(User.extend({ id: z.number() }).transform(({ name }) => ({ name })));
  const codec = json({ schema: WithRole, encode: (user) => user });
  expectTypeOf(codec).toEqualTypeOf<ValueCodec<z.output<typeof WithRole>, z.input<typeof WithRole>>>();
  // @ts-expect-error A write takes the output.
  expect(() => codec.encode({ name: 'ann' })).toThrow('the field role would be added');
});

test('a field that validate has added is refused at any depth, in place of null, and by another codec of the same function', () => {
  const validate = (stored: unknown) => {
    const value = stored as { card: { sealed?: string }; sealed?: string };
    return {
      ...value,
      card: { ...value.card, ...(value.card.sealed && { plain: 'S' }) },
      ...(value.sealed && { plain: 'T' }),
    };
  };
  const read = (stored: object) => json({ validate }).decode(json().encode(stored));
  const [deep, shallow] = [read({ card: { sealed: 's', plain: null } }), read({ card: {}, sealed: 't' })];
  expect(() => json({ validate }).encode(deep)).toThrow('the field card.plain was added');
  expect(() => json({ validate }).encode(shallow)).toThrow('the field plain was added');
  expect(json({ validate }).encode({ card: {}, other: { plain: 'x' } } as never).length).toBe(33);
});
