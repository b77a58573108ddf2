/**
 * What a long enough run of a profile must have reached at least once ("sometimes" goals), and what every run of some
 * length must contain to prove anything. A goal names a count: a mark (a line the stores would log), an action, a check, or a cell
 * of the matrix of faults against states of regions. A goal with `perHistory` needs that count for each history on average.
 */

/** From this number of histories on unmet goals fail a run; `--goals` demands them of any. */
export const GOAL_HISTORIES = 300;
/** From this number of histories on a run without these is vacuous. */
export const VACUITY_HISTORIES = 20;

const LITE = ['lite', 'merge-storm', 'move-storm', 'membership', 'disk', 'clock', 'overload', 'lossy'];

/** Every profile of the lite world must have answered, committed and compared; some have a subject of their own. */
export const VACUITY = [
  { profiles: ['group', 'group-large'], checks: ['deliveries', 'handovers', 'fences', 'removals', 'watermarks'] },
  {
    profiles: LITE,
    checks: ['commits', 'answers to writes', 'values shown', 'served reads', 'model', 'durable quorums'],
  },
  { profiles: ['merge-storm'], checks: ['merges committed', 'merges rolled back', 'splits'] },
  { profiles: ['move-storm', 'membership'], checks: ['membership changes'] },
  { profiles: ['disk', 'lossy'], checks: ['promises'] },
  {
    profiles: ['leases'],
    checks: ['reads under store leases', 'promises of followers', 'elections', 'merges committed'],
  },
  { profiles: ['clock', 'lite'], checks: ['leases', 'elections'] },
  {
    profiles: ['full-maintenance'],
    checks: ['regions paused', 'regions draining', 'regions unavailable', 'wrong data hidden', 'closed databases'],
  },
  {
    profiles: ['maintenance'],
    checks: [
      'regions paused',
      'regions unavailable',
      'reloads finished',
      'statistics after reloads',
      'pauses over',
      'reads while draining',
      'writes while draining',
      'refused as MaintenancePaused',
    ],
  },
  {
    profiles: ['storage'],
    checks: [
      'engine reads',
      'engine pages',
      'recoveries',
      'appends that overtook',
      'log segments reused',
      'log segments removed',
      'value files removed',
      'directory changes lost',
      'unsynced writes lost',
    ],
  },
  {
    profiles: ['transactions'],
    checks: [
      'path one-region: plain',
      'path one-region: versioned',
      'path timestamps: regions',
      'one-phase commits',
      'two-phase prewrites',
      'async prewrites',
      'pessimistic prewrites',
      'resolved timestamps',
      'transactions rolled back',
      'plain writes that met a lock',
      'reads of old values',
      'validated keys',
      'outcomes told',
      'records of transactions',
      'merges of versioned regions',
      'merges rolled back',
      'histories with collection under load',
    ],
  },
  {
    profiles: ['swarm'],
    checks: [
      'calls of transaction',
      'calls of touch',
      'calls of watch',
      'calls of lease',
      'calls of backup',
      'replies to a user',
      'forwarded calls of a user',
      'merges committed',
      'budgets',
      'endings with slow store',
    ],
  },
  {
    profiles: ['full-large'],
    checks: ['large moves under faults', 'large merges under faults', 'large splits under faults', 'large rows read'],
  },
  { profiles: ['full-history'], checks: ['watched changes', 'ends of partitions'] },
  {
    profiles: ['history'],
    checks: ['watched changes', 'ends of partitions', 'history records', 'merges committed', 'splits'],
  },
];

/** The least average counts for a history. Each is a third of the usual count, or less. */
const TRANSACTION_RATES = {
  transactions: {
    'path one-region: plain': 3,
    'path one-region: versioned': 8,
    'path timestamps: regions': 0.7,
    'path timestamps: client': 1,
    'path timestamps: details': 0.5,
    'path timestamps: locks': 0.3,
    'path timestamps: range': 0.1,
    'path timestamps: isolation': 0.01,
    'one-region commits with a key that was only read': 1,
    'one-region commits without reads': 3,
    'histories with one-region commits in a region that is plain again': 0.08,
    'old values that commits with timestamps dropped': 0.5,
    'attempts with several reads': 10,
    'commit timestamps of a late watch': 1,
  },
  'lost-writes': { 'path one-region: plain': 5, 'path one-region: versioned': 3, 'path timestamps: regions': 0.3 },
  backup: { 'path one-region: plain': 0.5, 'path timestamps: regions': 0.5 },
  archive: { 'one-region commits in a plain region with an archive': 2, 'path timestamps: regions': 1 },
  observers: {
    'one-region commits in a plain region that nothing records': 1,
    'one-region commits in a plain region with a watch': 0.5,
    'one-region commits in a plain region with a stream': 0.2,
    'one-region commits in a plain region with an archive': 1.5,
    'one-region commits in a versioned region': 2,
    'one-region commits in a region that has just merged': 0.2,
    'merges of a versioned and a plain region': 0.05,
    'path timestamps: regions': 0.2,
    'keys that expire': 1,
    'snapshots of a TiKV client': 0.7,
    'restore points': 1.5,
  },
  conflicts: {
    'conflicts: checks dropped by the leader': 3,
    'conflicts: checks kept for apply': 1,
    'conflicts: answers before the proposal': 0.3,
    'conflicts: ranges passed in a plain region': 2,
    'conflicts: ranges passed in a versioned region': 1,
    'conflicts: ranges refused': 1,
    'conflicts: ranges read again': 2,
    'conflicts: memory too short': 3,
    'conflicts: memory replaced': 0.7,
    'conflicts: turns granted': 2,
    'conflicts: commits held for a turn': 1,
    'conflicts: turns timed out': 0.1,
    'conflicts: commits with an addition': 1,
    'path timestamps: regions': 0.3,
    'one-region commits in a region that has just merged': 0.1,
    'other attempts replayed': 5,
  },
  locks: { 'path one-region: versioned': 0.5, 'path timestamps: if-holding': 1 },
  swarm: { 'path one-region: plain': 0.2, 'path one-region: versioned': 0.5, 'one-region commits with a TTL': 0.4 },
};

const FEATURES = 'auction renewal expiryOf tikv watch archive far-pd suspend-pd followers handover slow-disks'.split(
  ' ',
);

export const GOALS = [
  ...FEATURES.flatMap((a, n) =>
    FEATURES.slice(n + 1).map((b) => ({ name: `${a} meets ${b}`, profiles: ['features'], cells: `${a} × ${b}` })),
  ),
  ...Object.entries(TRANSACTION_RATES).flatMap(([profile, rates]) =>
    Object.entries(rates).map(([checks, perHistory]) => ({
      name: `${checks}, more than ${perHistory} for each history`,
      profiles: [profile],
      checks,
      perHistory,
    })),
  ),
  ...['follower', 'nearest'].map((mode) => ({
    name: `a ${mode} read is delayed beside a usable replica`,
    profiles: ['full', 'swarm'],
    checks: `${mode} reads delayed beside a usable replica`,
  })),
  { name: 'a merge is rolled back', profiles: ['lite', 'merge-storm'], checks: 'merges rolled back' },
  { name: 'a command is refused at apply', profiles: ['merge-storm', 'membership'], checks: 'refused at apply' },
  {
    name: 'a snapshot meets a live region in its range',
    profiles: ['merge-storm', 'move-storm'],
    marks: 'snapshot dropped: region # occupies the range',
  },
  {
    name: 'a snapshot is installed',
    profiles: ['lite', 'merge-storm', 'move-storm', 'membership'],
    marks: 'snapshot installed',
  },
  {
    name: 'a replica asks whether it still counts',
    profiles: ['move-storm', 'membership'],
    marks: 'no leader for a long time, checking whether this replica is still a member',
  },
  {
    name: 'a drained region becomes part of its neighbour',
    profiles: ['maintenance'],
    checks: 'drained regions merged away',
  },
  {
    name: 'a replica outlives all who knew its region',
    profiles: ['forgotten'],
    marks: 'the range belongs to another region',
  },
  ...['split', 'merged', 'rolled back', 'merged by snapshot', 'installed', 'moved away']
    .map((event) => `recorded replicas ${event}`)
    .concat('recording stores crashed', 'watch-forgotten', 'watch-resumed', 'watch-proved-unchanged')
    .map((name) => ({ name, profiles: ['history'], actions: name })),
  ...['chained merges read', 'truncations of history', 'watermarks of quiet regions', 'progress of watches'].map(
    (name) => ({
      name,
      profiles: ['history'],
      checks: name,
    }),
  ),
  ...[
    'merges of a versioned and a plain region',
    'merges with locks',
    'splits with locks',
    'rollbacks of merges with locks',
    'expired locks',
    'pushed locks',
    'late prewrites',
    'fallbacks',
    'checks of secondaries',
    'locks resolved by commit',
    'locks resolved by rollback',
    'histories with versioning stopped under load',
    'deadlocks',
    'forced pessimistic locks',
    'expired pessimistic locks',
  ].map((name) => ({ name, profiles: ['transactions'], checks: name })),
  ...[
    'client dies',
    'request arrives again',
    'request arrives late',
    'crash-pd',
    'move',
    'disk-stuck',
    'bit-flip',
    'starve-apply',
  ].map((name) => ({
    name,
    profiles: ['transactions'],
    actions: name,
  })),
  { name: 'a store recovers from a stalled disk', profiles: ['storage'], marks: 'the disk is no longer stalled' },
  { name: 'paused regions merge', profiles: ['maintenance'], checks: 'merges while paused' },
  { name: 'a replica is created by a message', profiles: LITE, marks: 'created a replica for a message' },
  ...[
    'after seconds',
    'after a restart',
    'for a region that is gone',
    'of an older epoch',
    'for an earlier replica',
    'with entries before the log',
  ].map((change) => ({
    name: `old mail arrives ${change}`,
    profiles: ['lite', 'merge-storm', 'move-storm', 'membership'],
    marks: `old mail ${change}`,
  })),
  ...['crash', 'crash-point', 'isolate', 'drop-class'].flatMap((kind) =>
    ['merging', 'installing', 'uninitialized', 'leaving', 'no leader'].map((state) => ({
      name: `${kind} while a region is ${state}`,
      profiles: ['merge-storm', 'move-storm'],
      cells: `${kind} × ${state}`,
    })),
  ),
  ...['crash', 'isolate', 'one-way', 'drop-class'].map((kind) => ({
    name: `${kind} in a joint configuration`,
    profiles: ['membership'],
    cells: `${kind} × joint`,
  })),
  ...['crash-all', 'disk-slow'].map((kind) => ({
    name: `${kind} while entries are being applied`,
    profiles: ['disk'],
    cells: `${kind} × applying`,
  })),
];

/** Names of the goals of a profile that the totals of a run do not meet. A kind that never struck is no goal. */
export function unmetGoals(profile, totals) {
  return GOALS.filter(({ profiles }) => profiles.includes(profile))
    .filter((goal) =>
      ['actions', 'checks', 'marks', 'cells'].every(
        (group) => goal[group] === undefined || !(totals[group][goal[group]] > (goal.perHistory ?? 0) * totals.runs),
      ),
    )
    .map(({ name }) => name);
}

/** Faults that keep messages from arriving. One that struck so often and lost none is no fault. */
const LOSING = ['isolate', 'one-way', 'bisect', 'bridge', 'ring', 'drop-class'];
const LOSING_STRIKES = 5;

/** Counts without which a run of the profile proves nothing and that are zero. */
export function vacuous(profile, totals) {
  const idle = LOSING.filter((kind) => totals.actions[kind] >= LOSING_STRIKES).map((kind) => `lost to ${kind}`);
  return VACUITY.filter(({ profiles }) => profiles.includes(profile))
    .flatMap(({ checks }) => checks)
    .concat(LITE.includes(profile) ? idle : [])
    .filter((name) => !(totals.checks[name] > 0));
}

/** How often transactions took each path and why, and what became of their old values. It is empty if none committed. */
export function transactionSummary(checks) {
  const lines = ['one-region', 'timestamps'].map((path) => {
    const prefix = `path ${path}: `;
    const reasons = Object.entries(checks)
      .filter(([name]) => name.startsWith(prefix))
      .sort((a, b) => b[1] - a[1]);
    const total = reasons.reduce((sum, [, count]) => sum + count, 0);
    const parts = reasons.map(([name, count]) => `${name.slice(prefix.length)} ${count}`).join(', ');
    return { total, text: `commits on the path ${path}: ${total}${total === 0 ? '' : ` (${parts})`}\n` };
  });
  const [dropped, kept] = ['dropped', 'kept'].map(
    (what) => checks[`old values that commits with timestamps ${what}`] ?? 0,
  );
  const oldValues = `old values that commits with timestamps dropped: ${dropped} of ${dropped + kept}\n`;
  const decisions = Object.keys(checks)
    .filter((name) => name.startsWith('conflicts: '))
    .sort()
    .map((name) => `${name} ${checks[name]}\n`);
  return lines.some(({ total }) => total > 0)
    ? [...lines.map(({ text }) => text), oldValues, ...decisions].join('')
    : '';
}

/** How often invariant S2 judged a read. It is empty if no history had such a reader. */
export function promptReadSummary(checks) {
  const outcomes = ['served', 'delayed beside a usable replica', 'failed without a usable replica'];
  return ['follower', 'nearest']
    .filter((mode) => checks[`${mode} reads served`] > 0)
    .map(
      (mode) =>
        `S2, ${mode} reads: ${outcomes.map((what) => `${checks[`${mode} reads ${what}`] ?? 0} ${what}`).join(', ')}\n`,
    )
    .join('');
}

/** The matrix as text: a line for each kind of fault, a column for each state. */
export function matrix(cells) {
  const pairs = Object.keys(cells).map((cell) => cell.split(' × '));
  const kinds = [...new Set(pairs.map(([kind]) => kind))].sort();
  const states = [...new Set(pairs.map(([, state]) => state))].sort();
  const width = Math.max(8, ...states.map((state) => state.length)) + 1;
  const line = (first, rest) => `${first.padEnd(20)}${rest.map((text) => String(text).padStart(width)).join('')}`;
  return [
    line('', states),
    ...kinds.map((kind) =>
      line(
        kind,
        states.map((state) => cells[`${kind} × ${state}`] ?? 0),
      ),
    ),
  ].join('\n');
}
