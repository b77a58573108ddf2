/** Words for what is not as it should be: in the cluster, in a file, in a directory. And what exit codes mean. */
import { type CodeEntry, entriesOf } from './entry.ts';

const READ = 'Read the hint beside it.';

export const STATUS_CODES: readonly CodeEntry[] = entriesOf('ctl status', 'none asked for', [
  ['NotBootstrapped', 'The cluster has no first store yet.', 'Start one.'],
  [
    'StorageError',
    'A store cannot use its disk and serves nothing; the other replicas do.',
    'Check its disk; the store comes back by itself when the disk works.',
  ],
  [
    'StoreDown',
    'A store is damaged, or has long been silent: its replicas are replaced.',
    'Bring it back, or remove it.',
  ],
  ['StoreDisconnected', 'A store is silent; nothing is repaired yet.', 'Bring it back.'],
  ['StoreLowOnSpace', 'A store is low on space and gets no more replicas.', 'Free space or add a store.'],
  ['RegionWithoutLeader', 'Keys of a region are neither read nor written.', 'Start the stores of its replicas.'],
  ['RegionDownPeer', 'A region has a lost replica.', 'Wait until it was replaced, or bring its store back.'],
  ['RegionUnderReplicated', 'A region has fewer replicas than wanted.', 'braid ctl explain region ID.'],
  [
    'ReplicaDamaged',
    'The data of a replica differ from the others.',
    'Wait until it was replaced, and check its disk.',
  ],
  ['RegionDamaged', 'Replicas of a region differ, and no majority agrees.', 'braid ctl check consistency.'],
  ['KeySpaceHole', 'No region covers some keys.', 'Wait until all stores have reported: braid ctl region holes.'],
  ['TooFewStores', 'There are fewer stores than wanted replicas.', 'Add stores.'],
  ['MemberSilent', 'A placement member does not answer.', 'Start it, or remove it for good.'],
  ['ClockDiffers', "The clock of a process is away from the cluster's time.", 'Set the clock of its machine.'],
  [
    'ClusterTimeUnknown',
    'A store has not heard the time of the cluster.',
    'Check that it reaches the placement service.',
  ],
  ['UpgradeUnfinished', 'Some processes run an older program.', 'Finish the upgrade; the hint names them.'],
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
]);

export const CHECK_CODES: readonly CodeEntry[] = entriesOf('ctl check', 'none asked for', [
  ['Hole', 'No region covers these keys.', READ],
  ['NoLeader', 'A region has no leader.', 'Start the stores of its replicas.'],
  ['NotReported', 'A region has not reported since the placement service started.', READ],
  ['StaleReport', 'A region has been silent for longer than --stale-after.', READ],
  ['DownReplica', 'A replica is lost.', READ],
  ['PendingReplica', 'A replica is catching up.', READ],
  ['MissingReplica', 'A region has fewer voters than its rules want.', 'braid ctl explain region ID.'],
  ['ExtraReplica', 'A region has more voters than its rules want.', 'braid ctl explain region ID.'],
  ['Oversized', 'A region is half as large again as a region may be, and was not split.', READ],
  [
    'NoAnswer',
    'A process does not tell its settings.',
    'Start it, or check that its address can be reached from here.',
  ],
  ['VersionDiffers', 'A process runs another version than most.', 'Finish the upgrade.'],
  ['SettingDiffers', 'Processes that must agree on a setting do not.', 'Give all of them the same value.'],
  ['LabelMissing', 'A store lacks a location label that others have.', 'braid ctl store label ID KEY=VALUE.'],
  ['LabelTwice', 'Two stores have the same name label.', 'braid ctl store label ID name=OTHER.'],
  ['EvenReplicas', 'An even number of replicas survives no more losses than one less.', 'Want an odd number.'],
  ['EvenMembers', 'An even number of placement members survives no more losses than one less.', 'Run an odd number.'],
  ['TooFewStores', 'There are fewer stores than wanted replicas.', 'Add stores.'],
  ['RegionSizeDiffers', 'Stores split regions at another size than the placement service reckons with.', READ],
  ['MergeSizeTooLarge', 'Regions are merged up to a size of which two are split again.', READ],
]);

export const DOCUMENT_CODES: readonly CodeEntry[] = entriesOf('ctl describe', 'none asked for', [
  [
    'NotInEffect',
    "A Config document contradicts the leading member's file, which alone counts.",
    'Change one of them.',
  ],
  ['WaitingForRegions', 'Regions are not all known, have no leader, or are still split or merged.', 'Wait.'],
  ['NotCaughtUp', 'A replica that is needed does not hold the data yet.', 'Wait.'],
  ['Unhealthy', 'A region or store that is needed is not healthy.', 'braid ctl status.'],
  ['Blocked', 'The operator that is needed was refused; it is tried again.', 'The message says why.'],
  ['Retrying', 'An operator failed; the next try waits a little.', 'Wait.'],
  ['Stalled', 'Too many operators failed.', 'braid ctl retry assignment NAME.'],
  ['Aborting', 'The Assignment was deleted and ends after the step that runs.', 'Wait.'],
  ['ReplicaKept', 'A pod that left keeps an ordinary replica: there is no other store for it.', 'Add a store.'],
  ['AbsorbedRanges', 'Ranges without a name between the parts of a merge belong to the merged one, too.', 'Nothing.'],
]);

export const IMPORT_CODES: readonly CodeEntry[] = entriesOf('import', 'not made', [
  ['NotUtf8', 'The line is not text.', 'Name the encoding: --encoding.'],
  ['LineTooLong', 'The line is longer than 16 MiB.', 'Check the line ends: --line-end.'],
  ['BadQuoting', 'Quotes of the row do not pair up; the lines behind its first one are read again.', 'See --quote.'],
  ['NotJson', 'Not a JSON object, or one with a field twice.', 'Mend the row.'],
  ['NotARow', 'Of rows: another field, or a key, value or time that is not in its form.', 'See --key-format.'],
  ['NotText', 'Half of a surrogate pair, which no text can hold.', 'Mend the row.'],
  ['WrongColumnCount', 'More or fewer columns than are named; of JSON, a value column is missing.', 'See --columns.'],
  ['NoKeyField', 'The row has no key.', 'See --key-column.'],
  ['EmptyKey', 'The key is empty.', 'Mend the row.'],
  ['KeyTooLarge', 'The key is over 8 KiB.', 'Choose another key column.'],
  ['ValueTooLarge', 'Key and value are over 8 MiB together.', 'Take fewer columns: --value-columns.'],
  ['DuplicateKey', 'The key was in an earlier line, and --on-duplicate is refuse.', 'Import the wanted row alone.'],
  ['WriteFailed', 'The cluster did not store the row.', 'Run the import again.'],
  ['OutcomeUnknown', 'Nobody knows whether the row was stored.', 'Run the import again.', 'unknown'],
]);

export const OFFLINE_CODES: readonly CodeEntry[] = entriesOf('offline', 'none asked for', [
  // Findings of verify.
  [
    'DamagedDatabase',
    'Acknowledged writes are lost, or the database cannot be opened.',
    'Replace the store by an empty one.',
  ],
  [
    'BadRecord',
    'A record does not match its checksum, or its bytes mean nothing.',
    'Replace the store by an empty one.',
  ],
  ['MissingRecord', 'A replica lacks a record that it must have.', 'Replace the store by an empty one.'],
  ['NotOnThisStore', 'A replica lists other stores only.', 'Check that this is the directory you mean.'],
  ['LogGap', 'Entries are missing inside the log.', 'Replace the store by an empty one.'],
  [
    'LogEnd',
    'The log ends before what is committed, or goes on behind its own end.',
    'Replace the store by an empty one.',
  ],
  ['TermOrder', 'Terms of entries go down.', 'Replace the store by an empty one.'],
  ['AppliedBeyondCommit', 'More is applied than committed.', 'Replace the store by an empty one.'],
  ['OverlappingRanges', 'Two replicas own the same keys.', 'Replace the store by an empty one.'],
  ['OrphanRows', 'Rows belong to no replica, and nobody is going to delete them.', 'Nothing: they are never read.'],
  ['WouldNotStart', 'The store would refuse to start for another reason.', 'The detail says which.'],
  // Refusals of unsafe-recover.
  [
    'DirectoryMissing',
    'A store that is not lost has a replica, too, and was not looked at.',
    'Name its directory, too.',
  ],
  ['Damaged', "The replica's records contradict each other.", 'Save its rows: braid offline dump DIR --region ID.'],
  ['Fenced', 'The data were found to differ from other replicas.', 'Save its rows with offline dump and judge them.'],
  [
    'Overtaken',
    'Another replica here owns some of the keys at a later version.',
    'Save its rows with offline dump and import those that are missing.',
  ],
  [
    'MergePrepared',
    'A merge was prepared, and the target may take the data in.',
    'Start the store and let the target lead.',
  ],
]);

const TLS_NEXT = 'Look at --tls-ca, --tls-cert and --tls-key.';

export const TLS_CODES: readonly CodeEntry[] = entriesOf('TLS', 'not made', [
  ['file-missing', 'A file cannot be read.', 'Check its path and rights.'],
  ['not-a-certificate', 'A file holds no certificate.', 'Give one in PEM form.'],
  ['not-a-key', 'A file holds no private key that can be read without a password.', 'Give one in PEM form.'],
  ['incomplete', 'There is a certificate without a key, or a key without a certificate.', 'Give both.'],
  [
    'client-role',
    'A store or placement member was given a certificate with a role below admin.',
    'Make one with braid cert create NAME --host HOST.',
  ],
  ['key-mismatch', 'The key does not belong to the certificate.', TLS_NEXT],
  ['own-expired', 'The certificate of this side has expired.', 'Renew it.'],
  ['own-not-yet-valid', 'The certificate of this side is not valid yet.', 'Check the clock of this machine.'],
  ['server-is-plain', 'The server speaks plain text.', 'Leave the certificates out, or start it with some.'],
  ['server-is-tls', 'The server speaks TLS only.', TLS_NEXT],
  ['unknown-authority', 'The certificate of the server is signed by another authority.', 'Check --tls-ca.'],
  ['expired', 'The certificate of the server has expired.', 'Renew it, or check the clock of this machine.'],
  ['not-yet-valid', 'The certificate of the server is not valid yet.', 'Check the clocks of both machines.'],
  ['wrong-name', 'The certificate of the server is made out to other names.', 'Dial it by one of its names.'],
  ['certificate-required', 'The server wants a certificate, and none was given.', 'Give --tls-cert and --tls-key.'],
  ['certificate-refused', 'The server does not accept the certificate.', 'Take one of the authority of this cluster.'],
]);

export const EXIT_CODES: readonly CodeEntry[] = entriesOf('exit code', 'see the message', [
  ['0', 'Done.', 'Nothing.'],
  ['1', 'Usage, connection or server failure.', 'Read the error.', 'not made'],
  ['2', 'Partly done.', 'The output says which parts were refused or failed.'],
  ['3', 'Refused by the cluster, or not confirmed.', 'Read the third line of the error.', 'not made'],
  ['4', 'The deadline passed, or the outcome is unknown.', 'Look before you try again.', 'unknown'],
  ['5', 'The answer is no: absent, not swapped, not healthy, different, slower.', 'Nothing failed.', 'not made'],
  [
    '70',
    'A server stopped itself: going on could have damaged replicas.',
    'Keep the log, start it again, and report it.',
  ],
  [
    '74',
    'A server stopped itself after a failed write or sync, or data that do not match their checksum.',
    'Check the disk before a restart; after damage start an empty store and remove the old one.',
  ],
  ['130', 'Ended by Ctrl-C.', 'What was asked for may go on: braid ctl operator list.'],
]);
