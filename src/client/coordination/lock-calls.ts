/** The calls with which a connection changes its claims on a lock, and waits for their turn. */
import { keyText } from '../core/call.ts';
import { answered, type CallKind } from '../core/call-kind.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { refusal } from '../core/wire.ts';
import type { LockReply, LockRequest } from '../../rpc/services/data.ts';
import { byKey } from '../kv/call-routes.ts';
import { otherReply } from '../kv/data-calls.ts';

export type LockArgs = Omit<LockRequest, 'context'>;

export const CHANGE_CLAIMS: CallKind<LockArgs, LockReply> = {
  ...byKey('lock'),
  method: '/braid.data.v1/lock',
  isWrite: true,
  unsupportedHint: 'upgrade every store to braid 0.9.0 or newer',
  transport: {
    type: 'batch',
    encode: (args, context) => ({ $case: 'BraidLock', value: { ...args, context } }),
    decode: (reply) =>
      reply.$case === 'BraidLock'
        ? (refusal(reply.value.regionError, reply.value.error) ?? answered(reply.value))
        : otherReply(reply),
  },
};

export const AWAIT_TURN: CallKind<LockArgs, LockReply> = { ...CHANGE_CLAIMS, isWrite: false, isLongPoll: true };

export const notALock = (key: Uint8Array): InvalidArgumentError =>
  new InvalidArgumentError(`${keyText(key)} cannot be a lock or an election, because it holds other data`, {
    hint: 'a lock is stored under its name, so give locks a prefix of their own, such as "locks/"',
  });
