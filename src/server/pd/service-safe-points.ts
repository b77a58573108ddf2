/** What a caller may do with service safe points, which newer TiKV clients call barriers. */
import { RpcError, RpcStatus, type ServerCall } from '../../env/net.ts';
import type { ServiceSafePoint } from '../../pd/state/pd-state.ts';
import { denialOf } from '../../rpc/roles.ts';
import type { ServiceContext } from './context.ts';

const NAME_BYTES_MAX = 256;
const READ_SECONDS_MAX = 600;
const WRITE_SECONDS_MAX: number = 7 * 86_400;
/** Users and callers with the role `read` get only half of both limits, so that they cannot lock out a backup. */
const SERVICES_MAX = 8_192;
const WAITING_MAX = 8_192;
const SERVICES_PER_USER_MAX = 512;

/** Each user, and each certificate with the role `read`, has names of its own, so it cannot move or drop the safe point of another caller. */
export function storedName(name: string, { role, caller }: ServerCall): string {
  if (role === 'user') {
    return `${name}@user:${caller?.name}`;
  }
  return role === 'read' ? `${name}@${caller?.fingerprint.substring(0, 32).toUpperCase() ?? 'read'}` : name;
}

/** A user sees only its own safe points. */
export const isVisible = (id: string, call: ServerCall): boolean =>
  call.role !== 'user' || id.endsWith(storedName('', call));

/** Registers a service safe point, or drops it if `ttlSeconds` is not positive. Returns the lowest one. */
export function updateService(
  context: ServiceContext,
  call: ServerCall,
  { name, ttlSeconds, ts }: { readonly name: string; readonly ttlSeconds: number; readonly ts: bigint },
): Promise<ServiceSafePoint | undefined> {
  const { safePoints } = context.node;
  const { role = 'admin' } = call;
  const nameBytes = Buffer.byteLength(name);
  if (nameBytes > NAME_BYTES_MAX && (ttlSeconds > 0 || !safePoints.has(name))) {
    throw new RpcError(
      RpcStatus.INVALID_ARGUMENT,
      `the name of a service safe point has ${nameBytes} bytes, but the limit is ${NAME_BYTES_MAX}`,
    );
  }
  const [needed, secondsMax] =
    ttlSeconds > WRITE_SECONDS_MAX ? (['admin', WRITE_SECONDS_MAX] as const) : (['write', READ_SECONDS_MAX] as const);
  const denial =
    ttlSeconds > secondsMax
      ? denialOf(role, needed, `a service safe point for more than ${secondsMax} s`, call.caller?.name)
      : undefined;
  if (denial !== undefined) {
    call.caller?.noteDenial(denial);
    throw new RpcError(RpcStatus.PERMISSION_DENIED, denial);
  }
  const share = role === 'user' || role === 'read' ? 1 / 2 : 1;
  if (safePoints.waiting >= share * WAITING_MAX) {
    throw new RpcError(
      RpcStatus.RESOURCE_EXHAUSTED,
      `${safePoints.waiting} changes of service safe points are waiting: try again later`,
    );
  }
  const id = storedName(name, call);
  const admit = (count: number): void => {
    if (
      role === 'user' &&
      count >= SERVICES_PER_USER_MAX &&
      !safePoints.has(id) &&
      safePoints.services.filter(({ serviceId }) => isVisible(serviceId, call)).length >= SERVICES_PER_USER_MAX
    ) {
      throw new RpcError(
        RpcStatus.RESOURCE_EXHAUSTED,
        `the user ${call.caller?.name} has ${SERVICES_PER_USER_MAX} service safe points, which is its limit: close snapshots`,
      );
    }
    if (count >= share * SERVICES_MAX && !safePoints.has(id)) {
      throw new RpcError(
        RpcStatus.RESOURCE_EXHAUSTED,
        `PD has ${count} service safe points, which is its limit: close snapshots, or run "braid ctl txn release"`,
      );
    }
  };
  // A release is executed even if its client has gone, because the safe point would otherwise hold back garbage collection.
  const requireCaller = context.watchCaller(ttlSeconds > 0 ? call : { caller: call.caller, timeoutMs: undefined });
  return safePoints.updateServiceSafePoint(id, ttlSeconds, ts, admit, requireCaller);
}
