/** PD's transaction port. */
import { ClusterDefinition, KVDefinition } from '../../gen/etcdserverpb.ts';
import { type MethodsOf, methodsOf } from '../method.ts';

export const etcdKvMethods: MethodsOf<typeof KVDefinition> = methodsOf(KVDefinition);
export const etcdClusterMethods: MethodsOf<typeof ClusterDefinition> = methodsOf(ClusterDefinition);
