/** Calls share their streams, but the application's functions see the asynchronous context of their own call. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { expect, onTestFinished, test } from 'vitest';
import { connectWith } from '../../../src/client/connect.ts';
import { NodeTelemetry } from '../../../src/client/telemetry/telemetry.ts';
import { all, prefix, type TraceEvent, utf8 } from '../../../src/index.ts';
import { FakeCluster } from './fake-cluster.ts';

test("codecs, functions and hooks run in their caller's context", async () => {
  const request = new AsyncLocalStorage<string>();
  onTestFinished(() => request.disable());
  const current = () => String(request.getStore());
  const cluster = new FakeCluster();
  const traced: string[] = [];
  const onTrace = (event: TraceEvent) =>
    event.type === 'rpc' && event.method.endsWith('/RawGet') && traced.push(current());
  const root = await cluster.clock.drive(
    connectWith({ ...cluster.env, telemetry: new NodeTelemetry(undefined) }, { pd: 'pd:1', onTrace }),
  );
  const db = root.withCodec({ value: { ...utf8, decode: current } });
  cluster.put('k', '');
  const seen = async () =>
    new Set([
      await db.get('k'),
      ...(await db.getMany(['k', 'k'])),
      (await db.get('k', { details: true }))?.value,
      (await db.scan(all()).toArray())[0]?.value,
      (await db.page(all(), { limit: 1 })).entries[0]?.value,
      (await db.compareAndSwap('k', { expected: 'other', value: '' })).previous,
      (await db.update('k', () => 'new')).value,
      (await db.transaction((tx) => tx.update('k', () => 'newer'))).value,
      await new Promise((resolve) => void db.deleteRange(prefix('x'), { onProgress: () => resolve(current()) })),
      await new Promise((resolve) => {
        const watch = db.watch(all(), { onState: () => resolve(current()) });
        request.run('another', () => watch.close());
      }),
    ]);
  expect(await cluster.clock.drive(Promise.all(['a', 'b'].map((name) => request.run(name, seen))))).toEqual([
    new Set('a'),
    new Set('b'),
  ]);
  expect(new Set(traced)).toEqual(new Set('ab'));
  root.destroy();
});
