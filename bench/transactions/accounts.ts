/** A bank in braid and in etcd. Both read two accounts, write both if neither has changed, and otherwise try again. */
import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import type { DataSet } from '../../src/cli/bench/workload.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { range } from '../../src/client/kv/ranges.ts';
import type { GrpcSession } from '../etcd/grpc-session.ts';
import { lengthDelimited, putManyRequest, putRequest, rangeRequest } from '../etcd/messages.ts';

const OPENING_BALANCE = 1_000_000;
/** The default limit of etcd is 128 operations in a transaction. */
const LOAD_BATCH = 125;
const LOADERS = 8;
const TXN = '/etcdserverpb.KV/Txn';
const RANGE = '/etcdserverpb.KV/Range';

export interface Bank {
  putMany(puts: readonly (readonly [key: Uint8Array, value: Uint8Array])[]): Promise<unknown>;
  /** Moves one unit. */
  transfer(from: Uint8Array, to: Uint8Array): Promise<void>;
  balances(data: DataSet): Promise<number[]>;
}

const balanceOf = (value: Uint8Array | undefined): number =>
  value === undefined ? Number.NaN : Number(fromUtf8(value));
const changed = (value: Uint8Array | undefined, by: number): Uint8Array => utf8(String(balanceOf(value) + by));

export async function openAccounts(bank: Bank, data: DataSet): Promise<void> {
  const { keys } = data.settings;
  const value = utf8(String(OPENING_BALANCE));
  const load = async (_: unknown, loader: number): Promise<void> => {
    for (let first = loader * LOAD_BATCH; first < keys; first += LOADERS * LOAD_BATCH) {
      await bank.putMany(
        Array.from({ length: Math.min(LOAD_BATCH, keys - first) }, (__, n) => [data.key(first + n), value]),
      );
    }
  };
  await Promise.all(Array.from({ length: LOADERS }, load));
}

/** @throws Error if money was lost or created, or if none was moved */
export async function verifyTotal(bank: Bank, data: DataSet): Promise<void> {
  const balances = await bank.balances(data);
  const [total, expected] = [balances.reduce((sum, one) => sum + one, 0), data.settings.keys * OPENING_BALANCE];
  if (total !== expected || balances.every((balance) => balance === OPENING_BALANCE)) {
    throw new Error(
      total === expected ? 'no balance has changed' : `the accounts hold ${total} instead of ${expected}`,
    );
  }
}

export const braidBank = (db: Braid): Bank => ({
  putMany: (puts) => Promise.all(puts.map(([key, value]) => db.put(key, value))),
  transfer: (from, to) =>
    db.transaction(async (tx) => {
      const [source, target] = await tx.getMany([from, to]);
      tx.put(from, changed(source, -1));
      tx.put(to, changed(target, 1));
    }),
  balances: async (data) =>
    (await db.scan(range(data.key(0), data.end())).toArray()).map(({ value }) => balanceOf(value)),
});

/** Returns the occurrences of a length-delimited field. */
export function fieldsOf(message: Uint8Array, wanted: number): Uint8Array[] {
  const found: Uint8Array[] = [];
  for (const reader = new BinaryReader(message); reader.pos < reader.len;) {
    const [field, wireType] = reader.tag();
    if (field === wanted) {
      found.push(reader.bytes());
    } else {
      reader.skip(wireType);
    }
  }
  return found;
}

export function numberOf(message: Uint8Array, wanted: number): bigint {
  for (const reader = new BinaryReader(message); reader.pos < reader.len;) {
    const [field, wireType] = reader.tag();
    if (field === wanted) {
      return BigInt(reader.int64());
    }
    reader.skip(wireType);
  }
  return 0n;
}

/** Field numbers of etcd's TxnRequest, TxnResponse, RequestOp, ResponseOp, RangeResponse, KeyValue and Compare. */
const [COMPARE, SUCCESS, FAILURE] = [1, 2, 3];
const [SUCCEEDED, RESPONSES] = [2, 3];
const [OP_RANGE, OP_PUT] = [1, 2];
const KVS = 2;
const [MOD_REVISION, VALUE] = [3, 5];
const [COMPARE_TARGET, COMPARE_KEY, COMPARE_MOD_REVISION, TARGET_MOD] = [2, 3, 6, 2];

function addOp(writer: BinaryWriter, list: number, op: number, request: Uint8Array): void {
  writer.uint32(lengthDelimited(list)).fork().uint32(lengthDelimited(op)).bytes(request).join();
}

const entriesOf = (reply: Uint8Array): Uint8Array[] =>
  fieldsOf(reply, RESPONSES).flatMap((response) => fieldsOf(response, OP_RANGE).flatMap((one) => fieldsOf(one, KVS)));

/** One call reads both keys. A failed comparison returns the new values, so a retry takes only one more call. */
export async function updateInEtcd(
  session: GrpcSession,
  keys: readonly Uint8Array[],
  update: (values: Uint8Array[]) => Uint8Array[],
): Promise<void> {
  const readBoth = (writer: BinaryWriter, list: number): Uint8Array => {
    keys.forEach((key) => addOp(writer, list, OP_RANGE, rangeRequest(key, undefined, 0)));
    return writer.finish();
  };
  let reply = await session.call(TXN, readBoth(new BinaryWriter(), SUCCESS));
  do {
    const writer = new BinaryWriter();
    const entries = entriesOf(reply);
    const values = update(entries.map((entry) => fieldsOf(entry, VALUE)[0] as Uint8Array));
    for (const [n, entry] of entries.entries()) {
      const key = keys[n] as Uint8Array;
      writer
        .uint32(lengthDelimited(COMPARE))
        .fork()
        .uint32(COMPARE_TARGET << 3)
        .int32(TARGET_MOD);
      writer.uint32(lengthDelimited(COMPARE_KEY)).bytes(key);
      writer
        .uint32(COMPARE_MOD_REVISION << 3)
        .int64(numberOf(entry, MOD_REVISION))
        .join();
      addOp(writer, SUCCESS, OP_PUT, putRequest(key, values[n] as Uint8Array));
    }
    reply = await session.call(TXN, readBoth(writer, FAILURE));
  } while (numberOf(reply, SUCCEEDED) === 0n);
}

export const etcdBank = (session: GrpcSession): Bank => ({
  putMany: (puts) => session.call(TXN, putManyRequest(puts)),
  transfer: (from, to) =>
    updateInEtcd(session, [from, to], ([source, target]) => [changed(source, -1), changed(target, 1)]),
  balances: async (data) =>
    fieldsOf(await session.call(RANGE, rangeRequest(data.key(0), data.end(), 0)), KVS).map((entry) =>
      balanceOf(fieldsOf(entry, VALUE)[0]),
    ),
});
