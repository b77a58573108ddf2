/** Sends requests as they are on the wire, without the checks and retries of the SDK. */
import { readFileSync } from 'node:fs';
import { inspect } from 'node:util';
import { utf8 } from '../../src/base/bytes.ts';
import type { Channel } from '../../src/env/net.ts';
import {
  Check,
  CountRequest,
  LockRequest,
  TxnCommitRequest,
  TxnReadRequest,
  TxnTurnRequest,
  WriteOutcomeRequest,
  WriteOp,
} from '../../src/gen/braid/data/v1/data.ts';
import { KvPair, Mutation } from '../../src/gen/kvrpcpb.ts';
import { openStream } from '../../src/rpc/call.ts';
import type { Method } from '../../src/rpc/method.ts';
import { dataMethods } from '../../src/rpc/services/data.ts';
import { tikvMethods } from '../../src/rpc/services/tikv.ts';
import { wireMessage } from '../support/wire-message.ts';

export type Fields = Record<string, unknown>;
export type AnyMethod = Method<Fields, Fields, 'bidi'>;

export const NOTHING: Uint8Array = new Uint8Array();

export const textOf = (reply: unknown): string => inspect(reply, { depth: 9 });

/** Returns the first reply. On the wire, a unary call is a stream too. */
export const ask = (channel: Channel, method: unknown, fields: Fields, isDirect = false): Promise<Fields> =>
  new Promise((resolve) => {
    const stream = openStream(channel, method as AnyMethod, { isDirect });
    stream.onMessage = resolve;
    stream.onEnd = (end) => resolve({ ...end });
    stream.send(wireMessage((method as AnyMethod).request, fields));
    stream.end();
  });

export const inBatch = (channel: Channel, $case: string, value: Fields, isDirect = false): Promise<Fields> =>
  ask(channel, tikvMethods.batchCommands, { requests: [{ cmd: { $case, value } }], requestIds: [1] }, isDirect);

/** Returns a value for each field that holds keys. Lists begin with an allowed key. */
export function keyFields(start: string, end: string): Fields[] {
  const [key, endKey] = [utf8(start), utf8(end)];
  const keys = [utf8('shop/0'), key];
  const range = { startKey: key, endKey };
  const each = (type: { decode(bytes: Uint8Array): object }) =>
    keys.map((one) => ({ ...type.decode(NOTHING), key: one, value: one }));
  return [
    { range },
    { ranges: [{ startKey: keys[0], endKey: utf8('shop/1') }, range] },
    range,
    { key },
    { keys },
    { primaryLock: key },
    { primaryKey: key },
    { secondaries: keys },
    { pairs: each(KvPair) },
    { mutations: each(Mutation) },
    { ops: each(WriteOp) },
    { keysWithoutValues: keys },
    { checks: each(Check) },
    { page: { ...range, limit: 9, reverse: false, keysOnly: false, counts: false } },
    { morePages: [{ ...range, limit: 9, reverse: false, keysOnly: false, counts: false }] },
    { earlier: { memory: 0, revision: '0', ts: '0', ranges: [range], keys: [], firstExpiryMs: 0 } },
    { readKeys: keys },
    { readRanges: [range] },
    { writtenKeys: keys },
  ];
}

export const INSIDE: Fields = Object.assign({}, ...keyFields('shop/a', 'shop/b'));
export const BATCHED: string = readFileSync(new URL('../../proto/tikvpb.proto', import.meta.url), 'utf8');
export const REQUESTS: Record<string, unknown> = {
  BraidCount: CountRequest,
  BraidLock: LockRequest,
  BraidTxnRead: TxnReadRequest,
  BraidTxnTurn: TxnTurnRequest,
  BraidTxnCommit: TxnCommitRequest,
  BraidWriteOutcome: WriteOutcomeRequest,
  DataScan: dataMethods.scan.request,
};
