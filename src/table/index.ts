/** The public face of `braidkv/table`. */
export { IndexMismatchError, IndexNotReadyError, UniqueViolationError } from './errors.ts';
export type { AnyTransaction, IndexDefinition, IndexKey, IndexTypes, TableDefinition } from './layout.ts';
export type { BatchOptions, BuildOptions, BuildProgress, CheckOptions, CheckResult } from './maintenance.ts';
export type { IndexedRecord, IndexPageOptions } from './queries.ts';
export type { IndexProblem } from './reconcile.ts';
export {
  type Index,
  type IndexQueries,
  type Table,
  type TableInTransaction,
  type TableRecords,
  table,
  type TableWriteOptions,
  type TableWrites,
} from './table.ts';
