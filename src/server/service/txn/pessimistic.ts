/** The calls with which TiKV's clients take and release pessimistic locks. */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import type { AcquiredKey } from '../../../codec/txn-command.ts';
import {
  Assertion,
  type LockResult,
  LockResultType,
  Op,
  type PessimisticLockRequest,
  type PessimisticLockResponse,
  WakeUpMode,
} from '../../../gen/kvrpcpb.ts';
import { amountOf, NO_SHARED_LOCKS } from './commands.ts';
import type { Handler, TxnFailed } from './txn-call.ts';

/** As in TiKV. After this time the client checks whether the holder is alive, and asks again. */
const WAIT_MS_MAX = 1_000;

const FAILED: LockResult = {
  type: LockResultType.LockResultFailed,
  value: EMPTY_BYTES,
  existence: false,
  lockedWithConflictTs: '0',
};

const isForced = ({ wakeUpMode }: PessimisticLockRequest): boolean => wakeUpMode === WakeUpMode.WakeUpModeForceLock;

/** A forced lock that meets a conflict returns the value even if the client has not asked for it. */
export const mayReturnValues = (request: PessimisticLockRequest): boolean => request.returnValues || isForced(request);

const resultOf = ({ value, conflictTs }: AcquiredKey, returnValues: boolean): LockResult => ({
  type: conflictTs === 0n ? LockResultType.LockResultNormal : LockResultType.LockResultLockedWithConflict,
  value: (returnValues || conflictTs !== 0n ? value : undefined) ?? EMPTY_BYTES,
  existence: value !== undefined,
  lockedWithConflictTs: String(conflictTs),
});

function replyOf(request: PessimisticLockRequest, keys: readonly AcquiredKey[]): PessimisticLockResponse {
  const { returnValues, checkExistence } = request;
  if (isForced(request)) {
    return { errors: [], values: [], notFounds: [], results: keys.map((key) => resultOf(key, returnValues)) };
  }
  return {
    errors: [],
    values: returnValues ? keys.map(({ value }) => value ?? EMPTY_BYTES) : [],
    notFounds: returnValues || checkExistence ? keys.map(({ value }) => value === undefined) : [],
    results: [],
  };
}

export const failedLock: TxnFailed<'PessimisticLock'> = (regionError, errors, request) => ({
  regionError,
  errors,
  values: [],
  notFounds: [],
  results: isForced(request) && errors.length > 0 ? request.mutations.map(() => FAILED) : [],
});

export const pessimisticLock: Handler<'PessimisticLock'> = (request, exchange) => {
  const { mutations } = request;
  if (mutations.some(({ op }) => op === Op.SharedPessimisticLock || op === Op.SharedLock)) {
    exchange.refuse(NO_SHARED_LOCKS);
    return;
  }
  exchange.ask(
    {
      type: 'pessimistic-lock',
      startTs: BigInt(request.startVersion),
      forUpdateTs: BigInt(request.forUpdateTs),
      primary: request.primaryLock,
      keys: mutations.map(({ key }) => key),
      absentKeys: mutations.filter(({ assertion }) => assertion === Assertion.NotExist).map(({ key }) => key),
      lockTtlMs: amountOf(request.lockTtl),
      minCommitTs: BigInt(request.minCommitTs),
      returnsValues: mayReturnValues(request),
      skipsAbsent: request.lockOnlyIfExists,
      isForced: isForced(request),
    },
    ({ keys }) => replyOf(request, keys),
    {
      lockWaitMs: Math.max(0, Math.min(Number(request.waitTimeout) || WAIT_MS_MAX, WAIT_MS_MAX)),
      tag: request.context?.resourceGroupTag,
    },
  );
};

export const pessimisticRollback: Handler<'PessimisticRollback'> = ({ startVersion, forUpdateTs, keys }, exchange) =>
  exchange.ask(
    { type: 'pessimistic-rollback', startTs: BigInt(startVersion), forUpdateTs: BigInt(forUpdateTs), keys },
    () => ({}),
  );
