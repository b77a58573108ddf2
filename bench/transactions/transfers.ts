/** Transfers between two random accounts, in one region and across two, beside etcd's Txn. */
import { BraidTarget } from '../../src/cli/bench/braid-target.ts';
import type { DataSet, Operation } from '../../src/cli/bench/workload.ts';
import { findEtcd, startEtcd } from '../etcd/etcd-cluster.ts';
import { GrpcSession } from '../etcd/grpc-session.ts';
import { cutIntoRegions } from '../regions.ts';
import { note } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';
import { ratioRow, type Series } from '../table/compare.ts';
import { dataSet } from '../table/context.ts';
import { type Bank, braidBank, etcdBank, openAccounts, verifyTotal } from './accounts.ts';
import { measureSides, type Part, startConnected } from './context.ts';

const CLIENTS = [64, 256];
const ETCD_CONNECTIONS = 4;

/** One account is in the lower half and one in the upper, so that with two regions every transfer crosses the boundary. */
export const transferIn =
  (bank: Bank, data: DataSet): Operation =>
  (random) => {
    const half = Math.floor(data.settings.keys / 2);
    const [low, high] = [data.key(Math.floor(random() * half)), data.key(half + Math.floor(random() * half))];
    return random() < 0.5 ? bank.transfer(low, high) : bank.transfer(high, low);
  };

async function startEtcdBank(parent: string): Promise<Bank & AsyncDisposable> {
  const directory = scratchDirectory(parent);
  const cluster = await startEtcd(directory.path);
  const session = new GrpcSession(cluster.leaderEndpoint, ETCD_CONNECTIONS);
  note(`etcd ${cluster.version}`);
  return {
    ...etcdBank(session),
    [Symbol.asyncDispose]: async () => {
      await session.close();
      await cluster.stop();
      directory[Symbol.dispose]();
    },
  };
}

export const transfers: Part = async function* (context) {
  if (findEtcd() === undefined) {
    throw new Error('etcd is not on the PATH; install it, or name only the other parts');
  }
  const data = dataSet(context.accounts, 0, 'account/');
  await using one = await startConnected(context);
  await using two = await startConnected(context);
  await using etcd = await startEtcdBank(context.dir);
  await cutIntoRegions(two.pd, data, 2);
  const banks = Object.entries({ 'one region': braidBank(one.db), 'two regions': braidBank(two.db), etcd });
  for (const [, bank] of banks) {
    await openAccounts(bank, data);
  }
  for (const clients of CLIENTS) {
    // The driver calls only `operation`. It takes nothing but a name from the target.
    const subject = { workload: 'put' as const, target: new BraidTarget(one.db), data, clients };
    const sides = banks.map(([label, bank]) => ({ ...subject, label, operation: transferIn(bank, data) }));
    const [within, across, peer] = (await measureSides(context, sides)) as [Series, Series, Series];
    yield ratioRow(`transfers in one region, ${clients} clients, against etcd`, [within, peer], { atLeast: 1 });
    yield ratioRow(`transfers across regions, ${clients} clients, against etcd`, [across, peer], { atLeast: 1 });
  }
  for (const [label, bank] of banks) {
    await verifyTotal(bank, data);
    note(`${label}: the total of all accounts is unchanged`);
  }
};
