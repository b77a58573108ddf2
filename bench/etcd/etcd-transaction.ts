/**
 * Optimistic transactions on etcd, as in its own STM: all reads use the revision of the first, and the commit compares what they
 * returned. Reads that begin in the same turn share one call, and a transaction without writes needs no commit.
 */
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { fieldsOf, numberOf } from './etcd-update.ts';
import type { Entry, Transact, Tx } from '../transactions/transact.ts';
import type { GrpcSession } from './grpc-session.ts';
import { lengthDelimited } from './messages.ts';

const TXN = '/etcdserverpb.KV/Txn';

/** Field numbers and enum values of etcd-io/etcd: api/etcdserverpb/rpc.proto. */
const TXN_FIELDS = { compare: 1, success: 2, header: 1, succeeded: 2, responses: 3, headerRevision: 3 };
const OP = { range: 1, put: 2, delete: 3 };
const RANGE = { key: 1, end: 2, limit: 3, revision: 4, serializable: 7, countOnly: 9, entries: 2, count: 4 };
const PUT = { key: 1, value: 2 };
const ENTRY = { key: 1, modRevision: 3, value: 5 };
const COMPARE = { result: 1, target: 2, key: 3, modRevision: 6, end: 64 };
const [EQUAL, LESS, TARGET_MOD] = [0, 2, 2];
/** The bytes of a tag and of a number or length. */
const FIELD_HEAD_MAX = 10;

type Field = readonly [number: number, value: Uint8Array | number | bigint];

function writeVarint(buffer: Buffer, offset: number, value: number): number {
  let [at, rest] = [offset, value];
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) {
    buffer[at++] = 0x80 + (rest % 0x80);
  }
  buffer[at] = rest;
  return at + 1;
}

/** Encodes into one pooled buffer. A general encoder for each of these small messages would limit etcd by the client's CPU. */
function message(...fields: readonly Field[]): Uint8Array {
  const bytes = fields.reduce(
    (sum, [, value]) => sum + FIELD_HEAD_MAX + (typeof value === 'object' ? value.length : 0),
    0,
  );
  const buffer = Buffer.allocUnsafe(bytes);
  let at = 0;
  for (const [number, value] of fields) {
    if (typeof value === 'object') {
      at = writeVarint(buffer, writeVarint(buffer, at, lengthDelimited(number)), value.length);
      buffer.set(value, at);
      at += value.length;
    } else {
      at = writeVarint(buffer, writeVarint(buffer, at, number << 3), Number(value));
    }
  }
  return buffer.subarray(0, at);
}

const bytesOf = (from: Uint8Array, field: number): Uint8Array => fieldsOf(from, field)[0] ?? new Uint8Array(0);
const operation = (type: number, request: Uint8Array): Field => [TXN_FIELDS.success, message([type, request])];

class EtcdTx implements Tx {
  readonly #session: GrpcSession;
  readonly #compares: Field[] = [];
  readonly #writes: Field[] = [];
  #batch: { readonly reads: Field[]; readonly replies: Promise<Uint8Array[]> } | undefined;
  #revision = 0n;

  constructor(session: GrpcSession) {
    this.#session = session;
  }

  async #send(reads: readonly Field[]): Promise<Uint8Array[]> {
    this.#batch = undefined;
    const reply = await this.#session.call(TXN, message(...reads));
    this.#revision ||= numberOf(bytesOf(reply, TXN_FIELDS.header), TXN_FIELDS.headerRevision);
    return fieldsOf(reply, TXN_FIELDS.responses).map((response) => bytesOf(response, OP.range));
  }

  /** A read at a known revision needs no quorum. */
  async #read(...fields: readonly Field[]): Promise<Uint8Array> {
    if (this.#batch === undefined) {
      const reads: Field[] = [];
      this.#batch = { reads, replies: Promise.resolve(reads).then((all) => this.#send(all)) };
    }
    const { reads, replies } = this.#batch;
    const request = message(
      ...fields,
      [RANGE.revision, this.#revision],
      [RANGE.serializable, Number(this.#revision > 0n)],
    );
    const at = reads.push(operation(OP.range, request)) - 1;
    return (await replies)[at] as Uint8Array;
  }

  #compare(result: number, revision: bigint, ...keys: readonly Field[]): void {
    const compare = message(
      [COMPARE.result, result],
      [COMPARE.target, TARGET_MOD],
      [COMPARE.modRevision, revision],
      ...keys,
    );
    this.#compares.push([TXN_FIELDS.compare, compare]);
  }

  /** The comparison finds inserts and updates. etcd cannot compare deleted keys, so it checks less than braid does. */
  async #readRange(start: Uint8Array, end: Uint8Array, option: Field): Promise<Uint8Array> {
    const reply = await this.#read([RANGE.key, start], [RANGE.end, end], option);
    this.#compare(LESS, this.#revision + 1n, [COMPARE.key, start], [COMPARE.end, end]);
    return reply;
  }

  async #get(key: Uint8Array): Promise<Uint8Array | undefined> {
    const [entry] = fieldsOf(await this.#read([RANGE.key, key]), RANGE.entries);
    this.#compare(EQUAL, entry === undefined ? 0n : numberOf(entry, ENTRY.modRevision), [COMPARE.key, key]);
    return entry && bytesOf(entry, ENTRY.value);
  }

  getMany: Tx['getMany'] = (keys) => Promise.all(keys.map((key) => this.#get(key)));

  page: Tx['page'] = async ({ start, end }, limit) =>
    fieldsOf(await this.#readRange(start, end, [RANGE.limit, limit]), RANGE.entries).map(
      (entry): Entry => ({ key: bytesOf(entry, ENTRY.key), value: bytesOf(entry, ENTRY.value) }),
    );

  count: Tx['count'] = async ({ start, end }) =>
    Number(numberOf(await this.#readRange(start, end, [RANGE.countOnly, 1]), RANGE.count));

  put: Tx['put'] = (key, value) => this.#writes.push(operation(OP.put, message([PUT.key, key], [PUT.value, value])));

  delete: Tx['delete'] = (key) => this.#writes.push(operation(OP.delete, message([RANGE.key, key])));

  deleteRange: Tx['deleteRange'] = ({ start, end }) =>
    this.#writes.push(operation(OP.delete, message([RANGE.key, start], [RANGE.end, end])));

  add: Tx['add'] = async (key, amount) => {
    const value = await this.#get(key);
    this.put(key, utf8(String(amount + (value === undefined ? 0 : Number(fromUtf8(value))))));
  };

  /** Returns false after a conflict. */
  async commit(): Promise<boolean> {
    if (this.#writes.length === 0) {
      return true;
    }
    const reply = await this.#session.call(TXN, message(...this.#compares, ...this.#writes));
    return numberOf(reply, TXN_FIELDS.succeeded) !== 0n;
  }
}

export const transactInEtcd =
  (session: GrpcSession): Transact =>
  async (body) => {
    for (;;) {
      const tx = new EtcdTx(session);
      const result = await body(tx);
      if (await tx.commit()) {
        return result;
      }
    }
  };
