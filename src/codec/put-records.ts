/**
 * The records that a plain put makes on every replica, written and read without lists in between. The bytes are those of
 * `record.ts`, whose general packer takes a tenth of a store's time; `test/property/codec-put-records.test.ts` holds the two
 * against each other.
 */
import { NO_REVISION, revisionBits } from '../meta/revision.ts';
import type { Entry } from '../raft/types.ts';
import type { WriteCommand, LoggedOp } from './command.ts';
import { FIELD_BYTES_MAX, PackReader, PackWriter } from './pack.ts';
import type { ApplyState, RaftLocalState } from './store-record.ts';

export const VERSION = 1;
/** Of records that know revisions; those without any are written as before, for programs that know none. */
export const VERSION_TS = 2;
export const KIND_WRITE = 0;
export const OP_PUT = 0;

/** One more follows if the requests have ids. */
const WRITE_FIELDS = 7;
const PUT_FIELDS = 3;
/** Room for all numbers of a record. */
const NUMBERS_BYTES: number = 9 * FIELD_BYTES_MAX;
/** Around a key and a value. */
const PUT_BYTES = 12;

type Put = Extract<LoggedOp, { type: 'put' }>;

const writer = new PackWriter();

const isPlainPut = (op: LoggedOp): op is Put => op.type === 'put' && op.expireAtMs === 0 && op.old === undefined;

export function encodeEntry({ type, term, index, data }: Entry): Uint8Array {
  const w = writer.begin(NUMBERS_BYTES + data.length);
  return w.list(5).number(VERSION).number(type).number(term).number(index).bytes(data).end();
}

export function encodeRaftLocalState({ peerId, term, vote, commit, lastIndex }: RaftLocalState): Uint8Array {
  const w = writer.begin(NUMBERS_BYTES);
  return w.list(6).number(VERSION).number(peerId).number(term).number(vote).number(commit).number(lastIndex).end();
}

export function encodeApplyState(state: ApplyState): Uint8Array {
  const hasTs = state.maxRevision !== NO_REVISION;
  const w = writer.begin(NUMBERS_BYTES);
  w.list(hasTs ? 8 : 7).number(hasTs ? VERSION_TS : VERSION);
  w.number(state.appliedIndex).number(state.appliedTerm);
  w.number(state.commitIndex).number(state.commitTerm);
  w.number(state.truncatedIndex).number(state.truncatedTerm);
  return (hasTs ? w.bigint(revisionBits(state.maxRevision)) : w).end();
}

/** Undefined for any other write. */
export function encodePlainPuts({ epoch, ops, stamp }: WriteCommand): Uint8Array | undefined {
  if (stamp === undefined || (stamp.timestamps ?? stamp.commits) !== undefined || !ops.every(isPlainPut)) {
    return undefined;
  }
  const { nowMs, requests, ids } = stamp;
  const bytes = ops.reduce((sum, { key, value }) => sum + PUT_BYTES + key.length + value.length, NUMBERS_BYTES);
  const w = writer.begin(bytes + 2 * requests.length * FIELD_BYTES_MAX);
  w.list(ids === undefined ? WRITE_FIELDS : WRITE_FIELDS + 1);
  w.number(VERSION_TS).number(KIND_WRITE).number(epoch.confVer).number(epoch.version);
  w.list(ops.length);
  for (const { key, value } of ops) {
    w.list(PUT_FIELDS).number(OP_PUT).bytes(key).bytes(value);
  }
  w.number(nowMs);
  if (requests.length === 1) {
    w.nil();
  } else {
    w.numbers(requests);
  }
  return (ids === undefined ? w : w.numbers(ids)).end();
}

/** Keys and values are views. Undefined for anything else, damaged bytes included. */
export function decodePlainPuts(bytes: Uint8Array): WriteCommand | undefined {
  const r = new PackReader(bytes);
  const fields = r.list();
  const hasIds = fields === WRITE_FIELDS + 1;
  if ((fields !== WRITE_FIELDS && !hasIds) || r.number() !== VERSION_TS || r.number() !== KIND_WRITE) {
    return undefined;
  }
  const epoch = { confVer: r.number(), version: r.number() };
  const ops: LoggedOp[] = [];
  for (let left = r.list(); left > 0; left--) {
    if (r.list() !== PUT_FIELDS || r.number() !== OP_PUT) {
      return undefined;
    }
    ops.push({ type: 'put', key: r.bytes(), value: r.bytes(), expireAtMs: 0 });
  }
  const nowMs = r.number();
  const requests = r.takeNil() ? [ops.length] : r.numbers();
  const ids = hasIds ? r.numbers() : undefined;
  const isConsistent =
    requests.reduce((sum, count) => sum + count, 0) === ops.length && (ids ?? requests).length === requests.length;
  return r.isWhole && isConsistent
    ? { type: 'write', epoch, ops, stamp: ids === undefined ? { nowMs, requests } : { nowMs, requests, ids } }
    : undefined;
}
