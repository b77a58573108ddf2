/** What PD has checked when a change arrived may be out of date after the change has waited. */
import type { Clock } from '../../env/clock.ts';
import { RpcError, RpcStatus, type ServerCall } from '../../env/net.ts';
import type { CallerCheck } from '../../pd/change-queue.ts';
import { DENIED } from '../../rpc/roles.ts';
import type { AccessGate } from '../access/access-gate.ts';

export type EnforcedGate = Pick<AccessGate, 'enforce'>;

export type WaitingCall = Pick<ServerCall, 'caller' | 'timeoutMs' | 'onClose'>;

/** A call may wait several times, and keeps the deadline that it had before the first wait. */
const checks = new WeakMap<WaitingCall, CallerCheck>();

/** Call this before a wait. It returns a check that throws if the caller has lost its rights or no longer waits for the answer. */
export function watchCaller(clock: Clock, gate: EnforcedGate | undefined, call: WaitingCall): CallerCheck {
  const check = checks.get(call) ?? newCheck(clock, gate, call);
  checks.set(call, check);
  return check;
}

function newCheck(clock: Clock, gate: EnforcedGate | undefined, call: WaitingCall): CallerCheck {
  const deadlineMs = clock.monoMs() + (call.timeoutMs ?? Infinity);
  let isClosed = false;
  call.onClose?.(() => {
    isClosed = true;
  });
  return () => {
    gate?.enforce();
    if (call.caller?.isEvicted === true) {
      throw new RpcError(RpcStatus.PERMISSION_DENIED, `${DENIED}the certificate has lost its rights`);
    }
    if (clock.monoMs() > deadlineMs) {
      throw new RpcError(RpcStatus.DEADLINE_EXCEEDED, 'the deadline passed while the call waited');
    }
    if (isClosed) {
      throw new RpcError(RpcStatus.CANCELLED, 'the client has disconnected');
    }
  };
}
