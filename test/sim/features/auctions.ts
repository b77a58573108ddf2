/**
 * An auction is a record and an index entry that expire together. A bidder reads the record just before that and writes a bid, while
 * closers look whether the auction is over and read the bid.
 *
 *   F1  A closer that finds the auction over has read its final bid.
 */
import { prefix } from '../../../src/client/kv/ranges.ts';
import { WorldError } from '../world-error.ts';
import { type Round, unlessFailed } from './workload.ts';

const CLOSERS = 3;

/** The bid is the last key, so a scan that takes several pages reads it no earlier than the others. */
const keysOf = (name: string) => ({ index: `${name}/index`, record: `${name}/record`, bid: `${name}/top-bid` });

/** Each resolves to the bid, or to undefined while the auction is open. */
const WAYS_TO_CLOSE = {
  'a transaction that counts the index': ({ other, name }: Round) =>
    other.transaction(async (tx) => {
      const { index, bid } = keysOf(name);
      return (await tx.count(prefix(index))).keys === 0 ? ((await tx.get(bid)) ?? 0) : undefined;
    }),
  'a transaction that reads the bid and counts the index in one call': ({ other, name }: Round) =>
    other.transaction(async (tx) => {
      const { index, bid } = keysOf(name);
      const [highest, { keys }] = await Promise.all([tx.get(bid), tx.count(prefix(index))]);
      return keys === 0 ? (highest ?? 0) : undefined;
    }),
  'a transaction that scans': ({ other, name }: Round) =>
    other.transaction(async (tx) => bidIn(name, await tx.scan(prefix(`${name}/`)).toArray())),
  'a scan': async ({ other, name, read }: Round) =>
    bidIn(name, await other.scan(prefix(`${name}/`), { read }).toArray()),
  'two gets': async ({ other, name, read }: Round) => {
    const { index, bid } = keysOf(name);
    return (await other.has(index, { read })) ? undefined : ((await other.get(bid, { read })) ?? 0);
  },
};
type Way = keyof typeof WAYS_TO_CLOSE;

function bidIn(name: string, rows: readonly { readonly key: string; readonly value: number }[]): number | undefined {
  const { index, bid } = keysOf(name);
  return rows.some(({ key }) => key === index) ? undefined : (rows.find(({ key }) => key === bid)?.value ?? 0);
}

export async function holdAuction(round: Round): Promise<void> {
  const { rng, db, name, ttlMs } = round;
  const { index, record, bid } = keysOf(name);
  const opening = db.transaction((tx) => {
    tx.put(record, 1, { ttlMs });
    tx.put(index, 1, { ttlMs });
    return true;
  });
  const until = (await unlessFailed(opening)) && (await round.aimAt(record));
  if (!until) {
    return;
  }
  const leadMs = rng.pick([4, 12, 30]) * rng.float();
  const bidding = db.transaction(async (tx) => {
    if ((await tx.get(record)) !== undefined) {
      await until(-leadMs);
      tx.put(bid, 1);
    }
  });
  // One kind of closer at a time, because one that removes the record would hide the faults of one that only removes the index entry.
  const way = rng.pick<Way>(['a scan', ...(Object.keys(WAYS_TO_CLOSE) as Way[])]);
  const closings = Array.from({ length: CLOSERS }, async (_, n) => {
    await until(3 * n * rng.float());
    return unlessFailed(WAYS_TO_CLOSE[way](round));
  });
  const [closedAt] = await Promise.all([Promise.all(closings), unlessFailed(bidding)]);
  const final = await unlessFailed(db.getMany([bid]).then(([value]) => value ?? 0));
  for (const seen of closedAt) {
    if (seen !== undefined && final !== undefined) {
      round.count(`auctions closed ${final === 0 ? 'without' : 'with'} a bid`);
      if (seen !== final) {
        const how = `${way}${way.includes('transaction') ? '' : ` at a ${round.read}`}`;
        throw new WorldError('F1', `${how} closed ${name} at ${seen}, but ${final} was accepted`);
      }
    }
  }
}
