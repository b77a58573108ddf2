/**
 * tikvpb.Tikv/BatchCommands: many independent commands a message, answered in any order. Everything that completes in
 * one turn of the event loop leaves together.
 */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { KIB } from '../../base/units.ts';
import {
  decodeBatchRequest,
  encodeBatchResponse,
  encodeReply,
  replyBytes,
  splitBatchRequest,
  wrapReplyParts,
} from '../../codec/batch-commands.ts';
import type { Clock } from '../../env/clock.ts';
import { type ByteStream, RpcStatus, type ServerCall } from '../../env/net.ts';
import type { Context, HealthFeedback } from '../../gen/kvrpcpb.ts';
import type { BatchCommandsRequest_Request, BatchCommandsResponse_Response } from '../../gen/tikvpb.ts';
import type { Arrival, Ticket } from '../callers/ticket.ts';
import type { Reply } from '../../codec/batch/commands.ts';
import type { Call, Requests } from './call.ts';
import { isSmallScan, ReplyGroup } from './reply-group.ts';
import type { CallRunner } from './call-runner.ts';
import { CALLS } from './calls.ts';
import { encodeInParts, isLargeReply } from './large-reply.ts';
import { StreamClient } from './stream-client.ts';

/** Commands per reply message, as TiKV does. */
export const REPLIES_PER_MESSAGE_MAX = 128;
/** A message ends behind the reply that reaches this: the client reads while the next is made, and memory is used again. */
const MESSAGE_BYTES_TARGET: number = 96 * KIB;
/** Commands of one stream that are not answered yet; more break the stream, whose client does not keep to any limit. */
const UNANSWERED_MAX = 131_072;
/** A write to the socket costs more than a small read, so a stream with this many open commands collects its replies. */
const BUSY_COMMANDS = 8;
/** A larger message is decoded in several turns. */
const PIECE_BYTES: number = 128 * KIB;
/** About the memory that a reply takes, apart from its keys and values. */
const SMALL_BYTES = 64;

const sizeOf = (reply: Reply | undefined): number => SMALL_BYTES + (reply === undefined ? 0 : replyBytes(reply));

export interface BatchStreamOptions {
  /** Returns the runner of the database that is open now. */
  readonly calls: () => CallRunner;
  readonly clock: Clock;
  readonly call: ServerCall;
}

export class BatchCommandsStream {
  readonly #stream: ByteStream;
  readonly #options: BatchStreamOptions;
  readonly #onEnd: (stream: BatchCommandsStream) => void;
  readonly #client: StreamClient;
  #tickets: (Ticket | undefined)[] = [];
  #ids: number[] = [];
  #replies: BatchCommandsResponse_Response[] = [];
  #unanswered = 0;
  /** The unanswered commands that wait for a lock. The SDK repeats them, so an eviction does not wait for them. */
  #lockWaits = 0;
  #flushScheduled = false;
  #isBlocked = false;
  #isEnding = false;
  #isStopping = false;
  #isOver = false;
  /** The cluster that the commands of this stream are for, or `0` while none has named one. */
  #clusterId = '0';
  /** Goes out with the next message, because clients read it there and not in the reply to their command. */
  #feedback: HealthFeedback | undefined;
  /** The write token that this stream has sent last. */
  #writeToken = 0;

  constructor(stream: ByteStream, options: BatchStreamOptions, onEnd: (stream: BatchCommandsStream) => void) {
    this.#stream = stream;
    this.#options = options;
    this.#onEnd = onEnd;
    this.#client = new StreamClient(options.calls().callers, stream, options.call);
    stream.onMessage = (message) => this.#onMessage(message);
    stream.onDrain = () => {
      this.#isBlocked = false;
      this.#client.noteDrained();
      this.#flush();
    };
    stream.onHalfClose = () => this.#end();
    const forgetEviction = options.call.caller?.onEviction(() => this.end());
    stream.onEnd = () => {
      forgetEviction?.();
      this.#isOver = true;
      this.#client.close();
      this.#tickets.splice(0).forEach((ticket) => ticket?.close());
      this.#ids = [];
      this.#replies = [];
      this.#onEnd(this);
    };
  }

  /**
   * Ends the stream because the store stops or its caller is evicted. An empty message follows the last reply, and no command runs after it. The SDK
   * therefore knows that it can send the unanswered writes to another store.
   */
  end(): void {
    this.#isStopping = true;
    this.#end();
  }

  /** Ends the stream when everything received so far is answered. */
  #end(): void {
    this.#isEnding = true;
    this.#endIfDone();
  }

  #onMessage(message: Uint8Array): void {
    if (this.#isOver) {
      return;
    }
    const { requests } = this.#options.calls().callers;
    const { client } = this.#client;
    const nowMs = this.#options.clock.monoMs();
    if (requests.mayDecodeNow(client, message.length)) {
      return this.#runAll(message, undefined, nowMs);
    }
    const pieces =
      message.length > PIECE_BYTES
        ? this.#decoded(() => splitBatchRequest(message, PIECE_BYTES))
        : [{ bytes: message, ids: undefined }];
    for (const { bytes, ids } of pieces ?? []) {
      requests.decodeInTurn(client, bytes.length, nowMs, () => {
        this.#runAll(bytes, ids, nowMs);
        this.#endIfDone();
      });
    }
  }

  /** Returns undefined for a malformed message, which breaks the stream. */
  #decoded<T>(decode: () => T): T | undefined {
    try {
      return decode();
    } catch (cause) {
      const reason = cause instanceof Error ? cause.message : String(cause);
      this.#stream.cancel(RpcStatus.INVALID_ARGUMENT, `malformed BatchCommandsRequest: ${reason}`);
      return undefined;
    }
  }

  /** @param ids those of the commands, if the message is a piece of a larger one */
  #runAll(message: Uint8Array, ids: readonly number[] | undefined, nowMs: number): void {
    // Commands of an evicted caller stay unanswered, so that the SDK sends them again on a new connection.
    const isIgnored = this.#isOver || this.#options.call.caller?.isEvicted === true;
    const request = isIgnored ? undefined : this.#decoded(() => decodeBatchRequest(message));
    if (request === undefined) {
      return;
    }
    const { requests } = request;
    const requestIds = ids ?? request.requestIds;
    if (requests.length !== requestIds.length) {
      this.#stream.cancel(RpcStatus.INVALID_ARGUMENT, `${requests.length} requests came with ${requestIds.length} ids`);
      return;
    }
    this.#unanswered += requests.length;
    if (this.#unanswered > UNANSWERED_MAX) {
      this.#stream.cancel(RpcStatus.RESOURCE_EXHAUSTED, `${this.#unanswered} commands of this stream are in flight`);
      return;
    }
    const call: Arrival = {
      client: this.#client.client,
      nowMs,
      timeoutMs: undefined,
      bytes: Math.ceil(message.length / requests.length),
    };
    const smallScans = requests.reduce((count, command) => count + Number(isSmallScan(command)), 0);
    const scans = smallScans > 1 ? new ReplyGroup(this.#options.clock, smallScans) : undefined;
    for (let i = 0; i < requests.length; i++) {
      const command = requests[i] as BatchCommandsRequest_Request;
      const { cmd } = command;
      if (cmd === undefined) {
        // Like TiKV, a store answers a command that it does not know with an empty reply.
        this.#reply(requestIds[i] as number, undefined, undefined);
      } else {
        this.#run(
          requestIds[i] as number,
          cmd.$case,
          cmd.value,
          call,
          scans && isSmallScan(command) ? scans : undefined,
        );
      }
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

  #run<Name extends Reply['$case']>(
    id: number,
    $case: Name,
    request: Requests[Name],
    call: Arrival,
    group: ReplyGroup | undefined,
  ): void {
    this.#inheritCluster(request.context);
    const lockWaits = $case === 'BraidLock' && (request as Requests['BraidLock']).waitMs > 0 ? 1 : 0;
    this.#lockWaits += lockWaits;
    this.#options.calls().run($case, request, call, (value, ticket) => {
      this.#lockWaits -= lockWaits;
      const { method, isWithheld }: Call<Name> = CALLS[$case];
      if (isWithheld?.(value) === true) {
        // client-go treats an empty reply as a failed call, while the rest of the stream continues.
        this.#reply(id, undefined, ticket);
      } else if (method !== undefined && isLargeReply(ticket)) {
        const encode = (part: typeof value): Uint8Array => encodeReply({ $case, value: part } as Reply);
        encodeInParts({ ...method.reply, encode }, value, ticket).then(
          (parts) => this.#replyInParts(wrapReplyParts(id, $case, parts), ticket),
          () => this.#reply(id, undefined, ticket),
        );
      } else if (group === undefined) {
        this.#reply(id, { $case, value } as Reply, ticket);
      } else {
        group.add(() => this.#reply(id, { $case, value } as Reply, ticket));
      }
    });
  }

  /** The parts take the same memory wherever they wait, so a blocked stream gets them too. */
  #replyInParts(parts: readonly Uint8Array[], ticket: Ticket): void {
    const hasSpace = this.#stream.sendParts?.(parts) ?? this.#stream.send(Buffer.concat(parts));
    this.#isBlocked ||= !hasSpace;
    this.#client.noteSent(ticket, this.#isBlocked);
    this.#unanswered--;
    this.#endIfDone();
  }

  #reply(id: number, cmd: Reply | undefined, ticket: Ticket | undefined): void {
    if (this.#isOver) {
      ticket?.close();
      return;
    }
    if (cmd !== undefined && 'healthFeedback' in cmd.value) {
      this.#feedback = cmd.value.healthFeedback;
    }
    this.#tickets.push(ticket);
    this.#ids.push(id);
    this.#replies.push({ cmd });
    if (!this.#flushScheduled) {
      this.#flushScheduled = true;
      const flush = (): void => {
        this.#flushScheduled = false;
        this.#flush();
      };
      // The rest of this turn may answer more commands. With many in flight, so may the other events that are ready.
      if (this.#unanswered - this.#lockWaits >= BUSY_COMMANDS) {
        this.#options.clock.defer(flush, 'batch-replies');
      } else {
        queueMicrotask(flush);
      }
    }
  }

  #flush(): void {
    if (this.#isOver || this.#isBlocked) {
      return;
    }
    let at = 0;
    const { length } = this.#ids;
    while (at < length && !this.#isBlocked) {
      const to = this.#endOfMessage(at);
      const isAll = at === 0 && to === length;
      const writeToken = this.#options.calls().writeToken();
      const message = encodeBatchResponse({
        responses: isAll ? this.#replies : this.#replies.slice(at, to),
        requestIds: isAll ? this.#ids : this.#ids.slice(at, to),
        transportLayerLoad: 0,
        healthFeedback: this.#feedback,
        writeToken: writeToken === this.#writeToken ? undefined : writeToken,
      });
      this.#writeToken = writeToken;
      this.#feedback = undefined;
      this.#isBlocked = !this.#stream.send(message);
      for (; at < to; at++) {
        this.#client.noteSent(this.#tickets[at], this.#isBlocked);
      }
    }
    this.#unanswered -= at;
    this.#ids = at === length ? [] : this.#ids.slice(at);
    this.#replies = at === length ? [] : this.#replies.slice(at);
    this.#tickets = at === length ? [] : this.#tickets.slice(at);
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
    const { undecoded, caller } = this.#client.client;
    if (
      this.#isEnding &&
      !this.#isOver &&
      this.#unanswered + undecoded === (caller?.isEvicted === true ? this.#lockWaits : 0)
    ) {
      this.#isOver = true;
      if (this.#isStopping) {
        this.#stream.send(EMPTY_BYTES);
      }
      this.#stream.end();
    }
  }
}
