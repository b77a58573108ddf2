/**
 * Adds the stores that do not answer the dashboard to what PD reports. PD waits much longer before it calls a store disconnected or a
 * replica down, because it acts on that. The dashboard only displays it.
 */
import type { Problem, StoreInfo } from '../client/admin/admin-wire.ts';
import type { MissingLoad, RegionRow } from './model.ts';

export const UNDER_REPLICATED = 'under-replicated';
export const NO_QUORUM = 'no quorum';

export interface ClusterHealth {
  readonly stores: readonly StoreInfo[];
  readonly problems: readonly Problem[];
  readonly regionRows: readonly RegionRow[];
}

function withDownReplicas(row: RegionRow, downIds: ReadonlySet<number>): RegionRow {
  const voters = row.replicas.filter(([, role]) => role !== 'learner');
  const lost = voters.filter(([id, role]) => role === 'down' || downIds.has(id)).length;
  if (lost === 0) {
    return row;
  }
  return {
    ...row,
    replicas: row.replicas.map(([id, role]) => [id, downIds.has(id) ? 'down' : role]),
    marks: [...row.marks, ...(2 * lost >= voters.length ? [NO_QUORUM] : []), UNDER_REPLICATED],
  };
}

const problemOf = ({ id, address }: StoreInfo): Problem => ({
  code: 'StoreDisconnected',
  message: `store ${id} at ${address} does not answer`,
  hint: `check the process and the network of store ${id}`,
  storeId: id,
  regionId: undefined,
});

export function withOutages(
  { stores, problems, regionRows }: ClusterHealth,
  missing: readonly MissingLoad[],
): ClusterHealth {
  const isUnreachable = ({ id }: StoreInfo): boolean =>
    missing.some(({ storeId, reason }) => storeId === id && reason === 'unreachable');
  const isReported = ({ id }: StoreInfo): boolean =>
    problems.some(({ code, storeId }) => storeId === id && (code === 'StoreDisconnected' || code === 'StoreDown'));
  const isDown = (store: StoreInfo): boolean =>
    isUnreachable(store) ||
    store.state === 'disconnected' ||
    store.state === 'down' ||
    store.storageError !== undefined;
  const downIds = new Set(stores.filter(isDown).map(({ id }) => id));
  const rows = regionRows.map((row) => withDownReplicas(row, downIds));
  return {
    stores: stores.map((store) =>
      store.state === 'up' && isUnreachable(store) ? { ...store, state: 'disconnected' } : store,
    ),
    problems: [...stores.filter((store) => isUnreachable(store) && !isReported(store)).map(problemOf), ...problems],
    // The map is laid out again whenever it gets another array.
    regionRows: rows.every((row, i) => row === regionRows[i]) ? regionRows : rows,
  };
}
