/** Planted defects in the handling of writes whose answer was lost. The profile `lost-writes` finds those that name no test. */

const SCRIPTS = 'test/sim/lost-writes.test.ts';

const LIST = [
  // These apply a write twice: its first attempt enters the log after the client was rightly told that it had not.
  {
    name: 'barred-write-is-admitted',
    room: 'region',
    file: 'src/region/write/write-tokens.ts',
    find: ' && !this.#barredIds.has(id);',
    replace: ';',
  },
  {
    name: 'write-is-valid-in-later-terms',
    test: SCRIPTS,
    room: 'region',
    file: 'src/region/role.ts',
    find: 'replica.electionToken = replica.ctx.writeTokens.advance();',
    replace: '',
  },
  // These report an applied write as not applied.
  {
    name: 'outcome-ignores-own-proposals',
    room: 'region',
    file: 'src/server/service/write-outcome-call.ts',
    find: 'read(true, () => read(false, storedCommit === undefined ? search : () => searchStored(storedCommit)));',
    replace: 'read(false, storedCommit === undefined ? search : () => searchStored(storedCommit));',
  },
  {
    name: 'restarted-store-claims-to-remember',
    test: SCRIPTS,
    room: 'region',
    file: 'src/region/write/recent-writes.ts',
    find: 'this.#completeSinceMs = clock.monoMs();',
    replace: 'this.#completeSinceMs = clock.monoMs() - 1e9;',
  },
  {
    name: 'snapshot-leaves-no-gap-in-the-memory',
    test: SCRIPTS,
    room: 'region',
    file: 'src/region/snapshot/accept.ts',
    find: 'replica.ctx.recentWrites.noteSnapshot(replica.region.range);',
    replace: '',
  },
];

export const LOST_WRITE_DEFECTS = LIST.map((defect) => ({ ...defect, profile: 'lost-writes' }));
