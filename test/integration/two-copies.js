/** Uses a client of one copy of the package with the exports of another. The arguments are PD's address and the two main files. */
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { z } from 'zod';

const require = createRequire(import.meta.url);
const [pd, ...files] = process.argv.slice(2);
const [first, second] = files.map((file) => {
  Object.keys(require.cache).forEach((path) => delete require.cache[path]);
  return require(file);
});
assert.notEqual(first.BraidError, second.BraidError);
const options = { pd, timeoutMs: 60_000, connectTimeoutMs: 60_000 };
const [db, other] = [await first.connect(options), await second.connect(options)];

for (const key of [second.tuple(second.utf8, second.utf8), second.arrayKey('string', 'string')]) {
  const notes = db.withCodec({ key, value: second.utf8 });
  await Promise.all([notes.put(['ann', 'a'], '1'), notes.put(['anna', 'a'], '2')]);
  assert.deepEqual(await notes.scan(second.prefix(['ann'])).toArray(), [{ key: ['ann', 'a'], value: '1' }]);
}

const schema = z.object({ name: z.string(), price: z.number().transform((euros) => euros * 100) });
const items = db.withCodec({ value: second.json({ schema }) });
await db.withCodec({ value: second.json() }).put('item', { name: 'tea', price: 3 });
const error = await items.update('item', (item) => ({ ...item, name: 'chai' })).catch((thrown) => thrown);
class OwnError extends second.InvalidArgumentError {}
const kinds = [second.BraidError, second.InvalidArgumentError, second.ConflictError, OwnError];
assert.deepEqual(
  kinds.map((kind) => error instanceof kind),
  [true, true, false, false],
);
assert.deepEqual([new OwnError('') instanceof OwnError, new Error() instanceof second.BraidError], [true, false]);
await items.update('item', () => second.DELETE);
assert.equal(await items.has('item'), false);

assert.ok(db instanceof second.Braid);
await assert.rejects(
  other.transaction((tx) => tx.use(db).get('item')),
  second.InvalidArgumentError,
);
for (const held of [await db.lock('held'), await db.lease({ ttlMs: 60_000 })]) {
  await other.transaction((tx) => tx.put('guarded', ''), { ifHolding: held });
}
await Promise.all([db.close(), other.close()]);
process.stdout.write('ok\n');
