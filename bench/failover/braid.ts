/** Three PD members and three stores with default settings, and an SDK client, with proxies between all of them. */
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { Disk } from '../../jepsen-lite/cluster/disk.ts';
import { Member } from '../../jepsen-lite/cluster/member.ts';
import { CLIENTS } from '../../jepsen-lite/network/network.ts';
import { Proxies } from '../../jepsen-lite/network/proxies.ts';
import { utf8 } from '../../src/base/bytes.ts';
import { DataSet } from '../../src/cli/bench/workload.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import { connectWith } from '../../src/client/connect.ts';
import { connectAdmin } from '../../src/client/real.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import type { Net } from '../../src/env/net.ts';
import { realClock, realRng } from '../../src/env/real/index.ts';
import { utf8Codec } from '../../src/client/kv/codecs.ts';
import { json, prefix } from '../../src/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { waitFor } from '../child-process.ts';
import { cutIntoRegions } from '../regions.ts';
import type { Role, System } from './system.ts';

const RECOVERY_MS_MAX = 120_000;
/** Calls of one kind take turns on this many keys, so that they do not conflict while the cluster is slow. */
const KEYS = 100;
/** The plain keys come first. Each transaction writes to the other two regions. */
const SPLIT_KEYS = ['t1', 't2'];
/** Idle regions get this long to hibernate again after a store has returned. */
const HIBERNATION_MS = 5_000;

const names = (kind: string): string[] => [1, 2, 3].map((n) => `${kind}-${n}`);

async function recovered(admin: AdminClient, regionCount: number): Promise<true | undefined> {
  const [{ regions }, members] = await Promise.all([admin.regions(), admin.placementMembers()]);
  const isWhole = regions.every(
    ({ leader, peers, pendingPeers, downPeers }) =>
      leader !== undefined &&
      peers.filter(({ role }) => role === 'voter').length === 3 &&
      pendingPeers.length + downPeers.length === 0,
  );
  return (isWhole && regions.length === regionCount && members.every(({ isAnswering }) => isAnswering)) || undefined;
}

export async function startBraidSystem(directory: string, fail: (error: unknown) => void): Promise<System> {
  const network = await Proxies.open([...names('pd'), ...names('store')], true);
  const pd = names('pd').map((name) => network.addressOf(name));
  const member = (name: string, args: readonly string[]): Member =>
    new Member({
      name,
      args,
      program: PROGRAM,
      network,
      directory,
      fail,
      disk: new Disk(join(directory, name), undefined),
    });
  const founders = names('pd').map((name, i) => `${name}=http://${pd[i]}`);
  const members = names('pd').map((name) => member(name, ['pd', '--name', name, '--initial-cluster', founders.join()]));
  const stores = names('store').map((name) =>
    member(name, ['server', '--pd', pd.join(), '--status-addr', '', '--set', 'storage.ballast-max=1MiB']),
  );
  await Promise.all([...members, ...stores].map((one) => one.start()));

  const admin = await connectAdmin({ pd });
  await admin.setSwitch('merge-checker', false);
  await waitFor('three replicas', RECOVERY_MS_MAX, () => recovered(admin, 1));
  await admin.splitRegion((await admin.region({ key: utf8('') })).region.id, SPLIT_KEYS.map(utf8));

  const grpc = createGrpcNet();
  const net: Net = {
    dial: (address) => grpc.dial(network.detoursOf(CLIENTS)[address] ?? address),
    listen: (...args) => grpc.listen(...args),
  };
  const client = await connectWith({ net, clock: realClock(), rng: realRng(), log: SILENT_LOGGER }, { pd });
  const db = client.withCodec({ key: utf8Codec, value: json<number>() });
  const acknowledged = { 'a/': 0, 'b/': 0, 't1/': 0 };
  const counted = (counter: keyof typeof acknowledged, call: Promise<unknown>): Promise<number> =>
    call.then(() => acknowledged[counter]++);
  let idleRegions = 0;
  return {
    network,
    all: [...members, ...stores],
    calls: {
      put: (n) => db.put(`c/${n % KEYS}`, n),
      get: (n) => db.get(`c/${n % KEYS}`),
      increment: () => counted('a/', db.increment('a/counter', 1)),
      update: (n) =>
        counted(
          'b/',
          db.update(`b/${n % KEYS}`, (value = 0) => value + 1),
        ),
      transaction: (n) =>
        counted(
          't1/',
          db.transaction(async (tx) => {
            tx.put(`t1/${n % KEYS}`, ((await tx.get(`t1/${n % KEYS}`)) ?? 0) + 1);
            tx.put(`t2/${n % KEYS}`, n);
          }),
        ),
    },
    async growTo(count) {
      idleRegions = count - SPLIT_KEYS.length - 1;
      const data = new DataSet({ keys: count, valueBytes: 256, scanLimit: 1, keyPrefix: 'z', seed: 1 });
      await cutIntoRegions(pd.join(), data, idleRegions + 1);
    },
    async nextVictim(role: Role) {
      await waitFor('the recovery', RECOVERY_MS_MAX, () => recovered(admin, SPLIT_KEYS.length + 1 + idleRegions));
      await wait(idleRegions > 0 ? HIBERNATION_MS : 0);
      return waitFor('a leader', RECOVERY_MS_MAX, async () => {
        if (role === 'store') {
          const { leader } = (await admin.region({ key: utf8('') })).region;
          return stores.find(({ storeId }) => storeId === leader?.storeId);
        }
        const leader = (await admin.placementMembers()).find(({ isLeader }) => isLeader);
        return members.find(({ name }) => name === leader?.name);
      });
    },
    async verify() {
      const sumOf = async (start: string): Promise<number> =>
        (await db.scan(prefix(start)).toArray()).reduce((sum, { value }) => sum + value, 0);
      const [stored, expected] = [await Promise.all(Object.keys(acknowledged).map(sumOf)), Object.values(acknowledged)];
      return {
        isRight: stored.join() === expected.join(),
        text: `The counters of increments, updates and transactions are ${stored.join(', ')}; ${expected.join(', ')} were acknowledged.`,
      };
    },
    async close() {
      await Promise.all([client.close(), admin.close()]);
      await grpc.close(0);
    },
  };
}
