/** Words in parentheses of an error: those of commands and processes, and those with which a region refuses a request. */
import { type CodeEntry, entriesOf } from './entry.ts';

export const COMMAND_CODES: readonly CodeEntry[] = entriesOf('command', 'not made', [
  [
    'Usage',
    'The command line is invalid. Nothing was sent to the cluster.',
    'Follow the "next:" line of the error, or add --help.',
  ],
  ['InputFile', 'A file cannot be read or has an unexpected format.', 'Check the path and the format.'],
  [
    'WrongKey',
    'A backup or archive is encrypted with another key, or a key was missing, or one was given for data that is not encrypted.',
    'Give --key-file with every key that was used to write it, or omit the flag for plain data.',
  ],
  [
    'NotRestorable',
    'The time or the prefix is outside the archive, or the time is in one of its holes or gaps.',
    'See the times that can be restored: braid archive status ARCHIVE.',
  ],
  [
    'ArchiveTakenOver',
    'Another process has begun to write to the archive, or has stopped it. The archive is intact.',
    'Run only one "braid archive run" for each archive.',
  ],
  [
    'Output',
    'The output could not be written, for example because the disk is full.',
    'Free some space or redirect the output. Changes that the command made in the cluster remain in effect.',
    'see the message',
  ],
  [
    'Sink',
    'The sink of a task (a directory, pipe or webhook) does not accept records.',
    'Fix the problem in the message and restart the task. The group resumes where it stopped.',
    'none asked for',
  ],
  [
    'Kafka',
    'No Kafka broker responded, or a broker refused the request. The upper-case code comes from Kafka.',
    'Follow the "next:" line of the error, and check the broker log.',
    'see the message',
  ],
  [
    'InvalidArgument',
    'A key, range or option is outside its limits.',
    'The message names the limit and the actual size.',
  ],
  [
    'EntryTooLarge',
    'A key and its value, or an atomic batch, exceed the maximum size of a Raft entry.',
    'Split large values across several keys.',
  ],
  [
    'TransactionTooLarge',
    'A transaction would write more than 64 MiB of keys and values, or more than 250,000 keys.',
    'Divide the work into several transactions.',
  ],
  [
    'LEVEL_ABORTED',
    'The signal of an iterator of braidkv/level was aborted. abstract-level prescribes this code.',
    'Close the iterator.',
  ],
  [
    'UniqueViolation',
    'Two records of a table would have the same key in a unique index.',
    'Choose another value, or change the other record, which the error names.',
  ],
  [
    'IndexNotReady',
    'An index of a table is not built, is still being built, has another definition, or was dropped.',
    'Await table.migrate().',
  ],
  [
    'IndexMismatch',
    'The entries of an index differ from the records, or the index was stored with a key function.',
    'After writes that bypassed the table, call check({ repair: true }). Declare an index of 0.15.0 with fields and migrate, or drop it.',
  ],
  [
    'LeaseLost',
    'A lock, a leadership or a lease has ended: it was released, deleted, or not renewed in time.',
    'Stop the work that depends on it, and acquire it again. If short outages cause this, use a longer TTL.',
  ],
  [
    'Conflict',
    'A transaction has used up its attemptsMax, because other clients kept changing its keys.',
    'Run it again, or allow more attempts. details.key names the last contested key.',
  ],
  [
    'TransactionRestart',
    "A read was the first to use a region in a transaction, or a plain write replaced the value before it was read. Only the transaction's function sees this error.",
    'Let the error pass. The SDK runs the function again, even if you catch it.',
  ],
  [
    'MaintenanceDraining',
    'The region is draining, so it refuses puts. Reads and deletes still work.',
    'Write to other keys, or end the drain: braid ctl maintenance resume ID.',
  ],
  [
    'TooOld',
    'A transaction, snapshot or backup is older than the history that the cluster keeps.',
    "Run it again. If it needs more time, raise PD's setting transactions.history.",
  ],
  [
    'Unavailable',
    'No endpoint responded. The message lists the endpoints that were tried.',
    'Check --pd, and check that the cluster is running: braid ctl status.',
  ],
  [
    'PermissionDenied',
    'The role of the certificate, or the rights of its user, do not allow this request. The message names what is missing.',
    'Use another certificate: braid cert create NAME --role ROLE. Or extend the rights: braid ctl user grant.',
  ],
  [
    'Tls',
    'The TLS connection failed: a certificate or key is invalid, or only one side uses TLS.',
    'The second code gives the cause. Check --tls-ca, --tls-cert and --tls-key.',
  ],
  [
    'DeadlineExceeded',
    'The request timed out. The message says in which phase.',
    'Retry with a longer --timeout. After a write, read the key first.',
    'see the message',
  ],
  [
    'UndeterminedResult',
    'The response to a write was lost, and no store could tell its outcome.',
    'Read the key before writing again.',
    'unknown',
  ],
  ['QueueFull', 'This client has too many calls in flight.', 'Reduce the number of concurrent calls.'],
  ['ClientClosed', 'The connection was closed while the call was in flight.', 'Connect again.', 'see the message'],
  ['Aborted', 'The call was interrupted.', 'Run it again.', 'see the message'],
  ['ClusterMismatch', 'The endpoints belong to different clusters.', 'Pass --pd the endpoints of a single cluster.'],
  ['ServerRefused', 'A store refused the command, and retrying will not help.', 'Read the message.'],
  [
    'Unsupported',
    'A server runs a version that is too old for this client or request.',
    'Upgrade every PD member and store. Until then, use the SDK and commands of their version.',
  ],
  [
    'Gap',
    'A watch requested changes that are no longer retained, so it has missed some.',
    'Read the range again, for example with braid watch --initial.',
  ],
  ['Codec', 'The stored bytes cannot be decoded in the requested format.', 'Read them with --value-format base64.'],
  [
    'Refused',
    'PD refused the request. The code after the colon gives the reason.',
    'Follow the "next:" line of the error. For merges, run braid ctl explain merge.',
  ],
  ['OperatorFailed', 'An operator failed.', 'See its steps: braid ctl operator show ID.', 'see the message'],
  [
    'DataDir',
    'The directory does not belong to a store or PD member, or its contents are inconsistent.',
    'The message says what the directory contains.',
  ],
  [
    'EngineOpen',
    'A database is in use, missing or corrupt, or another application created it.',
    'Stop the process that uses it. If it is corrupt, run braid offline verify DIR.',
  ],
  [
    'Scratch',
    'An offline command cannot create its temporary files.',
    'Set TMPDIR to a directory with enough free space.',
  ],
  ['Internal', 'This is a bug in braid.', 'Run the command with --debug and report the output.', 'see the message'],
  // Processes that do not start, or stop themselves.
  [
    'Config',
    'A configuration file, flag or environment variable has an unknown setting or an invalid value.',
    'The message gives the location. Check the file with braid config check ROLE FILE.',
  ],
  ['BadConfig', 'Some PD settings contradict each other.', 'The message names them.'],
  [
    'ClusterTooOld',
    'A running PD member or store is older than the last release.',
    'Upgrade to the last release first, or stop all processes for the upgrade.',
  ],
  [
    'Listen',
    'The process cannot listen on the address.',
    'Check that the port is free and that the address belongs to this machine.',
  ],
  [
    'Dev',
    'The cluster of braid dev cannot be started or extended as requested.',
    'Follow the "next:" line of the error.',
  ],
  [
    'StoreRemoved',
    'The store was removed from the cluster and cannot rejoin.',
    'Start a new store with an empty directory.',
  ],
  [
    'StoreRolledBack',
    'The data directory is an outdated copy: the store has already run with newer data, so it must not start.',
    'Move the directory aside, remove the store from the cluster, and start an empty store.',
  ],
  ['PlacementRefused', 'PD refused to register the store.', 'Read the message.'],
  ['MemberRemoved', 'The PD member was removed from the cluster.', 'Join again with an empty directory.'],
  [
    'NotReady',
    'The PD member is starting and is not serving requests yet.',
    'No action is needed. Clients retry automatically.',
  ],
  [
    'LeadershipLost',
    'The PD member lost leadership before a change was confirmed.',
    'Check whether the change was applied.',
    'unknown',
  ],
  ['GroupBusy', 'Too many changes are waiting for PD to write them.', 'Try again later.'],
  ['TimestampUnavailable', 'PD has temporarily run out of reserved timestamps.', 'Try again.'],
  [
    'Corruption',
    'Stored data is corrupt. The process stops to avoid returning wrong results.',
    'Check the directory: braid offline verify DIR.',
    'see the message',
  ],
  [
    'BadRecord',
    'A stored record cannot be decoded.',
    'Check the directory: braid offline verify DIR.',
    'see the message',
  ],
  ['EngineRead', 'The database cannot be read.', 'Check the disk.'],
  [
    'EnginePoisoned',
    'A write to disk failed, and the process stopped writing.',
    'Check the disk, then restart the process.',
    'unknown',
  ],
  ['EngineClosed', 'The process is stopping.', 'No action is needed. Clients retry on another store.'],
  ['SnapshotRefused', 'A store rejected a snapshot.', 'No action is needed. Another snapshot is sent later.'],
  [
    'BadMessage',
    'A message from the network cannot be decoded.',
    'Check which process listens on that address, and its version.',
    'see the message',
  ],
  ['Rpc', 'A network call failed.', 'The message names the endpoint.', 'see the message'],
  [
    'FailpointSyntax',
    'A failpoint specification has invalid syntax.',
    'The "next:" line of the error shows the syntax.',
  ],
  [
    'TestCluster',
    'A test cluster failed to start or stop.',
    'Follow the "next:" line of the error.',
    'see the message',
  ],
  [
    'WrongAnswer',
    'A benchmark read a value that it did not write.',
    'Check whether another program writes the same keys.',
    'see the message',
  ],
]);

/** Clients try again on their own; users meet these as the cause of an error that ended a command. */
export const REGION_CODES: readonly CodeEntry[] = entriesOf('region', 'not made', [
  [
    'NotLeader',
    'The replica is not the leader of its region. Clients find the leader automatically.',
    'If it persists: braid ctl region locate KEY.',
  ],
  [
    'EpochNotMatch',
    'The region was split, merged or moved. Clients refresh their routes automatically.',
    'If it persists: braid ctl region locate KEY.',
  ],
  ['RegionNotFound', 'The store no longer holds the region.', 'braid ctl region locate KEY.'],
  ['KeyNotInRegion', 'The key is outside the range of the requested region.', 'braid ctl region locate KEY.'],
  ['StoreNotMatch', 'A different store is listening on that address.', 'braid ctl store list.'],
  ['ServerIsBusy', 'The request queue of the store is full.', 'Reduce the load, or check braid ctl store show ID.'],
  [
    'StaleCommand',
    'The command was proposed in an earlier term and was dropped.',
    'No action is needed. Clients retry automatically.',
  ],
  [
    'ReadIndexNotReady',
    'A read arrived while the region was splitting, merging or electing a leader.',
    'No action is needed. Clients retry automatically.',
  ],
  [
    'RegionMerging',
    'The region is being merged and accepts no writes until the merge finishes.',
    'braid ctl operator list --kind merge.',
  ],
  ['RegionNotInitialized', 'The replica is waiting for its first snapshot.', 'braid ctl region show ID.'],
  [
    'DiskFull',
    'The store has too little free disk space for writes.',
    'Free space, add a store, or move regions away.',
  ],
  ['RecoveryInProgress', 'The region is being recovered.', 'braid ctl status.'],
  [
    'MismatchPeerId',
    'The store holds a different replica of the region than the client expected.',
    'No action is needed. Clients refresh their routes automatically.',
  ],
  ['RegionBusy', 'The region cannot serve the command now. The message gives the reason.', 'Try again.'],
]);
