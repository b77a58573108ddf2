/** Planted defects that show only at an exact moment. Each names the scripted test that finds it; see `sim-defects.js`. */

const LEAD = 'src/region/fast-path/leader.ts';
const STEADY = 'src/raft/steady.ts';
const QUORUM = 'quorumValue(this.#voters, matchOf)';
const SLEEP = 'src/region/hibernation/sleep.ts';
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
    'headerObstacle(replica, header, true, now.monoMs)',
    'headerObstacle(replica, header, true, now.monoMs - 0.001)',
  ],
  [
    'deputy-awaits-the-older-batch',
    'src/region/fast-path/reads.ts',
    'isInTheWay(waiting, request) ? waiting : isInTheWay(writing, request) ? writing :',
    'isInTheWay(writing, request) ? writing : isInTheWay(waiting, request) ? waiting :',
  ],
  ['deputy-begins-in-a-transfer', STEADY, 'r.leadTransferee === 0 &&', ''],
  [
    'deputy-executes-unstored-entries',
    'src/region/fast-path/execute.ts',
    'Math.min(path.raft.committed, path.raft.stored)',
    'path.raft.committed',
  ],
  [
    'deputy-follows-any-term',
    STEADY,
    'message.from === this.lead &&\n      message.term === this.term &&',
    'message.from === this.lead &&',
  ],
]);

const HIBERNATION = foundBy('test/scenario/timing.test.ts', 'hibernation', [
  [
    'deputized-sleepers-forget-their-promise',
    'src/region/hibernation/fast-path.ts',
    'sleepAnew(state, path.ctx, leaderStore);',
    '',
  ],
  [
    'woken-followers-campaign-at-once',
    SLEEP,
    'Math.min(state.sleptTicks, config.electionTicks)',
    'config.electionTicks',
  ],
  [
    'sleep-counts-as-silence',
    SLEEP,
    'if (pulses.lifeOf(leader.storeId) === 0) {\n',
    'state.sleptTicks += config.electionTicks;\n if (true) {\n',
  ],
  ['followers-sleep-on-old-orders', SLEEP, ' && node.lastIndex === body.index', ''],
  ['followers-sleep-for-a-dead-process', SLEEP, ' && ctx.pulses.lifeOf(from.storeId) === body.life', ''],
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
  ['stalled-leaders-stay', 'src/store/raft-store.ts', '      this.transferAllLeaders();\n', ''],
  ['stalled-stores-campaign', 'src/store/raft-store.ts', 'barred = isStalled || ', 'barred = '],
]);

const EXPIRY = foundBy('test/unit/server/data-service.test.ts', 'reads', [
  ['scan-hides-expired-values', 'src/kv/region-access.ts', 'await this.#commitExpiry(headerOf(), expired);', ''],
]);

export const TIMING_DEFECTS = [...FAST_PATH, ...HIBERNATION, ...TASK_LEASES, ...STALLS, ...EXPIRY];
