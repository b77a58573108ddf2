/** A cluster with TLS, a limited user and an archive, beside a bare cluster, etcd with TLS and, with `--baseline`, another build. */
import { randomUUID } from 'node:crypto';
import { pathToFileURL } from 'node:url';
import type { DataSet, Operation } from '../../src/cli/bench/workload.ts';
import { compareBytes } from '../../src/base/bytes.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { findPeers } from '../contenders.ts';
import { scratchDirectory } from '../scratch.ts';
import { twoKeys } from '../transactions/ongoing.ts';
import { measure, ratioRow, type Series, type Workload } from './compare.ts';
import { type Context, secondsOf, transactionWarmupMs, untilQuiet } from './context.ts';
import { type System, Systems } from './production-systems.ts';
import type { Row } from './rows.ts';

/** The keys of a tenant differ only in their last three digits. */
const TENANT_KEYS = 1_000;
const CUSTOMERS = 100;

interface Shop {
  saveUser(id: string, user: { name: string; email: string }): Promise<boolean>;
  placeOrder(customer: string, id: string, order: { item: string; cents: number }): Promise<Date | undefined>;
}

interface Case extends Partial<Workload> {
  readonly text: string;
  /** The least ratio to each other system, by the first word of its label. */
  readonly goals?: Readonly<Record<string, number>>;
  readonly warmsTransactions?: true;
  readonly needsBraid?: true;
  readonly operationOn?: (system: System, data: DataSet) => Operation | Promise<Operation>;
}

function swapAnyKeys(system: System, data: DataSet): Operation {
  return (random) => system.swap(twoKeys(data, random));
}

function swapInTenants(system: System, data: DataSet, firstKeys: readonly number[] = tenantsOf(data)): Operation {
  return (random) => {
    const first = firstKeys[Math.floor(random() * firstKeys.length)] as number;
    return system.swap(twoKeys(data, random, { first, count: TENANT_KEYS, step: 1 }));
  };
}

/** Returns the number of each tenant's first key. */
const tenantsOf = ({ settings }: DataSet): number[] =>
  Array.from({ length: Math.floor(settings.keys / TENANT_KEYS) }, (_, i) => i * TENANT_KEYS);

/** Uses the first tenant of each region, because the choice of a split point affects only that tenant. */
async function swapAtBoundaries(system: System, data: DataSet): Promise<Operation> {
  const { regions } = await (system.admin as AdminClient).regions();
  const tenantAt = (start: Uint8Array): number | undefined =>
    tenantsOf(data).find((first) => compareBytes(data.key(first + TENANT_KEYS - 1), start) >= 0);
  return swapInTenants(
    system,
    data,
    regions.flatMap(({ range }) => tenantAt(range.start) ?? []),
  );
}

/** Each build runs its own example, which uses that build's SDK. */
async function placeOrders({ db, program = PROGRAM }: System): Promise<Operation> {
  const example = new URL('../../examples/shop/shop.ts', pathToFileURL(program));
  const { openShop } = (await import(example.href)) as { openShop: (db: Braid) => Shop };
  const shop = openShop((db as Braid).with({ timeoutMs: 60_000 }));
  const customers = Array.from({ length: CUSTOMERS }, (_, i) => `c${i}`);
  await Promise.all(customers.map((id) => shop.saveUser(id, { name: id, email: `${id}@example.com` })));
  return async (random) => {
    const customer = `c${Math.floor(random() * CUSTOMERS)}`;
    if ((await shop.placeOrder(customer, randomUUID(), { item: 'tea', cents: 450 })) === undefined) {
      throw new Error(`the shop does not know the customer ${customer}`);
    }
  };
}

/** Plain calls come first, because transactions leave their regions versioned. */
const CASES: readonly Case[] = [
  { text: 'gets', workload: 'get', goals: { baseline: 1 } },
  { text: 'puts', goals: { bare: 0.8 } },
  { text: 'transactions on any two keys', operationOn: swapAnyKeys, goals: { etcd: 1.2 }, warmsTransactions: true },
  { text: 'transactions on any two keys', operationOn: swapAnyKeys, goals: { etcd: 0.7 }, clients: 1 },
  { text: 'transactions within one tenant', operationOn: swapInTenants },
  { text: 'transactions of the tenants at region boundaries', operationOn: swapAtBoundaries, needsBraid: true },
  { text: 'orders of the shop', operationOn: placeOrders, needsBraid: true },
];

async function* compare(context: Context, one: Case, systems: readonly System[]): AsyncIterable<Row> {
  const { data } = context;
  const { workload = 'put', clients = 64, operationOn } = one;
  const text = `production: ${one.text}, ${clients === 1 ? 'one caller' : `${clients} callers`}`;
  const sides = await Promise.all(
    systems
      .filter(({ db }) => db !== undefined || one.needsBraid !== true)
      .map(async (system) => ({ ...system, data, ...(operationOn && { operation: await operationOn(system, data) }) })),
  );
  const warmup = one.warmsTransactions === true ? transactionWarmupMs(context) : context.warmup;
  // Ours has the last turn, so that a backlog of its archiver is still there when it is measured.
  const [ours, ...others] = (
    await measure({ ...context, warmup }, { workload, clients }, sides.toReversed())
  ).toReversed();
  const seconds = await secondsOf(async () => systems[0]?.untilArchived?.());
  for (const other of others) {
    const atLeast = one.goals?.[other.label.split(' ')[0] as string];
    const row = ratioRow(
      `${text}, against ${other.label}`,
      [ours as Series, other],
      atLeast === undefined ? undefined : { atLeast },
    );
    yield { ...row, detail: `${row.detail}; archived ${seconds.toFixed(1)} s later` };
  }
}

export async function* productionPart(context: Context): AsyncIterable<Row> {
  using scratch = scratchDirectory(context.dir);
  await using start = new Systems(context, scratch.path);
  const systems = [await start.production('production', context.program), await start.bare('bare')];
  if (context.baseline !== undefined) {
    systems.push(await start.production('baseline', context.baseline));
  }
  if (findPeers(context.peers.filter((name) => name === 'etcd')).length > 0) {
    systems.push(await start.etcd());
  }
  await untilQuiet(context);
  for (const one of CASES) {
    yield* compare(context, one, systems);
  }
}
