/**
 * Everything that the router and the connections know about a kind of call. A new call is one more value of {@link CallKind},
 * and needs no change in this folder. The kinds are in `kv/raw-calls.ts`, `kv/data-calls.ts` and `watch/history-calls.ts`.
 */
import type { StoreId } from '../../base/ids.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { Clock } from '../../env/clock.ts';
import type { Channel } from '../../env/net.ts';
import type { ReplyOf, RequestOf } from '../../rpc/method.ts';
import type { WriteOutcomeReply } from '../../rpc/services/data.ts';
import type { tikvMethods } from '../../rpc/services/tikv.ts';

export type WireContext = NonNullable<RequestOf<typeof tikvMethods.rawGet>['context']>;
export type BatchRequest = NonNullable<RequestOf<typeof tikvMethods.batchCommands>['requests'][number]['cmd']>;
export type BatchReply = NonNullable<ReplyOf<typeof tikvMethods.batchCommands>['responses'][number]['cmd']>;

export type AppliedWrite = NonNullable<WriteOutcomeReply['applied']>;

export type Failure =
  | { readonly type: 'refused'; readonly error: RegionError }
  /** No store would run this call. */
  | { readonly type: 'failed'; readonly message: string }
  /** The store runs an older version that does not know this call. */
  | { readonly type: 'unsupported' };

export type Reply<Answer = unknown> = { readonly type: 'answer'; readonly answer: Answer } | Failure;

export const answered = <Answer>(answer: Answer): Reply<Answer> => ({ type: 'answer', answer });

/** Where one attempt of a call with its own RPC goes. */
export interface Target {
  readonly context: WireContext;
  /** The range of the region, to which a call for a range limits itself. */
  readonly regionRange: KeyRange;
  readonly channel: Channel;
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** Returns what `create` has made for this channel, such as a stream that many calls share. It is created at the first use. */
  shared<T>(create: (channel: Channel) => T): T;
}

export type Transport<Args, Answer> =
  /** The call travels with others in the BatchCommands stream. */
  | {
      readonly type: 'batch';
      encode(args: Args, context: WireContext, regionRange: KeyRange): BatchRequest;
      decode(reply: BatchReply): Reply<Answer>;
    }
  /** The call has its own RPC. `send` rejects with RpcError. `discard` releases an answer that arrives after the call has ended. */
  | { readonly type: 'unary'; send(args: Args, target: Target): Promise<Reply<Answer>>; discard?(answer: Answer): void }
  /** The call is never sent. It ends when its region is known. */
  | { readonly type: 'none' };

export interface CallKind<Args = unknown, Answer = unknown> {
  /** The gRPC path of the call, for traces. A call in the batch stream has the path of its unary form. */
  readonly method: string;
  /** A write goes to the leader, and is not sent again while its outcome is unknown, unless it has `onLost`. Any other call may be repeated. */
  readonly isWrite: boolean;
  /** The store holds the answer back until something changes, so the call does not count as load. */
  readonly isLongPoll?: boolean;
  /** A client can have many such calls, and repeats them throughout an outage, so they share their retries. */
  readonly waitsTogether?: boolean;
  /** The call only looks for the leader, so it never waits for a store that has stopped answering. */
  readonly isLeaderSearch?: boolean;
  readonly transport: Transport<Args, Answer>;
  /** The key that selects the region. */
  routingKey(args: Args): Uint8Array;
  /** If true, the call goes to the region that ends at or contains the keys just before the routing key. */
  isDescending?(args: Args): boolean;
  /** For a call with several sorted keys. If the region does not also contain this key, the caller must group its keys again. */
  lastKey?(args: Args): Uint8Array;
  /** If true, a paused region ends the call, whatever the maintenance policy says. */
  endsAtPause?(args: Args): boolean;
  /** Called when an attempt has failed and the next one has to wait. */
  onRetry?(args: Args, cause: unknown): void;
  /** Marks a write that may be repeated without harm. It is called when an attempt may have been executed without an answer. */
  onLost?(args: Args): void;
  /**
   * Makes a write carry an id, so that its outcome can be found after a lost answer (`lost-write.ts`). It builds the answer from what a
   * store remembers, and returns undefined if that is not enough.
   */
  recover?(args: Args, write: AppliedWrite, regionRange: KeyRange): Reply<Answer> | undefined;
  /**
   * Marks a write whose id the replicas store, so that its outcome does not depend on their memory. It returns a revision that the
   * keys' region had given before the write was sent.
   */
  storedAfter?(args: Args): bigint;
  /** A key that the write changes, if it may only read its routing key. */
  writtenKey?(args: Args): Uint8Array;
  /** `recover` needs the value that the first condition has matched. */
  readonly needsPrevious?: boolean;
  /** If true, a follower read does not go to this store. */
  avoids?(args: Args, store: StoreId): boolean;
  /** The bytes of the keys and values, for the size limits of messages. */
  payloadBytes(args: Args): number;
  /** Describes the call for error messages. */
  describe(args: Args): string;
}
