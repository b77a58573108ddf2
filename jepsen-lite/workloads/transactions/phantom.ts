/** Transactions put a key into a range only if they find it empty. Other transactions and plain calls empty it again. */
import { range } from '../../../src/client/kv/ranges.ts';
import type { Response } from '../../history.ts';
import { type Actor, after, type Row, type TransactionWorkload } from './actor.ts';

const rangeOf = ({ keys }: Actor): { readonly start: string; readonly end: string } => ({
  start: keys[0] as string,
  end: after(keys.at(-1) as string),
});

const answer = (rows: readonly Row[]): Response => ({ f: 'elements', elements: rows.map(([, element]) => element) });

function claim(actor: Actor): Promise<unknown> {
  const { rng, keys, unique, record, transactor } = actor;
  const { start, end } = rangeOf(actor);
  const [key, element, reverse] = [rng.pick(keys), unique(), rng.chance(0.3)];
  // Reading each absent key must keep claims apart just as reading the range does.
  const scans = rng.chance(0.8);
  return record({ f: 'claim', start, end, key, element }, () =>
    transactor.transact(async (tx) => {
      const elements = scans
        ? (await tx.scan(start, end, reverse)).map(([, value]) => value)
        : (await tx.getMany(keys)).filter((value) => value !== null);
      if (elements.length === 0) {
        tx.set(key, element);
      }
      return { f: 'elements', elements };
    }),
  );
}

function release(actor: Actor): Promise<unknown> {
  const { start, end } = rangeOf(actor);
  return actor.record({ f: 'release', start, end }, () =>
    actor.transactor.transact(async (tx) => {
      const rows = await tx.scan(start, end, false);
      rows.forEach(([key]) => tx.set(key, null));
      return answer(rows);
    }),
  );
}

function clear(actor: Actor): Promise<unknown> {
  const { rng, db, keys, record } = actor;
  const { start, end } = rangeOf(actor);
  const key = rng.chance(0.5) ? rng.pick(keys) : undefined;
  return record({ f: 'clear', start, end }, async () => {
    await (key === undefined ? db.deleteRange(range(start, end)) : db.delete(key));
    return { f: 'done' };
  });
}

const inspect: TransactionWorkload['readAll'] = (actor) => {
  const { start, end } = rangeOf(actor);
  return actor.record({ f: 'inspect', start, end }, () =>
    actor.transactor.look(async (snapshot) => answer(await snapshot.scan(start, end, false))),
  );
};

export const PHANTOM: TransactionWorkload = {
  readAll: inspect,
  step: (actor) => {
    const { rng, plainShare, transactor, keys, nearKeys } = actor;
    // A plain removal hides what the range held, so there are fewer of them than in the other workloads.
    if (rng.chance(plainShare / 2)) {
      return clear(actor);
    }
    // Snapshot isolation permits the write skew of two claims.
    const mayClaim = transactor.isolation === 'serializable';
    if (nearKeys !== undefined) {
      return (
        mayClaim && nearKeys.length === keys.length && rng.chance(0.7) ? rng.pick([claim, claim, release]) : clear
      )(actor);
    }
    return rng.pick(mayClaim ? [claim, claim, claim, release, release, inspect] : [release, inspect])(actor);
  },
};
