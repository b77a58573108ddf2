/** The commit of a transaction that stays within one region, and its turn after a conflict. */
import { toLatin1 } from '../../../base/bytes.ts';
import { FULL_RANGE } from '../../../base/key-range.ts';
import { keyOfText, textRangeOf } from '../../../base/key-texts.ts';
import type { WriteOp } from '../../../codec/command.ts';
import type { RegionError } from '../../../codec/region-error.ts';
import type { Check, TxnCommitReply, TxnCommitRequest } from '../../../gen/braid/data/v1/data.ts';
import { revisionBits } from '../../../meta/revision.ts';
import { type TimestampReason, TURN_KEYS_MAX, TURN_MS_MAX, TURN_RANGES_MAX } from '../../../meta/txn.ts';
import { checkedKeys, type WriteMemory } from '../../../region/conflicts/write-memory.ts';
import type { EarlierReads, WriteOutcome } from '../../../region/messages.ts';
import { LOCKED, PARTLY_VERSIONED, RANGES_UNCERTAIN } from '../../../region/refusal.ts';
import { allows } from '../../../rpc/roles.ts';
import { hasKey, hasRange } from '../../access/rights.ts';
import type { Handler } from '../call.ts';
import { rangeOf } from '../changes-wire.ts';
import { conditionProblem, toCommands, writeProblem } from '../data-calls.ts';
import { headerOf, NO_CONTEXT } from '../request-context.ts';
import { failWith, type WireAccess } from '../wire-access.ts';
import { earlierReadsOf } from './one-region-read.ts';

export const NOT_COMMITTED: TxnCommitReply = {
  error: '',
  obstacle: '',
  revision: '0',
  absentAtMs: 0,
};

/** After these refusals, the transaction continues with timestamps. After `range`, it first reads its ranges again. */
const OBSTACLES: ReadonlyMap<RegionError, TimestampReason> = new Map([
  [LOCKED, 'locks'],
  [PARTLY_VERSIONED, 'regions'],
  [RANGES_UNCERTAIN, 'range'],
]);

const asksPresence = ({ condition }: Check): boolean => condition?.is?.$case === 'present';

function commitProblem(access: WireAccess, request: TxnCommitRequest): string | undefined {
  const { context, checks, ops, optionalChecks } = request;
  if (!context?.writeId || ops.some(({ condition }) => condition !== undefined) || optionalChecks > checks.length) {
    return 'a commit needs a write id, and has its conditions in its checks';
  }
  let problem = writeProblem(access, ops, true);
  for (const check of checks) {
    problem ??= asksPresence(check) ? undefined : conditionProblem(check.condition ?? {});
  }
  return problem;
}

/** Returns the conflict that the applied writes prove. Such a commit needs neither a timestamp nor a place in the log. */
function knownConflict(
  memory: WriteMemory | undefined,
  ops: readonly WriteOp[],
  reads: EarlierReads | undefined,
): Partial<TxnCommitReply> | undefined {
  if (memory === undefined) {
    return undefined;
  }
  const failedCheck = ops.findIndex(
    (op) =>
      op.type === 'check' &&
      op.expects.type === 'revision' &&
      memory.writes.hasKey(toLatin1(op.key), revisionBits(op.expects.revision), 'applied'),
  );
  if (failedCheck >= 0) {
    return { failedCheck };
  }
  const changed =
    reads !== undefined && reads.ranges.length > 0 && reads.memory === memory.id
      ? memory.writes.findKey(reads.ranges.map(textRangeOf), reads.revision, 'applied', checkedKeys(ops))
      : undefined;
  return changed === undefined ? undefined : { changedKey: keyOfText(changed) };
}

export const commitInRegion: Handler<'BraidTxnCommit'> = (store, request, call, respond, fail) => {
  const { access, backend, txnMetrics } = store;
  const { context = NO_CONTEXT, checks, earlier } = request;
  if (access.refuseText(commitProblem(access, request), fail)) {
    return;
  }
  const reply = (fields: Partial<TxnCommitReply>): void => respond({ ...NOT_COMMITTED, ...fields });
  const reads = earlier && earlierReadsOf(earlier, request.optionalChecks);
  const header = { ...headerOf(context, call.nowMs, call.timeoutMs), isCommit: true, reads } as const;
  const { regionId } = header;
  const lackedTurn = !store.turns.isRunning(request.turn);
  const conflict = (fields: Partial<TxnCommitReply>): void => {
    txnMetrics?.countConflict();
    reply({ ...fields, lackedTurn });
  };
  const answer = (ops: readonly WriteOp[], outcome: WriteOutcome): void => {
    if (outcome.type === 'refused') {
      const obstacle = OBSTACLES.get(outcome.error);
      const known = obstacle === 'range' ? knownConflict(backend.writeMemory?.(regionId), ops, reads) : undefined;
      return known ? conflict(known) : obstacle ? reply({ obstacle }) : failWith(outcome.error, fail);
    }
    const { results } = outcome;
    const used = [...checks, ...request.ops].map(({ key }) => key);
    backend.transactionsOf?.(regionId)?.note(used.length, [...used, ...(earlier?.ranges ?? []).map((r) => r.startKey)]);
    const at = results.findIndex((result) => result.type === 'checked' && !result.holds);
    const failed = results[at];
    // The checks that the leader has decided itself have no results.
    const failedCheck = at + ops.length - results.length;
    const check = ops[failedCheck];
    if (failed?.type !== 'checked') {
      txnMetrics?.countOneRegion(backend.regionById(regionId));
      reply({ revision: String(outcome.revision) });
    } else if (check?.type === 'check' && check.expects.type === 'counter') {
      reply({ notCounterKey: check.key });
    } else {
      conflict({ failedCheck, absentAtMs: failed.previous === undefined ? access.nowMs() : 0 });
    }
  };
  store.turns.commit({
    ops: request.ops,
    turn: request.turn,
    // The commit itself must still have time.
    untilMs: call.nowMs + Math.min(TURN_MS_MAX, (header.deadlineMonoMs - call.nowMs) / 2),
    onWait: () => call.leaveWindow(),
    run: (done) => {
      const ops = toCommands(checks, request.ops);
      const known = knownConflict(backend.writeMemory?.(regionId), ops, reads);
      if (known !== undefined) {
        done();
        conflict(known);
        return;
      }
      access.submit(call, {
        header,
        ops,
        respond: (outcome) => {
          done();
          answer(ops, outcome);
        },
      });
    },
  });
};

export const awaitTurn: Handler<'BraidTxnTurn'> = ({ access, turns }, request, call, respond, fail) => {
  const { context, id, holdMs } = request;
  if (holdMs === 0) {
    turns.end(id);
    respond({ error: '' });
    return;
  }
  // A caller may delay only the writers of keys that it could also write itself.
  const writable = call.caller?.rights?.write ?? (allows(call.role ?? 'admin', 'write') ? [FULL_RANGE] : []);
  const textsOf = (keys: readonly Uint8Array[]): string[] =>
    keys.slice(0, TURN_KEYS_MAX).flatMap((key) => (hasKey(writable, key) ? [toLatin1(key)] : []));
  const ranges = request.readRanges.slice(0, TURN_RANGES_MAX).map(rangeOf);
  call.leaveWindow();
  turns.join({
    id,
    readKeys: new Set(textsOf(request.readKeys)),
    readRanges: ranges.filter((range) => hasRange(writable, range)).map(textRangeOf),
    writtenKeys: textsOf(request.writtenKeys),
    holdMs: Math.min(holdMs, TURN_MS_MAX),
    dismiss: () => respond({ error: '', askAgain: true }),
    // The read fails if the caller's deadline has passed or the leader has changed. The next turn then need not wait.
    begin: () =>
      access.get(
        context,
        call,
        [],
        (regionError, error) => {
          fail(regionError, error);
          void Promise.resolve().then(() => turns.end(id));
        },
        () => {
          respond({ error: '' });
          if (call.client.isGone) {
            void Promise.resolve().then(() => turns.end(id));
          }
        },
      ),
  });
};
