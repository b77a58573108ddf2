/** Serves the rows of `calls.ts`, as unary methods and in the batch stream. */
import { RpcError, RpcStatus, type ServerCall, type UnaryHandler } from '../../env/net.ts';
import { type ServiceBuilder, toRpcError } from '../../rpc/service-builder.ts';
import { tikvMethods } from '../../rpc/services/tikv.ts';
import { BatchCommandsStream, type BatchStreamOptions } from './batch-stream.ts';
import { checkedHandler } from '../../rpc/checksummed.ts';
import type { Call, CallName, Replies } from './call.ts';
import type { Ticket } from '../callers/ticket.ts';
import { decodeMessage } from '../../rpc/method.ts';
import { encodeInParts, isLargeReply } from './large-reply.ts';
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { toWireRegionError } from '../../codec/error-wire.ts';
import { serverIsBusy } from '../../region/refusal.ts';
import { NO_REQUEST_MEMORY } from '../callers/request-memory.ts';
import { CALLS } from './calls.ts';
import { FORWARDED, FORWARDED_USER } from './redirector.ts';
import type { AccessGate } from '../access/access-gate.ts';

/** Metadata of a client that wants this store to pass its calls on to another one. */
const FORWARDED_HOST = 'tikv-forwarded-host';

export interface CallServiceOptions extends Omit<BatchStreamOptions, 'call'> {
  /** Every `host:port` under which clients know this store. */
  readonly ownAddresses: readonly string[];
  /** It knows the rights of the users for whom other stores forward calls. */
  readonly gate?: Pick<AccessGate, 'forwardedBy'>;
}

/** The client of a unary call goes when its reply has been sent. */
function closeWithClient(ticket: Ticket): void {
  if (ticket.client.isGone) {
    ticket.close();
  } else {
    ticket.client.onGone(() => ticket.close());
  }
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
      const options = { ...this.#options, call };
      this.#streams.add(new BatchCommandsStream(stream, options, (ended) => this.#streams.delete(ended)));
    });
    (Object.keys(CALLS) as CallName[]).forEach((name) => this.#addUnary(builder, name));
  }

  #addUnary<Name extends CallName>(builder: ServiceBuilder, name: Name): void {
    const { method, isWithheld, failed }: Call<Name> = CALLS[name];
    if (method === undefined) {
      return;
    }
    const { calls, clock } = this.#options;
    const serve: UnaryHandler = async (encoded, call) => {
      this.#refuseForwarding(call);
      const { callers } = calls();
      const client = callers.connect(this.#asItsUser(call), { abort: () => call.abort?.() });
      call.onClose?.(() => client.close());
      const isForwarded = call.metadata[FORWARDED] !== undefined;
      const arrival = { client, nowMs: clock.monoMs(), timeoutMs: call.timeoutMs, bytes: encoded.length, isForwarded };
      if (!callers.requests.admitsEncoded(client.account) && !callers.requests.mayDecodeNow(client, encoded.length)) {
        client.account.refusals++;
        return method.reply.encode(
          failed(toWireRegionError(serverIsBusy(NO_REQUEST_MEMORY)), '', method.request.decode(EMPTY_BYTES)),
        );
      }
      const [reply, ticket] = await new Promise<[Replies[Name], Ticket]>((resolve, reject) => {
        const run = (): void => {
          try {
            if (client.isGone) {
              throw new RpcError(RpcStatus.CANCELLED, 'the caller disconnected');
            }
            calls().run(
              name,
              decodeMessage(method.request, encoded, method.path),
              arrival,
              (...answer) => resolve(answer),
              (denial) => reject(new RpcError(RpcStatus.PERMISSION_DENIED, denial)),
            );
          } catch (error) {
            reject(toRpcError(error));
          }
        };
        return callers.requests.mayDecodeNow(client, encoded.length)
          ? run()
          : callers.requests.decodeInTurn(client, encoded.length, arrival.nowMs, run);
      });
      closeWithClient(ticket);
      if (isWithheld?.(reply) === true) {
        throw new RpcError(RpcStatus.UNAVAILABLE, `the outcome is unknown: ${reply.regionError?.message}`);
      }
      if (!isLargeReply(ticket)) {
        return method.reply.encode(reply);
      }
      const parts = await encodeInParts(method.reply, reply, ticket);
      // The checksum of a forwarded call needs the whole reply.
      return (isForwarded ? undefined : call.replyOf?.(parts)) ?? Buffer.concat(parts);
    };
    const handler: UnaryHandler = (encoded, call) =>
      serve(encoded, call).catch((error: unknown) => Promise.reject(toRpcError(error)));
    builder.rawUnary(method.path, checkedHandler(method.path, FORWARDED, handler));
  }

  /** Gives a forwarded call the rights of the user that made it. Only a server may speak for a user. */
  #asItsUser(call: ServerCall): ServerCall {
    const { role = 'admin', caller: store, peer, metadata, timeoutMs } = call;
    const name = metadata[FORWARDED_USER];
    if (name === undefined || role !== 'admin') {
      return call;
    }
    const caller = store && this.#options.gate?.forwardedBy(store, name);
    return { role: caller?.role ?? 'none', caller, peer, metadata, timeoutMs };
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
