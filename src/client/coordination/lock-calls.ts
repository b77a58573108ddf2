/** The calls with which a connection changes its claims on a lock, and waits for their turn. */
import { keyText } from '../core/call.ts';
import type { CallKind } from '../core/call-kind.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { batched } from '../core/wire.ts';
import type { LockReply, LockRequest } from '../../rpc/services/data.ts';
import { byKey } from '../kv/call-routes.ts';

export type LockArgs = Omit<LockRequest, 'context'>;

export const CHANGE_CLAIMS: CallKind<LockArgs, LockReply> = {
  ...byKey('lock'),
  method: '/braid.data.v1/lock',
  isWrite: true,
  ...batched(
    'BraidLock',
    (args: LockArgs, context) => ({ ...args, context }),
    (reply) => reply,
  ),
};

export const AWAIT_TURN: CallKind<LockArgs, LockReply> = { ...CHANGE_CLAIMS, isWrite: false, isLongPoll: true };

export const notALock = (key: Uint8Array): InvalidArgumentError =>
  new InvalidArgumentError(`${keyText(key)} cannot be a lock or an election, because it holds other data`, {
    hint: 'a lock is stored under its name, so give locks a prefix of their own, such as "locks/"',
  });
