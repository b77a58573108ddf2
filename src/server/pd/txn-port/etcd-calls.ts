/**
 * The calls of etcd's API that TiKV's transactional clients make. They read the safe point every ten seconds, and fail every read
 * once they have had no answer for 100 seconds. etcd's client asks any member, so followers answer too.
 */
import { compareBytes, equalBytes, fromUtf8, utf8 } from '../../../base/bytes.ts';
import { RpcError, RpcStatus } from '../../../env/net.ts';
import type { RangeRequest } from '../../../gen/etcdserverpb.ts';
import type { Member } from '../../../pd/replication/membership.ts';
import type { ServiceBuilder } from '../../../rpc/service-builder.ts';
import { etcdClusterMethods, etcdKvMethods } from '../../../rpc/services/etcd.ts';
import type { Scheme } from '../config.ts';
import { urlOf } from '../discovery-service.ts';

const SAFE_POINT_NAME = '/tidb/store/gcworker/saved_safe_point';
const SAFE_POINT_KEY: Uint8Array = utf8(SAFE_POINT_NAME);

export interface EtcdSource {
  readonly scheme: Scheme;
  readonly clusterId: () => bigint;
  /** A follower's value may be a moment old. That is harmless, because the stores enforce the safe point. */
  readonly safePoint: () => bigint;
  readonly raiseSafePoint: (safePoint: string) => Promise<void>;
  /** The members with their transaction addresses. */
  readonly members: () => Promise<readonly Member[]>;
}

function asksForSafePoint({ key, rangeEnd }: RangeRequest): boolean {
  if (rangeEnd.length === 0) {
    return equalBytes(key, SAFE_POINT_KEY);
  }
  const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return compareBytes(key, SAFE_POINT_KEY) <= 0 && (isOpen || compareBytes(SAFE_POINT_KEY, rangeEnd) < 0);
}

export function addEtcdCalls(builder: ServiceBuilder, source: EtcdSource): void {
  const header = (): { clusterId: string } => ({ clusterId: String(source.clusterId()) });
  builder
    .unary(etcdKvMethods.range, (request) => {
      const kvs = asksForSafePoint(request) ? [{ key: SAFE_POINT_KEY, value: utf8(String(source.safePoint())) }] : [];
      return { header: header(), kvs, count: kvs.length };
    })
    .unary(etcdKvMethods.put, async ({ key, value }) => {
      const digits = fromUtf8(value);
      if (!equalBytes(key, SAFE_POINT_KEY) || !/^\d{1,20}$/.test(digits) || BigInt(digits) >= 2n ** 64n) {
        throw new RpcError(
          RpcStatus.INVALID_ARGUMENT,
          `braid's PD is not etcd: only a timestamp in decimal digits can be written, and only to ${SAFE_POINT_NAME}`,
        );
      }
      await source.raiseSafePoint(digits);
      return { header: header() };
    })
    .unary(etcdClusterMethods.memberList, async () => ({
      header: header(),
      members: (await source.members()).map((one) => ({
        id: one.id,
        name: one.name,
        clientUrls: [urlOf(one, source.scheme)],
      })),
    }));
}

/** For PD's main port, where a transactional client would work only until the first split. */
export function refuseEtcdCalls(builder: ServiceBuilder, txnAddress: () => string): void {
  const refuse = (): never => {
    const address = txnAddress();
    const advice = address === '' ? 'start this member with --txn-addr to open it' : `connect to ${address}`;
    throw new RpcError(
      RpcStatus.FAILED_PRECONDITION,
      `TiKV's transactional clients need PD's transaction port: ${advice}`,
    );
  };
  builder
    .unary(etcdKvMethods.range, refuse)
    .unary(etcdKvMethods.put, refuse)
    .unary(etcdClusterMethods.memberList, refuse);
}
