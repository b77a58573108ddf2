/**
 * Runs a transactional request whose keys have been checked. A user's request may still meet the transactions of others, whose
 * primary and secondary keys it may neither see nor decide.
 */
import { createHash } from 'node:crypto';
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import { regionId } from '../../../base/ids.ts';
import type { KeyRange } from '../../../base/key-range.ts';
import type { TxnCallOptions, TxnRequest, TxnResponse } from '../../../codec/txn-request.ts';
import type { KeyRights } from '../../../env/net.ts';
import type { Context } from '../../../gen/kvrpcpb.ts';
import { locksIn } from '../../../kv/txn/txn-access.ts';
import type { RegionRefusal } from '../../../kv/txn/txn-backend.ts';
import type { KeyError, LockInfo } from '../../../meta/txn.ts';
import { serverIsBusy } from '../../../region/refusal.ts';
import { describeLock, holdUntilMs } from '../../../region/txn/lock-waits.ts';
import { hasKey, hasPartOf } from '../../access/rights.ts';
import type { CallStore } from '../call.ts';
import { headerOf, NO_CONTEXT } from '../request-context.ts';
import type { CallInfo } from '../wire-access.ts';

interface Options extends TxnCallOptions {
  /** The client resolves the locks that it is shown, as TiKV's clients do. */
  readonly resolvesLocks?: true;
}

/** Returns the range of the region that a request names, unless the request is out of date. */
export function addressedRange({ backend }: CallStore, context: Context = NO_CONTEXT): KeyRange | undefined {
  const region = backend.regionById(regionId(context.regionId));
  return region?.epoch.version === context.regionEpoch?.version ? region?.range : undefined;
}

export function runTxn(
  store: CallStore,
  context: Context,
  call: CallInfo,
  request: TxnRequest,
  options: Options,
): Promise<TxnResponse | RegionRefusal> {
  const rights = call.caller?.rights;
  return rights === undefined
    ? store.txn.run(call.engine, headerOf(context, call.nowMs, call.timeoutMs), request, options)
    : runForUser(store, context, call, request, options, rights);
}

/** Whoever knows the id of a backup can end its versioning. A hash with the user's name keeps a user from naming the id of another caller. */
const backupIdOf = (id: bigint, { caller }: CallInfo): bigint =>
  id === 0n ? id : createHash('sha256').update(`${id} ${caller?.name}`).digest().readBigUInt64BE() >> 1n;

async function runForUser(
  store: CallStore,
  context: Context,
  call: CallInfo,
  request: TxnRequest,
  options: Options,
  { read, write }: KeyRights,
): Promise<TxnResponse | RegionRefusal> {
  const header = headerOf(context, call.nowMs, call.timeoutMs);
  const range = addressedRange(store, context);
  const isForeign = range !== undefined && !hasPartOf(read, range);
  if (request.type === 'versioning') {
    const reader = request.reader && { ...request.reader, id: backupIdOf(request.reader.id, call) };
    return store.txn.run(call.engine, header, { ...request, enables: request.enables && !isForeign, reader });
  }
  if (isForeign) {
    // The region would say the same, but only after the request has made it versioned.
    return {
      type: 'refused',
      error: { type: 'key-not-in-region', key: EMPTY_BYTES, regionId: header.regionId, range },
    };
  }
  const mayWrite = (key: Uint8Array): boolean => hasKey(write, key);
  for (;;) {
    const response = await store.txn.run(call.engine, header, request, { ...options, mayWrite });
    if (response.type === 'refused') {
      return response;
    }
    // The store waits for the locks that the client has no right to resolve, and resolves them.
    const met = response.type === 'status' && response.lock !== undefined ? [response.lock] : locksIn(response);
    const foreign = met.filter(({ key, primary, secondaries }) => ![key, primary, ...secondaries].every(mayWrite));
    if (options.resolvesLocks !== true || foreign[0] === undefined) {
      return withoutForeignKeys(response, read);
    }
    if (!(await store.backend.locks.wait(foreign, call.nowMs, holdUntilMs(header, call.nowMs)))) {
      return { type: 'refused', error: serverIsBusy(describeLock(foreign[0])) };
    }
  }
}

/** A hidden key becomes the empty key, to which no user has a right. Leaving out a secondary would let a client decide wrongly. */
function withoutForeignKeys(response: TxnResponse, read: readonly KeyRange[]): TxnResponse {
  const shown = (key: Uint8Array): Uint8Array => (hasKey(read, key) ? key : EMPTY_BYTES);
  const lockOf = (lock: LockInfo): LockInfo => ({
    ...lock,
    primary: shown(lock.primary),
    secondaries: lock.secondaries.map(shown),
  });
  const errorOf = (error: KeyError): KeyError => {
    if (error.type === 'deadlock') {
      const cycle = error.cycle.map((wait) => ({ ...wait, key: shown(wait.key), tag: EMPTY_BYTES }));
      return { ...error, lock: lockOf(error.lock), cycle };
    }
    return 'lock' in error ? { ...error, lock: lockOf(error.lock) } : error;
  };
  switch (response.type) {
    case 'failed':
      return { ...response, errors: response.errors.map(errorOf) };
    case 'entries':
      return {
        ...response,
        entries: response.entries.map((entry) =>
          entry.error === undefined ? entry : { key: entry.key, error: errorOf(entry.error) },
        ),
      };
    case 'locks':
    case 'secondaries':
      return { ...response, locks: response.locks.map(lockOf) };
    case 'status':
      return { ...response, lock: response.lock && lockOf(response.lock) };
    case 'acquired':
    case 'done':
    case 'prewritten':
    case 'resolved':
    case 'versioning-state':
      return response;
  }
}
