/** The commands with which TiKV's clients commit transactions and resolve locks. */
import { EMPTY_BYTES, escapeKey, toLatin1 } from '../../../base/bytes.ts';
import type { Guard, Mutation, MutationOp, StatusAction } from '../../../codec/txn-command.ts';
import {
  Action,
  Assertion as WireAssertion,
  AssertionLevel,
  Op,
  PessimisticAction,
  type PrewriteRequest,
} from '../../../gen/kvrpcpb.ts';
import type { Assertion } from '../../../meta/txn.ts';
import type { WireAccess } from '../wire-access.ts';
import { toWireLock } from './key-errors.ts';
import type { Handler } from './txn-call.ts';

export const NO_SHARED_LOCKS = 'braid does not support shared locks: lock the key exclusively';

const GUARDS: ReadonlyMap<PessimisticAction | undefined, Guard['type']> = new Map([
  [PessimisticAction.DO_PESSIMISTIC_CHECK, 'locked'],
  [PessimisticAction.DO_CONSTRAINT_CHECK, 'unchanged'],
]);

const OPS: ReadonlyMap<Op, MutationOp> = new Map([
  [Op.Put, 'put'],
  [Op.Del, 'delete'],
  [Op.Lock, 'lock'],
  [Op.Insert, 'insert'],
  [Op.CheckNotExists, 'check-not-exists'],
]);

const ASSERTIONS: ReadonlyMap<WireAssertion, Assertion> = new Map([
  [WireAssertion.Exist, 'exists'],
  [WireAssertion.NotExist, 'not-exists'],
]);

const ACTIONS: Readonly<Record<StatusAction, Action>> = {
  none: Action.NoAction,
  'expired-rollback': Action.TTLExpireRollback,
  'absent-rollback': Action.LockNotExistRollback,
  pushed: Action.MinCommitTSPushed,
  'expired-unlock': Action.TTLExpirePessimisticRollback,
  'absent-ignored': Action.LockNotExistDoNothing,
};

/** Clients say "forever" with the largest 64-bit number. */
export const amountOf = (text: string): number => Math.min(Number(text), Number.MAX_SAFE_INTEGER);

/** Returns the mutations, or a sentence that says what is wrong with them. */
function mutationsOf(request: PrewriteRequest, access: WireAccess): Mutation[] | string {
  const actions = request.forUpdateTs === '0' ? [] : request.pessimisticActions;
  if (request.forUpdateTs !== '0' && actions.length < request.mutations.length) {
    return 'a pessimistic prewrite needs one of pessimistic_actions for each mutation';
  }
  const expected = new Map(request.forUpdateTsConstraints.map((one) => [one.index, BigInt(one.expectedForUpdateTs)]));
  const mutations: Mutation[] = [];
  const seen = new Set<string>();
  for (const { op: wireOp, key, value, assertion } of request.mutations) {
    const op = OPS.get(wireOp);
    if (wireOp === Op.SharedLock) {
      return NO_SHARED_LOCKS;
    }
    if (op === undefined) {
      return `braid does not support operation ${wireOp} in a prewrite: use Put, Del, Lock, Insert or CheckNotExists`;
    }
    const problem = access.keyProblem(key);
    if (problem !== undefined) {
      return problem;
    }
    if (seen.size === seen.add(toLatin1(key)).size) {
      return `the key ${escapeKey(key)} occurs twice in the prewrite`;
    }
    const guard = GUARDS.get(actions[mutations.length]);
    mutations.push({
      op,
      key,
      value: op === 'put' || op === 'insert' ? value : EMPTY_BYTES,
      ttlMs: 0,
      assertion: request.assertionLevel === AssertionLevel.Off ? 'none' : (ASSERTIONS.get(assertion) ?? 'none'),
      ...(guard && { guard: { type: guard, forUpdateTs: expected.get(mutations.length) ?? 0n } }),
    });
  }
  return mutations;
}

export const prewrite: Handler<'Prewrite'> = (request, exchange) => {
  const mutations = mutationsOf(request, exchange.access);
  if (typeof mutations === 'string') {
    exchange.refuse(mutations);
    return;
  }
  exchange.ask(
    {
      type: 'prewrite',
      startTs: BigInt(request.startVersion),
      primary: request.primaryLock,
      mutations,
      lockTtlMs: amountOf(request.lockTtl),
      txnSize: amountOf(request.txnSize),
      minCommitTs: BigInt(request.minCommitTs),
      isOnePhase: request.tryOnePc,
      isAsync: request.useAsyncCommit,
      secondaries: request.secondaries,
      maxCommitTs: BigInt(request.maxCommitTs),
      reads: [],
      ...(request.forUpdateTs !== '0' && { forUpdateTs: BigInt(request.forUpdateTs) }),
    },
    ({ minCommitTs, onePhaseCommitTs }) => ({
      errors: [],
      minCommitTs: String(minCommitTs),
      onePcCommitTs: String(onePhaseCommitTs),
    }),
  );
};

export const commit: Handler<'Commit'> = ({ startVersion, commitVersion, keys }, exchange) =>
  exchange.ask({ type: 'commit', startTs: BigInt(startVersion), commitTs: BigInt(commitVersion), keys }, () => ({
    commitVersion,
  }));

export const rollback: Handler<'BatchRollback'> = ({ startVersion, keys }, exchange) =>
  exchange.ask({ type: 'rollback', startTs: BigInt(startVersion), keys }, () => ({}));

export const cleanup: Handler<'Cleanup'> = ({ key, startVersion, currentTs }, exchange) =>
  exchange.ask(
    { type: 'cleanup', startTs: BigInt(startVersion), primary: key, currentTs: BigInt(currentTs) },
    ({ commitTs, lock }) => ({
      error: lock && { retryable: '', abort: '', locked: toWireLock(lock) },
      commitVersion: String(commitTs),
    }),
  );

export const checkStatus: Handler<'CheckTxnStatus'> = (request, exchange) =>
  exchange.ask(
    {
      type: 'check-status',
      startTs: BigInt(request.lockTs),
      primary: request.primaryKey,
      callerStartTs: BigInt(request.callerStartTs),
      currentTs: BigInt(request.currentTs),
      rollsBackIfAbsent: request.rollbackIfNotExist,
      forcesSyncCommit: request.forceSyncCommit,
      verifiesPrimary: request.verifyIsPrimary,
      ...(request.resolvingPessimisticLock && { isForPessimisticLock: true as const }),
    },
    ({ lock, commitTs, action }) => ({
      // A time to live of 0 would tell the client that the transaction was rolled back.
      lockTtl: lock === undefined ? '0' : String(Math.max(1, lock.ttlMs)),
      commitVersion: String(commitTs),
      action: ACTIONS[action],
      lockInfo: lock && toWireLock(lock),
    }),
  );

export const checkSecondaries: Handler<'CheckSecondaryLocks'> = ({ startVersion, keys }, exchange) =>
  exchange.ask({ type: 'check-secondaries', startTs: BigInt(startVersion), keys }, ({ locks, commitTs }) => ({
    locks: locks.map(toWireLock),
    commitTs: String(commitTs),
  }));

export const heartbeat: Handler<'TxnHeartBeat'> = ({ startVersion, primaryLock, adviseLockTtl }, exchange) =>
  exchange.ask(
    { type: 'heartbeat', startTs: BigInt(startVersion), primary: primaryLock, ttlMs: amountOf(adviseLockTtl) },
    ({ lock }) => ({ lockTtl: String(lock?.ttlMs ?? 0) }),
  );

/** A request without keys means all locks in the region, of one transaction or of a list of them. */
export const resolveLock: Handler<'ResolveLock'> = ({ startVersion, commitVersion, txnInfos, keys }, exchange) => {
  const single = { startTs: BigInt(startVersion), commitTs: BigInt(commitVersion) };
  if (single.startTs === 0n) {
    const transactions = txnInfos.map(({ txn, status }) => ({ startTs: BigInt(txn), commitTs: BigInt(status) }));
    exchange.ask({ type: 'resolve-region', transactions }, () => ({}));
  } else if (keys.length === 0) {
    exchange.ask({ type: 'resolve-region', transactions: [single] }, () => ({}));
  } else {
    exchange.ask({ type: 'resolve', ...single, keys }, () => ({}));
  }
};

/** It is a plain write, so unlike in TiKV, snapshots from before it still see the keys. */
export const deleteRange: Handler<'DeleteRange'> = ({ context, startKey, endKey, notifyOnly }, exchange) => {
  if (notifyOnly) {
    exchange.respond({ error: '' });
  } else {
    exchange.access.deleteRange(context, exchange.call, { start: startKey, end: endKey }, (regionError, error) =>
      exchange.fail(regionError, error),
    );
  }
};
