/** The warning of `json` is given once in a process, so each case loads the module again. */
import { expect, test, vi } from 'vitest';

test.each([
  [{ tags: new Set([1]) }, 'a Set as {} (value.tags)'],
  [[new Map([[1, 2]])], 'a Map as {} (value[0])'],
  [Number.NaN, 'NaN as null (value)'],
  [{ a: { b: Uint8Array.of(1) } }, 'bytes as an object (value.a.b)'],
])('json warns once about %o, and stores the same bytes as without the warning', async (value, text) => {
  vi.resetModules();
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  const { json } = await import('../../../src/client/kv/json-codec.ts');
  json().encode({ empty: {}, none: null, date: new Date(0) });
  expect(Buffer.from(json().encode(value)).toString()).toBe(JSON.stringify(value));
  json().encode(new Set());
  expect(warn.mock.calls.map(([message]) => message)).toEqual([
    `the json codec stores ${text}; msgpack() from braidkv/msgpack keeps such values`,
  ]);
  warn.mockRestore();
});
