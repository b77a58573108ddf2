/**
 * tikvpb.Tikv/BatchCommands: many independent commands a message, answered in any order. Everything that completes in
 * one turn of the event loop leaves together.
 */
import { KIB, MIB } from '../../base/units.ts';
import { decodeBatchRequest, encodeBatchResponse } from '../../codec/batch-commands.ts';
import type { TransactionalCase, TransactionalRequests } from '../../codec/batch/transactional.ts';
import type { Clock } from '../../env/clock.ts';
import { type ByteStream, RpcStatus } from '../../env/net.ts';
import type { Context, HealthFeedback, KvPair } from '../../gen/kvrpcpb.ts';
import type {
  BatchCommandsRequest,
  BatchCommandsRequest_Request,
  BatchCommandsResponse_Response,
} from '../../gen/tikvpb.ts';
import type { BatchedData } from './data-kv.ts';
import type { RawCallName, RawCalls, RawRequests } from './raw/raw-call.ts';
import { RAW_CALLS } from './raw/raw-calls.ts';
import type { CallInfo } from './wire-access.ts';
import type { RequestMetrics, RequestType } from './request-metrics.ts';
import type { ServeSdkTxn } from './txn/sdk-calls.ts';
import { isUndetermined, type TxnCalls } from './txn/txn-call.ts';
import { TXN_CALLS } from './txn/txn-calls.ts';

/** Commands per reply message, as TiKV does. */
export const REPLIES_PER_MESSAGE_MAX = 128;
/** A message ends behind the reply that reaches this: the client reads while the next is made, and memory is used again. */
const MESSAGE_BYTES_TARGET: number = 96 * KIB;
/** Commands of one stream that are not answered yet; more break the stream, whose client does not keep to any limit. */
const UNANSWERED_MAX = 131_072;
/** A client that does not read its replies is cut off at this many waiting bytes. */
const UNREAD_BYTES_MAX: number = 256 * MIB;
/** Longest wait an `Empty` command may ask for. */
const EMPTY_DELAY_MS_MAX = 60_000;
/** TiKV answers shorter waits at once. */
const EMPTY_DELAY_MS_MIN = 10;

type Command = NonNullable<BatchCommandsRequest_Request['cmd']>;
type Reply = NonNullable<BatchCommandsResponse_Response['cmd']>;
type RawCommandName = Extract<Command['$case'], RawCallName>;
type RawCommand<Name extends RawCommandName> = {
  readonly [N in Name]: { readonly $case: N; readonly value: RawRequests[N] };
}[Name];

type TxnCommand<Name extends TransactionalCase> = {
  readonly [N in Name]: { readonly $case: N; readonly value: TransactionalRequests[N] };
}[Name];

const isRaw = (command: Command): command is Extract<Command, { $case: RawCommandName }> => command.$case in RAW_CALLS;

const SMALL_BYTES = 64;

const sizeOfPairs = (pairs: readonly KvPair[]): number =>
  pairs.reduce((sum, { key, value }) => sum + SMALL_BYTES + key.length + value.length, 0);

/** About the memory that a reply takes. */
function sizeOf(reply: Reply | undefined): number {
  switch (reply?.$case) {
    case 'RawGet':
    case 'Get':
      return SMALL_BYTES + reply.value.value.length;
    case 'BraidTxn':
      return SMALL_BYTES + reply.value.response.length;
    case 'BraidWrite':
      return reply.value.previous.reduce((sum, { entry }) => sum + (entry?.value.length ?? 0), SMALL_BYTES);
    case 'PessimisticLock':
      return reply.value.values.reduce((sum, value) => sum + value.length, SMALL_BYTES);
    case 'RawBatchGet':
    case 'BatchGet':
    case 'Scan':
      return sizeOfPairs(reply.value.pairs);
    case 'RawScan':
    case 'RawBatchScan':
      return sizeOfPairs(reply.value.kvs);
    default:
      return SMALL_BYTES;
  }
}

export interface BatchStreamOptions {
  readonly kv: RawCalls;
  /** Without it, the SDK's transactional calls are answered like unknown commands. */
  readonly sdkTxn?: ServeSdkTxn | undefined;
  /** The same holds for those of TiKV's clients. */
  readonly txn?: TxnCalls | undefined;
  readonly data?: BatchedData | undefined;
  readonly clock: Clock;
  readonly metrics: RequestMetrics;
}

export class BatchCommandsStream {
  readonly #stream: ByteStream;
  readonly #options: BatchStreamOptions;
  readonly #onEnd: (stream: BatchCommandsStream) => void;
  #ids: number[] = [];
  #replies: BatchCommandsResponse_Response[] = [];
  #unanswered = 0;
  #flushScheduled = false;
  #isBlocked = false;
  #isEnding = false;
  /** Replies counted in `#waitingBytes`, which grows only while the client does not read. */
  #counted = 0;
  #waitingBytes = 0;
  #isOver = false;
  /** The cluster that the commands of this stream are for, or `0` while none has named one. */
  #clusterId = '0';
  /** Goes out with the next message, because clients read it there and not in the reply to their command. */
  #feedback: HealthFeedback | undefined;

  constructor(stream: ByteStream, options: BatchStreamOptions, onEnd: (stream: BatchCommandsStream) => void) {
    this.#stream = stream;
    this.#options = options;
    this.#onEnd = onEnd;
    stream.onMessage = (message) => this.#onMessage(message);
    stream.onDrain = () => {
      this.#isBlocked = false;
      this.#flush();
    };
    stream.onHalfClose = () => this.end();
    stream.onEnd = () => {
      this.#isOver = true;
      this.#ids = [];
      this.#replies = [];
      this.#onEnd(this);
    };
  }

  /** Ends the stream when everything received so far is answered. */
  end(): void {
    this.#isEnding = true;
    this.#endIfDone();
  }

  #onMessage(message: Uint8Array): void {
    let request: BatchCommandsRequest;
    try {
      request = decodeBatchRequest(message);
    } catch (cause) {
      const reason = cause instanceof Error ? cause.message : String(cause);
      this.#stream.cancel(RpcStatus.INVALID_ARGUMENT, `malformed BatchCommandsRequest: ${reason}`);
      return;
    }
    const { requests, requestIds } = request;
    if (requests.length !== requestIds.length) {
      this.#stream.cancel(RpcStatus.INVALID_ARGUMENT, `${requests.length} requests came with ${requestIds.length} ids`);
      return;
    }
    this.#unanswered += requests.length;
    if (this.#unanswered > UNANSWERED_MAX) {
      this.#stream.cancel(RpcStatus.RESOURCE_EXHAUSTED, `${this.#unanswered} commands of this stream are in flight`);
      return;
    }
    const call: CallInfo = { nowMs: this.#options.clock.monoMs(), timeoutMs: undefined };
    for (let i = 0; i < requests.length; i++) {
      this.#dispatch(requestIds[i] as number, (requests[i] as BatchCommandsRequest_Request).cmd, call);
    }
  }

  #dispatch(id: number, command: Command | undefined, call: CallInfo): void {
    if (command === undefined) {
      // A command of another program's version: it must be answered, and this is TiKV's way to do it.
      this.#reply(id, undefined);
      return;
    }
    if (isRaw(command)) {
      this.#inheritCluster(command.value.context);
      this.#run(id, command, call);
    } else if (command.$case === 'BraidTxn') {
      this.#runSdkTxn(id, command.value, call);
    } else if (command.$case === 'BraidWrite' || command.$case === 'BraidAdjust' || command.$case === 'BraidLock') {
      this.#runData(id, command, call);
    } else if (command.$case === 'Empty') {
      const { testId, delayTime } = command.value;
      const answer = (): void => this.#done(id, 'other', { $case: 'Empty', value: { testId } }, call, false);
      if (delayTime < EMPTY_DELAY_MS_MIN) {
        answer();
      } else {
        this.#options.clock.setTimer(Math.min(delayTime, EMPTY_DELAY_MS_MAX), answer, 'empty-command');
      }
    } else {
      this.#runTransactional(id, command, call);
    }
  }

  /** The SDK names its cluster only at the start of a stream. A wrong name must also stop the commands that follow. */
  #inheritCluster(context: Context | undefined): void {
    if (context?.clusterId === '0') {
      context.clusterId = this.#clusterId;
    } else if (context !== undefined) {
      this.#clusterId = context.clusterId;
    }
  }

  #run<Name extends RawCommandName>(id: number, { $case, value }: RawCommand<Name>, call: CallInfo): void {
    this.#options.kv.run($case, value, call, (reply) => {
      const isFailed = reply.regionError !== undefined;
      this.#done(id, RAW_CALLS[$case].metric, { $case, value: reply } as Reply, call, isFailed);
    });
  }

  #runData(
    id: number,
    command: Extract<Command, { $case: 'BraidWrite' | 'BraidAdjust' | 'BraidLock' }>,
    call: CallInfo,
  ): void {
    const { data } = this.#options;
    const type = command.$case === 'BraidLock' && command.value.waitMs > 0 ? 'lock_wait' : 'data_write';
    const respond = (value: { readonly regionError?: unknown }): void =>
      this.#done(id, type, { $case: command.$case, value } as Reply, call, value.regionError !== undefined);
    this.#inheritCluster(command.value.context);
    if (data === undefined) {
      this.#reply(id, undefined);
    } else if (command.$case === 'BraidWrite') {
      data.write(command.value, call, respond);
    } else if (command.$case === 'BraidLock') {
      data.lock(command.value, call, respond);
    } else {
      data.adjust(command.value, call, respond);
    }
  }

  #runSdkTxn(id: number, message: Parameters<ServeSdkTxn>[0], call: CallInfo): void {
    const { sdkTxn } = this.#options;
    if (sdkTxn === undefined) {
      this.#reply(id, undefined);
      return;
    }
    this.#inheritCluster(message.context);
    sdkTxn(message, call, (value, type) =>
      this.#done(id, type, { $case: 'BraidTxn', value }, call, value.regionError !== undefined),
    );
  }

  #runTransactional<Name extends TransactionalCase>(
    id: number,
    { $case, value }: TxnCommand<Name>,
    call: CallInfo,
  ): void {
    const { txn } = this.#options;
    if (txn === undefined) {
      this.#reply(id, undefined);
      return;
    }
    txn.run($case, value, call, (reply) => {
      // client-go treats a reply without a command as a failed call, while the rest of the stream continues.
      const cmd = isUndetermined(reply) ? undefined : ({ $case, value: reply } as Reply);
      this.#done(id, TXN_CALLS[$case].metric, cmd, call, reply.regionError !== undefined);
    });
  }

  #done(id: number, type: RequestType, reply: Reply | undefined, call: CallInfo, isFailed: boolean): void {
    const { clock, metrics } = this.#options;
    metrics.done(type, clock.monoMs() - call.nowMs, isFailed);
    this.#reply(id, reply);
  }

  #reply(id: number, cmd: Reply | undefined): void {
    if (this.#isOver) {
      return;
    }
    if (cmd?.$case === 'GetHealthFeedback') {
      this.#feedback = cmd.value.healthFeedback;
    }
    this.#ids.push(id);
    this.#replies.push({ cmd });
    if (!this.#flushScheduled) {
      this.#flushScheduled = true;
      // The rest of this turn may answer more commands.
      queueMicrotask(() => {
        this.#flushScheduled = false;
        this.#flush();
      });
    }
  }

  #flush(): void {
    if (this.#isOver) {
      return;
    }
    if (this.#isBlocked) {
      // What waits here counts: the stream below takes nothing more, so its own buffer stays small.
      for (; this.#counted < this.#replies.length; this.#counted++) {
        this.#waitingBytes += sizeOf((this.#replies[this.#counted] as BatchCommandsResponse_Response).cmd);
      }
      if (this.#waitingBytes + this.#stream.bufferedBytes > UNREAD_BYTES_MAX) {
        this.#stream.cancel(RpcStatus.RESOURCE_EXHAUSTED, 'the client does not read its replies');
      }
      return;
    }
    this.#counted = 0;
    this.#waitingBytes = 0;
    let at = 0;
    const { length } = this.#ids;
    while (at < length && !this.#isBlocked) {
      const to = this.#endOfMessage(at);
      const isAll = at === 0 && to === length;
      const message = encodeBatchResponse({
        responses: isAll ? this.#replies : this.#replies.slice(at, to),
        requestIds: isAll ? this.#ids : this.#ids.slice(at, to),
        transportLayerLoad: 0,
        healthFeedback: this.#feedback,
      });
      this.#feedback = undefined;
      this.#isBlocked = !this.#stream.send(message);
      at = to;
    }
    this.#unanswered -= at;
    this.#ids = at === length ? [] : this.#ids.slice(at);
    this.#replies = at === length ? [] : this.#replies.slice(at);
    this.#endIfDone();
  }

  #endOfMessage(from: number): number {
    const last = Math.min(from + REPLIES_PER_MESSAGE_MAX, this.#replies.length);
    let to = from;
    for (let bytes = 0; to < last && bytes < MESSAGE_BYTES_TARGET; to++) {
      bytes += sizeOf((this.#replies[to] as BatchCommandsResponse_Response).cmd);
    }
    return to;
  }

  #endIfDone(): void {
    if (this.#isEnding && !this.#isOver && this.#unanswered === 0) {
      this.#stream.end();
    }
  }
}
