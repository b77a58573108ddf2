/** Transactions and plain calls read lists and append to them. `checker/transactions/cycles.ts` judges them. */
import { utf8 } from '../../../src/base/bytes.ts';
import type { ListStep, Response } from '../../history.ts';
import { text } from '../../perform.ts';
import { type Actor, READ_METHODS, readKeys, type TransactionWorkload } from './actor.ts';

const STEPS_MAX = 4;
const READ_ALL_SHARE = 0.1;

const listOf = (value: string | null | undefined): string[] => value?.split(' ') ?? [];
const appended = (value: string | null | undefined, element: string): string => [...listOf(value), element].join(' ');
const answer = (values: readonly (string | null)[]): Response => ({ f: 'lists', lists: values.map(listOf) });

function transact({ rng, keys, nearKeys, unique, record, transactor }: Actor): Promise<unknown> {
  const steps = Array.from({ length: 1 + rng.below(STEPS_MAX) }, (): ListStep => {
    const key = rng.pick(nearKeys ?? keys);
    return rng.chance(0.5) ? { key } : { key, append: unique() };
  });
  // A scan after a get must fit what the transaction has read.
  const scansFrom = rng.chance(0.3) ? rng.below(steps.length) : Infinity;
  return record({ f: 'lists', steps, isolation: transactor.isolation }, () =>
    transactor.transact(async (tx) => {
      const values: (string | null)[] = [];
      for (const [n, { key, append }] of steps.entries()) {
        const scans = n >= scansFrom;
        const value = scans ? (await tx.scan(key, `${key}\0`, false))[0]?.[1] : (await tx.getMany([key]))[0];
        if (append === undefined) {
          values.push(value ?? null);
        } else {
          tx.set(key, appended(value, append));
        }
      }
      return answer(values);
    }),
  );
}

function callPlainly({ rng, db, keys, read, unique, record }: Actor): Promise<unknown> {
  const key = rng.pick(keys);
  if (rng.chance(0.5)) {
    const append = unique();
    return record({ f: 'lists', steps: [{ key, append }], isolation: 'serializable' }, async () => {
      await db.update(key, (value) => utf8(appended(text(value), append)));
      return answer([]);
    });
  }
  // A follower does not know the writes that wait at the leader with a timestamp, so its answer has no place among transactions.
  const isolation = read === 'leader' ? 'serializable' : 'per-key';
  const scans = rng.chance(0.3);
  return record({ f: 'lists', steps: [{ key }], isolation }, async () => {
    const range = { start: utf8(key), end: utf8(`${key}\0`) };
    return answer([text(scans ? (await db.scan(range, { read }).toArray())[0]?.value : await db.get(key, { read }))]);
  });
}

const readAll: TransactionWorkload['readAll'] = (actor) => {
  const how = actor.rng.pick(READ_METHODS);
  return actor.record({ f: 'lists', steps: actor.keys.map((key) => ({ key })), isolation: 'serializable' }, () =>
    actor.transactor.look(async (snapshot) => answer(await readKeys(snapshot, actor, how))),
  );
};

export const APPEND: TransactionWorkload = {
  readAll,
  step: (actor) => {
    const { rng, plainShare, nearKeys } = actor;
    const readAllShare = nearKeys === undefined ? READ_ALL_SHARE : 0;
    return (rng.chance(plainShare) ? callPlainly : rng.chance(readAllShare) ? readAll : transact)(actor);
  },
};
