/** The read and the commit of a transaction that stays within one region. `client/txn/one-region.ts` has the whole protocol. */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import { regionId } from '../../../base/ids.ts';
import type { Previous, TxnCommitReply, TxnCommitRequest, TxnReadReply } from '../../../gen/braid/data/v1/data.ts';
import { keepsOldValues } from '../../../region/maintenance/room.ts';
import { LOCKED, PARTLY_VERSIONED, WATCHED } from '../../../region/refusal.ts';
import type { RegionError } from '../../../codec/region-error.ts';
import type { TimestampReason } from '../../../meta/txn.ts';
import { SPLIT_READ_BYTES } from '../../callers/client.ts';
import type { Handler } from '../call.ts';
import { conditionProblem, entryOf, toCommands, writeProblem } from '../data-calls.ts';
import { headerOf, NO_CONTEXT } from '../request-context.ts';
import { failWith, type WireAccess } from '../wire-access.ts';

export const NOT_READ: TxnReadReply = { error: '', obstacle: '', found: [], revision: '0' };
export const NOT_COMMITTED: TxnCommitReply = { error: '', obstacle: '', revision: '0', absentAtMs: 0 };

/** After these refusals, the transaction continues with timestamps. */
const OBSTACLES: ReadonlyMap<RegionError, TimestampReason> = new Map([
  [WATCHED, 'watched'],
  [LOCKED, 'locks'],
  [PARTLY_VERSIONED, 'regions'],
]);

export const readInRegion: Handler<'BraidTxnRead'> = (store, request, call, respond, fail) => {
  const { context = NO_CONTEXT, keys, keysWithoutValues } = request;
  const id = regionId(context.regionId);
  const region = store.backend.regionById(id);
  if (region !== undefined && region.epoch.version === context.regionEpoch?.version && keepsOldValues(region)) {
    respond({ ...NOT_READ, obstacle: 'versioned' });
    return;
  }
  // The revision is taken first, so the read shows every write up to it.
  const revision = String(store.history.historyTail(id)?.newestTs ?? 0n);
  call.readBytesMax = SPLIT_READ_BYTES;
  const used = [...keys, ...keysWithoutValues];
  store.access.get(context, call, used, fail, (values) => {
    store.backend.transactionsOf?.(id)?.note(used.length, used);
    const found = values.map(
      (value, i): Previous => ({
        exists: value !== undefined,
        entry: value && entryOf(EMPTY_BYTES, value, i >= keys.length),
      }),
    );
    respond({ error: '', obstacle: '', found, revision });
  });
};

function commitProblem(access: WireAccess, { context, checks, ops }: TxnCommitRequest): string | undefined {
  if (!context?.writeId || ops.some(({ condition }) => condition !== undefined)) {
    return 'a commit needs a write id, and has its conditions in its checks';
  }
  let problem = writeProblem(access, ops);
  for (const { condition = {} } of checks) {
    problem ??= conditionProblem(condition);
  }
  return problem;
}

export const commitInRegion: Handler<'BraidTxnCommit'> = (store, request, call, respond, fail) => {
  const { access, backend, txnMetrics } = store;
  const { context = NO_CONTEXT, checks, ops } = request;
  if (
    access.refuseText(commitProblem(access, request), fail) ||
    access.refuseUntimed(
      ops.some(({ ttlMs }) => ttlMs !== 0),
      fail,
    )
  ) {
    return;
  }
  const header = { ...headerOf(context, call.nowMs, call.timeoutMs), isCommit: true } as const;
  access.submit(call, {
    header,
    ops: toCommands(checks, ops, access.nowMs()),
    respond: (outcome) => {
      if (outcome.type === 'refused') {
        const obstacle = OBSTACLES.get(outcome.error);
        return obstacle === undefined ? failWith(outcome.error, fail) : respond({ ...NOT_COMMITTED, obstacle });
      }
      const used = [...checks, ...ops].map(({ key }) => key);
      backend.transactionsOf?.(header.regionId)?.note(used.length, used);
      const failedCheck = outcome.results.findIndex((result) => result.type === 'checked' && !result.holds);
      const failed = outcome.results[failedCheck];
      if (failed?.type === 'checked') {
        txnMetrics?.countConflict();
        respond({ ...NOT_COMMITTED, failedCheck, absentAtMs: failed.previous === undefined ? access.nowMs() : 0 });
      } else {
        access.noteChecked(outcome.results);
        txnMetrics?.countOneRegion(backend.regionById(header.regionId)?.versioning !== undefined);
        respond({ error: '', obstacle: '', revision: String(outcome.revision), absentAtMs: 0 });
      }
    },
  });
};
