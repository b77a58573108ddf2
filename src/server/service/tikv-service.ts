/** tikvpb.Tikv of a store: the batch stream and the unary twins of its commands. */
import type { Clock } from '../../env/clock.ts';
import { type CallerRole, RpcError, RpcStatus, type ServerCall } from '../../env/net.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { tikvMethods } from '../../rpc/services/tikv.ts';
import { BatchCommandsStream } from './batch-stream.ts';
import { addMeasuredCall } from './measured-call.ts';
import { methodOf, type RawCallName, type RawCalls } from './raw/raw-call.ts';
import { RAW_CALL_NAMES, RAW_CALLS } from './raw/raw-calls.ts';
import type { RequestMetrics } from './request-metrics.ts';
import { addTransactionalCalls } from './transactional-calls.ts';
import { denialOfMethod } from '../../rpc/roles.ts';
import { type SdkTxnOptions, sdkTxnCalls } from './txn/sdk-calls.ts';

/** Metadata of a client that wants this store to pass its calls on to another one. */
const FORWARDED_HOST = 'tikv-forwarded-host';

export interface TikvServiceOptions {
  readonly kv: RawCalls;
  readonly sdkTxn?: SdkTxnOptions | undefined;
  /** Every `host:port` under which clients know this store. */
  readonly ownAddresses: readonly string[];
  readonly clock: Clock;
  readonly metrics: RequestMetrics;
}

/** Stands before `kv`, which may pass a command on to another store under the certificate of this one. */
function limitedTo(role: CallerRole, kv: RawCalls): RawCalls {
  if (role === 'admin') {
    return kv;
  }
  const denials = new Map(RAW_CALL_NAMES.map((name) => [name, denialOfMethod(role, methodOf(name).path)]));
  return {
    run: (name, request, call, respond) => {
      const denial = denials.get(name);
      if (denial === undefined) {
        kv.run(name, request, call, respond);
      } else {
        respond(RAW_CALLS[name].failed(undefined, denial, request.context));
      }
    },
  };
}

export class TikvService {
  readonly #options: TikvServiceOptions;
  readonly #streams = new Set<BatchCommandsStream>();

  constructor(options: TikvServiceOptions) {
    this.#options = options;
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  addTo(builder: ServiceBuilder): void {
    const { kv, clock, metrics } = this.#options;
    builder.rawStream(tikvMethods.batchCommands.path, (stream, call) => {
      this.#refuseForwarding(call);
      const served = { clock, metrics, kv: limitedTo(call.role ?? 'admin', kv) };
      const sdkTxn = this.#options.sdkTxn && sdkTxnCalls(this.#options.sdkTxn, call.role ?? 'admin');
      this.#streams.add(new BatchCommandsStream(stream, { ...served, sdkTxn }, (ended) => this.#streams.delete(ended)));
    });
    const options = { builder, clock, metrics, admit: (call: ServerCall) => this.#refuseForwarding(call) };
    const add = <Name extends RawCallName>(name: Name): void =>
      addMeasuredCall(options, methodOf(name), RAW_CALLS[name].metric, (request, call, respond) =>
        kv.run(name, request, call, respond),
      );
    RAW_CALL_NAMES.forEach(add);
    addTransactionalCalls(builder, metrics);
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
