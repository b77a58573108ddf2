/** The type of a row in `calls.ts`. The names come from the protocol, so a call without a row does not compile. */
import type { KeyRange } from '../../base/key-range.ts';
import type { Command, Reply as CommandReply } from '../../codec/batch/commands.ts';
import type { Error as WireRegionError } from '../../gen/errorpb.ts';
import type { Context } from '../../gen/kvrpcpb.ts';
import type { LockService } from '../../kv/lock/lock-service.ts';
import type { TxnBackend } from '../../kv/txn/txn-backend.ts';
import type { ReplyOf, RequestOf, UnaryMethod } from '../../rpc/method.ts';
import type { Role } from '../../rpc/roles.ts';
import type { changesMethods } from '../../rpc/services/changes.ts';
import type { dataMethods } from '../../rpc/services/data.ts';
import type { tikvMethods } from '../../rpc/services/tikv.ts';
import type { ChangeReads, ChangesBackend } from './changes-read.ts';
import type { ScanViews } from './raw/scan-views.ts';
import type { Route } from './redirector.ts';
import type { RequestType } from './request-metrics.ts';
import type { Turns } from './txn/turns.ts';
import type { CallInfo, Fail, KvOptions, Respond, WireAccess } from './wire-access.ts';
import type { Target } from '../access/rights.ts';
import type { TransactionMetrics } from '../figures/transaction-metrics.ts';

type Batched = {
  [Name in Command['$case']]: [
    Extract<Command, { $case: Name }>['value'],
    Extract<CommandReply, { $case: Name }>['value'],
  ];
};

type Unary<Prefix extends string, M> = {
  [K in keyof M & string as M[K] extends { kind: 'unary' } ? `${Prefix}${Capitalize<K>}` : never]: [
    RequestOf<M[K]>,
    ReplyOf<M[K]>,
  ];
};

type Methods = Unary<'', typeof tikvMethods> &
  Unary<'Braid', typeof dataMethods> &
  Unary<'Changes', typeof changesMethods>;

/** A call that has a command in the batch stream has the name of that command: `Get`, and not `KvGet`. */
type Messages = Batched & Omit<Methods, keyof Batched | `${'Kv' | 'KV'}${keyof Batched}`>;

export type CallName = keyof Messages;
export type Requests = {
  [Name in CallName]: Messages[Name][0] & { readonly context?: Context | undefined; readonly cf?: string };
};
export type Replies = {
  [Name in CallName]: Messages[Name][1] & { readonly regionError?: WireRegionError | undefined };
};

/** The parts of a store that handlers use. The engine is not among them: a handler reads through its call, which is charged for that. */
export interface CallStore extends KvOptions {
  readonly txn: TxnBackend;
  readonly txnMetrics?: TransactionMetrics;
  readonly history: ChangesBackend;
  readonly access: WireAccess;
  readonly views: ScanViews;
  readonly locks: LockService;
  readonly turns: Turns;
  readonly changes: ChangeReads;
  /** Numbers the health reports, because clients ignore one that is older than the last. */
  readonly nextFeedback: () => number;
}

/** Answers exactly once, through `respond` or `fail`, possibly before it returns. */
export type Handler<Name extends CallName> = (
  store: CallStore,
  request: Requests[Name],
  call: CallInfo,
  respond: Respond<Replies[Name]>,
  fail: Fail,
) => void;

export interface Call<Name extends CallName> {
  /** The unary form. Without one, the call travels only in the batch stream. */
  readonly method?: UnaryMethod<Requests[Name], Replies[Name]>;
  readonly role: Role;
  /** Everything that the request touches, or makes a server touch later. A user needs the right named by `role` to all of it. */
  readonly keys: (request: Requests[Name]) => readonly Target[];
  readonly metric: RequestType;
  /** Where the request belongs if its client's region is out of date. A call without a route is never redirected. */
  readonly route?: Route<Requests[Name]>;
  /** The call keeps a lock, a transaction or a connection alive, so it does not wait for the other calls of its caller. */
  readonly isKeepAlive?: true | undefined;
  /** Whether the request may stay idle for long. Such requests do not take the memory of other calls. */
  readonly isLongPoll?: (request: Requests[Name]) => boolean;
  /**
   * What a write does with the present records of its keys. By default it is charged for reading them. If its reply contains their
   * values, it also needs the memory for them before it starts.
   */
  readonly storedValues?: 'ignored' | 'returned' | undefined;
  /** Returns the range that the request deletes, for the audit log. */
  readonly deletes?: (request: Requests[Name]) => readonly KeyRange[];
  /** The request names no store, so its context is not checked. */
  readonly isUnaddressed?: true;
  /** Builds the reply for a region error, or for a permanent refusal. */
  readonly failed: (regionError: WireRegionError | undefined, error: string, request: Requests[Name]) => Replies[Name];
  /** Whether the call must fail like a lost connection instead of returning this reply. */
  readonly isWithheld?: (reply: Replies[Name]) => boolean;
  readonly run: Handler<Name>;
  /** Replaces the columns that depend on the content of a request. `title` names such a request in a denial. */
  readonly variant?: (request: Requests[Name]) => Variant<Name> | undefined;
}

export type Variant<Name extends CallName> = Partial<
  Pick<Call<Name>, 'role' | 'keys' | 'metric' | 'run' | 'isKeepAlive' | 'storedValues'>
> & {
  readonly title?: string;
};
