/** Transactions move money between accounts while plain calls read and rewrite them. */
import { utf8 } from '../../../src/base/bytes.ts';
import { OPENING_BALANCE } from '../../checker/transactions/bank.ts';
import type { Response } from '../../history.ts';
import { text } from '../../perform.ts';
import { type Actor, READ_METHODS, readKeys, type TransactionWorkload } from './actor.ts';

const AUDIT_SHARE = 0.25;
/** Balances often return to the opening balance, which deletes the key, and often do not cover a transfer. */
const AMOUNTS = [10, 20, 50] as const;

const balanceOf = (value: string | null | undefined): number => Number.parseInt(value ?? String(OPENING_BALANCE), 10);
const answer = (values: readonly (string | null)[]): Response => ({ f: 'balances', balances: values.map(balanceOf) });

export function drawTransfer(rng: Actor['rng'], keys: Actor['keys']): { from: string; to: string; amount: number } {
  const from = rng.pick(keys);
  return { from, to: rng.pick(keys.filter((key) => key !== from)), amount: rng.pick(AMOUNTS) };
}

function transfer({ rng, keys, nearKeys = keys, record, transactor }: Actor): Promise<unknown> {
  const { from, to, amount } = drawTransfer(rng, nearKeys);
  return record({ f: 'transfer', keys: [from, to], amount }, () =>
    transactor.transact(async (tx) => {
      const [source, target] = (await tx.getMany([from, to])).map(balanceOf) as [number, number];
      const set = (key: string, balance: number): void =>
        tx.set(key, balance === OPENING_BALANCE ? null : String(balance));
      const isDone = source >= amount;
      if (isDone) {
        set(from, source - amount);
        set(to, target + amount);
      }
      return { f: 'transfer', isDone };
    }),
  );
}

/** A rewrite that ignored a lock, or that a transfer overlooked, would put an old balance back. */
function callPlainly({ rng, db, keys, read, unique, record }: Actor): Promise<unknown> {
  const key = rng.pick(keys);
  if (rng.chance(0.5)) {
    const both = [key, rng.pick(keys)];
    return record({ f: 'balance', keys: both }, async () => answer((await db.getMany(both, { read })).map(text)));
  }
  const mark = unique();
  return record({ f: 'rewrite', keys: [key] }, async () => {
    let found: string | null = null;
    await db.update(key, (value) => {
      found = text(value);
      return utf8(`${balanceOf(found)} ${mark}`);
    });
    return answer([found]);
  });
}

const audit: TransactionWorkload['readAll'] = (actor) => {
  const { rng, keys, nearKeys, record, transactor } = actor;
  const how = nearKeys === undefined ? rng.pick(READ_METHODS) : 'get';
  const run = nearKeys === undefined && rng.chance(0.5) ? 'look' : 'transact';
  return record({ f: 'audit', keys }, async () =>
    answer(await transactor[run]((reader) => readKeys(reader, actor, how))),
  );
};

export const BANK: TransactionWorkload = {
  readAll: audit,
  step: (actor) => {
    const { rng, plainShare, keys, nearKeys = keys } = actor;
    if (rng.chance(plainShare) || nearKeys.length < 2) {
      return callPlainly(actor);
    }
    return (nearKeys.length === keys.length && rng.chance(AUDIT_SHARE) ? audit : transfer)(actor);
  },
};
