/** Serves the rows of `calls.ts`, as unary methods and in the batch stream. */
import { RpcError, RpcStatus, type ServerCall } from '../../env/net.ts';
import { type ServiceBuilder, unaryHandler } from '../../rpc/service-builder.ts';
import { tikvMethods } from '../../rpc/services/tikv.ts';
import { BatchCommandsStream, type BatchStreamOptions } from './batch-stream.ts';
import { checkedHandler } from '../../rpc/checksummed.ts';
import type { Call, CallName, Replies } from './call.ts';
import { CALLS } from './calls.ts';
import { FORWARDED } from './redirector.ts';

/** Metadata of a client that wants this store to pass its calls on to another one. */
const FORWARDED_HOST = 'tikv-forwarded-host';

export interface CallServiceOptions extends Omit<BatchStreamOptions, 'role'> {
  /** Every `host:port` under which clients know this store. */
  readonly ownAddresses: readonly string[];
}

export class CallService {
  readonly #options: CallServiceOptions;
  readonly #streams = new Set<BatchCommandsStream>();

  constructor(options: CallServiceOptions) {
    this.#options = options;
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  addTo(builder: ServiceBuilder): void {
    builder.rawStream(tikvMethods.batchCommands.path, (stream, call) => {
      this.#refuseForwarding(call);
      const options = { ...this.#options, role: call.role, caller: call.caller };
      this.#streams.add(new BatchCommandsStream(stream, options, (ended) => this.#streams.delete(ended)));
    });
    (Object.keys(CALLS) as CallName[]).forEach((name) => this.#addUnary(builder, name));
  }

  #addUnary<Name extends CallName>(builder: ServiceBuilder, name: Name): void {
    const { method, isWithheld }: Call<Name> = CALLS[name];
    if (method === undefined) {
      return;
    }
    const { calls, clock } = this.#options;
    const handler = unaryHandler(method, async (request, call) => {
      this.#refuseForwarding(call);
      const { timeoutMs, role, caller, metadata } = call;
      const info = { nowMs: clock.monoMs(), timeoutMs, role, caller, isForwarded: metadata[FORWARDED] !== undefined };
      const reply = await new Promise<Replies[Name]>((resolve, reject) =>
        calls().run(name, request, info, resolve, (denial) =>
          reject(new RpcError(RpcStatus.PERMISSION_DENIED, denial)),
        ),
      );
      if (isWithheld?.(reply) === true) {
        throw new RpcError(RpcStatus.UNAVAILABLE, `the outcome is unknown: ${reply.regionError?.message}`);
      }
      return reply;
    });
    builder.rawUnary(method.path, checkedHandler(method.path, FORWARDED, handler));
  }

  /** Ends every batch stream after its last reply. */
  endStreams(): void {
    for (const stream of [...this.#streams]) {
      stream.end();
    }
  }

  /** Nothing is passed on: the client then goes to the other store itself. */
  #refuseForwarding(call: ServerCall): void {
    const wanted = call.metadata[FORWARDED_HOST];
    if (wanted !== undefined && !this.#options.ownAddresses.includes(wanted.replace(/^[a-z]+:\/\//, ''))) {
      throw new RpcError(RpcStatus.UNAVAILABLE, `this store does not forward to ${wanted}`);
    }
  }
}
