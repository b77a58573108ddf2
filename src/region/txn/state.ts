/** What the leader of a region with transactions keeps in memory. A new leader needs none of it. */
import type { VersionReader } from '../../meta/versioning.ts';
import type { StartPoints } from './services.ts';
import type { AdminRequest, ReadRequest, WriteRequest } from '../messages.ts';
import type { Message } from '../../raft/types.ts';

/** A write, or the start of versioning, from its arrival until it is applied or refused. */
export interface Queued {
  readonly number: number;
  /** The term in which it was accepted. */
  readonly term: number;
  readonly work:
    | { readonly type: 'write'; readonly request: WriteRequest }
    | { readonly type: 'start'; readonly requests: AdminRequest[]; readonly reader?: VersionReader | undefined };
  /** Its keys in Latin-1. It is undefined if any key may be affected. */
  readonly keys: readonly string[] | undefined;
  /** It is undefined until PD has answered, and 0 for a command that needs no timestamp. */
  ts: bigint | undefined;
  safePoints?: StartPoints;
  /** For a start whose timestamp was too early, the pause before the next one is fetched. */
  pauseMs?: number;
  isSettled: boolean;
  /** The reads that wait for this item and for all earlier ones. */
  reads: ReadRequest[] | undefined;
  /** The same for the requests of followers for a read index. */
  readIndexes?: Message[];
}

/** One call to PD. A region has at most one, so its timestamps grow in the order of the queue. */
export interface Fetch {
  readonly items: readonly Queued[];
}

export class TxnState {
  /** The items that are not in the log yet, oldest first. */
  waiting: Queued[] = [];
  /** All items from the oldest one that is not settled. */
  open: Queued[] = [];
  /** The newest open item for each key, and the newest one that may affect any key. */
  readonly newestByKey: Map<string, Queued> = new Map();
  newestOfAnyKey: Queued | undefined;
  fetch: Fetch | undefined;
  /** The monotonic time at which the last fetch began. */
  askedAtMs = 0;
  count = 0;
  /** The monotonic time of the last transactional request, or of the last event after which this leader cannot know it. */
  usedAtMs: number;

  constructor(nowMs: number) {
    this.usedAtMs = nowMs;
  }
}

export interface Holder {
  txn: TxnState | undefined;
  readonly ctx: { readonly clock: { monoMs(): number } };
}

export const txnOf = (replica: Holder): TxnState => (replica.txn ??= new TxnState(replica.ctx.clock.monoMs()));
