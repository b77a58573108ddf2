/** What the placement service knows of partitions, in a whole cluster on virtual time. */
import { expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { range } from '../../src/client/kv/ranges.ts';
import { CalmCluster } from './calm-cluster.ts';

test('the catalogue follows splits and the retention, and names partitions whose region does not answer', () =>
  CalmCluster.run(['z'], async (calm) => {
    const admin = calm.db.admin();
    const listed = () => admin.streams.partitions('high');
    await admin.streams.create('high', { range: range('p', 'q'), retentionMs: 30_000 });
    await calm.carryOut(admin.splitRegion((await calm.db.locate('m')).id, [utf8('m')]));
    await calm.until(async () => (await listed()).length === 2);
    const [low, high] = await calm.db.regions(range('a', 'z'));
    await calm.set('p', 'unavailable');
    const [parent, child] = await listed();
    // The parent lies where its first key does, outside of the stream.
    expect(parent).toMatchObject({ holder: low?.id, endTs: child?.openTs, children: [child?.token] });
    expect(child).toMatchObject({ holder: high?.id, endTs: undefined, parents: [parent?.token] });
    await calm.sleep(30_000);
    await calm.until(async () => (await listed()).length === 1);
    expect(await listed()).toEqual([child]);
  }));
