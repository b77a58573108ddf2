/** The id of a cluster. */
import { assert } from '../../base/assert.ts';
import type { Env } from '../../env/env.ts';
import { SWITCHES, defaultNameOf } from '../schedule/switches.ts';
import type { PdCommand } from '../state/pd-state.ts';
import type { RegionLog } from '../state/state-log.ts';

/** Cluster ids stay below 2^53 so that clients may keep them in doubles. */
const CLUSTER_ID_HIGH = 2 ** 20;

/** The defaults that a new or rebuilt PD stores, and that an upgrade does not change. */
export const NEW_CLUSTER_DEFAULTS: readonly PdCommand[] = SWITCHES.filter(
  ({ isOnInNewClusters }) => isOnInNewClusters,
).map(({ name }) => ({ type: 'set-switch', name: defaultNameOf(name), enabled: true }));

/** Finds the cluster id, or creates the cluster with its id and its defaults. */
export async function identify(
  env: Env,
  log: RegionLog,
  wanted: bigint | undefined,
  maxReplicas: number,
): Promise<bigint> {
  const known = log.state.meta?.clusterId;
  if (known !== undefined) {
    return known;
  }
  // The defaults come first, so that a crash cannot leave a new cluster that looks like an old one.
  for (const command of NEW_CLUSTER_DEFAULTS) {
    await log.propose(command);
  }
  const rng = env.rng.fork('pd-cluster-id');
  const clusterId = wanted ?? BigInt(1 + rng.below(CLUSTER_ID_HIGH)) * 2n ** 32n + BigInt(rng.u32());
  const result = await log.propose({ type: 'init-cluster', clusterId, maxReplicas });
  assert(result.type === 'done', 'a new data directory has no cluster record');
  return clusterId;
}
