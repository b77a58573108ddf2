/** The transactional reads of TiKV's clients. They never wait for a lock, because these clients resolve locks themselves. */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import { isEmptyRange } from '../../../base/key-range.ts';
import type { EntryAt, GetAt, ReadOptions, ScanAt } from '../../../codec/txn-request.ts';
import {
  IsolationLevel,
  type KeyError,
  type ReadContext,
  ScanResponse,
  type VersionedPair,
} from '../../../gen/kvrpcpb.ts';
import { toWireKeyError, toWireLock } from './key-errors.ts';
import { SCAN_REPLY_BYTES_MAX, SCAN_TOO_LARGE } from '../../../kv/txn/reads.ts';
import { LATEST_TS } from '../../../meta/txn.ts';
import { generatedCodec } from '../../../rpc/method.ts';
import { ReplyPrefix, UNENCODED_ROWS_MAX } from '../large-reply.ts';
import type { Exchange, Handler } from './txn-call.ts';

const SCAN_CODEC = generatedCodec(ScanResponse);

interface Read {
  readonly context?: ReadContext | undefined;
  readonly version: string;
  readonly needCommitTs?: boolean;
}

function optionsOf({ context, version, needCommitTs }: Read): ReadOptions {
  const level = context?.isolationLevel;
  const weaker = level === IsolationLevel.RC ? 'read-committed' : 'read-committed-check';
  return {
    ts: BigInt(version),
    isolation: level === IsolationLevel.RC || level === IsolationLevel.RCCheckTS ? weaker : 'snapshot',
    resolvedLocks: context?.resolvedLocks.map(BigInt) ?? [],
    // A lock has its value, but not its commit timestamp.
    committedLocks: needCommitTs === true ? [] : (context?.committedLocks.map(BigInt) ?? []),
  };
}

const pairOf = ({ key, found, error }: EntryAt, request: GetAt | ScanAt, needCommitTs: boolean): VersionedPair => ({
  error: error && toWireKeyError(error, request),
  key,
  value: found?.value ?? EMPTY_BYTES,
  commitTs: needCommitTs && found !== undefined ? String(found.commitTs) : '0',
});

/** Some clients look for the error in the reply, and some in its pairs. */
export const failedPairs = (regionError: ScanResponse['regionError'], [error]: KeyError[]): ScanResponse => ({
  regionError,
  error,
  pairs: error === undefined ? [] : [{ error, key: EMPTY_BYTES, value: EMPTY_BYTES, commitTs: '0' }],
});

export const get: Handler<'Get'> = (wire, exchange) => {
  const request: GetAt = { type: 'get', keys: [wire.key], ...optionsOf(wire) };
  exchange.ask(request, ({ entries: [entry] }) => {
    const pair = entry && pairOf(entry, request, wire.needCommitTs);
    return {
      error: pair?.error,
      value: pair?.value ?? EMPTY_BYTES,
      notFound: pair === undefined,
      commitTs: pair?.commitTs ?? '0',
    };
  });
};

export const batchGet: Handler<'BatchGet'> = (wire, exchange) => {
  const request: GetAt = { type: 'get', keys: wire.keys, ...optionsOf(wire) };
  exchange.ask(request, ({ entries }) => ({
    pairs: entries.map((entry) => pairOf(entry, request, wire.needCommitTs)),
  }));
};

export const scan: Handler<'Scan'> = (wire, exchange) => {
  const { startKey, endKey, reverse, limit } = wire;
  const range = reverse ? { start: endKey, end: startKey } : { start: startKey, end: endKey };
  if (wire.sampleStep > 1) {
    exchange.refuse('braid does not support sampling scans: leave sample_step at 0');
  } else if (limit === 0 || isEmptyRange(range)) {
    exchange.respond({ pairs: [] });
  } else {
    // Clients take fewer pairs than they asked for as the end of the region, so the size of the reply cannot be limited.
    const maxBytes = Number.POSITIVE_INFINITY;
    const request: ScanAt = {
      type: 'scan',
      range,
      reverse,
      limit,
      maxBytes,
      keysOnly: wire.keyOnly,
      ...optionsOf(wire),
    };
    scanRest(request, exchange, new ReplyPrefix(SCAN_CODEC, exchange.call));
  }
};

/** All pages of a long scan read at the same timestamp, so together they are one snapshot. */
function scanRest(request: ScanAt, exchange: Exchange<ScanResponse>, prefix: ReplyPrefix<ScanResponse>): void {
  if (prefix.bytes > SCAN_REPLY_BYTES_MAX) {
    return exchange.refuse(SCAN_TOO_LARGE);
  }
  const isPaged = request.limit > UNENCODED_ROWS_MAX && request.ts !== LATEST_TS;
  exchange.ask(isPaged ? { ...request, limit: UNENCODED_ROWS_MAX } : request, ({ entries, rest }) => {
    const pairs = entries.map((entry) => pairOf(entry, request, false));
    if (!isPaged || rest === undefined) {
      prefix.attach();
      return { pairs };
    }
    const next = { ...request, range: rest, limit: request.limit - entries.length };
    prefix.add({ pairs }).then(
      () => scanRest(next, exchange, prefix),
      (failure: unknown) => exchange.fail(exchange.access.readFailure(failure), ''),
    );
    return undefined;
  });
}

export const scanLock: Handler<'ScanLock'> = ({ startKey, endKey, maxVersion, limit }, exchange) =>
  exchange.ask(
    { type: 'scan-locks', range: { start: startKey, end: endKey }, maxTs: BigInt(maxVersion), limit },
    ({ locks }) => ({ locks: locks.map(toWireLock) }),
  );
