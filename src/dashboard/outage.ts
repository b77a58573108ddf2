/** Marks the replicas on stores that PD reports as absent. A region without a majority has no leader that could report them. */
import type { StoreInfo } from '../client/admin/admin-wire.ts';
import type { RegionRow } from './model.ts';

export const UNDER_REPLICATED = 'under-replicated';
export const NO_QUORUM = 'no quorum';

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

export function withOutages(regionRows: readonly RegionRow[], stores: readonly StoreInfo[]): readonly RegionRow[] {
  const isDown = ({ state, storageError }: StoreInfo): boolean =>
    state === 'disconnected' || state === 'down' || storageError !== undefined;
  const downIds = new Set(stores.filter(isDown).map(({ id }) => id));
  const rows = regionRows.map((row) => withDownReplicas(row, downIds));
  // The map is laid out again whenever it gets another array.
  return rows.every((row, i) => row === regionRows[i]) ? regionRows : rows;
}
