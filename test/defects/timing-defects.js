/** Planted defects that show only at an exact moment. Each names the scripted test that finds it; see `sim-defects.js`. */

const LEAD = 'src/region/fast-path/leader.ts';
const STEADY = 'src/raft/steady.ts';
const QUORUM = 'quorumValue(this.#voters, matchOf)';
const SLEEP = 'src/region/hibernation/hibernation.ts';
const STORE_LEASE = 'src/region/hibernation/lease.ts';
const VOTER_QUORUM = 'src/region/voter-quorum.ts';
const LIVENESS = 'src/region/hibernation/liveness.ts';
const PROMISES = 'src/region/hibernation/promises.ts';
const LEASE = 'src/taskgroup/run/lease.ts';

const foundBy = (test, room, defects) =>
  defects.map(([name, file, find, replace]) => ({ name, room, profile: 'lite', test, file, find, replace }));

const FAST_PATH = foundBy('test/scenario/timing.test.ts', 'deputies', [
  ['deputy-lease-from-the-answer', LEAD, 'lease.renew(proposal.proposedAtMs,', 'lease.renew(leaseClock.nowMs(),'],
  [
    'deputy-counts-learners',
    STEADY,
    QUORUM,
    `Math.max(${QUORUM}, Math.min(this.#stored, Math.max(...this.followers.map(matchOf))))`,
  ],
  [
    'deputy-commits-at-a-tie',
    STEADY,
    QUORUM,
    'this.#voters.map(matchOf).sort((a, b) => a - b)[this.#voters.length >> 1]',
  ],
  [
    'deputy-counts-its-unsynced-log',
    STEADY,
    QUORUM,
    'quorumValue(this.#voters, (v) => (v === this ? this.#last : v.match))',
  ],
  ['deputy-counts-old-terms', STEADY, '!message.reject &&\n      message.term === this.term &&', '!message.reject &&'],
  ['deputy-counts-refusals', STEADY, '!message.reject &&', ''],
  [
    'deputy-takes-late-writes',
    LEAD,
    'headerObstacle(replica, request.header, true, now.monoMs)',
    'headerObstacle(replica, request.header, true, now.monoMs - 0.001)',
  ],
  [
    'deputy-awaits-the-older-batch',
    'src/region/apply/pipeline.ts',
    'this.#flights.findLast(',
    "this.#flights[this.#borrower ? 'find' : 'findLast'](",
  ],
  ['deputy-begins-in-a-transfer', STEADY, 'r.leadTransferee === 0 &&', ''],
  [
    'deputy-executes-unstored-entries',
    'src/region/fast-path/execute.ts',
    'Math.min(raft.committed, raft.stored)',
    'raft.committed',
  ],
  [
    'deputy-follows-any-term',
    STEADY,
    'message.from === this.lead &&\n      message.term === this.term &&',
    'message.from === this.lead &&',
  ],
]);

const HIBERNATION = foundBy('test/scenario/timing.test.ts', 'hibernation', [
  ['deputized-sleepers-forget-their-promise', 'src/region/fast-path/timers.ts', 'extendHibernation(path);', ''],
  [
    'woken-followers-campaign-at-once',
    SLEEP,
    'Math.min(liveness.now - since, silentTicks, config.electionTicks)',
    'config.electionTicks',
  ],
  ['sleep-counts-as-silence', SLEEP, 'liveness.now - since, silentTicks, config', 'liveness.now - since, config'],
  ['followers-sleep-on-old-orders', SLEEP, ' && node.lastIndex === body.index', ''],
  ['followers-sleep-for-a-dead-process', SLEEP, ' && liveness.incarnationOf(from.storeId) === body.life', ''],
]);

const STORE_LEASES = foundBy('test/scenario/store-lease.test.ts', 'hibernation', [
  ['store-lease-never-expires', 'src/raft/lease.ts', ' && nowMs < length.endOf(sentAtMs)', ''],
  ['store-lease-survives-a-transfer', 'src/raft/lease.ts', 'return this.#counts(sentAtMs, term) && ', 'return '],
  ['store-lease-at-a-tie', VOTER_QUORUM, 'majorityOf(voters)', 'voters / 2'],
  ['store-lease-counts-learners', VOTER_QUORUM, "peer.role === 'voter'", 'true'],
  ['store-lease-while-awake', STORE_LEASE, '!hibernation.isHibernating', 'false'],
  ['promise-not-withdrawn', SLEEP, 'liveness.givenTo(leaderStore).set(replica.regionId, 0);', ''],
  ['withdrawn-promise-ends-immediately', SLEEP, 'node.restartElectionTimer();', ''],
  ['leaders-hibernate-in-a-split', SLEEP, '!replica.isSplitting &&', ''],
  ['leaders-hibernate-in-a-membership-change', SLEEP, 'node.pendingConfIndex <= replica.appliedIndex &&', ''],
  [
    'restart-forgets-store-promises',
    'src/store/restore.ts',
    'promiseTicks: ctx.config.electionTicks',
    'promiseTicks: 0',
  ],
]);

const STORE_HEARTBEATS = foundBy('test/unit/region/store-liveness.test.ts', 'hibernation', [
  [
    'store-lease-from-the-answer',
    LIVENESS,
    'received.apply(support)',
    'received.apply({ ...support, heardSentAtMs: this.#options.leaseClock.nowMs() })',
  ],
  ['promises-for-an-earlier-incarnation', LIVENESS, ' && support.heardLife === this.incarnation', ''],
  ['promises-outlive-their-store', LIVENESS, 'other.received = new ReceivedPromises();', ''],
  ['restart-counts-as-long-silence', LIVENESS, 'other.formerHeardAt = other.heardAt;', ''],
  ['promises-of-any-term', PROMISES, 'this.#terms.get(regionId) === term', 'this.#terms.has(regionId)'],
  ['late-heartbeats-restore-promises', PROMISES, 'toVersion < this.#version', 'false'],
  ['missed-withdrawals-are-ignored', PROMISES, 'this.#terms.clear();', ''],
  ['withdrawals-are-not-repeated', PROMISES, 'change.version <= version', 'true'],
]);

const TASK_LEASES = foundBy('test/scenario/task-lease.test.ts', 'taskgroup', [
  ['task-lease-from-the-answer', LEASE, 'sentMs + this.#forMs', 'this.#env.clock.monoMs() + this.#forMs'],
  ['task-lease-without-margin', LEASE, 'Math.min(MARGIN_MAX_MS, sessionTimeoutMs / 5)', '0'],
  [
    'task-lease-shortened-by-old-answers',
    LEASE,
    'Math.max(this.#untilMs, sentMs + this.#forMs)',
    'sentMs + this.#forMs',
  ],
  [
    'watermarks-without-lease',
    'src/taskgroup/run/watermarks.ts',
    'lease.whenValid(signal, () => sink',
    '((_, write) => write())(signal, () => sink',
  ],
  [
    'session-vouches-for-the-answer',
    'src/taskgroup/embedded/session.ts',
    "{ type: 'alive', sentMs }",
    "{ type: 'alive', sentMs: this.#env.clock.monoMs() }",
  ],
]);

const STALLS = foundBy('test/scenario/disk-stall.test.ts', 'stalled disks', [
  [
    'stalled-leaders-stay',
    'src/store/leader-fitness.ts',
    "      this.#transfer('has a stalled disk', () => true);\n",
    '',
  ],
  ['stalled-stores-campaign', 'src/store/leader-fitness.ts', 'barred = isStalled || ', 'barred = '],
]);

const EXPIRY = foundBy('test/unit/server/data-service.isolated.test.ts', 'reads', [
  ['scan-hides-expired-values', 'src/kv/region-access.ts', 'await this.#remove(headerOf(), expired, time);', ''],
]);

export const TIMING_DEFECTS = [
  ...FAST_PATH,
  ...HIBERNATION,
  ...STORE_LEASES,
  ...STORE_HEARTBEATS,
  ...TASK_LEASES,
  ...STALLS,
  ...EXPIRY,
];
