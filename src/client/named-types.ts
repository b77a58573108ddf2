/** The further types that the SDK's signatures name. A program that emits declarations must be able to import each of them. */
export type { Branded, PeerId, RegionId, StoreId } from '../base/ids.ts';
export type { Optional } from '../base/optional.ts';
export type { ChangePosition, RawChange } from '../changestream/change.ts';
export type { Mark, MarkedRange } from '../changestream/resolved.ts';
export type {
  ChangeSource,
  Partition,
  PartitionPage,
  PartitionStart,
  ReadOptions as PartitionReadOptions,
  RowPage,
  StartPoint,
  StreamInfo,
} from '../changestream/source.ts';
export type {
  ConsistencyCheck,
  Finding,
  ProcessInfo,
  ProcessesInfo,
  StepRefusal,
  StoreSettingsChange,
} from './admin/admin-wire.ts';
export type { ClientEnv } from './core/store-conn.ts';
export type { TraceEventBase } from './core/trace.ts';
export type { JoinOptions } from './group/options.ts';
export type { Leading } from './kv/array-key.ts';
export type * from './kv/nested-view.ts';
export type { CheckingSchema, SchemaOptions, WithEncode, WithoutEncode } from './kv/schema.ts';
export type { Attributes, Span, SpanOptions } from './telemetry/spans.ts';
export type { ChangeBase, ChangeContent } from './watch/decode-change.ts';
export type { MaintenanceCode, RegionError } from '../codec/region-error.ts';
export type { Clock, TimerId } from '../env/clock.ts';
export type { LogFields, Logger } from '../env/log.ts';
export type { Certificate } from '../meta/access.ts';
export type { Capture } from '../meta/capture.ts';
export type { DeliveryFailure, RefusedRecord } from '../meta/delivery-failure.ts';
export type { Maintenance as MaintenanceState, MaintenanceLock } from '../meta/maintenance.ts';
export type { PartitionProgress, PartitionRecord } from '../meta/partition-record.ts';
export type { Peer, PeerRole, Region, RegionEpoch } from '../meta/region.ts';
export type { ReplicaCopy } from '../meta/replica-copy.ts';
export type { SkippedRecords } from '../meta/skipped-records.ts';
export type {
  GroupDefinition,
  GroupMember,
  GroupProblem,
  GroupRef,
  GroupSummary as StoredGroupSummary,
} from '../meta/task-group.ts';
export type { Jump } from '../meta/timeline.ts';
export type { LockType, TimestampReason } from '../meta/txn.ts';
export type { SafePoints, VersionReader, VersionedSegment, Versioning, VersioningReason } from '../meta/versioning.ts';
export type { TlsProblem } from '../rpc/tls-failure.ts';
export type { RefusalSettings } from '../taskgroup/config.ts';
export type { GroupView, PartitionView } from '../taskgroup/describe.ts';
export type {
  Holding,
  MessageType,
  Offer,
  PartitionState,
  SyncMessage,
  TaskState,
} from '../taskgroup/protocol/message.ts';
export type { TaskPhase } from '../taskgroup/protocol/task-state.ts';
export type { RestoredStart, SavedGroup } from '../taskgroup/saved.ts';
export type { GroupSettings } from '../taskgroup/settings.ts';
export type { Sink, SinkChange, SinkRecord, SinkReset } from '../taskgroup/sink.ts';
export type { Encoding, Format } from '../taskgroup/sinks/format-names.ts';
export type { RunningTask } from '../taskgroup/task-options.ts';
