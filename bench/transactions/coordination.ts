/** Lock hand-overs beside etcd's lock service, and increments of one hot key beside puts. */
import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { BraidTarget } from '../../src/cli/bench/braid-target.ts';
import type { Operation } from '../../src/cli/bench/workload.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { connect } from '../../src/client/real.ts';
import { findEtcd, startEtcd } from '../etcd/etcd-cluster.ts';
import { GrpcSession } from '../etcd/grpc-session.ts';
import { lengthDelimited } from '../etcd/messages.ts';
import { scratchDirectory } from '../scratch.ts';
import { ratioRow } from '../table/compare.ts';
import { dataSet } from '../table/context.ts';
import { fieldsOf, numberOf } from './accounts.ts';
import { measureSides, type Part, startConnected } from './context.ts';

const NAME = 'lock';
const LEASE_SECONDS = 3_600;
const CASES = [
  { clients: 1, connections: 1 },
  { clients: 32, connections: 1 },
  { clients: 32, connections: 4 },
  { clients: 32, connections: 32 },
];

/** Takes the lock, and returns the function that releases it. */
type Contender = () => Promise<() => Promise<unknown>>;

const varint = (field: number): number => field << 3;

const braidContender =
  (db: Braid): Contender =>
  async () => {
    const lock = await db.lock(NAME);
    return () => lock.release();
  };

/** etcd tells contenders apart by their leases. */
async function etcdContender(session: GrpcSession): Promise<Contender> {
  const grant = new BinaryWriter().uint32(varint(1)).int64(LEASE_SECONDS).finish();
  const lease = numberOf(await session.call('/etcdserverpb.Lease/LeaseGrant', grant), 2);
  const request = new BinaryWriter().uint32(lengthDelimited(1)).string(NAME).uint32(varint(2)).int64(lease).finish();
  return async () => {
    const [key] = fieldsOf(await session.call('/v3lockpb.Lock/Lock', request), 2) as [Uint8Array];
    return () =>
      session.call('/v3lockpb.Lock/Unlock', new BinaryWriter().uint32(lengthDelimited(1)).bytes(key).finish());
  };
}

const handOver =
  (idle: Contender[]): Operation =>
  async () => {
    const contender = idle.pop() as Contender;
    try {
      await (await contender())();
    } finally {
      idle.push(contender);
    }
  };

export const locks: Part = async function* (context) {
  if (findEtcd() === undefined) {
    throw new Error('etcd is not on the PATH; install it, or name only the other parts');
  }
  await using braid = await startConnected(context);
  using directory = scratchDirectory(context.dir);
  const etcd = await startEtcd(directory.path);
  await using _ = { [Symbol.asyncDispose]: () => etcd.stop() };
  for (const { clients, connections } of CASES) {
    const dbs = await Promise.all(Array.from({ length: connections }, () => connect({ pd: braid.pd })));
    const session = new GrpcSession(etcd.leaderEndpoint, connections);
    try {
      const ours = Array.from({ length: clients }, (_, i) => braidContender(dbs[i % connections] as Braid));
      const theirs = await Promise.all(ours.map(() => etcdContender(session)));
      // The driver calls only `operation`.
      const subject = { workload: 'put' as const, target: new BraidTarget(braid.db), data: dataSet(1), clients };
      const series = await measureSides(context, [
        { ...subject, label: 'braid', operation: handOver(ours) },
        { ...subject, label: 'etcd', operation: handOver(theirs) },
      ]);
      yield ratioRow(`lock hand-overs, contenders: ${clients}, connections: ${connections}, against etcd`, series, {
        atLeast: 1,
      });
    } finally {
      await Promise.all([session, ...dbs].map((client) => client.close()));
    }
  }
};

export const increments: Part = async function* (context) {
  await using braid = await startConnected(context);
  const puts = { workload: 'put' as const, target: new BraidTarget(braid.db), data: dataSet(10_000, 16), clients: 256 };
  const operation = async (): Promise<void> => void (await braid.db.increment('hot'));
  const series = await measureSides(context, [
    { ...puts, label: 'increments', operation },
    { ...puts, label: 'puts' },
  ]);
  yield ratioRow('increments of one key, 256 clients, against puts of 16 bytes', series, { atLeast: 0.5 });
};
