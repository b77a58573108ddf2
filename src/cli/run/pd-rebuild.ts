/** `braid pd recover --from-stores`: builds a new PD directory from what the stores know. */
import { refuseOtherRole } from './safeguards.ts';
import { existsSync, readdirSync } from 'node:fs';
import { AppError } from '../../base/app-error.ts';
import { briefOf, UnavailableError } from '../../client/core/errors.ts';
import type { Env } from '../../env/env.ts';
import { makePrivateDirectory } from '../../env/real/directories.ts';
import { askInventory, readInventory } from '../../server/inventory.ts';
import { readSavedStores } from '../../server/known-stores.ts';
import { type Inventory, planRebuild, type RebuildPlan, rebuildPd } from '../../server/pd/rebuild.ts';
import { confirmByName } from '../confirm.ts';
import { openStoreDirectory } from '../../offline/data-directory.ts';
import type { Single } from '../output/printer.ts';
import type { Session } from '../session.ts';
import { formatCount } from '../text-form.ts';
import { readSavedAccess } from '../../server/access/store-access.ts';

const ANSWER_LIMIT_MS = 10_000;

export interface RebuildRequest {
  /** Addresses of running stores, or data directories of stopped ones. */
  readonly sources: readonly string[];
  readonly dataDir: string;
  readonly idsAhead: number;
  readonly timeAheadMs: number;
  readonly isDryRun: boolean;
  readonly isYes: true | undefined;
}

const isAddress = (source: string): boolean => /^[^/\\]+:\d+$/.test(source) && !existsSync(source);

async function readDirectory(path: string): Promise<Inventory> {
  const opened = await openStoreDirectory(path);
  await using copy = opened.copy;
  const inventory = await readInventory(copy.engine, opened.ident, await readSavedStores(path, opened.ident));
  return { ...inventory, access: (await readSavedAccess(path, opened.ident.clusterId))?.entries };
}

function askStore(env: Env, address: string): Promise<Inventory> {
  return askInventory(env.net, address, ANSWER_LIMIT_MS).catch((cause: unknown) => {
    throw new UnavailableError(`the store at ${address} does not answer: ${briefOf(cause)}`, {
      cause,
      hint: 'check the address and the TLS flags, or stop the store and name its data directory instead',
    });
  });
}

/** Reads the named stores. If one of them runs, the other stores that it knows are asked too. */
async function collect(env: Env, sources: readonly string[]): Promise<Inventory[]> {
  const named: Inventory[] = [];
  for (const source of sources) {
    named.push(await (isAddress(source) ? askStore(env, source) : readDirectory(source)));
  }
  const others = (sources.some(isAddress) ? named : [])
    .flatMap(({ stores }) => stores)
    .filter(({ id, state }) => state !== 'tombstone' && !named.some(({ storeId }) => storeId === id));
  const answers = await Promise.allSettled(
    [...new Set(others.map(({ address }) => address))].map((address) => askStore(env, address)),
  );
  const found = answers.flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []));
  // The address of a store that is gone may belong to another cluster by now.
  return [...named, ...found.filter(({ clusterId }) => clusterId === named[0]?.clusterId)];
}

export async function rebuildFromStores(session: Session, env: Env, request: RebuildRequest): Promise<void> {
  const { dataDir, idsAhead, timeAheadMs } = request;
  if (existsSync(dataDir) && readdirSync(dataDir).some((name) => name !== 'lost+found')) {
    throw new AppError('Refused', `${dataDir} is not empty`, {
      hint: 'stop the PD member that uses it and move it aside, or name a new directory with --data-dir',
    });
  }
  const plan = planRebuild(await collect(env, request.sources), { idsAhead, timeAheadMs, wallMs: env.clock.wallMs() });
  if (request.isDryRun) {
    await session.printer.note('dry run: nothing was changed');
    await session.printer.single(planSingle(plan, dataDir));
    return;
  }
  const unread =
    plan.unreadStoreIds.length === 0 ? '' : ` These stores were not read: ${plan.unreadStoreIds.join(', ')}.`;
  await confirmByName(
    session,
    `${dataDir} becomes the only PD member of cluster ${plan.clusterId}. No earlier member may ever start again.${unread}`,
    String(plan.clusterId),
    request.isYes,
  );
  refuseOtherRole(dataDir, 'pd');
  makePrivateDirectory(dataDir);
  await rebuildPd(env, dataDir, plan);
  await session.printer.single(planSingle(plan, dataDir));
  await session.printer.note(
    `Start PD at its old address with "braid pd --data-dir ${dataDir}". Users and revocations were kept. Only PD held the other documents, streams, task groups and run-time settings; create them again, for example with "braid ctl apply".`,
  );
}

function planSingle(plan: RebuildPlan, dataDir: string): Single {
  const { clusterId, unreadStoreIds, maxReplicas, featureLevel, idsAbove } = plan;
  const storeIds = plan.stores.filter(({ state }) => state !== 'tombstone').map(({ id }) => id);
  const timestampsFrom = new Date(plan.timestampsFromMs).toISOString();
  const regions = plan.regions.length;
  return {
    document: {
      kind: 'PlacementRebuild',
      clusterId,
      dataDir,
      storeIds,
      unreadStoreIds,
      regions,
      maxReplicas,
      featureLevel,
      idsAbove,
      timestampsFrom,
    },
    name: String(clusterId),
    fields: [
      { name: 'cluster', value: String(clusterId) },
      { name: 'stores', value: storeIds.join(', ') },
      { name: 'stores not read', value: unreadStoreIds.join(', ') || 'none' },
      { name: 'regions', value: formatCount(regions) },
      { name: 'replicas per region', value: maxReplicas },
      { name: 'ids above', value: formatCount(idsAbove) },
      { name: 'timestamps from', value: timestampsFrom },
    ],
  };
}
