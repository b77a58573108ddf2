/** The warning about a conversion that cannot be repeated. It is emitted once, so each case loads the codec again. */
import { expect, test, vi } from 'vitest';
import { z } from 'zod';

test.each(['read', 'write'])('the first %s that shows it warns, and names both options', async (first) => {
  vi.resetModules();
  const { json } = await import('../../../src/client/kv/json-codec.ts');
  using warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  const schema = z.object({ name: z.string().trim(), price: z.number().transform((euros) => euros * 100) });
  const codec = json(schema);
  const use = (price: number) =>
    first === 'read' ? codec.decode(json().encode({ name: ' a', price })) : codec.encode({ name: ' a', price });
  Array.from({ length: 300 }, () => use(0));
  json({ schema, strict: true }).decode(json().encode({ name: 'a', price: 3 }));
  expect(warn).not.toHaveBeenCalled();
  use(3);
  expect(warn).toHaveBeenCalledWith(expect.stringMatching(/field price.*encode.*strict/), {
    code: 'BRAID_SCHEMA_CONVERTS',
  });
  json(z.number().transform((n) => new Set([n]))).decode(json().encode(1));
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
