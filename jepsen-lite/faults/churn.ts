/** Beside every fault, the regions of the keys in use are split, merged, moved and led from elsewhere all the time. */
import { setTimeout as wait } from 'node:timers/promises';
import { compareBytes, utf8 } from '../../src/base/bytes.ts';
import type { AdminClient, Submission } from '../../src/client/admin/admin.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import { RefusedError } from '../../src/client/core/errors.ts';
import type { Rng } from '../../src/env/rng.ts';
import { errorCode } from '../perform.ts';
import { type Plan, REPLICAS } from '../run/plan.ts';
import type { Stage } from '../run/stage.ts';
import { within } from '../run/waiting.ts';
import { AFFINITY_CHANGES } from '../workloads/transactions/affinity.ts';
import { ASSIGNMENTS } from './assignments.ts';

export const CHANGES = ['split', 'merge', 'move', 'transfer'] as const;
type Kind = (typeof CHANGES)[number];

const OPERATOR_LIMIT_MS = 20_000;
const PAUSE_MS_MAX = 600;

export const isChange = (what: string): boolean =>
  [...CHANGES, ...ASSIGNMENTS, ...AFFINITY_CHANGES].some((kind) => kind === what);

/** Three stores with three replicas leave nothing to move to. */
export const changesOf = ({ stores }: Plan): Kind[] => CHANGES.filter((kind) => kind !== 'move' || stores > REPLICAS);

type Order = readonly [target: string, submit: () => Promise<Submission>];

function orderOf(
  kind: Kind,
  { admin, layout: { usedRegions: regions }, cluster, plan }: Stage,
  rng: Rng,
  hotKey: string,
): Order | false {
  const key = utf8(hotKey);
  const { id, range, peers, leader } = regions.findLast(
    (one) => compareBytes(one.range.start, key) <= 0,
  ) as RegionDetails;
  const used = peers.map(({ storeId }) => storeId);
  switch (kind) {
    case 'split':
      return (
        regions.length < plan.regionsMax &&
        compareBytes(range.start, key) !== 0 && [`region ${id} at ${hotKey}`, () => admin.splitRegion(id, [key])]
      );
    case 'merge': {
      const at = rng.below(Math.max(1, regions.length - 1));
      const pair = regions.slice(at, at + 2).map((region) => region.id);
      const [source, target] = rng.chance(0.5) ? pair : pair.toReversed();
      return (
        source !== undefined &&
        target !== undefined && [`region ${source} into ${target}`, () => admin.mergeRegions({ source, target })]
      );
    }
    case 'move': {
      const free = cluster.stores.filter(({ storeId }) => !used.includes(storeId));
      if (free.length === 0) {
        return false;
      }
      const [fromStore, toStore] = [rng.pick(used), rng.pick(free).storeId];
      return [`region ${id} from store ${fromStore} to ${toStore}`, () => admin.moveRegion(id, { fromStore, toStore })];
    }
    case 'transfer': {
      const to = rng.pick(used);
      return to !== leader?.storeId && [`region ${id} to store ${to}`, () => admin.transferLeader(id, to)];
    }
  }
}

/** How an operator ended. One that takes too long is canceled. */
export async function endOf(admin: AdminClient, id: number): Promise<string> {
  const end = await within(OPERATOR_LIMIT_MS, () =>
    admin.operator(id).then(
      ({ finishedUnixMs, status, reasonCode }) =>
        finishedUnixMs !== undefined && (status === 'success' ? status : `${status} (${reasonCode})`),
      (error: unknown) => errorCode(error) === 'OperatorNotFound' && 'forgotten',
    ),
  );
  return end ?? admin.cancelOperator(id).then(() => 'canceled', errorCode);
}

/** Until the signal. @param hotKey draws a key that is in use and may become a border */
export async function churn(stage: Stage, rng: Rng, hotKey: () => string, signal: AbortSignal): Promise<void> {
  const { admin, layout, record, plan } = stage;
  const owed = new Set(changesOf(plan));
  while (!signal.aborted) {
    const what = rng.pick<Kind>(
      owed.size > 0 && rng.chance(0.6) ? [...owed] : ['split', 'split', 'merge', ...changesOf(plan)],
    );
    const order = orderOf(what, stage, rng, hotKey());
    if (order !== false) {
      const [target, submit] = order;
      const atMs = record.nowMs();
      const result = await submit().then(
        (submission) => (submission.type === 'started' ? endOf(admin, submission.operator.id) : submission.type),
        (error: unknown) => (error instanceof RefusedError ? `refused (${error.reason})` : errorCode(error)),
      );
      record.did({ atMs, what, target, result, tookMs: record.nowMs() - atMs, hadEffect: result === 'success' });
      if (result === 'success') {
        owed.delete(what);
      }
      await layout.refresh();
      await wait(rng.float() * PAUSE_MS_MAX);
    }
    await layout.refresh();
  }
}
