/** tikvpb.Tikv of a store: the batch stream and the unary twins of its commands. */
import { TRANSACTIONAL_CASES, type TransactionalCase } from '../../codec/batch/transactional.ts';
import type { Clock } from '../../env/clock.ts';
import { type CallerRole, RpcError, RpcStatus, type ServerCall } from '../../env/net.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { dataMethods } from '../../rpc/services/data.ts';
import { tikvMethods } from '../../rpc/services/tikv.ts';
import { BatchCommandsStream } from './batch-stream.ts';
import { type BatchedData, failedAdjustment, failedWrite } from './data-kv.ts';
import { failedLock } from './lock/served-lock.ts';
import { addMeasuredCall } from './measured-call.ts';
import { methodOf, type RawCallName, type RawCalls } from './raw/raw-call.ts';
import { RAW_CALL_NAMES, RAW_CALLS } from './raw/raw-calls.ts';
import type { RequestMetrics } from './request-metrics.ts';
import { aborted } from './txn/key-errors.ts';
import { isUndetermined, type TxnCalls } from './txn/txn-call.ts';
import { TXN_CALLS } from './txn/txn-calls.ts';
import { denialOfMethod } from '../../rpc/roles.ts';
import { type SdkTxnOptions, sdkTxnCalls } from './txn/sdk-calls.ts';

/** Metadata of a client that wants this store to pass its calls on to another one. */
const FORWARDED_HOST = 'tikv-forwarded-host';

export interface TikvServiceOptions {
  readonly kv: RawCalls;
  readonly data?: BatchedData | undefined;
  readonly sdkTxn?: SdkTxnOptions | undefined;
  /** The transactional calls of TiKV's clients. */
  readonly txn?: TxnCalls | undefined;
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

function txnLimitedTo(role: CallerRole, txn: TxnCalls): TxnCalls {
  if (role === 'admin') {
    return txn;
  }
  const denials = new Map(TRANSACTIONAL_CASES.map((name) => [name, denialOfMethod(role, TXN_CALLS[name].method.path)]));
  return {
    run: (name, request, call, respond) => {
      const denial = denials.get(name);
      if (denial === undefined) {
        txn.run(name, request, call, respond);
      } else {
        respond(TXN_CALLS[name].failed(undefined, [aborted(denial)], request));
      }
    },
  };
}

function dataLimitedTo(role: CallerRole, data: BatchedData): BatchedData {
  const denial = denialOfMethod(role, dataMethods.write.path) ?? denialOfMethod(role, dataMethods.adjust.path);
  return denial === undefined
    ? data
    : {
        write: ({ context }, _call, respond) => respond(failedWrite(undefined, denial, context)),
        adjust: ({ context }, _call, respond) => respond(failedAdjustment(undefined, denial, context)),
        lock: (_request, _call, respond) => respond(failedLock(undefined, denial)),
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
    const { kv, data, txn, sdkTxn, clock, metrics } = this.#options;
    builder.rawStream(tikvMethods.batchCommands.path, (stream, call) => {
      this.#refuseForwarding(call);
      const role = call.role ?? 'admin';
      const served = {
        clock,
        metrics,
        kv: limitedTo(role, kv),
        data: data && dataLimitedTo(role, data),
        txn: txn && txnLimitedTo(role, txn),
        sdkTxn: sdkTxn && sdkTxnCalls(sdkTxn, role),
      };
      this.#streams.add(new BatchCommandsStream(stream, served, (ended) => this.#streams.delete(ended)));
    });
    const options = { builder, clock, metrics, admit: (call: ServerCall) => this.#refuseForwarding(call) };
    const add = <Name extends RawCallName>(name: Name): void =>
      addMeasuredCall(options, methodOf(name), RAW_CALLS[name].metric, (request, call, respond) =>
        kv.run(name, request, call, respond),
      );
    RAW_CALL_NAMES.forEach(add);
    if (txn === undefined) {
      return;
    }
    const addTransactional = <Name extends TransactionalCase>(name: Name): void =>
      addMeasuredCall(options, TXN_CALLS[name].method, TXN_CALLS[name].metric, (request, call, respond, abort) =>
        txn.run(name, request, call, (reply) =>
          isUndetermined(reply)
            ? abort(new RpcError(RpcStatus.UNAVAILABLE, `the outcome is unknown: ${reply.regionError?.message}`))
            : respond(reply),
        ),
      );
    TRANSACTIONAL_CASES.forEach(addTransactional);
    const noDebugging = { error: "braid does not support TiKV's MVCC debugging calls" };
    builder
      .unary(tikvMethods.mvccGetByKey, () => noDebugging)
      .unary(tikvMethods.mvccGetByStartTs, () => noDebugging)
      // The empty reply says that followers cannot serve stale reads at any timestamp.
      .unary(tikvMethods.getStoreSafeTS, () => ({}));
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
