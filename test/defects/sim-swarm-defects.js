/** Planted defects that need several features at once, distance, or a check of progress or cost. The profile `swarm` finds them. */
const defect = (name, ...edits) => ({
  name,
  room: 'whole product',
  profile: 'swarm',
  edits: edits.map(([file, find, replace]) => ({ file: `src/${file}.ts`, find, replace })),
});

/** Few seeds reach these, so a script finds them. */
const scripted = (...args) => ({ ...defect(...args), test: 'test/sim/swarm.test.ts' });

export const SWARM_DEFECTS = [
  defect('forwarded-call-forgets-its-user', [
    'server/service/call-service',
    'const name = metadata[FORWARDED_USER];',
    'const name = undefined;',
  ]),
  defect('lock-shows-a-foreign-primary', [
    'server/service/txn/user-txn',
    'primary: shown(lock.primary),',
    'primary: lock.primary,',
  ]),
  defect('timestamp-is-taken-for-a-time', [
    'kv/txn/reads',
    'const { expireAtMs, revision } = data;',
    'const { expireAtMs, revision } = data; if (expireAtMs !== 0 && read.ts !== LATEST_TS && expireAtMs <= Number(read.ts >> 18n)) { return undefined; }',
  ]),
  defect('each-region-starts-its-own-ttl', [
    'kv/txn/expiry',
    'timeMs: backend.txn.times.isFetched ? timeMs : undefined,',
    'timeMs: isCommit(command) ? undefined : timeMs,',
  ]),
  defect(
    'read-misses-a-renewal',
    ['kv/region-access', 'time = new ReadTime(this.#options, header.regionId, maxStaleMs);', ''],
    ['kv/region-access', "results.filter(({ type }) => type === 'done').length", 'results.length'],
  ),
  defect('follower-read-passes-the-queue', ['region/txn/queue', 'message.type === MsgType.ReadIndex ?', 'false ?']),
  defect('prewrite-trusts-an-old-descriptor', [
    'kv/txn/txn-access',
    'known?.epoch.version === header.epoch.version',
    'known !== undefined',
  ]),
  defect('merge-waits-for-a-quiet-moment', [
    'region/merge/prepare',
    'closeGap(replica, request, check.refusal.code)',
    'false',
  ]),
  scripted('safe-points-starve-a-merge', [
    'region/txn/switching',
    'replica.ctx.clock.monoMs() < replica.merge.keepsLogUntilMs',
    'false',
  ]),
  scripted('watch-repeats-its-initial-scan', ['client/watch/initial-scan', '(revision > ts)', '(false)']),
  defect('probes-carry-the-backlog', ['raft/driver', 'maxProbeBytes: 4096,', '']),
  defect('log-is-truncated-under-a-snapshot', [
    'region/log/compaction',
    'target = Math.min(target, Math.max(replicated, neededAfter));',
    '',
  ]),
  defect('leader-without-pd-stays', ['store/leader-fitness', 'this.#withoutPd(nowMs);', '']),
  defect('one-log-entry-for-each-expired-value', [
    'kv/region-access',
    '(range.expired ?? 0) * EXPIRED_PAGE_GROWTH',
    '0',
  ]),
];
