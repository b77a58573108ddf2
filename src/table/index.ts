/** The public face of `braidkv/table`. */
export type { FormatName } from '../client/kv/schema.ts';
export type { BatchOptions } from './batches.ts';
export type {
  CheckedField,
  CheckedIndexes,
  FieldAt,
  FieldDefault,
  FieldNames,
  FieldOf,
  FieldType,
  FittingFieldTypes,
  IndexDefinition,
  IndexFields,
  IndexKey,
  IndexKeyPart,
  ListElement,
  StoredFieldTypes,
  TableDefinition,
} from './definition.ts';
export type { IndexDescription, TableDescription } from './describe.ts';
export { type Duplicate, IndexMismatchError, IndexNotReadyError, UniqueViolationError } from './errors.ts';
export type { AnyTransaction, TableCodecs } from './layout.ts';
export type { BuildOptions, BuildProgress, CheckOptions, CheckResult, MigrateOptions } from './maintenance.ts';
export {
  followTables,
  listTables,
  type PathAndKey,
  type TableChanges,
  type TablePath,
  type WithoutPattern,
} from './patterns.ts';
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
