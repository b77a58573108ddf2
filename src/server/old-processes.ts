/**
 * This version uses every feature of the last release without a check, so it must not run beside an older process. A process whose
 * data directory does not prove that the cluster has those features asks the other processes for their versions before it changes
 * anything. An old process that starts later is refused by the feature level.
 */
import { AppError } from '../base/app-error.ts';
import { type Net, RpcError } from '../env/net.ts';
import { FLOOR_LEVEL, versionOfLevel } from '../meta/feature-level.ts';
import type { Store } from '../meta/region.ts';
import { processMethods } from '../rpc/services/process.ts';
import { askProcess } from './twins.ts';

const OLDEST = versionOfLevel(FLOOR_LEVEL);

/** Returns undefined if nothing answers, or if the process states no version because it runs inside another program. */
async function versionAt(net: Net, address: string): Promise<string | undefined> {
  const reply = await askProcess(net, address, processMethods.getSettings);
  return reply instanceof RpcError ? undefined : reply.version || undefined;
}

/**
 * @param members the addresses of the PD members
 * @throws AppError ClusterTooOld if one of these processes runs a version before the last release
 */
export async function refuseOldProcesses(
  net: Net,
  members: readonly string[],
  stores: readonly Store[],
): Promise<void> {
  const processes = [
    ...members.map((address) => ({ name: 'the PD member', address })),
    ...stores.filter(({ state }) => state !== 'tombstone').map(({ id, address }) => ({ name: `store ${id}`, address })),
  ];
  const versions = await Promise.all(processes.map(({ address }) => versionAt(net, address)));
  const old = processes.flatMap(({ name, address }, i) =>
    (versions[i] ?? OLDEST).localeCompare(OLDEST, 'en', { numeric: true }) < 0
      ? [`${name} at ${address} runs braid ${versions[i]}`]
      : [],
  );
  if (old.length > 0) {
    throw new AppError(
      'ClusterTooOld',
      `this version runs only beside braid ${OLDEST} or newer, but ${old.join(', ')}; nothing was changed`,
      {
        hint: `either upgrade every PD member and store to ${OLDEST} first, one at a time, or stop all of them and then start them with this version`,
      },
    );
  }
}
