/**
 * Planted defects of the consensus core: each switches one rule of the protocol off, so that the adversary
 * (`test/property/raft-adversary.ts`) can show that it would notice. See `scripts/planting.js`.
 */
const one = (file, name, find, replace) => ({ name, edits: [{ file: `src/raft/${file}`, find, replace }] });

export const RAFT_DEFECTS = [
  one(
    'leader.ts',
    'commit-old-term-by-counting',
    'if (index <= r.log.committed || index < r.termStart) {',
    'if (index <= r.log.committed) {',
  ),
  one(
    'raft.ts',
    'new-leader-forgets-pending-conf-index',
    'this.pendingConfIndex = this.log.lastIndex;',
    'this.pendingConfIndex = 0;',
  ),
  one('leader.ts', 'proposal-forgets-pending-conf-index', 'r.pendingConfIndex = pendingConfIndex;', ''),
  one(
    'raft.ts',
    'auto-leave-ignores-pending-conf-index',
    'const mayLeave = applied >= this.pendingConfIndex;',
    'const mayLeave = true;',
  ),
  one('raft.ts', 'vote-although-leader-known', '(this.vote === 0 && this.lead === 0)', 'this.vote === 0'),
  one('raw-node.ts', 'async-applies-unstable', 'return !this.#async;', 'return true;'),
  one('raft.ts', 'answer-lower-term-always', 'if (fromLeader && (checkQuorum || preVote)) {', 'if (fromLeader) {'),
  one(
    'leader.ts',
    'probe-accepts-stale-rejection',
    'if (!progress.maybeDecrTo(m.index, probe)) {',
    `if (progress.state !== 'replicate' && m.index !== progress.next - 1) {
      progress.next = Math.max(Math.min(m.index, probe + 1), 1);
      progress.flowPaused = false;
    } else if (!progress.maybeDecrTo(m.index, probe)) {`,
  ),
  {
    name: 'sent-commit-not-regressed',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: 'if (!progress.maybeDecrTo(m.index, probe)) {',
        replace: 'const { sentCommit } = progress;\n  if (!progress.maybeDecrTo(m.index, probe)) {',
      },
      {
        file: 'src/raft/leader.ts',
        find: '  maybeSendAppend(r, progress, true);\n}\n\n/** A message to this member was probably lost. */',
        replace: '  progress.sentCommit = sentCommit;\n  maybeSendAppend(r, progress, true);\n}\n',
      },
    ],
  },
  one('leader.ts', 'heartbeat-forgets-sent-commit', '    p.sentCommit = commit;\n', ''),
  one('leader.ts', 'snapshot-to-inactive', 'if (!progress.recentActive) {', 'if (progress.id === 0) {'),
  one(
    'raft.ts',
    'timeout-now-uses-pre-vote',
    'this.campaign(kind);',
    "this.campaign(kind === 'transfer' && this.config.preVote ? 'pre-election' : kind);",
  ),
  one(
    'leader.ts',
    'transfer-keeps-election-timer',
    '  r.electionElapsed = 0;\n  r.leadTransferee = target.id;',
    '  r.leadTransferee = target.id;',
  ),
  one(
    'raft.ts',
    'vote-keeps-election-timer',
    '        this.electionElapsed = 0;\n        this.vote = m.from;',
    '        this.vote = m.from;',
  ),
  one('raft.ts', 'no-snapshot-fast-forward', 'if (this.log.matchesTerm(index, term)) {', 'if (index < 0) {'),
  one(
    'raft-log.ts',
    'stale-append-truncates',
    'const from = this.#firstDifference(entries);',
    'const from = Math.min(entries.length, Math.max(0, this.committed - previous));',
  ),
  one(
    'raft.ts',
    'apply-size-ignored',
    'maxApplyingBytes: config.maxCommittedSizePerReady === 0 ? config.maxSizePerMsg : config.maxCommittedSizePerReady,',
    'maxApplyingBytes: Number.MAX_SAFE_INTEGER,',
  ),
  one(
    'raw-node.ts',
    'advance-order-reversed',
    'this.#onAdvance = onAdvance;',
    'this.#onAdvance = [...onAdvance].reverse();',
  ),
  one('raft.ts', 'leader-without-own-vote', 'this.config.requireOwnVote === false', 'this.id !== 0'),
  one(
    'tracker.ts',
    'joint-commit-incoming-only',
    'jointQuorumValue(this.#incoming, this.#outgoing, matchOf)',
    'jointQuorumValue(this.#incoming, [], matchOf)',
  ),
  one(
    'tracker.ts',
    'joint-vote-incoming-only',
    'jointVote(this.#incoming, this.#outgoing, ballotOf)',
    'jointVote(this.#incoming, [], ballotOf)',
  ),
  one(
    'raft.ts',
    'learner-refuses-vote',
    '    const canVote =\n',
    '    if (this.isLearner) {\n      this.#refuseVote(m);\n      return;\n    }\n    const canVote =\n',
  ),
  one(
    'raft.ts',
    'no-aba-term-check',
    '} else if (m.term < this.term) {',
    '} else if (m.term < this.term && m.type !== MsgType.StorageAppendResp) {',
  ),
  one('unstable.ts', 'stable-ignores-term', 'if (known !== term) {', 'if (known < 0) {'),
  one(
    'leader.ts',
    'no-empty-append-on-full-window',
    'if (entries.length === 0 && !sendIfEmpty) {',
    "if (entries.length === 0 && (!sendIfEmpty || (progress.state === 'replicate' && progress.inflightFull))) {",
  ),
  one('raft.ts', 'restart-forgets-vote', 'this.vote = hardState.vote;', ''),
  one('raft.ts', 'restart-forgets-commit', 'this.log.committed = hardState.commit;', ''),
  one('leader.ts', 'read-before-own-term-commit', 'if (r.log.committed < r.termStart) {', 'if (r.termStart < 0) {'),
  one(
    'leader.ts',
    'read-without-quorum',
    'const confirmed = r.tracker.confirmedReads();',
    'const confirmed = reads.lastPosition;',
  ),
  {
    // Reads are confirmed by the context of the asker instead of a number of the leader's own.
    name: 'read-keyed-by-context',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: '  if (r.reads !== null && r.reads.length > 0) {\n    bcastHeartbeat(r);\n  }',
        replace: `  if (r.reads !== null && r.reads.length > 0) {
            for (const p of r.tracker.progress) {
              if (p.id !== r.id) {
                const m = r.message(MsgType.Heartbeat, p.id);
                m.commit = Math.min(p.match, r.log.committed);
                m.context = r.reads.newestContext();
                r.send(m);
              }
            }
          }`,
      },
      {
        file: 'src/raft/leader.ts',
        find: 'const position = contextToPosition(context);',
        replace: 'const position = reads.positionOf(context);',
      },
      {
        file: 'src/raft/read-index.ts',
        find: '  /** Removes and returns the reads up to `position`, in order. */',
        replace: `
          newestContext(): Uint8Array {
            return this.#waiting.at(-1)?.request.entries[0]?.data ?? EMPTY_BYTES;
          }

          positionOf(context: Uint8Array): number {
            const isEqual = (w: WaitingRead) => Buffer.compare(w.request.entries[0]?.data ?? EMPTY_BYTES, context) === 0;
            return this.#waiting.find(isEqual)?.position ?? 0;
          }`,
      },
    ],
  },
  one(
    'leader.ts',
    'message-size-ignored',
    'log.entriesFrom(progress.next, Math.min(limitBytes, r.config.maxSizePerMsg))',
    'log.entriesFrom(progress.next, Number.MAX_SAFE_INTEGER)',
  ),
  one('leader.ts', 'uncommitted-size-ignored', 'orUnlimited(r.config.maxUncommittedBytes)', 'orUnlimited(0)'),
  one('raft.ts', 'inflight-bytes-ignored', 'new Tracker(config)', 'new Tracker({ ...config, maxInflightBytes: 0 })'),
  one(
    'leader.ts',
    'snapshot-status-ignored',
    "if (progress === undefined || progress.state !== 'snapshot') {",
    'if (progress === undefined || progress.id !== 0) {',
  ),
  one('leader.ts', 'snapshot-failure-probes-behind-it', '    progress.pendingSnapshot = 0;\n', ''),
  one('raft.ts', 'campaign-with-pending-conf-change', 'if (this.hasUnappliedConfChange()) {', 'if (this.id === 0) {'),
  one(
    'raft.ts',
    'campaign-with-pending-snapshot',
    '!this.isBarred && this.log.unstable.snapshot === null',
    '!this.isBarred',
  ),
  one('raft-log.ts', 'commit-beyond-message', 'Math.min(commit, lastNew)', 'Math.min(commit, this.lastIndex)'),
  one(
    'leader.ts',
    'heartbeat-commit-uncapped',
    'const commit = Math.min(p.match, r.log.committed);',
    'const commit = r.log.committed;',
  ),
  one(
    'raft.ts',
    'vote-for-outdated-log',
    'if (canVote && this.log.isUpToDate(m.index, m.logTerm)) {',
    'if (canVote) {',
  ),
  one('raft.ts', 'double-vote', '    const canVote =\n', '    const canVote =\n      m.type === MsgType.Vote ||\n'),
  one(
    'raft.ts',
    'acknowledge-before-durable',
    'if (this.messagesAfterAppend.length === 0) {',
    'if (m.to !== this.id) {\n      this.send(m);\n    } else if (this.messagesAfterAppend.length === 0) {',
  ),
  one(
    'leader.ts',
    'reads-stuck-after-shrink',
    '  confirmReads(r);\n  if (r.leadTransferee !== 0',
    '  if (r.leadTransferee !== 0',
  ),
  one('raft.ts', 'restart-votes-inside-lease', 'this.promiseTicks = voteGraceTicks;', 'this.promiseTicks = 0;'),
];

/** The texts of one of them, for lists that plant it in larger worlds. */
export function raftEdits(name) {
  const found = RAFT_DEFECTS.find((defect) => defect.name === name);
  if (found === undefined) {
    throw new Error(`there is no defect ${name} of the core`);
  }
  return found.edits;
}
