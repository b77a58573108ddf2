/** Runs a test against a fake cluster, whose virtual time passes while the test waits. */
import { connectWith } from '../../../src/client/connect.ts';
import { type Braid, utf8 } from '../../../src/index.ts';
import { FakeCluster } from './fake-cluster.ts';

export async function withView(body: (db: Braid<string>, cluster: FakeCluster) => Promise<void>): Promise<void> {
  const cluster = new FakeCluster();
  const db = await cluster.clock.drive(connectWith(cluster.env, { pd: 'pd:1' }));
  await cluster.clock.drive(body(db.withCodec({ key: utf8 }), cluster)).finally(() => db.destroy());
}
