/** Planted defects of `src/backup`, which the profiles `backup` and `archive` find. */

const LIST = [
  {
    name: 'backup-checks-versioning-once',
    file: 'src/backup/create/consistency.ts',
    find: 'if ((await isAnyVersioned(job)) || (await mayHaveBeenVersioned(job))) {',
    replace: 'if (false) {',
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

export const BACKUP_DEFECTS = [
  ...LIST.map((defect) => ({ ...defect, room: 'backup', profile: 'backup' })),
  ...ARCHIVE_LIST.map((defect) => ({ ...defect, room: 'backup', profile: 'archive' })),
];
