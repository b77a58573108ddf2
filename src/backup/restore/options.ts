/** The options and the result of a restore. */
import type { Prefix } from '../../client/kv/array-key.ts';
import type { ClusterOptions } from '../cluster.ts';
import type { DocumentProblem } from './documents.ts';
import type { ConflictPolicy, RestoreCounts } from './entry-restorer.ts';
import type { GroupOutcome } from './groups.ts';
import type { IndexViolation } from './table-records.ts';

export interface RestoreOptions extends ClusterOptions {
  /** Restores only the keys with this prefix. */
  readonly prefix?: Prefix | undefined;
  /** Replaces `prefix` in the restored keys. */
  readonly toPrefix?: Prefix | undefined;
  /** Accepts an empty `prefix`, which selects all keys, and an empty `toPrefix`, which removes `prefix` from the keys. */
  readonly allowEmpty?: boolean | undefined;
  /** What happens to a key that has another value in the cluster. The default, `refuse`, writes nothing at all then. */
  readonly onConflict?: ConflictPolicy | undefined;
  /**
   * By default, a restore of the whole backup creates the users that the cluster lacks, and the other documents if the cluster has
   * none. True restores all documents, and false omits them and the task groups. Revocations are always restored.
   */
  readonly documents?: boolean | undefined;
  /** False omits the task groups. */
  readonly groups?: boolean | undefined;
  /**
   * Also replaces other values, and deletes the selected keys that the backup lacks. It is not atomic, so stop the writers of those
   * keys first.
   */
  readonly exact?: boolean | undefined;
  /** Writes nothing, and returns what a restore would do. Conflicts are then counted, and not thrown. */
  readonly dryRun?: boolean | undefined;
}

export interface RestoreResult extends Readonly<RestoreCounts> {
  /** The first ten keys that have another value in the cluster. */
  readonly conflictKeys: readonly Uint8Array[];
  /** The catalogs, codecs, progress keys and index entries that were omitted because the cluster has their table. */
  readonly tableKeysSkipped: number;
  /** The records that an index of their table cannot hold. A dry run does not find them. */
  readonly violations: readonly IndexViolation[];
  /** The number of documents that were applied. */
  readonly documents: number;
  /** The documents that the cluster refused. The entries are restored nevertheless. */
  readonly documentProblems: readonly DocumentProblem[];
  readonly groups: readonly GroupOutcome[];
  /** Some records, documents or task groups were refused, or another writer caused a conflict under the policy `refuse`. */
  readonly isPartial: boolean;
  /** Defined if `prefix` matches no key of the backup, which only an exact restore accepts: up to five prefixes that do, the most similar one first. */
  readonly similarPrefixes: readonly Uint8Array[] | undefined;
}
