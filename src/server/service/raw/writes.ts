/** Raw writes. Each becomes one request to the raftstore, which carries it out as a whole or not at all. */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import type { WriteOp } from '../../../codec/command.ts';
import type { Handler } from './raw-call.ts';

// A reply to a write says only what went wrong, so `answer` takes success as well: no obstacle and no text.

export const put: Handler<'RawPut'> = ({ access, times }, request, call, _respond, answer) => {
  const { context, key, value, ttl } = request;
  if (
    !access.refuse(context, request.cf, answer) &&
    !access.refuseText(access.keyProblem(key) ?? times.problemOf(ttl), answer) &&
    !access.refuseUntimed({ hasTtl: ttl !== 0 }, answer)
  ) {
    access.write(context, call, [{ type: 'put', key, value, expireAtMs: times.expiryOf(ttl) }], answer);
  }
};

export const putPairs: Handler<'RawBatchPut'> = ({ access, times }, request, call, _respond, answer) => {
  const { context, pairs, ttls } = request;
  if (access.refuse(context, request.cf, answer)) {
    return;
  }
  let problem: string | undefined;
  if (pairs.length === 0) {
    problem = 'the batch has no pairs';
  } else if (ttls.length > 1 && ttls.length !== pairs.length) {
    problem = `the batch has ${pairs.length} pairs, but ${ttls.length} ttls`;
  }
  const ops: WriteOp[] = [];
  for (const [i, { key, value }] of pairs.entries()) {
    const ttl = ttls[ttls.length === 1 ? 0 : i] ?? 0;
    problem ??= access.keyProblem(key) ?? times.problemOf(ttl);
    ops.push({ type: 'put', key, value, expireAtMs: times.expiryOf(ttl) });
  }
  const hasTtl = ttls.some((ttl) => ttl !== 0);
  if (!access.refuseText(problem, answer) && !access.refuseUntimed({ hasTtl }, answer)) {
    access.write(context, call, ops, answer);
  }
};

export const deleteKey: Handler<'RawDelete'> = ({ access }, { context, key, cf }, call, _respond, answer) => {
  if (!access.refuse(context, cf, answer) && !access.refuseText(access.keyProblem(key), answer)) {
    access.write(context, call, [{ type: 'delete', key }], answer);
  }
};

export const deleteKeys: Handler<'RawBatchDelete'> = ({ access }, { context, keys, cf }, call, _respond, answer) => {
  if (access.refuse(context, cf, answer)) {
    return;
  }
  let problem = keys.length === 0 ? 'the batch has no keys' : undefined;
  const ops: WriteOp[] = [];
  for (const key of keys) {
    problem ??= access.keyProblem(key);
    ops.push({ type: 'delete', key });
  }
  if (!access.refuseText(problem, answer)) {
    access.write(context, call, ops, answer);
  }
};

export const deleteRange: Handler<'RawDeleteRange'> = ({ access }, request, call, _respond, answer) => {
  const { context, startKey, endKey, cf } = request;
  if (!access.refuse(context, cf, answer)) {
    access.deleteRange(context, call, { start: startKey, end: endKey }, answer);
  }
};

export const compareAndSwap: Handler<'RawCompareAndSwap'> = ({ access, times }, request, call, respond, fail) => {
  const { context, key, value, ttl } = request;
  if (
    access.refuse(context, request.cf, fail) ||
    access.refuseText(access.keyProblem(key) ?? times.problemOf(ttl), fail) ||
    access.refuseUntimed({ hasTtl: ttl !== 0, hasCondition: true }, fail)
  ) {
    return;
  }
  const op: WriteOp = {
    type: 'compare-and-swap',
    key,
    expected: request.previousNotExist ? undefined : request.previousValue,
    value: request.delete ? EMPTY_BYTES : value,
    expireAtMs: request.delete ? 0 : times.expiryOf(ttl),
    deletes: request.delete,
    nowMs: times.nowMs(),
  };
  access.write(context, call, [op], (regionError, error, written) => {
    const [result] = written?.results ?? [];
    if (result?.type !== 'compared') {
      fail(regionError, error);
      return;
    }
    const { swapped, previous } = result;
    respond({
      error: '',
      succeed: swapped,
      previousNotExist: previous === undefined,
      previousValue: previous?.value ?? EMPTY_BYTES,
    });
  });
};
