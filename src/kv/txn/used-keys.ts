/** Tells the leader which keys the transaction of a request uses, as far as the request shows them. */
import { equalBytes } from '../../base/bytes.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import { keysOfCommand } from '../../codec/txn-command.ts';
import type { TxnCallOptions, TxnRequest } from '../../codec/txn-request.ts';
import type { RegionId } from '../../base/ids.ts';
import type { TxnStore } from './txn-backend.ts';

/** A prewrite also stands for requests that name no other key, such as the reads of TiKV's clients and the commits. */
const PREWRITE_WEIGHT = 2;

export function noteUsedKeys(
  store: TxnStore,
  region: RegionId,
  request: TxnRequest,
  { otherKey, reason }: TxnCallOptions,
): void {
  if (request.type === 'get') {
    const { keys } = request;
    store.transactionsOf?.(region)?.noteTimestamped(keys.length, otherKey === undefined ? keys : [...keys, otherKey]);
  } else if (request.type === 'prewrite') {
    const keys = keysOfCommand(request);
    const other = [request.primary, otherKey].find((key) => key && !keys.some((own) => equalBytes(own, key)));
    const used = other === undefined ? keys : [...keys, other];
    const watch = store.transactionsOf?.(region);
    watch?.noteTimestamped(keys.length, used, PREWRITE_WEIGHT * used.length);
    watch?.noteReason(reason);
  } else if (request.type === 'commit' || request.type === 'validate' || request.type === 'pessimistic-lock') {
    store.transactionsOf?.(region)?.noteTimestamped(request.keys.length, NO_ITEMS);
  }
}
