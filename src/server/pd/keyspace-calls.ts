/** A client of API V2 loads its keyspace first, so the refusal of this call is what its user sees. */
import { RpcError, RpcStatus } from '../../env/net.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';

const REASON = 'braid does not support API V2 and keyspaces: use API V1, and separate data by key prefixes';

export function refuseKeyspaces(builder: ServiceBuilder): void {
  builder.rawUnary('/keyspacepb.Keyspace/LoadKeyspace', () =>
    Promise.reject(new RpcError(RpcStatus.UNIMPLEMENTED, REASON)),
  );
}
