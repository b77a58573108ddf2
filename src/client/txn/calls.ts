/**
 * Sends transactional requests to their regions. Every such request may be repeated without harm, so the router repeats it after
 * a lost answer, and a {@link Delivery} records that this happened. The SDK and the stores both use this class.
 */
import { compareBytes, EMPTY_BYTES } from '../../base/bytes.ts';
import { compareEnds, intersectRanges, type KeyRange } from '../../base/key-range.ts';
import { type CheckStatus, keysOfCommand } from '../../codec/txn-command.ts';
import type { AskVersioning, TxnCallOptions, TxnRequest, TxnResponse } from '../../codec/txn-request.ts';
import { encodeTxnRequest, decodeTxnResponse } from '../../codec/txn-wire.ts';
import { answered, type CallKind } from '../core/call-kind.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { BATCH_GROUPS_MAX, BATCH_KEYS_MAX, BATCH_WRITE_BYTES_TARGET } from '../core/defaults.ts';
import { RegroupSignal } from '../core/request-router.ts';
import { refusal } from '../core/wire.ts';
import { isLockExpired, type KeyError, type LockInfo } from '../../meta/txn.ts';
import { errorOf } from './failures.ts';
import { KeyWindow } from './key-window.ts';

/** Set `wasLost` to false and pass the object with a request. It becomes true if a copy may have arrived without being answered. */
export interface Delivery {
  wasLost: boolean;
}

export interface SendOptions extends TxnCallOptions {
  /** Selects the region of a request that has neither keys nor a range. */
  readonly at?: Uint8Array;
  readonly delivery?: Delivery;
  /** Whether a backup that ends its versioning still needs a region. Each attempt asks it, because regions can merge meanwhile. */
  readonly isStillRead?: (region: KeyRange) => boolean;
}

/** An answer, and the range of the region that gave it. */
export interface Answer<Request extends TxnRequest> {
  readonly response: TxnResponse<Request>;
  readonly region: KeyRange;
}

/** One request with what the router needs to know about it. */
class Routed {
  readonly request: TxnRequest;
  readonly options: SendOptions;
  first: Uint8Array | undefined = undefined;
  last: Uint8Array | undefined = undefined;
  bytes = 0;

  constructor(request: TxnRequest, options: SendOptions) {
    this.request = request;
    this.options = options;
    switch (request.type) {
      case 'scan':
        this.#include(request.reverse ? request.range.end : request.range.start);
        break;
      case 'scan-locks':
      case 'resolved-ts':
        this.#include(request.range.start);
        break;
      case 'resolve-region':
      case 'versioning':
      case 'collect':
        this.#include(options.at ?? EMPTY_BYTES);
        break;
      case 'validate':
        request.ranges.forEach(({ start }) => this.#include(start));
        request.keys.forEach((key) => this.#include(key));
        break;
      case 'get':
        request.keys.forEach((key) => this.#include(key));
        break;
      case 'prewrite':
        for (const { key, value } of request.mutations) {
          this.#include(key);
          this.bytes += value.length;
        }
        request.reads.forEach((key) => this.#include(key));
        break;
      default:
        keysOfCommand(request).forEach((key) => this.#include(key));
    }
  }

  #include(key: Uint8Array): void {
    this.bytes += key.length + KEY_OVERHEAD_BYTES;
    if (this.first === undefined || compareBytes(key, this.first) < 0) {
      this.first = key;
    }
    if (this.last === undefined || compareBytes(key, this.last) > 0) {
      this.last = key;
    }
  }
}

/** The tags and lengths around each key. */
const KEY_OVERHEAD_BYTES = 16;

const isReverseScan = ({ request }: Routed): boolean => request.type === 'scan' && request.reverse;

/** Limits the ranges of a request to the region that this attempt goes to. */
function withinRegion(request: TxnRequest, options: SendOptions, region: KeyRange): TxnRequest {
  const cut = (range: KeyRange): KeyRange => intersectRanges(range, region) ?? range;
  switch (request.type) {
    case 'scan':
    case 'scan-locks':
    case 'resolved-ts':
      return { ...request, range: cut(request.range) };
    case 'validate':
      return request.ranges.length === 0 ? request : { ...request, ranges: request.ranges.map(cut) };
    case 'versioning':
      return options.isStillRead?.(region) === true ? { ...request, reader: undefined } : request;
    default:
      return request;
  }
}

function kindOf(type: TxnRequest['type'], isWrite: boolean): CallKind<Routed, TxnResponse> {
  return {
    method: `/braid.txn.v1/${type}`,
    isWrite,
    transport: {
      type: 'batch',
      encode: ({ request, options }, context, region) => ({
        $case: 'BraidTxn',
        value: { context, request: encodeTxnRequest(withinRegion(request, options, region), options) },
      }),
      decode: (reply) =>
        reply.$case === 'BraidTxn'
          ? (refusal(reply.value.regionError, reply.value.error) ?? answered(decodeTxnResponse(reply.value.response)))
          : { type: 'failed', message: `the store answered with ${reply.$case}` },
    },
    routingKey: ({ first }) => first ?? EMPTY_BYTES,
    ...(type === 'scan' ? { isDescending: isReverseScan } : { lastKey: ({ last }) => last ?? EMPTY_BYTES }),
    onLost: ({ options: { delivery } }) => {
      if (delivery !== undefined) {
        delivery.wasLost = true;
      }
    },
    payloadBytes: ({ bytes }) => bytes,
    describe: ({ first }) => `transactional ${type} at ${keyText(first ?? EMPTY_BYTES)}`,
  };
}

const KINDS: Readonly<Record<TxnRequest['type'], CallKind<Routed, TxnResponse>>> = {
  get: kindOf('get', false),
  scan: kindOf('scan', false),
  validate: kindOf('validate', false),
  'scan-locks': kindOf('scan-locks', false),
  versioning: kindOf('versioning', false),
  'resolved-ts': kindOf('resolved-ts', false),
  'pessimistic-lock': kindOf('pessimistic-lock', true),
  'pessimistic-rollback': kindOf('pessimistic-rollback', true),
  prewrite: kindOf('prewrite', true),
  commit: kindOf('commit', true),
  rollback: kindOf('rollback', true),
  resolve: kindOf('resolve', true),
  'resolve-region': kindOf('resolve-region', true),
  'check-status': kindOf('check-status', true),
  'check-secondaries': kindOf('check-secondaries', true),
  heartbeat: kindOf('heartbeat', true),
  cleanup: kindOf('cleanup', true),
  collect: kindOf('collect', true),
};

/** How {@link TxnCalls.inGroups} divides and sends sorted items. */
export interface Grouping<Item> {
  readonly keyOf: (item: Item) => Uint8Array;
  /** The bytes of an item besides its key. */
  readonly bytesOf?: (item: Item) => number;
  /** Sends the items of one region with {@link TxnCalls.send}. It must let a `RegroupSignal` pass. */
  readonly send: (group: readonly Item[]) => Promise<void>;
  /** Send one group at a time, in key order, and stop at the first failure. */
  readonly isInOrder?: boolean;
}

const NO_OPTIONS: SendOptions = Object.freeze({});
const itself = (key: Uint8Array): Uint8Array => key;

export class TxnCalls {
  readonly #core: ClientCore;

  constructor(core: ClientCore) {
    this.#core = core;
  }

  /**
   * Sends one request to one region, and never divides it.
   * @throws RegroupSignal if its keys are not, or no longer, in one region
   */
  send<Request extends TxnRequest>(
    request: Request,
    limits: CallLimits,
    options: SendOptions = NO_OPTIONS,
  ): Promise<TxnResponse<Request>> {
    return this.#core.run(
      KINDS[request.type],
      new Routed(request, options),
      limits,
      (response) => response as TxnResponse<Request>,
    );
  }

  /** Like {@link send}, for a request that covers only the part of its ranges that is in the region of its first key. */
  sendToRegion<Request extends TxnRequest>(
    request: Request,
    limits: CallLimits,
    options: SendOptions = NO_OPTIONS,
  ): Promise<Answer<Request>> {
    return this.#core.run(KINDS[request.type], new Routed(request, options), limits, (response, { region }) => ({
      response: response as TxnResponse<Request>,
      region: region.range,
    }));
  }

  /** Sends a request for each group of the sorted keys, and returns the responses in any order. */
  async sendForKeys<Request extends TxnRequest>(
    keys: readonly Uint8Array[],
    requestFor: (keys: readonly Uint8Array[]) => Request,
    limits: CallLimits,
    options: SendOptions = NO_OPTIONS,
  ): Promise<TxnResponse<Request>[]> {
    if (keys.length === 1) {
      return [await this.send(requestFor(keys), limits, options)];
    }
    const responses: TxnResponse<Request>[] = [];
    const send = async (group: readonly Uint8Array[]): Promise<void> => {
      responses.push(await this.send(requestFor(group), limits, options));
    };
    await this.inGroups(keys, { keyOf: itself, send }, limits);
    return responses;
  }

  /**
   * Divides sorted items by region and size, and again after a split. The promise settles only when every group has ended, and it
   * rejects with the first failure.
   */
  async inGroups<Item>(items: readonly Item[], grouping: Grouping<Item>, limits: CallLimits): Promise<void> {
    const core = this.#core;
    const { keyOf, bytesOf } = grouping;
    const running: Promise<void>[] = [];
    let failure: { readonly error: unknown } | undefined;
    const fail = (error: unknown): void => {
      failure ??= { error };
    };
    const inFlightMax = grouping.isInOrder === true ? 1 : BATCH_GROUPS_MAX;
    const window = items.length > BATCH_KEYS_MAX ? new KeyWindow(core.env.clock) : undefined;
    try {
      for (let from = 0; from < items.length && !(failure !== undefined && grouping.isInOrder === true);) {
        const first = keyOf(items[from] as Item);
        const region = core.router.cache.locate(first) ?? (await core.locate(first, limits));
        let to = from;
        for (let bytes = 0; to < items.length && to - from < BATCH_KEYS_MAX; to++) {
          const item = items[to] as Item;
          bytes += keyOf(item).length + (bytesOf?.(item) ?? 0);
          if (to > from && (bytes > BATCH_WRITE_BYTES_TARGET || !region.contains(keyOf(item)))) {
            break;
          }
        }
        const group = to - from === items.length ? items : items.slice(from, to);
        from = to;
        const sent = grouping
          .send(group)
          .catch((error: unknown) =>
            error instanceof RegroupSignal ? this.inGroups(group, grouping, limits).catch(fail) : fail(error),
          );
        running.push(window?.track(group.length, sent) ?? sent);
        while (running.length >= inFlightMax || window?.isFull === true) {
          await running.shift();
        }
      }
    } catch (error) {
      fail(error);
    }
    for (const group of running) {
      await group;
    }
    if (failure !== undefined) {
      throw failure.error;
    }
  }

  /**
   * Calls `visit` until the answers cover the whole range, for many regions at a time. `visit` gets a part of the range, and returns
   * the range of the region that answered for the start of that part.
   * @param limits returns the limits of one region lookup
   */
  async overRange(
    range: KeyRange,
    visit: (part: KeyRange) => Promise<KeyRange>,
    limits: () => CallLimits,
  ): Promise<void> {
    const cover = async (part: KeyRange): Promise<void> => {
      for (let rest: KeyRange | undefined = part; rest !== undefined;) {
        rest = partAfter(rest, await visit(rest));
      }
    };
    for (let rest: KeyRange | undefined = range; rest !== undefined;) {
      const parts: KeyRange[] = [];
      while (rest !== undefined && parts.length < BATCH_GROUPS_MAX) {
        const { region } =
          this.#core.router.cache.locate(rest.start) ?? (await this.#core.locate(rest.start, limits()));
        parts.push(intersectRanges(rest, region.range) as KeyRange);
        rest = partAfter(rest, region.range);
      }
      await Promise.all(parts.map(cover));
    }
  }

  /** Sends the request to every region of the range. */
  toEachRegion(
    range: KeyRange,
    request: AskVersioning,
    limits: () => CallLimits,
    options?: SendOptions,
  ): Promise<void> {
    const visit = async ({ start }: KeyRange): Promise<KeyRange> => {
      const { response } = await this.sendToRegion(request, limits(), { ...options, at: start });
      if (response.type === 'failed') {
        throw errorOf(response.errors[0] as KeyError);
      }
      return response.range;
    };
    return this.overRange(range, visit, limits);
  }
}

/** Returns the part of a range that lies after a region. */
export const partAfter = (range: KeyRange, region: KeyRange): KeyRange | undefined =>
  compareEnds(region.end, range.end) >= 0 ? undefined : { start: region.end, end: range.end };

/** Returns the limits of a call to a leader that begins now. */
export const limitsOf = ({ env, options }: ClientCore, timeoutMs: number, signal?: AbortSignal): CallLimits => ({
  dueMs: env.clock.monoMs() + timeoutMs,
  timeoutMs,
  signal,
  read: 'leader',
  policy: options.policy,
});

/** Returns the request that asks the primary about the transaction of a lock. With a `currentTs` of 0, it changes nothing. */
export const checkOf = (lock: LockInfo, currentTs: bigint): CheckStatus => ({
  type: 'check-status',
  startTs: lock.startTs,
  primary: lock.primary,
  callerStartTs: 0n,
  currentTs,
  // The prewrite of the primary may still be on its way.
  rollsBackIfAbsent: isLockExpired(lock, currentTs),
  forcesSyncCommit: false,
  verifiesPrimary: true,
});
