/** What a raw call consists of. All of them stand in `raw-calls.ts`; the types here make sure that none is missing. */
import type { KvBackend } from '../../../kv/region-access.ts';
import type { ReplyOf, RequestOf, UnaryMethod } from '../../../rpc/method.ts';
import { tikvMethods } from '../../../rpc/services/tikv.ts';
import type { FailedReply, Route } from '../redirector.ts';
import type { CallInfo, Fail, WireAccess, Respond } from '../wire-access.ts';
import type { RequestType } from '../request-metrics.ts';
import type { HealthFeedbacks } from './health-feedback.ts';
import type { ScanViews } from './scan-views.ts';
import type { TimesToLive } from './times-to-live.ts';

type Methods = typeof tikvMethods;

type RawMethod = `raw${string}` | 'splitRegion' | 'unsafeDestroyRange' | 'getHealthFeedback';
type NameOf<Method extends keyof Methods> = Method extends RawMethod ? Capitalize<Method> : never;

export type RawRequests = { [Method in keyof Methods as NameOf<Method>]: RequestOf<Methods[Method]> };
export type RawReplies = { [Method in keyof Methods as NameOf<Method>]: ReplyOf<Methods[Method]> };
/** As the protocol spells it, also in the batch stream. */
export type RawCallName = keyof RawRequests;

/** What carries out raw calls; owns nothing but the moment between "the region may be read now" and the read. */
export interface RawStore {
  readonly access: WireAccess;
  readonly backend: KvBackend;
  readonly times: TimesToLive;
  readonly views: ScanViews;
  readonly feedbacks: HealthFeedbacks;
}

/** Answers exactly once, through `respond` or `fail`, possibly before it returns. */
export type Handler<Name extends RawCallName> = (
  store: RawStore,
  request: RawRequests[Name],
  call: CallInfo,
  respond: Respond<RawReplies[Name]>,
  fail: Fail,
) => void;

export interface RawCall<Name extends RawCallName> {
  /** Its label in the figures. */
  readonly metric: RequestType;
  /** Where it belongs when its client's idea of the region is out of date; calls without one are never passed on. */
  readonly route?: Route<RawRequests[Name]>;
  readonly failed: FailedReply<RawReplies[Name]>;
  readonly run: Handler<Name>;
}

export type RawCallTable = { readonly [Name in RawCallName]: RawCall<Name> };

/** Carries out raw calls; every call is answered exactly once, possibly before `run` returns. */
export interface RawCalls {
  run<Name extends RawCallName>(
    name: Name,
    request: RawRequests[Name],
    call: CallInfo,
    respond: Respond<RawReplies[Name]>,
  ): void;
}

export const methodOf = <Name extends RawCallName>(name: Name): UnaryMethod<RawRequests[Name], RawReplies[Name]> =>
  tikvMethods[(name.charAt(0).toLowerCase() + name.slice(1)) as Uncapitalize<Name>] as UnaryMethod<
    RawRequests[Name],
    RawReplies[Name]
  >;
