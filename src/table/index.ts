/** The public face of `braidkv/table`. */
export type { BatchOptions } from './batches.ts';
export type { FieldType, IndexDefinition, IndexFields, IndexKey, TableDefinition } from './definition.ts';
export type { IndexDescription, TableDescription } from './describe.ts';
export { type Duplicate, IndexMismatchError, IndexNotReadyError, UniqueViolationError } from './errors.ts';
export type { AnyTransaction, TableCodecs } from './layout.ts';
export type { BuildOptions, BuildProgress, CheckOptions, CheckResult, MigrateOptions } from './maintenance.ts';
export { followTables, listTables, type PathAndKey, type TableChanges, type TablePath } from './patterns.ts';
export type { IndexedRecord, IndexPageOptions, IndexScan, IndexScanOptions } from './queries.ts';
export type { IndexProblem } from './reconcile.ts';
export {
  type Index,
  type IndexQueries,
  type Table,
  type TableInTransaction,
  type TablePutOptions,
  type TableReads,
  type TableRecords,
  table,
  type TableWriteOptions,
  type TableWrites,
} from './table.ts';
