/** Serves braid.txn.v1, the transactional calls of the SDK and of other stores. They arrive in the batch stream. */
import { compareBytes, EMPTY_BYTES } from '../../../base/bytes.ts';
import { regionId } from '../../../base/ids.ts';
import { isEmptyRange } from '../../../base/key-range.ts';
import { MIB } from '../../../base/units.ts';
import { BadMessageError } from '../../../codec/bad-message-error.ts';
import { toWireRegionError } from '../../../codec/error-wire.ts';
import type { RegionError } from '../../../codec/region-error.ts';
import type { Mutation } from '../../../codec/txn-command.ts';
import type { TxnRequest, TxnResponse } from '../../../codec/txn-request.ts';
import { decodeTxnRequest } from '../../../codec/txn-wire/request.ts';
import { encodeTxnResponse, entryBytesOf } from '../../../codec/txn-wire/response.ts';
import type { CallerRole } from '../../../env/net.ts';
import type { Call, Reply } from '../../../gen/braid/txn/v1/txn.ts';
import type { RegionRefusal, TxnBackend } from '../../../kv/txn/txn-backend.ts';
import { denialOf, type Role } from '../../../rpc/roles.ts';
import { headerOf, NO_CONTEXT, refuseContext, type StoreIdentity } from '../request-context.ts';
import type { RequestType } from '../request-metrics.ts';
import type { CallInfo } from '../wire-access.ts';

/** A get whose values exceed this is refused as too large, and the client asks for fewer keys. */
const REPLY_BYTES_MAX: number = 64 * MIB;

const CALLS: Readonly<Record<TxnRequest['type'], { readonly role: Role; readonly metric: RequestType }>> = {
  get: { role: 'read', metric: 'txn_get' },
  scan: { role: 'read', metric: 'txn_scan' },
  validate: { role: 'read', metric: 'txn_validate' },
  'scan-locks': { role: 'read', metric: 'txn_other' },
  'resolved-ts': { role: 'read', metric: 'txn_other' },
  // A snapshot only reads, but it needs its regions to be versioned.
  versioning: { role: 'read', metric: 'txn_other' },
  prewrite: { role: 'write', metric: 'txn_prewrite' },
  'pessimistic-lock': { role: 'write', metric: 'txn_lock' },
  'pessimistic-rollback': { role: 'write', metric: 'txn_rollback' },
  commit: { role: 'write', metric: 'txn_commit' },
  rollback: { role: 'write', metric: 'txn_rollback' },
  resolve: { role: 'write', metric: 'txn_resolve' },
  'resolve-region': { role: 'write', metric: 'txn_resolve' },
  'check-status': { role: 'write', metric: 'txn_resolve' },
  'check-secondaries': { role: 'write', metric: 'txn_resolve' },
  cleanup: { role: 'write', metric: 'txn_resolve' },
  heartbeat: { role: 'write', metric: 'txn_other' },
  collect: { role: 'admin', metric: 'txn_other' },
};

export interface SdkTxnOptions {
  readonly backend: TxnBackend;
  readonly identity: StoreIdentity;
  readonly enableTtl: boolean;
}

export type ServeSdkTxn = (message: Call, call: CallInfo, respond: (reply: Reply, metric: RequestType) => void) => void;

/** Returns the handler for the calls of one stream. */
export function sdkTxnCalls({ backend, identity, enableTtl }: SdkTxnOptions, role: CallerRole): ServeSdkTxn {
  return ({ context = NO_CONTEXT, request: bytes }, call, respond) => {
    const misdirected = refuseContext(context, identity);
    if (misdirected !== undefined) {
      respond(refused(misdirected), 'txn_other');
      return;
    }
    let decoded: ReturnType<typeof decodeTxnRequest>;
    try {
      decoded = decodeTxnRequest(bytes);
    } catch (cause) {
      if (!(cause instanceof BadMessageError)) {
        throw cause;
      }
      respond(failed(cause.message), 'txn_other');
      return;
    }
    const { request, options } = decoded;
    const { role: needed, metric } = CALLS[request.type];
    const problem =
      (role === 'admin' ? undefined : denialOf(role, needed, `a transaction's ${request.type}`)) ??
      problemOf(request, enableTtl);
    if (problem !== undefined) {
      respond(failed(problem), metric);
      return;
    }
    void backend
      .run(headerOf(context, call.nowMs, call.timeoutMs), request, options)
      .then((response) => respond(replyOf(response, context.regionId), metric));
  };
}

const refused = (error: RegionError): Reply => ({
  regionError: toWireRegionError(error),
  error: '',
  response: EMPTY_BYTES,
});

const failed = (error: string): Reply => ({ regionError: undefined, error, response: EMPTY_BYTES });

function replyOf(response: TxnResponse | RegionRefusal, region: number): Reply {
  if (response.type === 'refused') {
    return refused(response.error);
  }
  const entrySizeBytes = entryBytesOf(response);
  return entrySizeBytes > REPLY_BYTES_MAX
    ? refused({ type: 'raft-entry-too-large', regionId: regionId(region), entrySizeBytes })
    : { regionError: undefined, error: '', response: encodeTxnResponse(response) };
}

/** Checks what the backend assumes about a request. */
function problemOf(request: TxnRequest, enableTtl: boolean): string | undefined {
  switch (request.type) {
    case 'prewrite':
      return mutationProblem(request.mutations, enableTtl);
    case 'scan':
      return request.limit === 0 || isEmptyRange(request.range)
        ? 'a scan needs a limit and a range that is not empty'
        : undefined;
    case 'scan-locks':
    case 'resolved-ts':
      return isEmptyRange(request.range) ? 'the range is empty' : undefined;
    case 'validate':
      return request.ranges.some(isEmptyRange) ? 'a range is empty' : undefined;
    default:
      return 'keys' in request && request.keys.length === 0 ? `the ${request.type} request has no keys` : undefined;
  }
}

function mutationProblem(mutations: readonly Mutation[], enableTtl: boolean): string | undefined {
  if (mutations.length === 0) {
    return 'the prewrite has no mutations';
  }
  if (mutations.some(({ key }, i) => i > 0 && compareBytes((mutations[i - 1] as Mutation).key, key) >= 0)) {
    return 'the keys of a prewrite must be in ascending order, without duplicates';
  }
  return !enableTtl && mutations.some(({ ttlMs }) => ttlMs > 0)
    ? 'this store does not accept a time to live; set storage.enable-ttl to true'
    : undefined;
}
