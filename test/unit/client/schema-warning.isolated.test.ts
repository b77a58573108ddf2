/** The warning about a conversion that cannot be repeated. It is emitted once, so each case loads the codec again. */
import { expect, test, vi } from 'vitest';
import { z } from 'zod';

test('the first write that shows it warns, and names both options', async () => {
  vi.resetModules();
  const { json } = await import('../../../src/client/kv/json-codec.ts');
  using warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  const schema = z.object({ name: z.string().trim(), price: z.number().transform((euros) => euros * 100) });
  const codec = json(schema);
  Array.from({ length: 300 }, () => codec.encode({ name: ' a', price: 0 }));
  codec.decode(json().encode({ name: 'a', price: 3 }));
  expect(() => json({ schema, strict: true }).encode({ name: 'a', price: 3 })).toThrow('would not read back');
  expect(warn).not.toHaveBeenCalled();
  codec.encode({ name: ' a', price: 3 });
  expect(warn).toHaveBeenCalledWith(expect.stringMatching(/field price.*encode.*strict/), {
    code: 'BRAID_SCHEMA_CONVERTS',
  });
  json<unknown>(z.number().transform((n) => new Set([n]))).encode(1);
  expect(warn).toHaveBeenCalledOnce();
});

test('a generated default that cannot be stored warns', async () => {
  const { json } = await import('../../../src/client/kv/json-codec.ts');
  using warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  let next = 0;
  const row = z.object({ id: z.number().default(() => next++) });
  json<unknown>(row).encode({});
  expect(warn).not.toHaveBeenCalled();
  json<unknown>(row.transform(({ id }) => ({ userId: id }))).encode({});
  expect(warn).toHaveBeenCalledWith(expect.stringContaining('field userId'), { code: 'BRAID_SCHEMA_DEFAULT' });
});
