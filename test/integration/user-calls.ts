/** What each call needs from a user. It is written by hand, so that a new call fails `user-calls.test.ts` until it is decided here. */

/**
 * `open` is for every user, and `closed` for none. `read` and `write` need that right to the keys of the request. `group` needs a granted
 * task group whose stream the user may read.
 */
export type Need = 'open' | 'read' | 'write' | 'group' | 'closed';

const BY_SERVICE: Readonly<Record<string, Partial<Record<Need, string>>>> = {
  'braid.admin.v1.Admin': {
    open: 'AuditRestore GetTransactions',
    group: 'ListDocuments PinStream',
    closed: `GetStatus ListStores GetStore SetStoreState SetStoreSettings SetStoreMaintenance ListRegions
      GetRegion MoveRegion MigrateRegion MergeRegion MergeRange SplitRegion TransferLeader AddPeer RemovePeer
      ScatterRegion ListOperators GetOperator FinishedOperators CancelOperator ExplainMerge Explain
      ListSwitches SetSwitch ListSchedulers ChangeScheduler ListMembers RemoveMember TransferMemberLeader SetMemberPriority
      ListEvents ListAudit ApplyDocuments DeleteDocument RetryAssignment WatchDocuments ListPartitions
      PinRegion PauseRegion ResumeRegion SetMaintenance StartReload GetReload CancelReload ListRules
      SetRule DeleteRule ReleaseSafePoint ReportArchive TakeBarrier KeepRange ListKeptRanges ReleaseRange`,
  },
  'braid.changes.v1.Changes': {
    read: 'Capture Read ReadMany ListParts CheckUnchanged',
  },
  'braid.data.v1.Data': {
    open: 'Versions',
    read: 'Get Scan',
    write: 'Write Adjust DeleteRange',
  },
  'braid.groups.v1.TaskGroups': {
    group: 'Open Join Heartbeat Leave Report Append Read Truncate ReadCheckpoints WriteCheckpoints List',
    closed: 'Create Configure Evict Reset Drop',
  },
  'braid.pd.v1.Group': {
    closed: 'Raft InstallSnapshot InstallSnapshotPiece Join UpdateMember GetTxnPort',
  },
  'braid.peer.v1.Barrier': {
    closed: 'Hold',
  },
  'braid.peer.v1.Peer': {
    closed: 'RaftStream Snapshot',
  },
  'braid.placement.v1.Placement': {
    closed: 'RegionReports ReportStore GetSafePoints FinishCollection ReportWait GetTimeline ReportAccess',
  },
  'braid.process.v1.Process': {
    closed: 'GetSettings GetInventory GetLoad GetCallers GetIdentity GetMerge',
  },
  'etcdserverpb.KV': {
    open: 'Range',
    closed: 'Put',
  },
  'etcdserverpb.Cluster': {
    open: 'MemberList',
  },
  'grpc.health.v1.Health': {
    open: 'Check Watch',
  },
  'meta_storagepb.MetaStorage': {
    open: 'Watch Get',
    closed: 'Put',
  },
  'pdpb.PD': {
    open: `GetClusterInfo GetMembers Tso GetMinTS IsBootstrapped GetStore GetAllStores GetRegion GetPrevRegion
      GetRegionByID QueryRegion ScanRegions BatchScanRegions GetGCSafePoint UpdateServiceGCSafePoint
      GetGCState SetGCBarrier DeleteGCBarrier`,
    closed: `Bootstrap AllocID PutStore StoreHeartbeat RegionHeartbeat AskSplit ReportSplit AskBatchSplit
      ReportBatchSplit GetClusterConfig PutClusterConfig ScatterRegion SplitRegions SplitAndScatterRegions
      GetOperator UpdateGCSafePoint AdvanceTxnSafePoint AdvanceGCSafePoint`,
  },
  'tikvpb.Tikv': {
    open: 'GetHealthFeedback KvGC KvFlush KvBufferBatchGet BroadcastTxnStatus GetStoreSafeTS BatchCommands',
    read: 'RawGet RawBatchGet RawScan RawBatchScan RawGetKeyTTL RawChecksum KvGet KvScan KvBatchGet KvScanLock',
    write: `RawPut RawBatchPut RawDelete RawBatchDelete RawDeleteRange RawCompareAndSwap UnsafeDestroyRange
      KvPrewrite KvPessimisticLock KVPessimisticRollback KvTxnHeartBeat KvCheckTxnStatus
      KvCheckSecondaryLocks KvCommit KvCleanup KvBatchRollback KvResolveLock KvDeleteRange`,
    closed: `RawCoprocessor SplitRegion KvImport KvPrepareFlashbackToVersion KvFlashbackToVersion Coprocessor
      MvccGetByKey MvccGetByStartTs`,
  },
};

export const METHOD_NEEDS: ReadonlyMap<string, Need> = new Map(
  Object.entries(BY_SERVICE).flatMap(([service, byNeed]) =>
    Object.entries(byNeed).flatMap(([need, names]) =>
      names.split(/\s+/).map((name) => [`/${service}/${name}`, need as Need] as const),
    ),
  ),
);

/** The commands of the batch stream that have no method. The need of `BraidTxn` is that of the request in it. */
export const COMMAND_NEEDS: Readonly<Record<string, Need>> = {
  Empty: 'open',
  BraidCount: 'read',
  BraidTxnRead: 'read',
  BraidTxnTurn: 'read',
  BraidTxnCommit: 'write',
  BraidWriteOutcome: 'write',
  BraidLock: 'write',
};
