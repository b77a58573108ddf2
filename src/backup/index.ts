/** `braidkv/backup`: creates, verifies and restores backups and archives. The commands `backup`, `archive` and `restore` call it. */
export {
  DirectoryStore,
  type LocationOptions,
  type ObjectContent,
  type ObjectInfo,
  ObjectNotFoundError,
  ObjectReadError,
  type ObjectStore,
  ObjectWriteError,
  openLocation,
  WrongKeyError,
} from '../objectstore/index.ts';
export { archivedChanges, type ChangeQuery, type ListedChange } from './archive/changes.ts';
export {
  type ArchiveProblem,
  type ArchiveStatus,
  archiveStatus,
  type ArchiveVerification,
  verifyArchive,
} from './archive/inspect.ts';
export type { ArchiveEvent } from './archive/job.ts';
export type { Hole } from './archive/manifest.ts';
export type { TimeSpan } from './archive/points.ts';
export { type ArchiveRestoreOptions, type ArchiveRestoreResult, restoreArchive } from './archive/restore.ts';
export { type ArchiveLocation, type ArchiveOptions, runArchive, stopArchive } from './archive/run.ts';
export type { BackupClient } from './cluster.ts';
export { type BackupOptions, type BackupTarget, createBackup, type TarTarget } from './create/create.ts';
export { BackupError, type BackupProblem, RestoreConflictError } from './errors.ts';
export type { BackupEvent, Phase, Progress, RunOptions } from './events.ts';
export type { Manifest, RangeFile } from './format/manifest.ts';
export type { BackupSource } from './reader.ts';
export type { DocumentProblem } from './restore/documents.ts';
export type { ConflictPolicy } from './restore/entry-restorer.ts';
export type { GroupOutcome } from './restore/groups.ts';
export type { RestoreOptions, RestoreResult } from './restore/options.ts';
export { restoreBackup } from './restore/restore.ts';
export type { IndexViolation } from './restore/table-records.ts';
export type { TarSource } from './tar/read-tar.ts';
export { type Verification, verifyBackup } from './verify.ts';

// The signatures above name these types, so the declarations of a program may need them.
export type { ArchiveSettings } from './archive/job.ts';
export type { Workspace } from './archive/restore.ts';
export type { ArchivedChange } from './archive/segment.ts';
export type { LogShape } from './archive/upkeep.ts';
export type { ClusterOptions } from './cluster.ts';
export type { EventListener as BackupEventListener } from './events.ts';
export type { BackupOrigin, DocumentsFile, GroupsFile } from './format/manifest.ts';
export type { RestoreCounts } from './restore/entry-restorer.ts';
