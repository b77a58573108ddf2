/** Generated programs with schemas, which run unchanged on any version of the SDK and record all that a user could notice. */
import fc from 'fast-check';
import { z } from 'zod';
import type { msgpack } from '../../src/client/kv/msgpack-codec.ts';
import type * as Sdk from '../../src/index.ts';

type Row = Record<string, unknown>;

let generated = 0;

/** Each field has a schema, and the values that a program gives it. */
const FIELDS: Record<FieldName, { schema: z.ZodType; inputs: unknown[] }> = {
  count: { schema: z.number(), inputs: [1, 2, 'wrong'] },
  name: { schema: z.string().trim(), inputs: ['ann', ' bob '] },
  status: { schema: z.enum(['draft', 'live']).default('draft'), inputs: [undefined, 'live'] },
  id: { schema: z.string().default(() => `generated-${generated++}`), inputs: [undefined, 'given'] },
  price: {
    schema: z.number().transform((euros) => euros * 100),
    inputs: [0, 3],
  },
  ratio: { schema: z.number().nullable(), inputs: [0.5, null, NaN] },
  endedAt: {
    schema: z
      .string()
      .nullable()
      .transform((at) => at ?? `generated-${generated++}`),
    inputs: [null, 'noon'],
  },
  tags: { schema: z.array(z.object({ on: z.boolean().default(true) })), inputs: [[], [{}, { on: false }]] },
};

type FieldName = 'count' | 'name' | 'status' | 'id' | 'price' | 'ratio' | 'endedAt' | 'tags';

const TRANSFORMS: Record<'none' | 'decrypt' | 'rename', (row: Row) => Row> = {
  none: (row: Row) => row,
  decrypt: (row: Row) => ({ ...row, plain: `secret of ${String(row['user_id'])}` }),
  rename: ({ user_id: userId, ...rest }: Row) => ({ ...rest, userId }),
};

const CALLS = ['put', 'get', 'scan', 'copy', 'copyClone', 'update', 'swap', 'transaction'] as const;

export interface Step {
  readonly call: (typeof CALLS)[number];
  readonly key: string;
  readonly row: Row;
}

export interface Program {
  readonly codec: 'json' | 'msgpack' | 'validate';
  readonly option: 'none' | 'strict' | 'encode' | 'forgetfulEncode';
  readonly fields: readonly FieldName[];
  readonly unknownFields: 'object' | 'looseObject' | 'strictObject';
  readonly transform: keyof typeof TRANSFORMS;
  /** Another program has stored this under the key `a`. */
  readonly first: Row;
  readonly steps: readonly Step[];
}

export const programs = (options: readonly Program['option'][]): fc.Arbitrary<Program> =>
  fc.subarray(Object.keys(FIELDS) as FieldName[], { maxLength: 3 }).chain((fields) => {
    const inputs = Object.fromEntries(fields.map((name) => [name, fc.constantFrom<unknown>(...FIELDS[name].inputs)]));
    const row = fc
      .record({ user_id: fc.nat(9), ...inputs })
      .map((all) => Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined)));
    return fc.record({
      codec: fc.constantFrom('json', 'msgpack', 'validate'),
      option: fc.constantFrom(...options),
      fields: fc.constant(fields),
      unknownFields: fc.constantFrom('object', 'looseObject', 'strictObject'),
      transform: fc.constantFrom('none', 'none', 'decrypt', 'rename'),
      first: row,
      steps: fc.array(fc.record({ call: fc.constantFrom(...CALLS), key: fc.constantFrom('a', 'b'), row }), {
        minLength: 2,
        maxLength: 5,
      }),
    });
  });

/** Generated values differ between two runs, so all of them have the same text. */
const textOf = (value: unknown): string =>
  JSON.stringify(value ?? null, (_, part: unknown) => (Number.isNaN(part) ? 'NaN' : part)).replaceAll(
    /generated-\d+/g,
    'generated',
  );

export interface Observed {
  /** The result of the call, or the code and message of its error. */
  readonly outcome: string;
  /** The arguments with which the program's functions were called. */
  readonly calls: readonly string[];
  /** The bytes of the keys `a` and `b` after the call. A generated value is replaced together with its MessagePack length. */
  readonly bytes: readonly string[];
  readonly stored: readonly (Row | undefined)[];
}

export interface Version {
  readonly sdk: typeof Sdk;
  readonly msgpack: typeof msgpack;
  readonly db: Sdk.Braid;
}

function codecOf({ sdk, msgpack: pack }: Version, program: Program, calls: string[]): Sdk.Codec<Row> {
  const shape = Object.fromEntries(program.fields.map((name) => [name, FIELDS[name].schema]));
  const inner = { object: z.object, looseObject: z.looseObject, strictObject: z.strictObject }
    [program.unknownFields]({ user_id: z.number(), ...shape })
    .transform(TRANSFORMS[program.transform]);
  const recorded =
    <T>(run: (value: Row) => T) =>
    (value: unknown): T => {
      calls.push(textOf(value));
      return run(value as Row);
    };
  const encode = recorded(({ userId, plain: _, ...row }) => ({
    ...row,
    ...(userId !== undefined && { user_id: userId }),
    ...('price' in row && { price: Number(row['price']) / 100 }),
    ...(program.option === 'forgetfulEncode' && { status: undefined }),
  }));
  const options = { none: {}, strict: { strict: true }, encode: { encode }, forgetfulEncode: { encode } }[
    program.option
  ];
  if (program.codec === 'validate') {
    return sdk.json({ validate: recorded((value) => inner.parse(value)), ...options });
  }
  const schema = {
    '~standard': { version: 1, validate: recorded((value) => inner['~standard'].validate(value)) },
  } as const;
  return (program.codec === 'json' ? (sdk.json as typeof pack) : pack)<Row>({ schema, ...options });
}

/** Yields what each step of a program does on the keys with this prefix. */
export async function* observe(version: Version, program: Program, prefix: string): AsyncGenerator<Observed, void> {
  const raw = version.db.sub(prefix);
  const format = program.codec === 'msgpack' ? version.msgpack<Row>() : version.sdk.json<Row>();
  await raw.put('a', format.encode(program.first));
  const calls: string[] = [];
  for (let db: Sdk.Braid<Uint8Array, Row> | undefined, i = 0; i < program.steps.length; i++) {
    const { call, key, row } = program.steps[i]!;
    const edit = (old: Row | undefined): Row => ({ ...(old ?? row), ...('status' in row && { status: 'live' }) });
    const run = async (view: Sdk.Braid<Uint8Array, Row>): Promise<unknown> =>
      ({
        put: async () => void (await view.put(key, structuredClone(row))),
        get: () => view.get(key),
        scan: async () => (await view.scan(version.sdk.all()).toArray()).map(({ value }) => value),
        copy: async () => void (await view.put(key, (await view.get('a'))!)),
        copyClone: async () => void (await view.put(key, edit(await view.get('a')))),
        update: async () => (await view.update(key, edit)).value,
        swap: async () => (await view.compareAndSwap(key, { expected: await view.get(key), value: row })).swapped,
        transaction: async () => {
          await view.transaction(async (tx) => tx.put(key, edit(await tx.get('a'))));
        },
      })[call]();
    let outcome: string;
    try {
      db ??= raw.withCodec({ value: codecOf(version, program, calls) });
      outcome = textOf(await run(db));
    } catch (error) {
      const { code, message } = error as Error & { code: string };
      outcome = `${code}: ${message.replaceAll(prefix, '').split('\n')[0]}`;
    }
    const values = await raw.getMany(['a', 'b']);
    yield {
      outcome,
      calls: calls.splice(0),
      bytes: values.map((bytes) =>
        Buffer.from(bytes ?? [])
          .toString('latin1')
          .replaceAll(/.generated-\d+/gs, 'generated'),
      ),
      stored: values.map((bytes) => bytes && format.decode(bytes)),
    };
  }
}
