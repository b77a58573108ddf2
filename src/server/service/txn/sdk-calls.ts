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
import type { Reply } from '../../../gen/braid/txn/v1/txn.ts';
import type { RegionRefusal } from '../../../kv/txn/txn-backend.ts';
import type { Role } from '../../../rpc/roles.ts';
import { NO_CONTEXT } from '../request-context.ts';
import type { RequestType } from '../request-metrics.ts';
import type { Handler, Variant } from '../call.ts';
import { runTxn } from './user-txn.ts';
import type { Target } from '../../access/rights.ts';

/** A get whose values exceed this is refused as too large, and the client asks for fewer keys. */
const REPLY_BYTES_MAX: number = 64 * MIB;

interface Row<Request> {
  readonly role: Role;
  readonly keys: (request: Request) => readonly Target[];
  readonly metric: RequestType;
}

export type SdkTxnTable = { readonly [Request in TxnRequest as Request['type']]: Row<Request> };

/** Decodes a request, and returns the columns for its type. */
export function sdkTxnVariant(table: SdkTxnTable, bytes: Uint8Array): Variant<'BraidTxn'> {
  let decoded: ReturnType<typeof decodeTxnRequest>;
  try {
    decoded = decodeTxnRequest(bytes);
  } catch (cause) {
    if (!(cause instanceof BadMessageError)) {
      throw cause;
    }
    return { run: (_store, _request, _call, _respond, fail) => fail(undefined, cause.message) };
  }
  const { request, options } = decoded;
  const { role, keys, metric } = table[request.type] as Row<TxnRequest>;
  const run: Handler<'BraidTxn'> = (store, { context = NO_CONTEXT }, call, respond, fail) => {
    if (!store.access.refuseText(problemOf(request), fail)) {
      void runTxn(store, context, call, request, options).then((response) =>
        respond(replyOf(response, context.regionId)),
      );
    }
  };
  return { role, keys: () => keys(request), metric, run, title: `a transaction's ${request.type}` };
}

const refused = (error: RegionError): Reply => ({
  regionError: toWireRegionError(error),
  error: '',
  response: EMPTY_BYTES,
});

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
function problemOf(request: TxnRequest): string | undefined {
  switch (request.type) {
    case 'prewrite':
      return mutationProblem(request.mutations);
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

function mutationProblem(mutations: readonly Mutation[]): string | undefined {
  if (mutations.length === 0) {
    return 'the prewrite has no mutations';
  }
  if (mutations.some(({ key }, i) => i > 0 && compareBytes((mutations[i - 1] as Mutation).key, key) >= 0)) {
    return 'the keys of a prewrite must be in ascending order, without duplicates';
  }
  return undefined;
}
