/** The calls of a transaction that stays within one region. */
import { compareBytes, copyBytes } from '../../base/bytes.ts';
import type {
  TxnCommitReply,
  TxnCommitRequest,
  TxnPageReply,
  TxnReadReply,
  TxnReadRequest,
  TxnTurnReply,
  TxnTurnRequest,
} from '../../rpc/services/data.ts';
import { answered, type CallKind } from '../core/call-kind.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import type { CachedRegion } from '../core/region-cache.ts';
import { batched } from '../core/wire.ts';
import { byKey } from '../kv/call-routes.ts';
import { toWire } from '../kv/data-calls.ts';
import { storedEntryOf } from '../kv/entry-stream.ts';
import { partAfter } from './calls.ts';
import type { OwnWrite } from './own-writes.ts';
import type { Page, PageRequest } from './reads.ts';

/** The lowest and the highest key of a call. The router refuses the call unless one region has both. */
export interface Span {
  readonly first: Uint8Array;
  readonly last: Uint8Array;
}

export const widened = (span: Span | undefined, key: Uint8Array): Span => ({
  first: span === undefined || compareBytes(key, span.first) < 0 ? key : span.first,
  last: span === undefined || compareBytes(key, span.last) > 0 ? key : span.last,
});

interface ReadArgs {
  readonly span: Span;
  readonly request: TxnReadRequest;
}

interface CommitArgs {
  readonly span: Span;
  readonly request: Omit<TxnCommitRequest, 'ops'>;
  readonly writes: readonly OwnWrite[];
  readonly bytes: number;
  readonly afterRevision: bigint;
}

interface TurnArgs {
  readonly key: Uint8Array;
  readonly request: TxnTurnRequest;
}

const BY_SPAN = {
  routingKey: ({ span }: { readonly span: Span }): Uint8Array => span.first,
  lastKey: ({ span }: { readonly span: Span }): Uint8Array => span.last,
};

const addLength = (sum: number, key: Uint8Array): number => sum + key.length;

export const READ_IN_REGION: CallKind<ReadArgs, TxnReadReply> = {
  ...BY_SPAN,
  method: '/braid.data.v1/txnRead',
  isWrite: false,
  payloadBytes: ({ request: { keys, keysWithoutValues, earlier } }) =>
    keys.reduce(addLength, keysWithoutValues.reduce(addLength, earlier?.keys.reduce(addLength, 0) ?? 0)),
  describe: ({ span, request }) =>
    `transactional ${request.page === undefined ? 'get' : 'scan'} at ${keyText(span.first)}`,
  ...batched(
    'BraidTxnRead',
    ({ request }: ReadArgs, context) => ({ context, ...request }),
    (reply) => reply,
  ),
};

/** A page in reverse has come from a region that has the whole range. */
export function pageOf(reply: TxnPageReply, { range, reverse }: PageRequest, { region }: CachedRegion): Page {
  const entries = reply.entries.map((entry) => storedEntryOf(entry, copyBytes));
  if (reply.resumeKey === undefined) {
    return { entries, rest: partAfter(range, region.range) };
  }
  const key = copyBytes(reply.resumeKey);
  return { entries, rest: reverse ? { start: range.start, end: key } : { start: key, end: range.end } };
}

function opOf({ op, key, value, ttlMs, expireAtMs, by }: OwnWrite): ReturnType<typeof toWire> {
  const write = {
    key,
    value: op === 'delete' ? undefined : value,
    ttlMs: expireAtMs === undefined ? ttlMs : 0,
    expireAtMs,
  };
  return by === undefined ? toWire(write) : { ...toWire(write), by };
}

export const COMMIT_IN_REGION: CallKind<CommitArgs, TxnCommitReply> = {
  ...BY_SPAN,
  method: '/braid.data.v1/txnCommit',
  isWrite: true,
  payloadBytes: ({ bytes }) => bytes,
  describe: ({ span }) => `transactional commit at ${keyText(span.first)}`,
  recover: (_, { revision }) => answered({ error: '', obstacle: '', revision, absentAtMs: 0 }),
  storedAfter: ({ afterRevision }) => afterRevision,
  writtenKey: ({ writes }) => (writes[0] as OwnWrite).key,
  ...batched(
    'BraidTxnCommit',
    ({ request, writes }: CommitArgs, context) => ({ context, ...request, ops: writes.map(opOf) }),
    (reply) => reply,
  ),
};

export const AWAIT_TURN: CallKind<TurnArgs, TxnTurnReply> = {
  ...byKey('turn'),
  method: '/braid.data.v1/txnTurn',
  isWrite: false,
  isLongPoll: true,
  payloadBytes: ({ request }) => request.readKeys.reduce(addLength, request.writtenKeys.reduce(addLength, 0)),
  ...batched(
    'BraidTxnTurn',
    ({ request }: TurnArgs, context) => ({ context, ...request }),
    (reply) => reply,
  ),
};

const PD_WAIT_MS = 1000;
const PD_SILENT_MS = 5000;

/** Returns a timestamp for a transaction that may also manage without one, or undefined if PD does not answer quickly. */
export async function quickTimestamp(core: ClientCore, { dueMs, signal }: CallLimits): Promise<bigint | undefined> {
  const { txnHints, env } = core;
  const nowMs = env.clock.monoMs();
  if (nowMs < txnHints.pdSilentUntilMs) {
    return undefined;
  }
  const waitMs = Math.min(PD_WAIT_MS, (dueMs - nowMs) / 2);
  return core.timestamps.take({ dueMs: nowMs + waitMs, signal }).catch(() => {
    if (waitMs === PD_WAIT_MS && signal?.aborted !== true) {
      txnHints.pdSilentUntilMs = env.clock.monoMs() + PD_SILENT_MS;
    }
    return undefined;
  });
}
