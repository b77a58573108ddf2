/** The parts of the store protocol that all kinds of calls share: the request context, the batch stream, errors and health. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { intersectRanges, type KeyRange } from '../../base/key-range.ts';
import { assert } from '../../base/assert.ts';
import { type Channel, RpcError, RpcStatus } from '../../env/net.ts';
import { decodeBatchResponse, encodeBatchRequest } from '../../codec/batch-commands.ts';
import { fromWireRegionError } from '../../codec/error-wire.ts';
import { parseMaintenanceError } from '../../codec/maintenance-error.ts';
import { toWirePeer } from '../../codec/meta-wire.ts';
import { unaryCall } from '../../rpc/call.ts';
import type { ReplyOf } from '../../rpc/method.ts';
import { healthMethods } from '../../rpc/services/health.ts';
import { tikvMethods } from '../../rpc/services/tikv.ts';
import {
  answered,
  type BatchReply,
  type BatchRequest,
  type CallKind,
  type Failure,
  type Reply,
  type Target,
  type Transport,
  type WireContext,
} from './call-kind.ts';
import { ANY_AGE, ANY_AGE_WITH_LEADER } from '../../meta/staleness.ts';
import type { Call } from './call.ts';
import { isDenial } from '../../rpc/roles.ts';

export const BATCH_METHOD: string = tikvMethods.batchCommands.path;

/** Values of kvrpcpb.CommandPri. */
const PRIORITY_NORMAL = 0;
const PRIORITY_HIGH = 2;

type WireError = NonNullable<ReplyOf<typeof tikvMethods.rawGet>['regionError']>;

/** Where a call goes and how long it may take, as every request says it. */
export function contextOf(call: Call, clusterId: string, nowMs: number): WireContext {
  const { entry, peer } = call;
  assert(entry !== undefined && peer !== undefined, 'only routed calls are encoded');
  const { id, epoch } = entry.region;
  return {
    regionId: id,
    regionEpoch: { confVer: epoch.confVer, version: epoch.version },
    peer: toWirePeer(peer),
    term: 0,
    priority: call.isKeepAlive ? PRIORITY_HIGH : PRIORITY_NORMAL,
    replicaRead: call.read === 'follower',
    // What has not begun by then must never begin: the caller has given up.
    maxExecutionDurationMs: Math.max(1, Math.floor(call.dueMs - nowMs)),
    staleRead: false,
    isRetryRequest: call.attempts > 0,
    apiVersion: 0,
    // Stores answer this client with the current regions instead of working for its outdated ones.
    requestSource: 'braid',
    busyThresholdMs: 0,
    keyspaceId: 0,
    clusterId,
    writeId: call.writeId,
    writeToken: call.writeToken,
    maxStaleMs:
      call.read === 'nearest'
        ? Math.min(Math.floor(call.maxStaleMs ?? 0), call.mayAskLeader ? ANY_AGE_WITH_LEADER : ANY_AGE)
        : undefined,
  };
}

/** Decimal cluster id that is not checked. */
export const ANY_CLUSTER = '0';

/** Encodes calls of the batch stream as one message. */
export function encodeCalls(calls: readonly Call[], clusterId: string, nowMs: number): Uint8Array {
  const requests: { cmd: BatchRequest }[] = [];
  const requestIds: number[] = [];
  for (const call of calls) {
    const { entry } = call;
    const { transport } = call.kind;
    assert(transport.type === 'batch' && entry !== undefined, 'only routed calls of the batch stream are encoded');
    requests.push({ cmd: transport.encode(call.args, contextOf(call, clusterId, nowMs), entry.region.range) });
    requestIds.push(call.requestId);
  }
  return encodeBatchRequest({ requests, requestIds });
}

export const wireRange = ({ start, end }: KeyRange): { startKey: Uint8Array; endKey: Uint8Array } => ({
  startKey: start,
  endKey: end,
});

/** Timestamps and revisions are decimal strings, in which 0 stands for none. */
export const timestampOf = (text: string): bigint | undefined => (text === '0' ? undefined : BigInt(text));

/** Returns the part of a range that is inside the region to which its call was routed. */
export function partInRegion(range: KeyRange, regionRange: KeyRange): KeyRange {
  const part = intersectRanges(range, regionRange);
  assert(part !== undefined, 'a call for a range is routed by a key of that range');
  return part;
}

/**
 * Passes the replies of a message to `onReply`, if their calls are still in flight. A malformed message throws, possibly after some replies.
 * @param onWasted is called for each command that the store has executed for a call that has already ended
 * @param onWriteToken is called before the replies, if the store has a new token
 */
export function decodeReplies(
  message: Uint8Array,
  inFlight: (id: number) => Call | undefined,
  onReply: (call: Call, reply: Reply) => void,
  onWasted: () => void,
  onWriteToken: (token: number) => void,
): void {
  const { responses, requestIds, writeToken } = decodeBatchResponse(owned(message));
  if (writeToken !== undefined) {
    onWriteToken(writeToken);
  }
  if (responses.length !== requestIds.length) {
    throw new RpcError(RpcStatus.INTERNAL, `${responses.length} responses for ${requestIds.length} request ids`);
  }
  for (let i = 0; i < responses.length; i++) {
    const call = inFlight(requestIds[i] as number);
    const cmd = responses[i]?.cmd;
    if (call?.kind.transport.type === 'batch') {
      onReply(call, cmd === undefined ? NOT_SUPPORTED : call.kind.transport.decode(cmd));
    } else if (cmd !== undefined && (cmd.value as { regionError?: unknown }).regionError === undefined) {
      onWasted();
    }
  }
}

const NOT_SUPPORTED: Failure = { type: 'unsupported' };

export function refusal(regionError: WireError | undefined, error: string): Failure | undefined {
  if (regionError !== undefined) {
    // A reply that has no field for a text carries a denial as a region error.
    return isDenial(regionError.message)
      ? { type: 'failed', message: regionError.message }
      : { type: 'refused', error: fromWireRegionError(regionError) };
  }
  if (error === '') {
    return undefined;
  }
  // A draining region answers with a text, so that other clients give up instead of retrying for days.
  const maintenance = parseMaintenanceError(error, 'write');
  return maintenance === undefined ? { type: 'failed', message: error } : { type: 'refused', error: maintenance };
}

/** Returns bytes that do not keep a much larger message, or a block of Node's buffer pool, in memory. */
export function owned(bytes: Uint8Array): Uint8Array {
  if (bytes.length === 0) {
    return EMPTY_BYTES;
  }
  return bytes.length * 2 > bytes.buffer.byteLength
    ? new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
    : new Uint8Array(bytes);
}

export const HEALTH_METHOD: string = healthMethods.check.path;

/** grpc.health.v1 answers. */
const NOT_SERVING = 2;

/** Resolves with its write token if the store takes requests, and rejects with the reason otherwise. */
export async function probeHealth(channel: Channel, timeoutMs: number): Promise<number> {
  const { status, writeToken = 0 } = await unaryCall(channel, healthMethods.check, { service: '' }, { timeoutMs });
  if (status === NOT_SERVING) {
    throw new RpcError(RpcStatus.UNAVAILABLE, 'the store reports that it is not serving');
  }
  return writeToken;
}

type Command<Case> = Extract<BatchRequest, { $case: Case }>['value'];
type CommandReply<Case> = Extract<BatchReply, { $case: Case }>['value'] & {
  readonly regionError?: WireError | undefined;
  readonly error: string;
};

/** Returns the transport of a call that travels in the batch stream. */
export function batched<Case extends BatchRequest['$case'], Args, Answer>(
  name: Case,
  requestOf: (args: Args, context: WireContext, regionRange: KeyRange) => Command<Case>,
  answerOf: (reply: CommandReply<Case>) => Answer,
): Pick<CallKind<Args, Answer>, 'transport'> {
  const decode = (reply: CommandReply<Case>): Reply<Answer> =>
    refusal(reply.regionError, reply.error) ?? answered(answerOf(reply));
  return {
    transport: {
      type: 'batch',
      encode: (args, context, regionRange) =>
        ({ $case: name, value: requestOf(args, context, regionRange) }) as BatchRequest,
      decode: ({ $case, value }) => ($case === name ? decode(value as CommandReply<Case>) : unexpected({ $case })),
    },
  };
}

export const unexpected = ({ $case }: Pick<BatchReply, '$case'>): Failure => ({
  type: 'failed',
  message: `the store answered with an unexpected ${$case}`,
});

/** The transport of a call to one of braid's own services. */
export const ownRpc = <Args, Answer>(
  send: (args: Args, target: Target) => Promise<Reply<Answer>>,
): Extract<Transport<Args, Answer>, { type: 'unary' }> => ({ type: 'unary', send });
