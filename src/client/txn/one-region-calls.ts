/** The calls of a transaction that stays within one region. */
import { compareBytes } from '../../base/bytes.ts';
import type { Mutation } from '../../codec/txn-command.ts';
import type { Check, TxnCommitReply, TxnReadReply } from '../../rpc/services/data.ts';
import { answered, type CallKind } from '../core/call-kind.ts';
import { type CallLimits, keyText } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { batched } from '../core/wire.ts';
import { toWire } from '../kv/data-calls.ts';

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
  readonly keys: Uint8Array[];
  readonly keysWithoutValues: Uint8Array[];
}

interface CommitArgs {
  readonly span: Span;
  readonly checks: Check[];
  readonly mutations: readonly Mutation[];
  readonly bytes: number;
  readonly afterRevision: bigint;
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
  payloadBytes: ({ keys, keysWithoutValues }) => keys.reduce(addLength, keysWithoutValues.reduce(addLength, 0)),
  describe: ({ span }) => `transactional get at ${keyText(span.first)}`,
  ...batched(
    'BraidTxnRead',
    ({ keys, keysWithoutValues }: ReadArgs, context) => ({ context, keys, keysWithoutValues }),
    (reply) => reply,
  ),
};

const opOf = ({ op, key, value, ttlMs, expireAtMs }: Mutation): ReturnType<typeof toWire> =>
  toWire({ key, value: op === 'delete' ? undefined : value, ttlMs: expireAtMs === undefined ? ttlMs : 0, expireAtMs });

export const COMMIT_IN_REGION: CallKind<CommitArgs, TxnCommitReply> = {
  ...BY_SPAN,
  method: '/braid.data.v1/txnCommit',
  isWrite: true,
  payloadBytes: ({ bytes }) => bytes,
  describe: ({ span }) => `transactional commit at ${keyText(span.first)}`,
  recover: (_, { revision }) => answered({ error: '', obstacle: '', revision, absentAtMs: 0 }),
  storedAfter: ({ afterRevision }) => afterRevision,
  writtenKey: ({ mutations }) => (mutations[0] as Mutation).key,
  ...batched(
    'BraidTxnCommit',
    ({ checks, mutations }: CommitArgs, context) => ({ context, checks, ops: mutations.map(opOf) }),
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
