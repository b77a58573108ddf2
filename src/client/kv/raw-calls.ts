/** The calls of TiKV's raw API. Answers own their bytes, except those of a scan, which are views of the message. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { tikvMethods } from '../../rpc/services/tikv.ts';
import {
  answered,
  type BatchRequest,
  type CallKind,
  type Reply,
  type Transport,
  type WireContext,
} from '../core/call-kind.ts';
import { batched, owned, partInRegion, refusal, unexpected } from '../core/wire.ts';
import { BY_SCAN, byKey, byKeys, byWrites, type Keys, type OneKey, type ScanArgs } from './call-routes.ts';
import type { Entry, PutEntry } from './records.ts';

/** The default column family. The others belong to transactions. */
const cf = '';
const DONE: Reply<undefined> = Object.freeze(answered(undefined));

/** The transport of a write whose answer contains nothing but errors. */
const plainWrite = <Args>(
  encode: (args: Args, context: WireContext, regionRange: KeyRange) => BatchRequest,
): Transport<Args, undefined> => ({
  type: 'batch',
  encode,
  decode: (reply) => {
    switch (reply.$case) {
      case 'RawPut':
      case 'RawBatchPut':
      case 'RawDelete':
      case 'RawBatchDelete':
        return refusal(reply.value.regionError, reply.value.error) ?? DONE;
      default:
        return unexpected(reply);
    }
  },
});

interface WirePair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly error?: { readonly retryable: string; readonly abort: string } | undefined;
}

function entriesReply(pairs: readonly WirePair[], entryOf: (pair: WirePair) => Entry): Reply<readonly Entry[]> {
  const failed = pairs.find((pair) => pair.error !== undefined)?.error;
  if (failed !== undefined) {
    return { type: 'failed', message: failed.abort === '' ? failed.retryable : failed.abort };
  }
  return answered(pairs.map(entryOf));
}

export const GET: CallKind<OneKey, Uint8Array | undefined> = {
  ...byKey('get'),
  method: tikvMethods.rawGet.path,
  isWrite: false,
  transport: {
    type: 'batch',
    encode: ({ key }, context) => ({ $case: 'RawGet', value: { context, key, cf } }),
    decode: (reply) => {
      if (reply.$case !== 'RawGet') {
        return unexpected(reply);
      }
      const { regionError, error, notFound, value } = reply.value;
      return refusal(regionError, error) ?? answered(notFound ? undefined : owned(value));
    },
  },
};

export const BATCH_GET: CallKind<Keys, readonly Entry[]> = {
  ...byKeys(({ keys }) => `getMany of ${keys.length} keys`),
  method: tikvMethods.rawBatchGet.path,
  isWrite: false,
  transport: {
    type: 'batch',
    encode: ({ keys }, context) => ({ $case: 'RawBatchGet', value: { context, keys: [...keys], cf } }),
    decode: (reply) =>
      reply.$case === 'RawBatchGet'
        ? (refusal(reply.value.regionError, '') ??
          entriesReply(reply.value.pairs, ({ key, value }) => [owned(key), owned(value)]))
        : unexpected(reply),
  },
};

export const SCAN: CallKind<ScanArgs, readonly Entry[]> = {
  ...BY_SCAN,
  method: tikvMethods.rawScan.path,
  isWrite: false,
  // To continue in a paused region, a scan needs a token that TiKV's message cannot carry. The caller then uses DATA_SCAN.
  endsAtPause: ({ openedAt }) => openedAt !== undefined,
  transport: {
    type: 'batch',
    encode: ({ range, limit, keysOnly, reverse }, context, regionRange) => {
      const { start, end } = partInRegion(range, regionRange);
      // A descending scan starts at its exclusive upper bound.
      const [startKey, endKey] = reverse ? [end, start] : [start, end];
      return { $case: 'RawScan', value: { context, startKey, endKey, limit, keyOnly: keysOnly, cf, reverse } };
    },
    decode: (reply) =>
      reply.$case === 'RawScan'
        ? (refusal(reply.value.regionError, '') ?? entriesReply(reply.value.kvs, ({ key, value }) => [key, value]))
        : unexpected(reply),
  },
};

export const PUT: CallKind<PutEntry, undefined> = {
  ...byKey('put'),
  payloadBytes: ({ key, value }) => key.length + value.length,
  method: tikvMethods.rawPut.path,
  isWrite: true,
  recover: () => DONE,
  transport: plainWrite(({ key, value, ttlSeconds }, context) => ({
    $case: 'RawPut',
    value: { context, key, value, cf, ttl: ttlSeconds, forCas: false },
  })),
};

export const BATCH_PUT: CallKind<readonly PutEntry[], undefined> = {
  ...byWrites<readonly PutEntry[]>(
    (entries) => entries,
    (entries) => `writeMany of ${entries.length} puts`,
  ),
  method: tikvMethods.rawBatchPut.path,
  isWrite: true,
  recover: () => DONE,
  transport: plainWrite((entries, context) => {
    const pairs = entries.map(({ key, value }) => ({ key, value }));
    const ttls = entries.some(({ ttlSeconds }) => ttlSeconds > 0) ? entries.map(({ ttlSeconds }) => ttlSeconds) : [];
    return { $case: 'RawBatchPut', value: { context, pairs, cf, ttl: 0, forCas: false, ttls } };
  }),
};

export const DELETE: CallKind<OneKey, undefined> = {
  ...byKey('delete'),
  method: tikvMethods.rawDelete.path,
  isWrite: true,
  recover: () => DONE,
  transport: plainWrite(({ key }, context) => ({ $case: 'RawDelete', value: { context, key, cf, forCas: false } })),
};

export const BATCH_DELETE: CallKind<Keys, undefined> = {
  ...byKeys(({ keys }) => `writeMany of ${keys.length} deletes`),
  method: tikvMethods.rawBatchDelete.path,
  isWrite: true,
  recover: () => DONE,
  transport: plainWrite(({ keys }, context) => ({
    $case: 'RawBatchDelete',
    value: { context, keys: [...keys], cf, forCas: false },
  })),
};

interface Swap extends OneKey {
  /** Undefined expects the key to be absent. */
  readonly expected: Uint8Array | undefined;
  /** Undefined deletes the key if the comparison succeeds. */
  readonly value: Uint8Array | undefined;
  readonly ttlSeconds: number;
}

export const COMPARE_AND_SWAP: CallKind<
  Swap,
  { readonly swapped: boolean; readonly previous: Uint8Array | undefined }
> = {
  ...byKey('compareAndSwap'),
  payloadBytes: ({ key, value, expected }) => key.length + (value?.length ?? 0) + (expected?.length ?? 0),
  method: tikvMethods.rawCompareAndSwap.path,
  isWrite: true,
  recover: ({ expected }) => answered({ swapped: true, previous: expected && new Uint8Array(expected) }),
  ...batched(
    'RawCompareAndSwap',
    ({ key, expected, value, ttlSeconds }: Swap, context) => ({
      context,
      key,
      value: value ?? EMPTY_BYTES,
      previousNotExist: expected === undefined,
      previousValue: expected ?? EMPTY_BYTES,
      cf,
      ttl: ttlSeconds,
      delete: value === undefined,
    }),
    (reply) => ({
      swapped: reply.succeed,
      previous: reply.previousNotExist ? undefined : owned(reply.previousValue),
    }),
  ),
};
