/** The waits of pessimistic transactions, as stores and PD exchange them. */
import { copyBytes } from '../base/bytes.ts';
import type { LockWait as WireWait } from '../gen/braid/placement/v1/placement.ts';
import type { LockWait } from '../meta/txn.ts';

export const waitToWire = (wait: LockWait): WireWait => ({
  ...wait,
  waiter: String(wait.waiter),
  holder: String(wait.holder),
});

export const waitFromWire = ({ waiter, holder, key, tag }: WireWait): LockWait => ({
  waiter: BigInt(waiter),
  holder: BigInt(holder),
  key: copyBytes(key),
  tag: copyBytes(tag),
});
