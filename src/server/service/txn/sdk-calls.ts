/** Serves braid.txn.v1, the transactional calls of the SDK and of other stores. They arrive in the batch stream. */
import { compareBytes, EMPTY_BYTES } from '../../../base/bytes.ts';
import { isEmptyRange } from '../../../base/key-range.ts';
import { MIB } from '../../../base/units.ts';
import { BadMessageError } from '../../../codec/bad-message-error.ts';
import { toWireRegionError } from '../../../codec/error-wire.ts';
import type { Mutation } from '../../../codec/txn-command.ts';
import type { TxnRequest, TxnResponse } from '../../../codec/txn-request.ts';
import { decodeTxnRequest, encodeTxnResponse } from '../../../codec/txn-wire.ts';
import type { Reply } from '../../../gen/braid/txn/v1/txn.ts';
import type { RegionRefusal } from '../../../kv/txn/txn-backend.ts';
import type { Role } from '../../../rpc/roles.ts';
import { NO_CONTEXT } from '../request-context.ts';
import type { RequestType } from '../request-metrics.ts';
import type { Handler, Variant } from '../call.ts';
import { SPLIT_READ_BYTES } from '../../callers/client.ts';
import { runTxn } from './user-txn.ts';
import type { Target } from '../../access/rights.ts';

const PAGE_BYTES_MAX: number = 8 * MIB;

interface Row<Request> {
  readonly role: Role;
  readonly keys: (request: Request) => readonly Target[];
  readonly metric: RequestType;
  readonly isKeepAlive?: true;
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
  const { role, keys, metric, isKeepAlive } = table[request.type] as Row<TxnRequest>;
  const run: Handler<'BraidTxn'> = (store, { context = NO_CONTEXT }, call, respond, fail) => {
    if (!store.access.refuseText(problemOf(request), fail)) {
      // A reply is encoded in one piece. Every version of the SDK continues a short page, and divides a get that is too large.
      const bounded =
        request.type === 'scan' ? { ...request, maxBytes: Math.min(request.maxBytes, PAGE_BYTES_MAX) } : request;
      if (request.type === 'get') {
        call.readBytesMax = SPLIT_READ_BYTES;
      }
      void runTxn(store, context, call, bounded, options).then((response) => respond(replyOf(response)));
    }
  };
  const storedValues = request.type === 'pessimistic-lock' && request.returnsValues ? 'returned' : undefined;
  return {
    role,
    keys: () => keys(request),
    metric,
    isKeepAlive,
    storedValues,
    run,
    title: `a transaction's ${request.type}`,
  };
}

const replyOf = (response: TxnResponse | RegionRefusal): Reply =>
  response.type === 'refused'
    ? { regionError: toWireRegionError(response.error), error: '', response: EMPTY_BYTES }
    : { regionError: undefined, error: '', response: encodeTxnResponse(response) };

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
