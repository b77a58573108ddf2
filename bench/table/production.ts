/** A cluster with TLS, a limited user and an archive, beside a bare cluster, etcd with TLS and, with `--baseline`, another build. */
import { randomUUID } from 'node:crypto';
import { pathToFileURL } from 'node:url';
import type { DataSet, Operation } from '../../src/cli/bench/workload.ts';
import { compareBytes } from '../../src/base/bytes.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { findPeers } from '../contenders.ts';
import { note } from '../report.ts';
import { twoKeys } from '../transactions/ongoing.ts';
import { measure, ratioRow, type Series, type Workload } from './compare.ts';
import { type Context, secondsOf, transactionWarmupMs, untilQuiet } from './context.ts';
import { type System, Systems } from './production-systems.ts';
import { formatRow, type Row } from './rows.ts';
import { untilPlain } from './versioned.ts';
import { untilMerged } from './affinity.ts';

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
  /** The case runs code that V8 has not compiled yet. */
  readonly isCold?: true;
  readonly needsBraid?: true;
  readonly operationOn?: (system: System, data: DataSet) => Operation | Promise<Operation>;
}

function rewriteAnyKeys(system: System, data: DataSet): Operation {
  return (random) => system.rewrite(twoKeys(data, random));
}

function rewriteInTenants(system: System, data: DataSet, firstKeys: readonly number[] = tenantsOf(data)): Operation {
  return (random) => {
    const first = firstKeys[Math.floor(random() * firstKeys.length)] as number;
    return system.rewrite(twoKeys(data, random, { first, count: TENANT_KEYS, step: 1 }));
  };
}

/** Returns the number of each tenant's first key. */
const tenantsOf = ({ settings }: DataSet): number[] =>
  Array.from({ length: Math.floor(settings.keys / TENANT_KEYS) }, (_, i) => i * TENANT_KEYS);

/** Uses the first tenant of each region, because the choice of a split point affects only that tenant. */
async function rewriteAtBoundaries(system: System, data: DataSet): Promise<Operation> {
  const { regions } = await (system.admin as AdminClient).regions();
  const tenantAt = (start: Uint8Array): number | undefined =>
    tenantsOf(data).find((first) => compareBytes(data.key(first + TENANT_KEYS - 1), start) >= 0);
  return rewriteInTenants(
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

const PUTS: Case = { text: 'puts', goals: { bare: 0.8, etcd: 2.5 }, isCold: true };
const TRANSACTIONS: Case = {
  text: 'transactions on any two keys',
  operationOn: rewriteAnyKeys,
  goals: { etcd: 2 },
  isCold: true,
};

/** Plain calls come first, because transactions leave their regions versioned. */
const CASES: readonly Case[] = [
  { text: 'gets', workload: 'get', goals: { baseline: 1 }, isCold: true },
  PUTS,
  TRANSACTIONS,
  { text: 'transactions on any two keys', operationOn: rewriteAnyKeys, goals: { etcd: 0.7 }, clients: 1 },
  { text: 'transactions within one tenant', operationOn: rewriteInTenants },
  { text: 'transactions of the tenants at region boundaries', operationOn: rewriteAtBoundaries, needsBraid: true },
  { text: 'orders of the shop', operationOn: placeOrders, needsBraid: true },
];

function casesOf({ onlyPuts, onlyTransactions }: Context): readonly Case[] {
  if (onlyPuts === true) {
    return [PUTS];
  }
  return onlyTransactions === true ? [TRANSACTIONS] : CASES;
}

async function measureCases(context: Context, system: System): Promise<Map<Case, Series>> {
  const { data } = context;
  const { admin, label } = system;
  const results = new Map<Case, Series>();
  await (admin && untilPlain({ admin }));
  await untilQuiet(context);
  for (const one of casesOf(context).filter(({ needsBraid }) => admin !== undefined || needsBraid !== true)) {
    const { workload = 'put', clients = 64, operationOn } = one;
    const warmup = one.isCold === true ? transactionWarmupMs(context) : context.warmup;
    const side = { ...system, data, ...(operationOn && { operation: await operationOn(system, data) }) };
    if (one === TRANSACTIONS && admin !== undefined && (system.program ?? PROGRAM) === PROGRAM) {
      note(formatRow(await untilMerged(context, admin, { ...side, operation: rewriteAnyKeys(system, data) })));
    }
    const [series] = (await measure({ ...context, warmup }, { workload, clients }, [side])) as [Series];
    results.set(one, series);
    // An archiver that fell behind would make the archive look cheap.
    const lag = system.untilArchived && `, archived ${(await secondsOf(system.untilArchived)).toFixed(1)} s later`;
    note(
      `${label}, ${one.text}: ${series.runs.map(({ perSecond }) => Math.round(perSecond)).join(', ')}/s${lag ?? ''}`,
    );
  }
  return results;
}

/**
 * Only one system runs at a time. In turns, the regions of a waiting cluster would become plain and be converted again, and the
 * background work of four large clusters would take much of a small machine.
 */
export async function* productionPart(context: Context): AsyncIterable<Row> {
  const run = async (open: (start: Systems) => Promise<System>): Promise<Map<Case, Series>> => {
    await using start = new Systems(context);
    return await measureCases(context, await open(start));
  };
  const others = casesOf(context).length === 1 ? [] : [await run((start) => start.bare('bare'))];
  const ours = await run((start) => start.production('production', 'production', context.program));
  if (context.baseline !== undefined) {
    others.push(await run((start) => start.production('baseline', 'production-baseline', context.baseline)));
  }
  if (findPeers(context.peers.filter((name) => name === 'etcd')).length > 0) {
    others.push(await run((start) => start.etcd()));
  }
  for (const [one, series] of ours) {
    for (const other of others.flatMap((results) => results.get(one) ?? [])) {
      const atLeast = one.goals?.[other.label.split(' ')[0] as string];
      const text = `production: ${one.text}, ${one.clients === 1 ? 'one caller' : '64 callers'}, against ${other.label}`;
      yield ratioRow(text, [series, other], atLeast === undefined ? undefined : { atLeast });
    }
  }
}
