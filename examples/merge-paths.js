/** Provokes a rollback and a catch-up in a test cluster, and prints what each store did. */
import { startCluster } from 'braidkv/testing';

const cluster = await startCluster({ stores: 3 });
const admin = await cluster.admin();
const db = await cluster.connect();

const regionOf = async (key) => (await admin.region({ key })).region;

/** Starts to merge the first region into the second. */
async function merge() {
  const [source, target] = [await regionOf('a'), await regionOf('m')];
  return (await admin.mergeRegions({ source: source.id, target: target.id })).operator;
}

try {
  await admin.setSwitch('scheduling', false);
  const { operator: split } = await admin.splitRegion((await regionOf('m')).id, ['m']);
  await admin.waitOperator(split.id);

  // The target has begun to split when the source freezes. The split takes effect first, so the stores roll the merge back.
  const splitting = await cluster.holdSplit('t');
  const frozen = cluster.holdMerge('frozen');
  const first = await merge();
  await frozen.reached();
  splitting.release();
  await admin.waitOperator(first.id).catch((error) => console.error(error.message));
  await cluster.mergePaths(3);
  frozen.release();

  // One store receives no entries of the source, so it must take them from CommitMerge.
  await db.put('a', 'seen by all stores');
  const [source, target] = [await regionOf('a'), await regionOf('m')];
  const follower = cluster.stores.find(({ id }) => id !== source.leader.storeId && id !== target.leader.storeId);
  await cluster.holdLog(source.id, { store: follower.number });
  await db.put('b', 'missed by one store');
  await merge();

  for (const { store, path, entries, missing } of await cluster.mergePaths(6)) {
    console.log(`store ${store}: ${path}${entries > 0 ? `, entries: ${entries}, from CommitMerge: ${missing}` : ''}`);
  }
} finally {
  await cluster.close();
}
