/**
 * tikvpb.Tikv/BatchCommands: many independent commands a message, answered in any order. Everything that completes in
 * one turn of the event loop leaves together.
 */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { KIB, MIB } from '../../base/units.ts';
import { decodeBatchRequest, encodeBatchResponse, replyBytes } from '../../codec/batch-commands.ts';
import type { Clock, TimerId } from '../../env/clock.ts';
import { type ByteStream, type CallerRole, RpcStatus, type Caller } from '../../env/net.ts';
import type { Context, HealthFeedback } from '../../gen/kvrpcpb.ts';
import type {
  BatchCommandsRequest,
  BatchCommandsRequest_Request,
  BatchCommandsResponse_Response,
} from '../../gen/tikvpb.ts';
import type { CallInfo } from './wire-access.ts';
import type { Reply } from '../../codec/batch/commands.ts';
import type { Requests } from './call.ts';
import type { CallRunner } from './call-runner.ts';
import { CALLS } from './calls.ts';
import type { ReadBudget, Share } from '../../storage/read-budget.ts';

/** Commands per reply message, as TiKV does. */
export const REPLIES_PER_MESSAGE_MAX = 128;
/** A message ends behind the reply that reaches this: the client reads while the next is made, and memory is used again. */
const MESSAGE_BYTES_TARGET: number = 96 * KIB;
/** Commands of one stream that are not answered yet; more break the stream, whose client does not keep to any limit. */
const UNANSWERED_MAX = 131_072;
/** A client that does not read its replies is cut off at this many waiting bytes. */
const UNREAD_BYTES_MAX: number = 256 * MIB;
/** The replies of a client that reads nothing for this long stop counting, so that it cannot block the large reads of others. */
const STUCK_MS = 3_000;
/** About the memory that a reply takes, apart from its keys and values. */
const SMALL_BYTES = 64;

const sizeOf = (reply: Reply | undefined): number => SMALL_BYTES + (reply === undefined ? 0 : replyBytes(reply));

export interface BatchStreamOptions {
  /** Returns the runner of the database that is open now. */
  readonly calls: () => CallRunner;
  readonly clock: Clock;
  readonly role: CallerRole | undefined;
  readonly caller?: Caller | undefined;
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
  #isStopping = false;
  /** Replies counted in `#waitingBytes`, which grows only while the client does not read. */
  #counted = 0;
  #waitingBytes = 0;
  readonly #unsent: Share = { bytes: 0 };
  /** The budget towards which the unsent replies count, and the timer that ends this. */
  #blocked: { readonly timer: TimerId; readonly budget: ReadBudget } | undefined;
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
      this.#releaseBudget();
      this.#flush();
    };
    stream.onHalfClose = () => this.#end();
    stream.onEnd = () => {
      this.#isOver = true;
      this.#releaseBudget();
      this.#ids = [];
      this.#replies = [];
      this.#onEnd(this);
    };
  }

  /**
   * Ends the stream because the store stops. An empty message follows the last reply, and no command runs after it. The SDK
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
    const { clock, role, caller } = this.#options;
    const call: CallInfo = { nowMs: clock.monoMs(), timeoutMs: undefined, role, caller };
    for (let i = 0; i < requests.length; i++) {
      const { cmd } = requests[i] as BatchCommandsRequest_Request;
      if (cmd === undefined) {
        // Like TiKV, a store answers a command that it does not know with an empty reply.
        this.#reply(requestIds[i] as number, undefined);
      } else {
        this.#run(requestIds[i] as number, cmd.$case, cmd.value, call);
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

  #run<Name extends Reply['$case']>(id: number, $case: Name, request: Requests[Name], call: CallInfo): void {
    this.#inheritCluster(request.context);
    this.#options.calls().run($case, request, call, (value) =>
      // client-go treats an empty reply as a failed call, while the rest of the stream continues.
      this.#reply(id, CALLS[$case].isWithheld?.(value) === true ? undefined : ({ $case, value } as Reply)),
    );
  }

  #reply(id: number, cmd: Reply | undefined): void {
    if (this.#isOver) {
      return;
    }
    if (cmd !== undefined && 'healthFeedback' in cmd.value) {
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
      if (this.#countUnsent() > UNREAD_BYTES_MAX) {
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
    const budget = this.#isBlocked && !this.#isOver ? this.#options.calls().readBudget : undefined;
    if (budget !== undefined) {
      this.#blocked = {
        budget,
        timer: this.#options.clock.setTimer(STUCK_MS, () => this.#releaseBudget(), 'stream-stuck'),
      };
      this.#countUnsent();
    }
    this.#endIfDone();
  }

  /** The replies that wait here count too, because the stream below takes nothing more while it is blocked. */
  #countUnsent(): number {
    for (; this.#counted < this.#replies.length; this.#counted++) {
      this.#waitingBytes += sizeOf((this.#replies[this.#counted] as BatchCommandsResponse_Response).cmd);
    }
    const bytes = this.#waitingBytes + this.#stream.bufferedBytes;
    this.#blocked?.budget.resize(this.#unsent, bytes);
    return bytes;
  }

  #releaseBudget(): void {
    if (this.#blocked !== undefined) {
      this.#options.clock.clearTimer(this.#blocked.timer);
      this.#blocked.budget.resize(this.#unsent, 0);
      this.#blocked = undefined;
    }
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
      this.#isOver = true;
      if (this.#isStopping) {
        this.#stream.send(EMPTY_BYTES);
      }
      this.#stream.end();
    }
  }
}
