/** Planted defects of reads at replicas. A script of `test/sim/nearest-scripts.ts` finds each; see `sim-defects.js`. */

const READS = 'src/store/nearest-reads.ts';

export const NEAREST_DEFECTS = [
  ['freshness-counts-from-the-answer', READS, 'askedAtMs: body.askedAtMs,', 'askedAtMs: this.#ctx.leaseClock.nowMs(),'],
  [
    'leader-renews-without-its-lease',
    'src/store/freshness-answers.ts',
    'accept(this.#mailboxes, {',
    "((_, { request }) => request.respond({ type: 'ok', region }))(this.#mailboxes, {",
  ],
  [
    'split-part-is-born-fresh',
    'src/region/split/birth.ts',
    'replica.freshness = birth.freshness;',
    'replica.freshness = birth.freshness && { ...birth.freshness, asOfMs: ctx.leaseClock.nowMs() };',
  ],
  [
    'frozen-source-stays-fresh',
    READS,
    'ageMs(replica.freshness?.asOfMs',
    'replica.isMerging ? 0 : ageMs(replica.freshness?.asOfMs',
  ],
  ['locked-key-is-as-fresh-as-its-replica', 'src/kv/nearest-locks.ts', 'if (error !== undefined) {', 'if (false) {'],
  [
    'lagging-follower-keeps-its-reads',
    'src/region/read/read.ts',
    '!replica.isLeader && request.replicaRead && request.isHistory',
    'false && request.isHistory',
  ],
  [
    'nearest-read-stays-at-a-stale-replica',
    'src/client/core/request-router.ts',
    'this.#ranking.noteRefusal(entry, call, asked);',
    '',
  ],
].map(([name, file, find, replace]) => ({
  name,
  room: 'nearest reads',
  profile: 'lite',
  test: 'test/sim/nearest.test.ts',
  file,
  find,
  replace,
}));
