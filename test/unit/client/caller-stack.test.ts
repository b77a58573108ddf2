/** The stack of a failed call names the function that awaits it, although the error comes from a timer. */
import { expect, test } from 'vitest';
import { connectWith } from '../../../src/client/connect.ts';
import { all, type Braid } from '../../../src/index.ts';
import { FakeCluster } from './fake-cluster.ts';

const first = (items: AsyncIterable<unknown>): Promise<unknown> => items[Symbol.asyncIterator]().next();

test.each<(db: Braid) => Promise<unknown>>([
  (db) => db.get('a'),
  (db) => db.put('a', 'b'),
  (db) => db.update('a', () => 'b'),
  (db) => db.page(all(), { limit: 1 }),
  (db) => first(db.scan(all())),
  (db) => db.transaction((tx) => tx.get('a')),
  (db) => db.snapshot(),
  (db) => db.lock('a'),
  (db) => db.election('a').leader(),
  (db) => db.watch(all()).ready,
  (db) => first(db.watch(all())),
  (db) => db.changes({ prefix: 'a' }).ready,
  (db) => db.subscribe({ prefix: 'a' }, () => {}).ready,
  (db) => db.subscribe({ prefix: 'a' }, () => {}).done,
  (db) => db.admin().stores(),
  (db) => db.admin().regionData().read(all()),
])('%s', async (call) => {
  const { clock, env } = new FakeCluster();
  const db = await connectWith(env, { pd: 'nowhere:1', lazy: true, timeoutMs: 200 });
  async function theApplication(): Promise<void> {
    await call(db);
  }
  const error = await clock.drive(theApplication().catch((thrown: unknown) => thrown));
  expect((error as Error).stack).toContain('theApplication');
});
