/** The smallest call that only the leader of a region answers. It reads no key, so a user needs no right for it. */
import { dataMethods } from '../../rpc/services/data.ts';
import type { CallKind } from '../core/call-kind.ts';
import type { Call } from '../core/call.ts';
import { batched } from '../core/wire.ts';

/** It is routed like the call that is its argument. */
export const FIND_LEADER: CallKind<Call, undefined> = {
  method: dataMethods.get.path,
  isWrite: false,
  isLeaderSearch: true,
  routingKey: ({ kind, args }) => kind.routingKey(args),
  isDescending: ({ kind, args }) => kind.isDescending?.(args) === true,
  payloadBytes: () => 0,
  describe: (call) => `the search for a leader for ${call.describe()}`,
  ...batched(
    'BraidGet',
    (_: Call, context) => ({ context, keys: [] }),
    () => undefined,
  ),
};
