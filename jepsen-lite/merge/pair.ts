/** Arranges two adjacent regions that share the load, with their leaders on known stores. */
import { fromUtf8 } from '../../src/base/bytes.ts';
import type { Submission } from '../../src/client/admin/admin.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import type { Member } from '../cluster/member.ts';
import { endOf } from '../faults/churn.ts';
import type { Strike } from '../faults/fault.ts';
import type { Stage } from '../run/stage.ts';
import { demand } from '../run/waiting.ts';
import { generationOf, plainKey, prefixOf, workloadOf } from '../workloads/keys.ts';
import { currentBank, hasAffinities } from '../workloads/transactions/affinity.ts';

/** These would undo the arrangement. */
const AUTOMATIC_CHANGES = ['balance-leader', 'balance-region', 'merge-checker'];

export interface Pair {
  readonly source: RegionDetails;
  readonly target: RegionDetails;
  /** A key at which the target can be split. */
  readonly targetKey: string;
  /** The stores of both regions. */
  readonly stores: readonly [sourceLeader: Member, targetLeader: Member, follower: Member];
}

async function change(
  { admin, record }: Stage,
  what: string,
  target: string,
  request: Promise<Submission>,
): Promise<void> {
  const atMs = record.nowMs();
  const submission = await request;
  if (submission.type === 'started') {
    const result = await endOf(admin, submission.operator.id);
    record.did({ atMs, what, target, result, tookMs: record.nowMs() - atMs, hadEffect: result === 'success' });
  }
}

export async function splitAt(stage: Stage, key: string, limitMs: number = stage.plan.firstSuccessMs): Promise<void> {
  const { admin } = stage;
  const step = async (): Promise<boolean> => {
    const { id, range } = (await admin.region({ key })).region;
    if (fromUtf8(range.start) === key) {
      return true;
    }
    await change(stage, 'split', `region ${id} at ${key}`, admin.splitRegion(id, [key]));
    return false;
  };
  await demand(`a split at ${key}`, step, limitMs);
}

async function mergeAll(strike: Strike): Promise<void> {
  const { admin, layout, plan } = strike;
  const step = async (): Promise<boolean> => {
    const [source, target] = (await layout.look()).map(({ id }) => id);
    if (source === undefined || target === undefined) {
      return true;
    }
    await change(strike, 'merge', `region ${source} into ${target}`, admin.mergeRegions({ source, target }));
    return false;
  };
  await demand('all regions to merge', step, plan.firstSuccessMs);
}

/** Returns a prefix that clients are using, with other workloads on both sides of it if possible. */
function hotPrefix({ plan, record, rng }: Strike): string {
  const workload = rng.pick(plan.workloads.length > 2 ? plan.workloads.toSorted().slice(1, -1) : plan.workloads);
  const requests = record.events.flatMap((event) => (event.type === 'invoke' ? [event.request] : []));
  const latest = requests.findLast((request) => workloadOf(request) === workload);
  return latest === undefined ? prefixOf(workload, 0) : `${generationOf(latest)}/`;
}

/** Whether PD has seen transactions across the boundary, and would merge the region if the merge checker were on. */
async function awaitsSwitch({ admin }: Strike, { id }: RegionDetails): Promise<boolean> {
  const findings = await admin.explain({ regionId: id });
  const message = findings.find(({ name }) => name === 'affinity')?.refusal?.message ?? '';
  return message.includes('regions are not merged') && message.includes('merge-checker');
}

export async function arrangePair(strike: Strike): Promise<Pair> {
  const { admin, cluster, layout, plan, rng } = strike;
  const isAutomatic = hasAffinities(plan);
  const prefix = isAutomatic ? currentBank(strike.record) : hotPrefix(strike);
  const isLeftward = rng.chance(0.5);
  for (const name of AUTOMATIC_CHANGES) {
    await demand(`${name} to stop`, () => admin.setSwitch(name, false));
  }
  await mergeAll(strike);
  // PD merges the smaller region into the larger one.
  await splitAt(strike, plainKey(prefix, isAutomatic ? (isLeftward ? 5 : 2) : 4));
  const step = async (): Promise<Pair | false> => {
    const regions = await layout.look();
    const [source, target] = (isLeftward ? regions.toReversed() : regions) as [RegionDetails, RegionDetails];
    const stores = cluster.stores.filter(({ storeId }) => target.peers.some((peer) => peer.storeId === storeId));
    const [sourceLeader, targetLeader] = [source, target].map(({ leader }) =>
      stores.find(({ storeId }) => storeId === leader?.storeId),
    );
    const follower = rng.pick(stores.filter((store) => store !== sourceLeader && store !== targetLeader));
    if (sourceLeader === undefined || targetLeader === undefined) {
      return false;
    }
    if (sourceLeader === targetLeader) {
      const { storeId } = follower;
      await change(
        strike,
        'transfer',
        `region ${source.id} to store ${storeId}`,
        admin.transferLeader(source.id, storeId),
      );
      return false;
    }
    const { allowed } = await admin.explainMerge({ source: source.id, target: target.id });
    if (isAutomatic && !(await awaitsSwitch(strike, source))) {
      return false;
    }
    const targetKey = plainKey(prefix, isLeftward ? 1 : 7);
    return allowed && { source, target, targetKey, stores: [sourceLeader, targetLeader, follower] };
  };
  return demand('two regions that can merge', step, plan.firstSuccessMs);
}
