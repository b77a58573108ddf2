/** Public face of the SDK. */
export { connect, connectAdmin } from './client/real.ts';
export { connectWith } from './client/connect.ts';
export type { CallOptions, ConnectOptions, TlsOptions } from './client/core/options.ts';
export { Braid } from './client/kv/kv.ts';
export type * from './client/kv/kv-types.ts';
export { type JsonNumbers, type JsonOptions, json, type ValidateFunction } from './client/kv/json-codec.ts';
export type { LeaderTraceEvent, RetryTraceEvent, RpcTraceEvent, TraceEvent, TraceHook } from './client/core/trace.ts';
export type { SpanTracer } from './client/telemetry/spans.ts';
export type { EventMessage, RequestMessage } from './client/telemetry/telemetry.ts';
export { BatchError, type BatchResult, type WriteResult } from './client/kv/batch.ts';
export type { ReadMode } from './client/core/call.ts';
export type { IncrementOptions, IncrementResult, TouchResult } from './client/kv/adjust.ts';
export { Election, type Leader } from './client/coordination/election.ts';
export { Lease, type LeaseOptions } from './client/coordination/lease.ts';
export { Lock, type LockedWork, type LockOptions } from './client/coordination/lock.ts';
export { Reader, ScanAt, type ScanAtOptions } from './client/txn/reader.ts';
export type { TransactionResult } from './client/txn/run.ts';
export { Snapshot, type SnapshotOptions } from './client/txn/snapshot.ts';
export { type Expiry, Transaction, type TransactionOptions } from './client/txn/transaction.ts';
export { Scan, type ScanPage } from './client/kv/scan.ts';
export {
  type Codec,
  type KeyCodec,
  type TupleCodec,
  bytesCodec as bytes,
  tuple,
  u64be,
  utf8Codec as utf8,
} from './client/kv/codecs.ts';
export {
  ANY,
  arrayKey,
  type KeyPart,
  type KeyPartTypes,
  type KeyPattern,
  type PartialKey,
  type Prefix,
  type RawKey,
} from './client/kv/array-key.ts';
export { DELETE } from './client/kv/update.ts';
export type { Page, PageOptions } from './client/kv/page.ts';
export type { Schema } from './client/kv/schema.ts';
export type { ValueCodec } from './client/kv/schema.ts';
export { all, type Bounds, from, prefix, range, textPrefix, within } from './client/kv/ranges.ts';
export type { KeyRange } from './base/key-range.ts';
export { escapeKey, unescapeKey } from './base/bytes.ts';
export type { Outcome, RetryKind } from './base/app-error.ts';
export {
  AbortError,
  BraidError,
  ClientClosedError,
  ClusterMismatchError,
  CodecError,
  ConflictError,
  DeadlineExceededError,
  DiskFullError,
  EntryTooLargeError,
  GapError,
  InvalidArgumentError,
  LeaseLostError,
  MaintenanceError,
  type RefusingMode,
  OperatorFailedError,
  PermissionDeniedError,
  QueueFullError,
  RefusedError,
  type RegionErrorCode,
  RegionRefusalError,
  ServerRefusedError,
  TlsError,
  TooOldError,
  TransactionTooLargeError,
  UnavailableError,
  UndeterminedResultError,
  UnsupportedError,
} from './client/core/errors.ts';
export type * from './client/admin/streams.ts';
export type { WatchState } from './changestream/connection.ts';
export type { Change, RangeBound } from './client/watch/decode-change.ts';
export {
  type ReachedOptions,
  Watch,
  type WatchEvent,
  type WatchOptions,
  type WatchProgress,
} from './client/watch/typed-watch.ts';
export * from './client/admin/documents.ts';
export * from './client/admin/rules.ts';
export type * from './client/admin/transactions.ts';
export * from './client/admin/schedulers.ts';
export * from './client/admin/maintenance.ts';
export type {
  MergeRangeOptions,
  MergeRangeProgress,
  MergeRangeResult,
  MergeRangeTarget,
} from './client/admin/merge-range.ts';
export type { WaitOperatorOptions } from './client/admin/operator-wait.ts';
export type { WaitOptions } from './client/admin/poll.ts';
export type { AwaitedRegion, DrainStatus, ReloadStatus, ReplicaStatus, Waits } from './client/admin/wait.ts';
export type { MaintenanceEvent, MaintenanceHook, MaintenancePolicy } from './client/core/maintenance-policy.ts';
export {
  AdminClient,
  type ExpectEpoch,
  type ExpectVersion,
  type ListRegionsOptions,
  type OperatorRequestOptions,
  type Submission,
} from './client/admin/admin.ts';
export * from './client/group/changes.ts';
export * from './client/group/groups.ts';
export type { GroupConfig, GroupStart, RunOptions, TaskStatus } from './client/group/options.ts';
export { type SoloChange, SoloChanges, type SoloOptions } from './client/group/solo-changes.ts';
export {
  type ChangeHandler,
  type HandlerOptions,
  type SubscribeOptions,
  Subscription,
} from './client/group/subscription.ts';
export type { StoredEntry } from './client/kv/records.ts';
export * from './client/kv/region-data.ts';
export type { RangesSnapshot, SnapshotTimestamps } from './client/txn/ranges-snapshot.ts';
export type {
  AdminPeer,
  AdminStoreState,
  AuditEntry,
  AuditPage,
  ClusterEvent,
  ClusterEvents,
  ClusterStatus,
  MergeCheck,
  MergeExplanation,
  MergePath,
  MergePhaseName,
  MergeProgress,
  MergeReplica,
  MergeStep,
  StoreMergeProgress,
  UnappliedCommand,
  OperatorInfo,
  OperatorPhase,
  OperatorPriority,
  OperatorStatus,
  OperatorStep,
  PauseAnswer,
  PlacementMember,
  Problem,
  ProcessSetting,
  ProcessSettings,
  RegionDetails,
  RegionFilter,
  RegionList,
  RegionNeighbourhood,
  RegionMaintenance,
  RegionPause,
  KeptRange,
  RegionsSummary,
  StepState,
  StoreInfo,
  StorePause,
  StoresSummary,
  StoreTarget,
  SwitchInfo,
} from './client/admin/admin-wire.ts';
export type { CallerUsage } from './client/admin/callers.ts';
export type * from './client/named-types.ts';
