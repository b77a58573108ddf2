/**
 * Faults that other systems had, retold for braid. The planted defect takes away what keeps the same promise here; it is no
 * copy of the other system's mistake. Numbers are those of each project's issue tracker.
 */

/** A test of `test/scenario`. */
export type Scenario = readonly [file: string, group: string, title: string];

export interface FamousFault {
  readonly name: string;
  readonly seen: string;
  readonly trigger: string;
  readonly promise: string;
  readonly guard: string;
  /** Removes the guard. */
  readonly defect: string;
  /** Where the order of messages has to be exact. Without one, the trial of the defect runs on real processes. */
  readonly scenario?: Scenario;
}

export const FAMOUS_FAULTS: readonly FamousFault[] = [
  {
    name: 'lazy-sync',
    seen: 'NATS 2.12.1, analysed by Jepsen',
    trigger: 'all machines lose their power while acknowledged writes are only in memory',
    promise: 'what was acknowledged is durable',
    guard: 'every batch of the engine is synced before anybody hears of it',
    defect: 'acknowledged-before-synced',
  },
  {
    name: 'leap-second',
    seen: "Cloudflare's DNS, 1 January 2017",
    trigger: 'the wall clock goes back while a duration is measured with it; here that of a lease',
    promise: 'elapsed time is never negative',
    guard: 'leases run on the monotonic clock',
    defect: 'lease-on-the-wall-clock',
  },
  {
    name: 'one-flipped-bit',
    seen: 'Amazon S3, 20 July 2008',
    trigger: 'a bit flips in a message between servers, which stays readable',
    promise: 'servers act only on what was sent',
    guard: 'every message between replicas carries a checksum',
    defect: 'frames-unchecked',
  },
  {
    name: 'commit-without-quorum',
    seen: 'openraft #1802',
    trigger: 'the leader miscounts how far its followers are, and then loses its place',
    promise: 'a committed entry is on a majority',
    guard: 'the commit index is what a majority of the voters has reached',
    defect: 'leader-commits-alone',
  },
  {
    name: 'stale-follower-read',
    seen: 'TiKV #16069',
    trigger: 'a follower is read right after a write',
    promise: 'reads of followers are linearizable',
    guard: 'a follower answers once it has applied the read index',
    defect: 'read-index-not-awaited',
  },
  {
    name: 'shard-moved-without-data',
    seen: 'Dgraph 1.0.2 and 1.1.1, analysed by Jepsen',
    trigger: 'data moves to another server while it is in use',
    promise: 'a move loses nothing',
    guard: 'a replica serves only when every chunk of its snapshot is installed',
    defect: 'snapshot-loses-first-chunk',
  },
  {
    name: 'watch-misses-a-delete',
    seen: 'etcd #18089 and #19179',
    trigger:
      'a key is deleted, and the deletion is not in the history that a watcher reads; there a compaction took it',
    promise: 'a watch leaves nothing out',
    guard: 'a deletion has a record of its own in the history, in the batch of the data',
    defect: 'deletes-not-recorded',
  },
  {
    name: 'blind-retry',
    seen: 'jetcd 0.8.2, analysed by Jepsen',
    trigger: 'the answer to a write is lost, and the client sends the write again',
    promise: 'an operation takes effect at most once',
    guard: 'the SDK repeats only what was certainly not applied',
    defect: 'client-repeats-lost-writes',
  },
  {
    name: 'missing-query-results',
    seen: 'TigerBeetle 0.16, analysed by Jepsen',
    trigger: 'random queries meet a case that orderly ones never did; here a key on the boundary of two regions',
    promise: 'a query shows everything that matches',
    guard: 'a scan continues exactly where the last region ended',
    defect: 'scan-skips-at-region-borders',
  },
  {
    name: 'merge-outruns-a-log',
    seen: 'TiKV #4560',
    trigger: 'a merge commits while the log of a source replica lacks its last entries',
    promise: 'a replica has in its log what it applies',
    guard: 'entries that the merge carries are appended to the log of the source',
    defect: 'merge-ignores-lagging-replicas',
    scenario: [
      'merge-catch-up',
      'merge: slow source replicas',
      'M-40 a source replica is completed from what CommitMerge carries',
    ],
  },
  {
    name: 'deposed-leader-reads',
    seen: 'etcd #741, found by Jepsen',
    trigger: 'a leader is cut off, and is read after its successor has written',
    promise: 'reads are linearizable',
    guard: 'a leader answers alone only within its lease',
    defect: 'lease-never-expires',
    scenario: ['reads', 'leases', 'R-02 a leader that is alone stops answering before another may write'],
  },
  {
    name: 'lease-survives-transfer',
    seen: 'openraft #1747',
    trigger: 'a leader hands over, and is read before it hears of the election',
    promise: 'reads are linearizable',
    guard: 'a transfer forbids leases for the rest of the term',
    defect: 'lease-kept-after-transfer',
    scenario: ['reads', 'leases', 'R-03 after it asked another to take over, a leader trusts no lease'],
  },
  {
    name: 'new-leader-reads-early',
    seen: 'TiKV #6340',
    trigger: 'a new leader is asked for a read index before it has committed anything',
    promise: 'a read sees every acknowledged write',
    guard: 'read indexes wait for a commit in the term of the leader',
    defect: 'read-before-own-term-commits',
    scenario: ['reads', 'read indexes', 'a new leader that does not know the last commit shows nothing until it does'],
  },
  {
    name: 'answer-before-disk',
    seen: 'etcd #14370',
    trigger: 'a leader dies between answering a write and saving it',
    promise: 'what was acknowledged is durable',
    guard: 'a leader counts itself only when its own log is on disk',
    defect: 'own-append-counts-at-once',
    scenario: [
      'membership',
      'elections and logs',
      'C-13 entries commit without the disk of their leader, and survive it',
    ],
  },
  {
    name: 'index-without-data',
    seen: 'etcd #13766',
    trigger: 'a member dies after saving its applied index and before saving the data',
    promise: 'replicas hold the same data',
    guard: 'data and applied index are one batch',
    defect: 'applied-index-saved-alone',
    scenario: [
      'membership',
      'elections and logs',
      'a store that dies while it applies a write has that write afterwards',
    ],
  },
  {
    name: 'split-brain-by-reconfiguration',
    seen: 'RethinkDB 2.2.3, analysed by Jepsen',
    trigger: 'the members change during a partition',
    promise: 'only one group decides',
    guard: 'a joint membership needs the old and the new majority',
    defect: 'joint-commit-incoming-only',
    scenario: [
      'membership',
      'joint membership',
      'C-10 both majorities are needed, and a leader may come from either side',
    ],
  },
  {
    name: 'forgotten-vote',
    seen: 'TiKV #8381',
    trigger: 'a replica votes, restarts, and does not remember it',
    promise: 'a term has one leader at most',
    guard: 'term and vote are on disk before the answer leaves',
    defect: 'vote-not-persisted',
    scenario: [
      'membership',
      'elections and logs',
      'C-15 a restart takes up every position that was promised, on one store or all',
    ],
  },
  {
    name: 'replica-rises-again',
    seen: 'TiKV #10533',
    trigger: 'a late message arrives for a replica that was destroyed',
    promise: 'a replica never starts afresh under its old id',
    guard: 'a tombstone stays, and only a newer member is created',
    defect: 'tombstone-forgotten',
    scenario: [
      'stale-peer',
      'tombstones and gc messages',
      'T-06 a tombstone answers by epoch, sender and kind of message, and only a newer member is created',
    ],
  },
  {
    name: 'merged-and-rolled-back',
    seen: 'TiKV #15682',
    trigger: 'one replica takes a passing obstacle for the end of a merge',
    promise: 'a merge is committed or rolled back, never both',
    guard: 'a rollback needs the votes of a majority',
    defect: 'one-vote-rolls-back',
    scenario: ['merge-rollback', 'merge: rollback', 'M-31 only the leader wants it: three rounds'],
  },
  {
    name: 'ghost-of-a-failed-merge',
    seen: 'TiKV #6460',
    trigger: 'a merge is rolled back and tried again while something of the first attempt is in flight',
    promise: 'attempts to merge do not mix',
    guard: 'an attempt is known by the index of its first entry',
    defect: 'rollback-votes-outlive-their-attempt',
    scenario: ['merge-rollback', 'merge: rollback', 'M-32 R13 a vote for an older attempt counts for nothing'],
  },
  {
    name: 'merge-carries-too-little',
    seen: 'TiKV #18129',
    trigger: 'a merge begins while a replica has less in its log than is committed',
    promise: 'every replica of the source can be completed',
    guard: 'the merge carries everything after the shortest log',
    defect: 'merge-from-commit-index',
    scenario: [
      'merge-catch-up',
      'merge: slow source replicas',
      'M-40 a source replica is completed from what CommitMerge carries',
    ],
  },
  {
    name: 'restart-forgets-a-merge',
    seen: 'TiKV, its test of a restart that loses the merging state',
    trigger: 'the leader of a source restarts in the middle of a merge',
    promise: 'a source takes no writes once it merges',
    guard: 'the state of a merge is rebuilt from disk',
    defect: 'restart-forgets-merging',
    scenario: [
      'merge-restart',
      'merge: restart',
      'M-51 R53 the restarted leader of a merging source refuses writes, changes and compaction',
    ],
  },
  {
    name: 'overlapping-snapshots',
    seen: 'TiKV #6366',
    trigger: 'a store that missed a split gets snapshots whose ranges overlap',
    promise: 'a key belongs to one region of a store',
    guard: 'a snapshot is refused while another region has its keys',
    defect: 'snapshot-over-live-region',
    scenario: [
      'snapshot',
      'snapshots',
      'P-04 of two snapshots that overlap, from before and after a split, one at most is taken',
    ],
  },
  {
    name: 'half-a-snapshot',
    seen: 'TiKV #12470',
    trigger: 'a store dies between two writes that install a snapshot',
    promise: 'a snapshot is installed whole or again',
    guard: 'it is called installed only after its last chunk',
    defect: 'installed-before-copied',
    scenario: [
      'snapshot',
      'snapshots',
      'a crash between wiping the range and the last chunk leaves no half of a snapshot',
    ],
  },
  {
    name: 'revision-goes-back',
    seen: 'etcd #17780',
    trigger: 'a member restarts while no stored value shows its newest revision; there after a crash in a compaction',
    promise: 'revisions only grow',
    guard: 'the newest revision of a region is saved with its applied index',
    defect: 'restart-forgets-revisions',
    scenario: [
      'history',
      'the history of a region',
      'has no later change up to what readers were told, whoever leads then',
    ],
  },
];
