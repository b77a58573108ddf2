/** The two interfaces between the transactional core of a store and the network. */
import type { RegionError } from '../../codec/region-error.ts';
import type { TxnCallOptions, TxnRequest, TxnResponse } from '../../codec/txn-request.ts';
import type { LockInfo } from '../../meta/txn.ts';
import type { RequestHeader } from '../../region/messages.ts';

/** After `undetermined-result` a command may or may not have been applied. It is always safe to repeat it. */
export interface RegionRefusal {
  readonly type: 'refused';
  readonly error: RegionError;
}

/** Serves the requests for regions that this store leads. */
export interface TxnBackend {
  /** The promise never rejects. */
  run<Request extends TxnRequest>(
    header: RequestHeader,
    request: Request,
    options?: TxnCallOptions,
  ): Promise<TxnResponse<Request> | RegionRefusal>;
}

export interface LockResolver {
  /**
   * Asks the primary about the transaction of these locks, which all have the same start timestamp, and commits or rolls them back
   * if the transaction is decided or has expired. It makes one attempt, and never rejects.
   * @param isForced treats the transaction as expired, whatever its time to live
   * @returns whether the locks are gone
   */
  resolve(locks: readonly LockInfo[], isForced: boolean): Promise<boolean>;
}
