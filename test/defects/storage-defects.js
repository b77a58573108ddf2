/** Planted defects of the storage layer, and of reads that a slow log or database overtakes; see `sim-defects.js`. */

const LEVEL = 'src/engine/level';
const JOURNAL = `${LEVEL}/journal/journal.ts`;
const VALUE_FILES = `${LEVEL}/values/value-files.ts`;

/** Leaders wait for committed entries only in a term in which a follower has asked them for a read index. */
const ONLY_AFTER_FOLLOWER_READS = [
  {
    file: 'src/region/handle-message.ts',
    find: '  const isQuestion = ',
    replace:
      '  if (raftMessage.type === MsgType.ReadIndex) { replica.askedInTerm = replica.node.term; }\n  const isQuestion = ',
  },
  {
    file: 'src/region/read/read.ts',
    find: 'return progress.announcedCommit >',
    replace: 'return replica.askedInTerm === replica.node.term && progress.announcedCommit >',
  },
  {
    file: 'src/region/fast-path/reads.ts',
    find: 'return index;',
    replace: 'return path.replica.askedInTerm === path.raft.term ? index : 0;',
  },
];

const LIST = [
  { name: 'read-outlives-its-term', room: 'reads', edits: ONLY_AFTER_FOLLOWER_READS },
  {
    name: 'restart-truncates-a-value-file',
    file: VALUE_FILES,
    find: '[...lengths.keys()].at(-1) ?? 0',
    replace: 'lengths.size',
  },
  {
    name: 'collection-brings-an-old-value-back',
    file: `${LEVEL}/values/evacuate.ts`,
    find: 'of await living(ctx, read))',
    replace: 'of read)',
  },
  {
    name: 'pointer-durable-before-its-value',
    file: VALUE_FILES,
    find: 'await file.handle.write(out, start);',
    replace: 'file.handle.write(out.slice().map((byte) => byte), start).catch(() => {});',
  },
  {
    name: 'value-file-removed-under-a-snapshot',
    file: `${LEVEL}/level-engine.ts`,
    find: '      this.#readers.enter(),',
    replace: '      { users: 1 },',
  },
  {
    name: 'file-name-not-synced',
    file: `${LEVEL}/directory.ts`,
    find: 'await this.#files.syncDirectory(this.path);',
    replace: '',
  },
  {
    name: 'deleted-entries-return-from-the-log',
    file: JOURNAL,
    find: 'addSealed(batch, note, packList(superseded));',
    replace: '',
  },
  {
    name: 'segment-retired-after-one-step',
    file: JOURNAL,
    find: 'moveStep(rest, batch, this.#options.limits.retireStepKeys)',
    replace: '(moveStep(rest, batch, this.#options.limits.retireStepKeys) && false)',
  },
  {
    name: 'database-ahead-of-the-log',
    file: `${LEVEL}/level-writer.ts`,
    find: 'this.#toDatabase.write(batch, this.#lastAppend)',
    replace: 'this.#toDatabase.write(batch)',
  },
  {
    name: 'log-overtakes-ordered-batches',
    file: `${LEVEL}/lanes.ts`,
    find: "kind === 'yields' ? 0 : 1",
    replace: '0',
  },
  {
    name: 'point-cache-keeps-an-overtaken-read',
    file: `${LEVEL}/cache/point-cache.ts`,
    find: '(table.cells[bucket] as number) > mark',
    replace: 'false',
  },
  {
    name: 'emptied-range-hides-a-later-put',
    file: `${LEVEL}/cache/cached-reads.ts`,
    find: 'this.empty.notePut(key);',
    replace: '',
  },
  {
    name: 'row-cache-shows-snapshots-the-future',
    file: `${LEVEL}/cache/row-cache.ts`,
    find: 'run === undefined || run.mark > mark',
    replace: 'run === undefined',
  },
];

export const STORAGE_DEFECTS = LIST.map((defect) => ({ room: 'storage layer', profile: 'storage', ...defect }));
