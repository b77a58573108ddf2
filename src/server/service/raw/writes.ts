/** Raw writes. Each becomes one request to the raftstore, which carries it out as a whole or not at all. */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import type { WriteOp } from '../../../codec/command.ts';
import type { Handler } from '../call.ts';

// A reply to a write says only what went wrong, so `answer` takes success as well: no obstacle and no text.

export const put: Handler<'RawPut'> = ({ access }, request, call, _respond, answer) => {
  const { context, key, value, ttl } = request;
  const ttlMs = ttl * 1000;
  if (!access.refuseText(access.keyProblem(key) ?? access.lifetimeProblem(ttlMs), answer)) {
    access.write(context, call, [{ type: 'put', key, value, expireAtMs: 0, ttlMs }], answer);
  }
};

export const putPairs: Handler<'RawBatchPut'> = ({ access }, request, call, _respond, answer) => {
  const { context, pairs, ttls } = request;
  let problem: string | undefined;
  if (pairs.length === 0) {
    problem = 'the batch has no pairs';
  } else if (ttls.length > 1 && ttls.length !== pairs.length) {
    problem = `the batch has ${pairs.length} pairs, but ${ttls.length} ttls`;
  }
  const ops: WriteOp[] = [];
  for (const [i, { key, value }] of pairs.entries()) {
    const ttlMs = (ttls[ttls.length === 1 ? 0 : i] ?? 0) * 1000;
    problem ??= access.keyProblem(key) ?? access.lifetimeProblem(ttlMs);
    ops.push({ type: 'put', key, value, expireAtMs: 0, ttlMs });
  }
  if (!access.refuseText(problem, answer)) {
    access.write(context, call, ops, answer);
  }
};

export const deleteKey: Handler<'RawDelete'> = ({ access }, { context, key }, call, _respond, answer) => {
  if (!access.refuseText(access.keyProblem(key), answer)) {
    access.write(context, call, [{ type: 'delete', key }], answer);
  }
};

export const deleteKeys: Handler<'RawBatchDelete'> = ({ access }, { context, keys }, call, _respond, answer) => {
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
  const { context, startKey, endKey } = request;
  access.deleteRange(context, call, { start: startKey, end: endKey }, answer);
};

export const compareAndSwap: Handler<'RawCompareAndSwap'> = ({ access }, request, call, respond, fail) => {
  const { context, key, value, ttl } = request;
  if (access.refuseText(access.keyProblem(key) ?? access.lifetimeProblem(ttl * 1000), fail)) {
    return;
  }
  const op: WriteOp = {
    type: 'compare-and-swap',
    key,
    expected: request.previousNotExist ? undefined : request.previousValue,
    value: request.delete ? EMPTY_BYTES : value,
    expireAtMs: 0,
    ttlMs: request.delete ? 0 : ttl * 1000,
    deletes: request.delete,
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
