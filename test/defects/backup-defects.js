/** Planted defects of `src/backup`, which the profiles `backup` and `archive` find. */

const LIST = [
  {
    name: 'backup-reads-each-region-at-its-own-moment',
    file: 'src/backup/create/copy.ts',
    find: 'cluster: snapshotReader(snapshot, marks),',
    replace: 'cluster: cluster.data,',
  },
  {
    name: 'resumed-backup-takes-a-new-timestamp',
    file: 'src/backup/create/copy.ts',
    find: 'cluster.data.snapshot(missing, { heldTs, ts })',
    replace: 'cluster.data.snapshot(missing)',
  },
  {
    name: 'manifest-before-its-files',
    edits: [
      {
        file: 'src/backup/repository.ts',
        find: '    await this.#create(name, content);\n    return name;',
        replace:
          'const parts = []; for await (const part of content) { parts.push(part); } this.#create(name, Buffer.concat(parts)).catch(() => {}); return name;',
      },
      {
        file: 'src/backup/repository.ts',
        find: 'if ([...listed].some((name) => !present.has(name))) {',
        replace: 'if (false) {',
      },
    ],
  },
  {
    // A resumed backup continues after its last file, although concurrent workers may have left a gap before that.
    name: 'resumed-backup-skips-a-range',
    edits: [
      {
        file: 'src/backup/create/copy.ts',
        find: 'subtractRange(range, file.range)',
        replace: 'subtractRange(range, { start: new Uint8Array(0), end: file.range.end })',
      },
      { file: 'src/backup/format/manifest.ts', find: '  let i = 0;\n', replace: '  return;\n  let i = 0;\n' },
    ],
  },
];

const ARCHIVE_LIST = [
  {
    name: 'archive-cuts-by-revision-alone',
    file: 'src/backup/archive/cut.ts',
    find: 'const { type, key, revision, commitTs } = change;',
    replace: 'const { type, key, revision } = change; const commitTs = 0n;',
  },
  {
    name: 'archive-point-before-its-changes',
    file: 'src/backup/archive/follower.ts',
    find: '!this.#watch.hasPassed(mark);',
    replace: 'false;',
  },
];

const HOLD = 'src/store/write-hold.ts';
const BARRIER = 'src/server/pd/barrier.ts';

/** These need a distant or stalled store at an exact moment, so a scripted test finds them. */
const BARRIER_LIST = [
  ['barrier-holds-no-writes', HOLD, "this.#phase === 'prepared' ? undefined :", 'true ? undefined :'],
  ['barrier-hold-has-no-limit', HOLD, 'setTimer(limitMs,', 'setTimer(60_000,'],
  [
    'barrier-counts-a-lapsed-hold',
    HOLD,
    "() => this.end(), 'write-hold'",
    "() => { this.holds = () => false; this.#regions.forEach((led) => led.writes.splice(0).forEach(this.#submit)); }, 'write-hold'",
  ],
  [
    'barrier-ignores-the-term',
    HOLD,
    'const { replica, region, term, keys } = led;',
    'const { replica, region, keys } = led; const { term } = replica.node;',
  ],
  ['barrier-keeps-earlier-timestamps', HOLD, 'this.#commits.renew();', ''],
  [
    'barrier-lets-writes-pass-commits',
    HOLD,
    'const held = writes.splice(0);',
    'writes.splice(0).forEach(this.#submit); const held = writes;',
  ],
  ['barrier-asks-all-stores-at-once', BARRIER, 'slowest.roundTripMs < NEAR_MS ||', 'true ||'],
  ['barrier-never-pauses', BARRIER, 'const PAUSE_FACTOR = 4;', 'const PAUSE_FACTOR = 0;'],
  [
    'point-before-its-commits',
    'src/client/watch/take-mark.ts',
    'exactTs !== undefined && response.ts < exactTs',
    'false',
  ],
].map(([name, file, find, replace]) => ({ name, file, find, replace, test: 'test/sim/archive-order.test.ts' }));

export const BACKUP_DEFECTS = [
  ...LIST.map((defect) => ({ ...defect, room: 'backup', profile: 'backup' })),
  ...[...ARCHIVE_LIST, ...BARRIER_LIST].map((defect) => ({ ...defect, room: 'backup', profile: 'archive' })),
];
