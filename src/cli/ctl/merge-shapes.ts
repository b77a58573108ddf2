/** How the stores of a merge look in tables and in documents. */
import type { MergeProgress, MergeReplica, StoreMergeProgress } from '../../meta/merge-progress.ts';
import { type Section, section } from '../output/printer.ts';
import type { Column } from '../output/table.ts';
import { formatEnd, formatKey, formatStart, type KeyFormat } from '../text-form.ts';

const STORE_COLUMNS: readonly Column<StoreMergeProgress>[] = [
  { head: 'store', cell: ({ storeId }) => storeId, align: 'right' },
  { head: 'step', cell: ({ step }) => step },
  { head: 'state', cell: ({ state }) => state },
  { head: 'applied', cell: ({ source }) => source?.appliedIndex ?? '', align: 'right' },
  { head: 'last', cell: ({ source }) => source?.lastIndex ?? '', align: 'right' },
  { head: 'from-commit', cell: ({ entriesFromCommitMerge }) => entriesFromCommitMerge ?? '', align: 'right' },
  { head: 'path', cell: ({ path }) => path ?? '' },
  { head: 'detail', cell: ({ detail }) => detail },
];

type ReplicaRow = MergeReplica & { readonly storeId: number; readonly side: string };

const replicaColumns = (format: KeyFormat): readonly Column<ReplicaRow>[] => [
  { head: 'store', cell: ({ storeId }) => storeId, align: 'right' },
  { head: 'replica', cell: ({ side, regionId }) => `${side} ${regionId}` },
  { head: 'start', cell: (row) => (row.state === 'uninitialized' ? '' : formatStart(row.startKey, format)) },
  { head: 'end', cell: (row) => (row.state === 'uninitialized' ? '' : formatEnd(row.endKey, format)) },
  { head: 'version', cell: ({ version }) => version, align: 'right' },
  { head: 'conf-ver', cell: ({ confVer }) => confVer, align: 'right' },
  { head: 'state', cell: ({ state }) => state },
  { head: 'role', cell: ({ state, isLeader }) => (state === 'merged' ? '' : isLeader ? 'leader' : 'follower') },
  { head: 'first', cell: ({ firstIndex }) => firstIndex, align: 'right' },
  { head: 'applied', cell: ({ appliedIndex }) => appliedIndex, align: 'right' },
  { head: 'last', cell: ({ lastIndex }) => lastIndex, align: 'right' },
];

export function mergeSections({ stores }: MergeProgress, format: KeyFormat): Section[] {
  const replicas = stores.flatMap((store) =>
    (['source', 'target'] as const).flatMap((side) => {
      const replica = store[side];
      return replica === undefined ? [] : [{ ...replica, storeId: store.storeId, side }];
    }),
  );
  return [section('Stores', STORE_COLUMNS, stores), section('Replicas', replicaColumns(format), replicas)];
}

export function mergeObject(merge: MergeProgress, format: KeyFormat): Record<string, unknown> {
  const replicaObject = (replica: MergeReplica | undefined): object | null =>
    replica === undefined
      ? null
      : { ...replica, startKey: formatKey(replica.startKey, format), endKey: formatKey(replica.endKey, format) };
  return {
    ...merge,
    stores: merge.stores.map((store) => ({
      ...store,
      path: store.path ?? null,
      entriesFromCommitMerge: store.entriesFromCommitMerge ?? null,
      unapplied: store.unapplied ?? null,
      source: replicaObject(store.source),
      target: replicaObject(store.target),
    })),
  };
}
