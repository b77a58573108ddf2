/**
 * Counts what calls cost in a healthy cluster. Background work is counted too, so each read is repeated until its own cost dominates.
 *
 *   Q1  A read scans a few records for each row that it returns, and adds no entry to the log of a region or of PD.
 *   Q2  A scan removes the expired values in its way in a few log entries.
 *   Q3  After the deadline of its calls, a client sends nothing more for them, and stores execute none that they had not proposed.
 */
import type { Braid } from '../../../src/client/kv/kv.ts';
import { prefix, range } from '../../../src/client/kv/ranges.ts';
import { dataKey, keyStateKey } from '../../../src/engine/keyspace.ts';
import { toBytes, toText } from '../full-clients.ts';
import type { FullWorld } from '../full-world.ts';
import { WorldError } from '../world-error.ts';
import { insist } from './progress.ts';

const PREFIX = 'row/';
/** Old values are left out, because mostly the collection scans them. */
const COUNTED = [dataKey, keyStateKey].map((keyIn) => toText(keyIn(toBytes(PREFIX))));
const ROWS = 100;
const REPEATS = 30;
const TTL_MS = 200;
const RECORDS_PER_ROW = 6;
/** What the collection, the size checks and PD's clock may add meanwhile. */
const BACKGROUND = { records: 8 * ROWS, entries: 20, 'PD writes': 15 };
const DEADLINE_MS = 100;

const keyOf = (n: number): string => `${PREFIX}${String(n).padStart(3, '0')}`;
const repeat = <T>(call: (n: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length: REPEATS }, (_, n) => call(n)));

async function withinBudget(
  world: FullWorld,
  invariant: string,
  what: string,
  rows: number,
  work: () => Promise<unknown>,
): Promise<void> {
  const { cluster } = world;
  // A transfer of PD's leadership that was requested during the faults may come late.
  while (cluster.pdLeader.watched === undefined) {
    await world.sleep(DEADLINE_MS);
  }
  const { log } = cluster.pdLeader.watched;
  const entries = (): number =>
    [...cluster.invariants.model.regions.values()].reduce((sum, { index }) => sum + index, 0);
  const cost = { records: 0, entries: -entries(), 'PD writes': 0 };
  const propose = log.propose.bind(log);
  log.propose = (...args) => {
    cost['PD writes']++;
    return propose(...args);
  };
  cluster.onScanned = (key) => (cost.records += Number(COUNTED.some((start) => toText(key).startsWith(start))));
  await work();
  cluster.onScanned = undefined;
  log.propose = propose;
  cost.entries += entries();
  const budget = { ...BACKGROUND, records: BACKGROUND.records + rows * RECORDS_PER_ROW };
  for (const name of ['records', 'entries', 'PD writes'] as const) {
    if (cost[name] > budget[name]) {
      throw new WorldError(invariant, `${what} cost ${cost[name]} ${name}, and the budget is ${budget[name]}`);
    }
  }
  world.countCheck('budgets');
}

/** Writes to a versioned region wait for PD, which answers only after their deadline. */
async function abandonWrites(world: FullWorld, db: Braid): Promise<void> {
  const { network, machines, invariants } = world.cluster;
  const sentBytes = (): number =>
    [...machines.keys()].reduce((sum, id) => sum + network.line('meter', `store-${id}`).sentBytes, 0);
  const block = (from: string, to: string): boolean => from.startsWith('pd') && to.startsWith('store');
  await db.transaction((tx) => tx.put(keyOf(0), 'v'));
  network.blocks.add(block);
  await repeat((n) => db.put(keyOf(n), 'late', { timeoutMs: DEADLINE_MS }).catch(() => undefined));
  const before = sentBytes();
  await world.sleep(3 * DEADLINE_MS);
  network.blocks.delete(block);
  await world.sleep(3 * DEADLINE_MS);
  const written = [...invariants.model.versions.values()].filter((all) => all.at(-1)?.value === 'late').length;
  const sent = sentBytes() - before;
  if (written > 0 || sent > REPEATS * keyOf(0).length) {
    throw new WorldError(
      'Q3',
      `after the deadline of ${REPEATS} puts, ${written} were executed and ${sent} bytes were sent`,
    );
  }
}

export async function checkCosts(world: FullWorld): Promise<void> {
  const rng = world.cluster.rng.fork('costs');
  const client = await world.cluster.connect('meter', { timeoutMs: 20_000 });
  const db = client.braid;
  const options = { limit: 1, reverse: rng.chance(0.5), details: rng.chance(0.5) };
  const first = (): Promise<unknown> => db.scan(prefix(PREFIX), options).toArray();
  const reads = (what: string, read: (n: number) => Promise<unknown>): Promise<void> =>
    withinBudget(world, 'Q1', `${REPEATS} ${what}`, REPEATS, () => repeat(read));
  // One row at the far end of the scan outlives the others.
  const [from, to] = options.reverse ? [1, ROWS + 1] : [0, ROWS];
  const fill = (ttl: { ttlMs?: number }): Promise<unknown> =>
    db.writeMany(Array.from({ length: ROWS }, (_, n) => ({ type: 'put', key: keyOf(from + n), value: 'v', ...ttl })));
  await insist(world, () => db.put(keyOf(options.reverse ? 0 : ROWS), 'v'));

  await fill({ ttlMs: TTL_MS });
  await world.sleep(2 * TTL_MS);
  await withinBudget(world, 'Q2', `a scan over ${ROWS} expired values`, ROWS, first);
  await fill({});
  await reads('scans of one row', first);
  await reads('gets', (n) => db.get(keyOf(n), { read: n % 2 === 0 ? 'leader' : 'follower' }));
  await db.deleteRange(range(keyOf(from), keyOf(to)));
  await reads('scans of the row after the tombstones of a range', first);
  await fill({});
  await db.transaction((tx) => tx.get(PREFIX));
  await reads('transactions that scan one row', () =>
    db.transaction((tx) => tx.scan(prefix(PREFIX), options).toArray()),
  );
  await reads('snapshots', async () => (await db.snapshot({ range: prefix(PREFIX) })).close());
  await db.deleteRange(range(keyOf(from), keyOf(to)));
  await reads('scans of the row after a deleted range', first);
  await abandonWrites(world, db);
  client.kill();
}
