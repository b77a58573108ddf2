/** Provokes a rollback and a catch-up in a test cluster, and prints what each store did. */
import { setTimeout as sleep } from 'node:timers/promises';
import { startCluster } from 'braidkv/testing';

const cluster = await startCluster({ stores: 3 });
const admin = await cluster.admin();

/** Returns the first two regions. After a change, PD needs a moment to hear from all of their replicas. */
async function mergeablePair() {
  for (let tries = 0; tries < 600; tries++, await sleep(100)) {
    const [source, target] = (await admin.regions()).regions.map(({ id }) => id);
    if (target !== undefined && (await admin.explainMerge({ source, target })).allowed) {
      return { source, target };
    }
  }
  throw new Error('the regions cannot be merged');
}

async function split(key) {
  const { region } = await admin.region({ key });
  const { operator } = await admin.splitRegion(region.id, [key]);
  await admin.waitOperator(operator.id);
}

try {
  await split('m');

  // The target splits while the source is frozen, so the stores roll the merge back.
  const frozen = cluster.holdMerge('frozen');
  const { operator } = await admin.mergeRegions(await mergeablePair());
  await frozen.reached();
  await admin.cancelOperator(operator.id);
  await split('t');
  await cluster.mergePaths(3);
  frozen.release();

  // One store applies PrepareMerge late, so its target must wait for CatchUpLogs.
  const pair = await mergeablePair();
  const { region: target } = await admin.region(pair.target);
  const follower = cluster.stores.find(({ id }) => id !== target.leader.storeId);
  const lagging = cluster.holdMerge('catch-up', { store: follower.number });
  await admin.mergeRegions(pair);
  await lagging.reached();
  lagging.release();

  for (const { store, path, entries } of await cluster.mergePaths(6)) {
    console.log(`store ${store}: ${path}${entries > 0 ? `, entries: ${entries}` : ''}`);
  }
} finally {
  await cluster.close();
}
