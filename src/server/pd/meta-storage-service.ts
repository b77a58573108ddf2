/**
 * meta_storagepb.MetaStorage: clients look here for separate router and timestamp services. There are none, so every
 * range is empty.
 */
import { metaStorageMethods } from '../../rpc/services/meta-storage.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';

export function addMetaStorageService(builder: LeaderServiceBuilder, context: ServiceContext): void {
  builder.checked(metaStorageMethods.get, () => ({
    header: { clusterId: context.header().clusterId, error: undefined, revision: 1 },
    kvs: [],
    more: false,
    count: 0,
  }));
}
