/** For generated schemas, values and calls: every accepted write reads back equal, and no update changes a field that it left alone. */
import { type } from 'arktype';
import * as fc from 'fast-check';
import * as v from 'valibot';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { msgpack } from '../../src/client/kv/msgpack-codec.ts';
import { type Codec, json, utf8 } from '../../src/index.ts';
import { withView } from '../unit/client/fake-view.ts';

type Row = Record<string, unknown>;
type Format = (options?: object) => Codec<Row>;

/** One field in each library, and the function that turns its output into its input. */
interface Field {
  readonly zod: z.ZodType;
  readonly valibot: v.GenericSchema;
  readonly arktype: unknown;
  readonly encode: (output: never) => unknown;
}

const same = (value: unknown) => value;
const converted = (convert: (n: number) => unknown, encode: Field['encode']): Field => ({
  zod: z.number().transform(convert),
  valibot: v.pipe(v.number(), v.transform(convert)),
  arktype: type('number').pipe(convert),
  encode,
});
const NUMBER: Field = { zod: z.number(), valibot: v.number(), arktype: 'number', encode: same };
const LEAVES: Field[] = [
  NUMBER,
  { zod: z.unknown().optional(), valibot: v.optional(v.unknown()), arktype: 'unknown?', encode: same },
  { zod: z.number().default(7), valibot: v.optional(v.number(), 7), arktype: 'number = 7', encode: same },
  { zod: z.string().trim(), valibot: v.pipe(v.string(), v.trim()), arktype: 'string.trim', encode: same },
  converted(
    (n) => n * 4,
    (n: number) => n / 4,
  ),
  converted(
    (n) => new Date(n),
    (at: Date) => at.getTime(),
  ),
  // A fallback, and a conversion whose encode forgets the field.
  converted((n) => (n < 2 ? n : 0), same),
  converted(String, () => 0),
];

function objectOf(fields: Record<string, Field>, keepsUnknown: boolean): Field {
  const shape = (library: keyof Field) =>
    Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, field[library]])) as never;
  return {
    zod: (keepsUnknown ? z.looseObject : z.object)(shape('zod')),
    valibot: keepsUnknown ? v.looseObject(shape('valibot')) : v.object(shape('valibot')),
    arktype: (type.raw(shape('arktype')) as type.Any).onUndeclaredKey(keepsUnknown ? 'ignore' : 'delete'),
    encode: (row: Row) => ({
      ...row,
      ...Object.fromEntries(Object.entries(fields).map(([name, { encode }]) => [name, encode(row[name] as never)])),
    }),
  };
}

const TEXT = LEAVES[3];
const ODD = [undefined, null, Number.NaN, new Date(1), new Set([1]), ' a', 'a', { x: [undefined] }];
/** A leaf with a stored input that it accepts. */
const leaf = fc.tuple(fc.oneof(fc.constant(NUMBER), fc.constantFrom(...LEAVES)), fc.nat(3)).map(([field, n]) => ({
  field,
  input: field === TEXT ? ' a'.slice(n % 2) : field === LEAVES[2] && !n ? undefined : n,
}));
const recordOf = (inner: fc.Arbitrary<{ field: Field; input: unknown }>) =>
  fc.tuple(inner, leaf, fc.boolean(), fc.boolean()).map(([a, b, keepsUnknown, hasNewer]) => ({
    field: objectOf({ a: a.field, b: b.field, n: NUMBER }, keepsUnknown),
    input: { a: a.input, ...(b.input !== undefined && { b: b.input }), n: 0, ...(hasNewer && { newer: 1 }) },
  }));

const cases = fc.record({
  record: recordOf(
    fc.oneof(
      leaf.filter(({ input }) => input !== undefined),
      recordOf(leaf.filter(({ input }) => input !== undefined)),
    ),
  ),
  library: fc.constantFrom('zod', 'valibot', 'arktype'),
  hasEncode: fc.boolean(),
  format: fc.constantFrom<Format>(json, msgpack),
  steps: fc.array(
    fc.tuple(
      fc.constantFrom('put', 'writeMany', 'update', 'swap', 'txPut', 'txUpdate'),
      fc.oneof(
        fc.constant({}),
        fc.record({ n: fc.nat(9) }),
        fc.dictionary(fc.constantFrom('b', 'other'), fc.constantFrom(1, ...ODD), { noNullPrototype: true }),
      ),
    ),
    { minLength: 1, maxLength: 4 },
  ),
});

test('an accepted write reads back equal, and a write-back changes only what its program has changed', async () => {
  const counts = { written: 0, refused: 0, writtenBack: 0 };
  const property = fc.property(cases, ({ record: { field, input }, library, hasEncode, format, steps }) =>
    withView(async (root) => {
      const value = format({ schema: field[library], ...(hasEncode && { encode: field.encode }) });
      const [db, raw] = [root.withCodec({ key: utf8, value }), root.withCodec({ key: utf8, value: format() })];
      await raw.put('k', input);
      for (const [call, changes] of steps) {
        const [before, storedBefore] = [(await db.get('k'))!, (await raw.get('k'))!];
        const edit = (row: Row | undefined) => ({ ...row, ...changes });
        const calls = {
          put: () => db.put('k', edit(before)),
          writeMany: () => db.writeMany([{ type: 'put', key: 'k', value: edit(before) }]),
          update: () => db.update('k', edit),
          swap: () => db.compareAndSwap('k', { expected: before, value: edit(before) }),
          txPut: () => db.transaction(async (tx) => tx.put('k', edit(await tx.get('k')))),
          txUpdate: () => db.transaction((tx) => tx.update('k', edit)),
        };
        const error = await calls[call]().then(
          () => undefined,
          (cause: unknown) => cause,
        );
        counts[error === undefined ? 'written' : 'refused']++;
        if (error !== undefined) {
          expect(error).toMatchObject({ code: 'InvalidArgument', details: { key: expect.stringMatching(/k$/) } });
          expect(await raw.get('k')).toEqual(storedBefore);
          continue;
        }
        expect(await db.get('k')).toEqual(edit(before));
        if (!hasEncode) {
          const isWriteBack = call !== 'put' && call !== 'writeMany';
          counts.writtenBack += Number(isWriteBack);
          expect(await raw.get('k')).toEqual(edit(isWriteBack ? storedBefore : before));
        }
      }
    }),
  );
  await fc.assert(property, { numRuns: 300 });
  expect(Math.min(...Object.values(counts))).toBeGreaterThan(20);
});

test('json() without a schema accepts exactly the values that it accepts when it reads them back', async () => {
  const [quick, checked] = [json(), json({ validate: (value) => value })].map((codec) => (value: unknown) => {
    try {
      return codec.encode(value);
    } catch {
      return 'refused';
    }
  });
  const anything = fc.anything({
    maxDepth: 2,
    maxKeys: 2,
    withBigInt: true,
    withBoxedValues: true,
    withDate: true,
    withMap: true,
    withNullPrototype: true,
    withSparseArray: true,
    withTypedArray: true,
  });
  const examples = [
    Object.assign([1], { total: 5 }),
    Object.assign(new Array(1), { total: 5 }),
    Object.defineProperty({}, 'toJSON', { value: () => 1 }),
  ].map((value): [unknown] => [value]);
  const property = fc.property(anything, (value) => {
    expect(quick!(value)).toEqual(checked!(value));
  });
  await fc.assert(property, { numRuns: 1_000, examples });
});
