/** The faults that only the profile `transactions` has. */
import { compareBytes, keyAfter } from '../../../src/base/bytes.ts';
import { rangeContains } from '../../../src/base/key-range.ts';
import { TxnCalls } from '../../../src/client/txn/calls.ts';
import { undetermined } from '../../../src/region/refusal.ts';
import type { TxnCallOptions, TxnRequest } from '../../../src/codec/txn-request.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { RegionStep } from '../../../src/meta/heartbeat.ts';
import type { Region } from '../../../src/meta/region.ts';
import { toBytes } from '../full-clients.ts';
import type { ClientProcess, FullCluster } from '../full-cluster.ts';
import type { Action } from '../nemesis/faults.ts';
import { limitsOf } from './tikv-client.ts';

const REPEAT_DELAYS_MS = [5, 50, 300, 1_000, 3_000] as const;
/** By then the source has prepared its merge. */
const PREPARE_MS = 40;
const DOOM_MS = 250;

/** Gives a step directly to the replicas of a region, as if PD had ordered it. Only the leader acts on it. */
export function order({ machines }: FullCluster, { id, epoch, peers }: Region, step: RegionStep): void {
  for (const { host, store, storeId } of machines.values()) {
    const targetPeer = peers.find((peer) => peer.storeId === storeId);
    if (targetPeer !== undefined) {
      host?.run(() => store?.onStep({ regionId: id, epoch, targetPeer, step }), 'order');
    }
  }
}

/** Starts a merge and splits its target before the merge can commit, so that it must be rolled back. */
export function doomMerge(cluster: FullCluster, { b, c }: Action): boolean {
  const { scheduler, failpoints, machines, config } = cluster;
  const regions = cluster.ledRegions();
  const at = b % Math.max(1, regions.length - 1);
  const [source, target] = c % 2 === 0 ? [regions[at], regions[at + 1]] : [regions[at + 1], regions[at]];
  if (source === undefined || target === undefined || regions.length > config.regionsMax) {
    return false;
  }
  const points = [...machines.keys()].map((id) => `${id}!merge::before-commit`);
  const { range } = target;
  const key = (config.splitPoints ?? [])
    .map(toBytes)
    .find((one) => compareBytes(one, range.start) > 0 && rangeContains(range, one));
  const name = { node: 0, kind: 'doom-merge' };
  points.forEach((point) => failpoints.set(point, { type: 'pause' }));
  order(cluster, source, { type: 'merge', target });
  scheduler.at(PREPARE_MS, () => order(cluster, target, { type: 'split', keys: [key ?? keyAfter(range.start)] }), name);
  scheduler.at(DOOM_MS, () => points.forEach((point) => failpoints.delete(point)), name);
  return true;
}

export interface FaultOptions {
  readonly rng: Rng;
  readonly chance: number;
  readonly isOver: () => boolean;
  readonly count: (action: string) => void;
}

/** Lets clients die when they are about to send a message, or while it travels. */
export function killClients(cluster: FullCluster, { rng, chance, isOver, count }: FaultOptions): void {
  const { network, clients, scheduler } = cluster;
  const { onSend } = network;
  network.onSend = (host) => {
    if (host.name.startsWith('client-') && !isOver() && rng.chance(chance)) {
      const kill = (): void => [...clients].find((client) => client.host === host)?.kill();
      count('client dies');
      if (rng.chance(0.5)) {
        kill();
      } else {
        scheduler.at(rng.float() * 2 * network.config.delayMs[1], kill, { node: 0, kind: 'kill-client' });
      }
    }
    return onSend?.(host) ?? false;
  };
}

/** Lets requests arrive a second time, or lets them arrive only long after their client was told that the answer is lost. */
export function repeatRequests(
  cluster: FullCluster,
  { core }: ClientProcess,
  { rng, chance, isOver, count }: FaultOptions,
): void {
  const calls = new TxnCalls(core);
  const sendLater = (action: string, request: TxnRequest, options: TxnCallOptions): void => {
    const send = (): void => {
      count(action);
      calls.send(request, limitsOf(core), options).catch(() => undefined);
    };
    cluster.scheduler.at(rng.pick(REPEAT_DELAYS_MS), () => isOver() || send(), { node: 0, kind: 'repeat' });
  };
  cluster.interceptTxn = async (request, options, serve) => {
    const isRouted = request.type !== 'collect' && request.type !== 'versioning' && request.type !== 'resolve-region';
    if (!isRouted || isOver()) {
      return serve();
    }
    if ('startTs' in request && request.type !== 'validate' && rng.chance(chance / 3)) {
      sendLater('request arrives late', request, options);
      return { type: 'refused', error: undetermined('the answer was lost') };
    }
    const response = await serve();
    // A client that was refused for certain knows that no other copy exists, and may take the refusal for the outcome.
    const isFinal =
      response.type === 'refused' ||
      (response.type === 'failed' && request.type === 'prewrite' && (request.isOnePhase || request.isAsync));
    if (!isFinal && rng.chance(chance)) {
      sendLater('request arrives again', request, options);
    }
    return response;
  };
}
