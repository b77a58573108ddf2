/** Words for what is not as it should be: in the cluster, in a file, in a directory. And what exit codes mean. */
import { type CodeEntry, entriesOf } from './entry.ts';

const READ = 'Follow the hint that is printed with it.';

export const STATUS_CODES: readonly CodeEntry[] = entriesOf('ctl status', 'none asked for', [
  ['NotBootstrapped', 'No store has joined the cluster yet.', 'Start a store.'],
  [
    'StorageError',
    'A store cannot use its disk and has stopped serving. The other replicas keep serving.',
    'Check its disk. The store recovers automatically when the disk works again.',
  ],
  [
    'StoreDown',
    'A store is corrupt or has been unreachable for a long time. Its replicas are being replaced.',
    'Restart the store, or remove it.',
  ],
  ['StoreDisconnected', 'A store is unreachable. Its replicas are not being replaced yet.', 'Restart the store.'],
  [
    'StoreUnreachable',
    'A store is running, but connections to or from it fail.',
    'Check its firewall and its advertised address.',
  ],
  ['StoreSlow', 'A store answers or syncs much later than the others.', 'Check its CPU, its disk and its network.'],
  ['StoreFlapping', 'A store has had repeated outages or crashes.', 'Check its network and its machine.'],
  [
    'StoreLowOnSpace',
    'A store is low on disk space. Its replicas move to stores that have space.',
    'Free space or add a store.',
  ],
  [
    'RegionWithoutLeader',
    'A region has no leader, so its keys cannot be read or written.',
    'Start the stores that hold its replicas.',
  ],
  [
    'RegionWithoutQuorum',
    'Too many replicas of a region are down, so its keys cannot be read or written.',
    'Start the stores that hold its replicas.',
  ],
  [
    'RegionDownPeer',
    'A region has a replica that is down.',
    'Wait until the replica is replaced, or restart its store.',
  ],
  ['RegionFrozen', 'The source of a merge has served nothing for ten seconds or more.', READ],
  ['CannotCatchUp', "A region's log grows faster than a replica catches up. The message has both rates.", READ],
  ['RegionUnderReplicated', 'A region has fewer replicas than required.', 'braid ctl explain region ID.'],
  [
    'RegionKeepsReturning',
    'PD keeps copying a region back to a store, because two checkers or schedulers undo each other. The message names both.',
    'Pause one of them with braid ctl scheduler pause NAME, and report the bug.',
  ],
  [
    'AffinityNearLimit',
    'A region whose keys transactions use together is growing towards the size at which it is split. This warning does not fail the check.',
    'Raise placement.affinity-size-max, or begin the keys that change together with a common prefix.',
  ],
  [
    'StoreOverloaded',
    'A store is saturated, and has far more load than the mean. This warning does not fail the check.',
    'Find its hot regions with braid ctl region top, and see why they stay with braid ctl explain region ID.',
  ],
  [
    'AffinityLost',
    'Transactions use the keys of a range together, but the range is too large for one region, or it recently overloaded a store or a task while it was one region. This warning does not fail the check.',
    'Follow the hint that is printed with it.',
  ],
  [
    'ReplicaDamaged',
    'The data of a replica differs from the other replicas.',
    'Wait until the replica is replaced, and check its disk.',
  ],
  ['RegionDamaged', 'Replicas of a region differ, and no majority agrees.', 'braid ctl check consistency.'],
  [
    'KeySpaceHole',
    'Some keys are not covered by any region.',
    'Wait until all stores have reported: braid ctl region holes.',
  ],
  ['TooFewStores', 'There are fewer stores than required replicas.', 'Add stores.'],
  ['OldLock', 'A transaction that began more than a minute ago holds a lock.', 'braid ctl txn locks.'],
  [
    'SafePointStuck',
    'A service or an unavailable region keeps the old records of transactions from being collected.',
    'braid ctl txn safe-points.',
  ],
  ['MemberSilent', 'A PD member is unreachable.', 'Start it, or remove it permanently.'],
  [
    'PdLeaderFar',
    'Another PD member is at least 50 ms nearer to most stores than the leader.',
    'braid ctl pd member set-priority.',
  ],
  ['FailpointsSet', 'A server injects faults. Only "ctl check" reports this.', 'Restart it without BRAID_FAILPOINTS.'],
  [
    'CertificateExpiring',
    'A certificate or its CA expires soon. Only "ctl check" reports this.',
    'Renew the files. Servers and clients reload them without a restart.',
  ],
  [
    'StoreNotCompared',
    'A reload with --store finished without that store, which did not answer.',
    'Start the store and reload again. If it is fenced, its log says why.',
  ],
  ['ClockDiffers', 'The clock of a process differs from cluster time.', 'Synchronize the clock of its machine.'],
  ['ClusterTimeUnknown', 'A store has not received the cluster time.', 'Check that the store can reach PD.'],
  ['ProgramTooOld', 'A store is below the feature level of the cluster.', 'Upgrade it.'],
  ['UpgradeUnfinished', 'Some processes run an older version.', 'Finish the upgrade. The hint names the processes.'],
  [
    'PartitionUnhealthy',
    'A region or store that a Partition needs is not healthy.',
    'braid ctl describe partition NAME.',
  ],
  ['PartitionBlocked', 'An operator that a Partition needs was refused.', 'braid ctl describe partition NAME.'],
  ['PartitionStalled', 'Too many operators of a Partition failed.', 'braid ctl describe partition NAME.'],
  [
    'AssignmentUnhealthy',
    'A region or store that an Assignment needs is not healthy.',
    'braid ctl describe assignment NAME.',
  ],
  ['AssignmentBlocked', 'An operator that an Assignment needs was refused.', 'braid ctl describe assignment NAME.'],
  ['AssignmentStalled', 'Too many operators of an Assignment failed.', 'braid ctl retry assignment NAME.'],
  [
    'ArchiveStale',
    'The newest restore point of an archive is older than five minutes, or it has none.',
    'Check that "braid archive run" is running, and read its log. If the archive is no longer wanted, drop its stream.',
  ],
  [
    'ArchiveHole',
    'An archive has missed changes, and has no restore point after them yet.',
    'Keep the archiver running until its new base is complete.',
  ],
  [
    'ArchiveCorrupt',
    'An archiver cannot find its archive, or has found objects missing or corrupt in the last hour.',
    'Check the storage, and run "braid archive verify".',
  ],
  [
    'GroupDegraded',
    'A task group has stopped, because changes were deleted before it read them.',
    'Reset the group, or restart its tasks with --on-expired backfill or skip.',
  ],
  [
    'GroupHistoryCut',
    'Changes that a task group has not delivered are being deleted, or its stream was dropped.',
    'Start its tasks, and raise the retention of the stream or add disk space. Reset the group if it missed changes.',
  ],
  [
    'GroupHistoryExpiring',
    'A task group lags by more than 80 % of the time for which its stream retains changes.',
    'Let the group catch up, or raise the retention of the stream.',
  ],
  [
    'GroupStalled',
    'The sink of a task group keeps failing, its stream cannot be read, or its last task exited with an error.',
    'Fix the cause that the message names: braid group describe NAME.',
  ],
  [
    'GroupLagging',
    'A task group is further behind than its maxLagMs allows.',
    'Start or add tasks, or speed up the sink. If the lag is expected: braid group set NAME --max-lag DURATION.',
  ],
]);

export const CHECK_CODES: readonly CodeEntry[] = entriesOf('ctl check', 'none asked for', [
  ['NotReported', 'A region has not reported since PD started.', READ],
  ['StaleReport', 'A region has not reported for longer than --stale-after.', READ],
  ['PendingReplica', 'A replica is catching up.', READ],
  ['ExtraReplica', 'A region has more voters than its rules require.', 'braid ctl explain region ID.'],
  ['Oversized', 'A region is 50% above the maximum size and has not been split.', READ],
  [
    'NoAnswer',
    'A process does not answer PD. In a check of health, this is a warning.',
    'Start it, or check that the PD leader can reach its address.',
  ],
  ['VersionDiffers', 'A process runs a different version than most others.', 'Finish the upgrade.'],
  ['SettingDiffers', 'A setting that must be the same on all processes differs.', 'Use the same value everywhere.'],
  ['LabelMissing', 'A store lacks a location label that others have.', 'braid ctl store label ID KEY=VALUE.'],
  ['LabelTwice', 'Two stores have the same name label.', 'braid ctl store label ID name=OTHER.'],
  [
    'EvenReplicas',
    'An even number of replicas tolerates no more failures than the odd number below it.',
    'Configure an odd number.',
  ],
  [
    'EvenMembers',
    'An even number of PD members tolerates no more failures than the odd number below it.',
    'Run an odd number.',
  ],
  ['RegionSizeDiffers', 'The stores split regions at a different size than PD assumes.', READ],
  ['MergeSizeTooLarge', 'Merged regions can be large enough to be split again.', READ],
  ['TooFewMembers', 'PD has fewer than three voting members.', READ],
  ['TooFewReplicas', 'Regions have fewer than three replicas.', READ],
  ['TooFewZones', 'The stores are in fewer than three zones.', READ],
  ['NoTls', 'The cluster does not use TLS.', READ],
  ['NoUser', 'No user is limited to its own keys.', READ],
  ['NoArchive', 'No archive has a restore point.', READ],
  ['ReadsNotVerified', 'A server lacks the LevelDB binding that verifies every block.', READ],
  ['NotMonitored', 'Metrics have not been read for five minutes.', READ],
  ['RestoreNotRehearsed', 'No archive has been restored for 100 days.', READ],
]);

export const DOCUMENT_CODES: readonly CodeEntry[] = entriesOf('ctl describe', 'none asked for', [
  [
    'NotInEffect',
    'A Config document contradicts the configuration file of the PD leader, so only the file is in effect.',
    'Change one of them.',
  ],
  ['WaitingForRegions', 'Some regions are unknown, have no leader, or are still being split or merged.', 'Wait.'],
  ['NotCaughtUp', 'A required replica does not have the data yet.', 'Wait.'],
  ['Unhealthy', 'A required region or store is not healthy.', 'braid ctl status.'],
  ['Blocked', 'A required operator was refused and will be retried.', 'The message gives the reason.'],
  ['Retrying', 'An operator failed and will be retried after a delay.', 'Wait.'],
  ['Stalled', 'Too many operators failed.', 'braid ctl retry assignment NAME.'],
  ['Aborting', 'The Assignment was deleted and stops after its current step.', 'Wait.'],
  [
    'ReplicaKept',
    'A follower, or a pod that left the Partition, keeps a voting replica, because no other store can take it.',
    'Restart or add a store.',
  ],
  ['AbsorbedRanges', 'The merged Partition also includes the unnamed ranges between the parts.', 'Nothing.'],
]);

export const IMPORT_CODES: readonly CodeEntry[] = entriesOf('import', 'not made', [
  [
    'LeasedKey',
    'The key has a lease of etcd or a session of Consul, and would never expire.',
    'Let the program that owns the key write it again.',
  ],
  [
    'NotIndexable',
    'An index of the table cannot hold the record, because a field has another type or the entry is too long.',
    'Give the column its type with --types, or correct the row.',
  ],
  [
    'RowTooComplex',
    'The row has more than 100,000 columns or fields, 4,194,304 JSON values and names, or 10,000 levels of nesting.',
    'Check the delimiter and the line endings, or split the row.',
  ],
  ['LineTooLong', 'The line is longer than 56 MiB.', 'Check the line endings, and specify them with --line-end.'],
  ['BadQuoting', 'The row has unbalanced quotes. Parsing resumes after its first line.', 'See --quote.'],
  ['NotJson', 'The row is not a JSON object, or has a duplicate field.', 'Fix the row.'],
  [
    'NotARow',
    'In the rows format: the row has an unknown field, or a malformed key, value or time.',
    'See --key-format.',
  ],
  ['NotText', 'The row contains an unpaired surrogate, which is not valid Unicode.', 'Fix the row.'],
  [
    'WrongColumnCount',
    'The row has the wrong number of columns, or a JSON row lacks a value column.',
    'See --allow-short-rows and --columns.',
  ],
  ['NoKeyField', 'The row has no key.', 'See --key-column.'],
  ['EmptyKey', 'The key is empty.', 'Fix the row.'],
  ['KeyTooLarge', 'The key is over 8 KiB.', 'Choose another key column.'],
  ['ValueTooLarge', 'Key and value are over 8 MiB together.', 'Select fewer columns with --value-columns.'],
  [
    'DuplicateKey',
    'The key appeared on an earlier line, and --on-duplicate is refuse.',
    'Import the correct row separately.',
  ],
  ['WriteFailed', 'The cluster did not store the row.', 'Run the import again.'],
  ['OutcomeUnknown', 'The row may or may not have been stored.', 'Run the import again.', 'unknown'],
]);

export const OFFLINE_CODES: readonly CodeEntry[] = entriesOf('offline', 'none asked for', [
  // Findings of verify.
  [
    'DamagedDatabase',
    'Acknowledged writes are lost, or the database cannot be opened.',
    'Replace the store with an empty one.',
  ],
  ['BadRecord', 'A record does not match its checksum or cannot be decoded.', 'Replace the store with an empty one.'],
  ['MissingRecord', 'A replica lacks a required record.', 'Replace the store with an empty one.'],
  [
    'NotOnThisStore',
    'The peer list of a replica does not include this store.',
    'Check that this is the right directory.',
  ],
  ['LogGap', 'The Raft log has a gap.', 'Replace the store with an empty one.'],
  [
    'LogEnd',
    'The Raft log ends before the commit index, or has entries after its recorded last index.',
    'Replace the store with an empty one.',
  ],
  ['TermOrder', 'The terms of log entries decrease.', 'Replace the store with an empty one.'],
  [
    'AppliedBeyondCommit',
    'The applied index is greater than the commit index.',
    'Replace the store with an empty one.',
  ],
  ['OverlappingRanges', 'Two replicas own the same keys.', 'Replace the store with an empty one.'],
  [
    'OrphanRows',
    'Some rows belong to no replica and are not scheduled for deletion.',
    'No action is needed. These rows are never read.',
  ],
  ['WouldNotStart', 'The store would refuse to start for another reason.', 'The detail column gives the reason.'],
  // Refusals of unsafe-recover.
  [
    'DirectoryMissing',
    'A surviving store also has a replica, but its directory was not given.',
    'Pass its directory as well.',
  ],
  ['Damaged', "The replica's records contradict each other.", 'Save its rows: braid offline dump DIR --region ID.'],
  ['Fenced', 'The data was found to differ from other replicas.', 'Save its rows with offline dump and review them.'],
  [
    'Overtaken',
    'Another replica on this store owns some of the keys at a later version.',
    'Save its rows with offline dump and import those that are missing.',
  ],
  [
    'MergePrepared',
    'A merge was prepared, and the target region may absorb the data.',
    'Start the store and let the target region elect a leader.',
  ],
]);

const TLS_NEXT = 'Check --tls-ca, --tls-cert and --tls-key.';

export const TLS_CODES: readonly CodeEntry[] = entriesOf('TLS', 'not made', [
  ['file-missing', 'A file cannot be read.', 'Check its path and permissions.'],
  ['not-a-certificate', 'A file holds no certificate.', 'Provide a certificate in PEM format.'],
  [
    'not-a-key',
    'A file holds no private key that can be read without a password.',
    'Provide an unencrypted private key in PEM format.',
  ],
  ['incomplete', 'There is a certificate without a key, or a key without a certificate.', 'Give both.'],
  [
    'client-role',
    'A store or PD member was given a certificate without the admin role.',
    'Create one with braid cert create NAME --host HOST.',
  ],
  ['key-mismatch', 'The key does not belong to the certificate.', TLS_NEXT],
  ['own-expired', 'The local certificate has expired.', 'Renew it.'],
  ['own-not-yet-valid', 'The local certificate is not valid yet.', 'Check the clock of this machine.'],
  ['server-is-plain', 'The server does not use TLS.', 'Omit the TLS flags, or start the server with certificates.'],
  ['server-is-tls', 'The server requires TLS.', TLS_NEXT],
  ['unknown-authority', 'The server certificate is signed by a different CA.', 'Check --tls-ca.'],
  ['expired', 'The certificate of the server has expired.', 'Renew it, or check the clock of this machine.'],
  ['not-yet-valid', 'The certificate of the server is not valid yet.', 'Check the clocks of both machines.'],
  [
    'wrong-name',
    'The server certificate is issued for other host names.',
    'Connect with a name that the certificate lists.',
  ],
  [
    'certificate-required',
    'The server requires a client certificate, and none was given.',
    'Give --tls-cert and --tls-key.',
  ],
  [
    'certificate-refused',
    'The server does not accept the certificate.',
    'Use a certificate signed by the CA of this cluster.',
  ],
]);

export const EXIT_CODES: readonly CodeEntry[] = entriesOf('exit code', 'see the message', [
  ['0', 'Done.', 'Nothing.'],
  ['1', 'Usage, connection or server failure.', 'Read the error.', 'not made'],
  ['2', 'The command partly succeeded.', 'The output says which parts were refused or failed.'],
  ['3', 'Refused by the cluster, or not confirmed.', 'Follow the "next:" line of the error.', 'not made'],
  ['4', 'The deadline passed, or the outcome is unknown.', 'Check the current state before you retry.', 'unknown'],
  [
    '5',
    'The result is negative: the key is absent, the swap did not happen, the cluster is unhealthy, or a comparison failed.',
    'Nothing failed.',
    'not made',
  ],
  [
    '70',
    'A server stopped because continuing could have corrupted replicas.',
    'Save the log, restart the server, and report the bug.',
  ],
  [
    '74',
    'A server stopped after a failed write or sync, or a checksum mismatch.',
    'Check the disk before you restart. If data is corrupt, start an empty store and remove the old one.',
  ],
  [
    '130',
    'The command was interrupted by Ctrl-C.',
    'The requested change may still be running: braid ctl operator list.',
  ],
]);
