/** Reads keys in etcd, writes them if none has changed, and otherwise tries again. */
import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import type { GrpcSession } from './grpc-session.ts';
import { lengthDelimited, putRequest, rangeRequest } from './messages.ts';

const TXN = '/etcdserverpb.KV/Txn';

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
