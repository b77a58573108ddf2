/** A client that keeps to none of the SDK's limits. It sends any call to one store, in the batch stream or as a unary call. */
import { EMPTY_BYTES } from '../../../src/base/bytes.ts';
import { decodeBatchResponse, encodeBatchRequest } from '../../../src/codec/batch-commands.ts';
import { type Command, COMMANDS } from '../../../src/codec/batch/commands.ts';
import { decodeTxnResponse } from '../../../src/codec/txn-wire.ts';
import type { ByteStream, Channel } from '../../../src/env/net.ts';
import type { Error as RegionError } from '../../../src/gen/errorpb.ts';
import { unaryCall } from '../../../src/rpc/call.ts';
import { tikvMethods } from '../../../src/rpc/services/tikv.ts';
import type { CallName } from '../../../src/server/service/call.ts';
import { CALLS } from '../../../src/server/service/calls.ts';

const TIMEOUT_MS = 60_000;
const COMMANDS_PER_MESSAGE = 8;

export interface Reply {
  readonly regionError?: RegionError | undefined;
  readonly error?: unknown;
  readonly errors?: readonly unknown[];
  readonly response?: Uint8Array;
}

/** Returns why a call has not done its work, if it has not. */
export function problemOf({ regionError, error, errors, response }: Reply): string | undefined {
  const decoded = response !== undefined && response.length > 0 ? decodeTxnResponse(response) : undefined;
  const problem = regionError?.message ?? errors?.[0] ?? (decoded?.type === 'failed' ? decoded.errors[0] : error);
  return problem === undefined || problem === ''
    ? undefined
    : JSON.stringify(problem, (_, value: unknown) => (typeof value === 'bigint' ? String(value) : value)).slice(0, 300);
}

export const isBatchable = (call: CallName): boolean => call in COMMANDS;

export class RawClient {
  readonly #channel: Channel;
  readonly #stream: ByteStream;
  readonly #waiting = new Map<number, (reply: Reply) => void>();
  readonly #unsent: { readonly id: number; readonly cmd: Command }[] = [];
  #lastId = 0;
  #isBlocked = false;
  #end: Reply | undefined;

  constructor(channel: Channel) {
    this.#channel = channel;
    this.#stream = channel.stream(tikvMethods.batchCommands.path);
    this.#stream.onMessage = (message) => {
      const { requestIds, responses } = decodeBatchResponse(message);
      requestIds.forEach((id, i) => {
        this.#waiting.get(id)?.(responses[i]?.cmd?.value ?? { error: 'the outcome is unknown' });
        this.#waiting.delete(id);
      });
    };
    this.#stream.onDrain = () => {
      this.#isBlocked = false;
      this.#flush();
    };
    this.#stream.onEnd = ({ message }) => {
      this.#end = { error: `the stream has ended: ${message}` };
      this.#waiting.forEach((resolve) => resolve(this.#end as Reply));
    };
  }

  /** It never rejects. A call that has only one form is sent in that form. */
  async send(call: CallName, fields: object, prefersUnary: boolean): Promise<Reply> {
    const method = CALLS[call].method;
    const value = { ...method?.request.decode(EMPTY_BYTES), ...fields };
    if (method !== undefined && (prefersUnary || !isBatchable(call))) {
      return unaryCall(this.#channel, method, value, { timeoutMs: TIMEOUT_MS }).catch((error: unknown) => ({
        error: String(error),
      }));
    }
    if (this.#end !== undefined) {
      return this.#end;
    }
    const id = ++this.#lastId;
    if (this.#unsent.push({ id, cmd: { $case: call, value } as Command }) === 1) {
      queueMicrotask(() => this.#flush());
    }
    return new Promise((resolve) => {
      this.#waiting.set(id, resolve);
    });
  }

  close(): void {
    this.#channel.close();
  }

  #flush(): void {
    while (!this.#isBlocked && this.#unsent.length > 0) {
      const requests = this.#unsent.splice(0, COMMANDS_PER_MESSAGE);
      this.#isBlocked = !this.#stream.send(encodeBatchRequest({ requests, requestIds: requests.map(({ id }) => id) }));
    }
  }
}
