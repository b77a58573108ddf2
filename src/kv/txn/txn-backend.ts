/** What the services see of a store's transactions, and what those need from the store. */
import type { RegionError } from '../../codec/region-error.ts';
import type { TxnCallOptions, TxnRequest, TxnResponse } from '../../codec/txn-request.ts';
import type { RegionId } from '../../base/ids.ts';
import type { Clock } from '../../env/clock.ts';
import type { CorruptionError } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import type { TimestampReason } from '../../meta/txn.ts';
import type { ClusterView } from '../../region/cluster-view.ts';
import type { AdminRequest, ReadRequest, RequestHeader, WriteRequest } from '../../region/messages.ts';
import type { LockWaits } from '../../region/txn/lock-waits.ts';
import type { TxnServices } from '../../region/txn/services.ts';
import type { ScannedRow } from '../../region/split/load-watch.ts';
import type { MeteredEngine } from '../../storage/metered-engine.ts';
import type { TransactionWatch } from '../../region/split/transaction-watch.ts';

export type { LockResolver } from '../../region/txn/services.ts';

/** After `undetermined-result` a command may or may not have been applied. It is always safe to repeat it. */
export interface RegionRefusal {
  readonly type: 'refused';
  readonly error: RegionError;
}

/** Serves the requests for regions that this store leads. */
export interface TxnBackend {
  /** The promise never rejects. */
  run<Request extends TxnRequest>(
    engine: MeteredEngine,
    header: RequestHeader,
    request: Request,
    options?: TxnCallOptions,
  ): Promise<TxnResponse<Request> | RegionRefusal>;
}

export interface TxnStore {
  write(request: WriteRequest): void;
  read(request: ReadRequest): void;
  admin(request: AdminRequest): void;
  regionById(region: RegionId): Region | undefined;
  /** Returns whether no transaction has used the region since this monotonic time. */
  isUnusedSince(region: RegionId, monoMs: number): boolean;
  /** Resolves when the commits of a plain region that may already have their timestamps are applied or refused. */
  whenCommitsAnswered?(region: RegionId): Promise<unknown>;
  /** Returns whether a transaction without timestamps has committed in the region within the last minute. */
  hasRecentCommit?(region: RegionId): boolean;
  /** `newestTs` is the revision of the region's last write. */
  historyTail?(region: RegionId): { readonly newestTs: bigint } | undefined;
  /** Adds the result of a read to the statistics of its region. */
  noteBytesRead?(region: RegionId, bytes: number, keys: readonly Uint8Array[]): void;
  noteScanned?(region: RegionId, rows: readonly ScannedRow[], bytes: number): void;
  /** Returns undefined unless this store leads the region. */
  transactionsOf?(region: RegionId): TransactionWatch | undefined;
  readonly txn: TxnServices;
  readonly locks: LockWaits;
}

export interface TxnAccessOptions {
  readonly identity: { readonly storeId: number };
  /** The engine of the call that is being served. */
  readonly engine: MeteredEngine;
  readonly clock: Clock;
  readonly backend: TxnStore;
  readonly cluster: Pick<ClusterView, 'nowMs' | 'passedMs' | 'awaitsTime'>;
  readonly enableTtl: boolean;
  readonly keySizeMaxBytes: number;
  /** Called for every request that is not refused with a region error, so that its outcome can be counted. */
  readonly onAnswer?: (request: TxnRequest, response: TxnResponse, options: TxnCallOptions) => void;
  /** Called for every prewrite that is answered, with the reason why its transaction takes timestamps. */
  readonly onPrewrite?: (region: RegionId, reason: TimestampReason) => void;
  /** Called when the disk has returned corrupt data. The store must stop serving it. */
  readonly onDamage: (error: CorruptionError) => void;
}
