/**
 * Levels of commands, fields and formats. Every process reports its own to the placement service; whatever came with a
 * level is written only once all processes of the cluster have it, because an older one stops at what it cannot read.
 *
 * | level | since then |
 * |---|---|
 * | 1 | the first release, which reports none |
 * | 2 | entries carry cluster time; values have revisions and expire to the millisecond |
 * | 3 | regions can be drained, paused, taken away and reloaded |
 * | 4 | stores keep Raft's log and large values beside their database |
 * | 5 | hibernating leaders hold a lease; the change history is written in blocks and only for watched ranges, and its summaries are stored |
 * | 6 | transactions; increments and touches |
 * | 7 | pessimistic locks; the change history has commit timestamps |
 * | 8 | PD stores the timeline of its timestamps; transactional commands carry the cluster time of theirs; the receiver of a snapshot grants its window; users and revocations; saved region sizes |
 * | 9 | users that are accepted by name; the keys and expiry times of users' certificates; forwarded calls name their user; users' task groups; writes carry ids; leader priorities of PD members |
 * | 10 | snapshots travel in flat frames, and are staged in value files |
 * | 11 | the pointer to a large value holds its expiry time; a key state holds the outcome of its commit; commits keep old values only for readers; stores ask leaders how fresh their replicas are |
 * | 12 | followers report how far they have come with a snapshot and the log after it; transactions within one region commit without timestamps |
 * | 13 | commits in recorded plain regions carry their timestamps; stores hold writes for a restore point; a versioned segment records the last commit before it; prewrites and locks may hold the expiry time of a value |
 */
export const FIRST_FEATURE_LEVEL = 1;
/** What this program understands. */
export const FEATURE_LEVEL = 13;

/** Log entries carry a timestamp, and one write may have many conditions. An older process stops at such an entry. */
export const STAMPED_LEVEL = 2;
/** PD's own state stores the cluster time and the feature level. */
export const PD_STATE_LEVEL = 2;
export const MAINTENANCE_LEVEL = 3;
export const TASK_GROUP_LEVEL = 3;
/** Regions hibernate, also before their followers have applied all entries, and stores send heartbeats to each other. */
export const HIBERNATION_LEVEL = 4;
/** Those heartbeats carry the promises of hibernating followers, which give their leaders a lease. */
export const STORE_LEASE_LEVEL = 5;
export const JOURNAL_LEVEL = 4;
/** One record of the change history may hold several changes. */
export const HISTORY_BLOCK_LEVEL = 5;
/** A region records only the ranges that readers have asked for. */
export const RECORDED_RANGES_LEVEL = 5;
/** Change summaries are stored, and are part of snapshots. */
export const STORED_SUMMARY_LEVEL = 5;
/** Regions can be versioned, and their logs and snapshots hold the commands and records of transactions. */
export const TRANSACTION_LEVEL = 6;
/** Log entries may hold increments and touches. */
export const ADJUSTMENT_LEVEL = 6;
/** Log entries and key states may hold pessimistic locks. */
export const PESSIMISTIC_LEVEL = 7;
/** The change history has the commit timestamps of versioned regions. */
export const COMMIT_TS_LEVEL = 7;
/** PD stores the timeline, and log entries may carry times that were taken from it. */
export const TIMELINE_LEVEL = 8;
/** The receiver of a snapshot answers before the first chunk, and says how many bytes may be in flight. */
export const SNAPSHOT_WINDOW_LEVEL = 8;
/** PD stores users and revoked certificates, and every process enforces them. */
export const USER_LEVEL = 8;
/** Old values are kept only for the readers that PD knows of, and a descriptor says which reader made its region versioned. */
export const READER_CLAIM_LEVEL = 8;
/** A store saves the sizes of its regions when it stops, and a replica reports the size to a new leader. */
export const SAVED_SIZES_LEVEL = 8;
/** A user can be accepted by name, and its entry describes its certificates. */
export const RENEWAL_LEVEL = 9;
/** A store runs a forwarded call with the rights of the user that the call names. */
export const FORWARDED_USER_LEVEL = 9;
/** The entry of a user names the task groups that it may run. */
export const GROUP_GRANT_LEVEL = 9;
/** Stores probe each other. */
export const PROBE_LEVEL = 9;
/** Log entries carry the ids of writes, and every replica remembers their results. */
export const WRITE_ID_LEVEL = 9;
/** PD's log and membership hold the leader priorities of its members. */
export const LEADER_PRIORITY_LEVEL = 9;
/** Snapshots travel in flat frames, and are staged in value files. */
export const STAGED_BLOCK_LEVEL = 10;
/** The pointer to a large value holds its expiry time. */
const POINTER_EXPIRY_LEVEL = 11;
/** A commit leaves its outcome in the key state, and keeps the old value only if a reader may need it. */
export const LEAN_COMMIT_LEVEL = 11;
/** A user that is accepted by name records when each of its certificates was registered. */
export const REGISTRATION_TIME_LEVEL = 11;
/** Stores ask leaders how fresh their replicas are, for reads at the nearest replica. */
export const NEAREST_READ_LEVEL = 11;
/** PD stores the key ranges whose boundaries are kept. */
export const KEPT_RANGES_LEVEL = 12;
/** Followers report how far they have come with a snapshot and the log after it. */
export const COPY_PROGRESS_LEVEL = 12;
/** Log entries mark the commits of transactions within one region, and the replicas store their ids. */
export const ONE_REGION_LEVEL = 12;
/** PD stores the key ranges that transactions use together, and does not split them. */
export const AFFINITY_LEVEL = 12;
/** Stores tell leaders what their other replicas have read. */
export const REPLICA_LOAD_LEVEL = 12;
/** Commits in recorded plain regions carry their timestamps, and stores agree on the moment of a restore point. */
export const ONE_ORDER_LEVEL = 13;

/** Returns the newest format of the engine that every version with this level can open. The level must have the Raft log files. */
export const engineFormatAt = (level: number): 2 | 3 => (level >= POINTER_EXPIRY_LEVEL ? 3 : 2);

/** The first version of the program with each level, beginning with level 1. */
const SINCE: readonly string[] = [
  '0.1.0',
  '0.2.0',
  '0.3.0',
  '0.4.0',
  '0.7.0',
  '0.8.0',
  '0.9.0',
  '0.10.0',
  '0.11.0',
  '0.12.0',
  '0.13.0',
  '0.14.0',
  '0.15.0',
];

/** The oldest program that has a level, for people who are to install one. */
export const versionOfLevel = (level: number): string => SINCE[level - 1] ?? `with feature level ${level}`;
