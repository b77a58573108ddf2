/** Stands between a store's transactional service and its core, shows the checker all requests and answers, and repeats some. */
import { keyAfter } from '../../../src/base/bytes.ts';
import type { KeyRange } from '../../../src/base/key-range.ts';
import { keysOfCommand } from '../../../src/codec/txn-command.ts';
import type { TxnCallOptions, TxnRequest, TxnResponse } from '../../../src/codec/txn-request.ts';
import type { RegionRefusal, TxnBackend } from '../../../src/kv/txn/txn-backend.ts';
import type { RequestHeader } from '../../../src/region/messages.ts';
import type { Invariants } from '../invariants.ts';
import type { MeteredEngine } from '../../../src/storage/metered-engine.ts';

/** Lets a history or a script disturb the requests that reach stores. */
export interface TxnInterceptor {
  /** `serve` passes the request on to the store. The result is what the client is told. */
  (
    request: TxnRequest,
    options: TxnCallOptions,
    serve: () => Promise<TxnResponse | RegionRefusal>,
  ): Promise<TxnResponse | RegionRefusal>;
}

const around = (key: Uint8Array): KeyRange => ({ start: key, end: keyAfter(key) });

function rangesOf(request: TxnRequest, region: KeyRange | undefined): readonly KeyRange[] {
  switch (request.type) {
    case 'collect':
    case 'resolved-ts':
      return [];
    case 'versioning':
    case 'resolve-region':
      return region === undefined || (request.type === 'versioning' && !request.enables) ? [] : [region];
    case 'scan':
    case 'scan-locks':
      return [request.range];
    case 'validate':
      return [...request.ranges, ...request.keys.map(around)];
    case 'get':
      // The read of a one-region transaction must not make a region versioned.
      return request.isOptional === true ? [] : request.keys.map(around);
    default:
      return keysOfCommand(request).map(around);
  }
}

export function watchedBackend(
  backend: TxnBackend,
  invariants: Invariants,
  interceptor: () => TxnInterceptor | undefined,
): TxnBackend {
  const { model, txnAnswers } = invariants;
  const serve = async (
    engine: MeteredEngine,
    header: RequestHeader,
    request: TxnRequest,
    options: TxnCallOptions,
  ): Promise<TxnResponse | RegionRefusal> => {
    rangesOf(request, model.regions.get(header.regionId)?.descriptor.range).forEach((range) =>
      model.txn.onRequest(range),
    );
    const response = await backend.run(engine, header, request, options);
    if (response.type !== 'refused') {
      txnAnswers.onAnswer(request, response, options.isStrict === true);
    }
    return response;
  };
  return {
    run: <Request extends TxnRequest>(
      engine: MeteredEngine,
      header: RequestHeader,
      request: Request,
      options: TxnCallOptions = {},
    ) => {
      const passOn = (): Promise<TxnResponse | RegionRefusal> => serve(engine, header, request, options);
      return (interceptor()?.(request, options, passOn) ?? passOn()) as Promise<TxnResponse<Request> | RegionRefusal>;
    },
  };
}
