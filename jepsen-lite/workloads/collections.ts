/** Sets, lists and counters. Nothing in them is overwritten, so one write that is lost or doubled shows for ever. */
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { prefix as keysWith } from '../../src/client/kv/ranges.ts';
import type { Response } from '../history.ts';
import { text } from '../perform.ts';
import { plainKey } from './keys.ts';
import type { Turn, Workload } from './workload.ts';

type Step = (turn: Turn) => Promise<Response | undefined>;

const READ_SHARE = 0.25;
const done = (): Response => ({ f: 'done' });
/** In the middle, so that borders come and go on both sides. */
const cellOf = ({ prefix }: Turn): string => plainKey(prefix, 4);
const readCell = async (turn: Turn): Promise<string> =>
  text(await turn.db.get(cellOf(turn), { read: turn.read })) ?? '';
const changeCell = (turn: Turn, change: (content: string) => string): Promise<Response> =>
  turn.db.update(cellOf(turn), (content) => utf8(change(text(content) ?? ''))).then(done);

const add: Step = ({ record, db, prefix, key, unique }) => {
  const element = unique();
  return record({ f: 'add', key: prefix, element }, () => db.put(`${key}/${element}`, element).then(done));
};

const readSet: Step = ({ record, db, prefix, read }) =>
  record({ f: 'read-set', key: prefix }, async () => ({
    f: 'elements',
    elements: (await db.scan(keysWith(prefix), { read }).toArray()).map(({ value }) => fromUtf8(value)),
  }));

const append: Step = (turn) => {
  const element = turn.unique();
  return turn.record({ f: 'append', key: cellOf(turn), element }, () =>
    changeCell(turn, (list) => `${list} ${element}`),
  );
};

const readList: Step = (turn) =>
  turn.record({ f: 'read-list', key: cellOf(turn) }, async () => ({
    f: 'elements',
    elements: (await readCell(turn)).split(' ').slice(1),
  }));

const increment: Step = (turn) => {
  const by = 1 + turn.rng.below(5);
  return turn.record({ f: 'increment', key: cellOf(turn), by }, () =>
    changeCell(turn, (count) => String(Number(count) + by)),
  );
};

const incrementAtStore: Step = (turn) => {
  const key = cellOf(turn);
  const once = (by: number): ReturnType<Step> =>
    turn.record({ f: 'increment', key, by }, () => turn.db.increment(key, by).then(done));
  return Promise.all([once(1), once(2 + turn.rng.below(4))]).then(([first]) => first);
};

/** A transaction that scans the counter first conflicts with the other additions, and must wait for its turn. */
const addInTransaction: Step = (turn) => {
  const [key, by, scans] = [cellOf(turn), 1 + turn.rng.below(5), turn.rng.chance(0.3)];
  return turn.record({ f: 'increment', key, by }, () =>
    turn.db.transaction(async (tx) => {
      await (scans ? tx.scan(keysWith(key)).toArray() : undefined);
      tx.add(key, by);
      return done();
    }),
  );
};

const readCounter: Step = (turn) =>
  turn.record({ f: 'read-counter', key: cellOf(turn) }, async () => ({
    f: 'count',
    count: Number(await readCell(turn)),
  }));

const collection = (name: string, about: string, write: Step, readBack: Step): Workload => ({
  name,
  about,
  readBack,
  step: (turn) => (turn.rng.chance(READ_SHARE) ? readBack : write)(turn),
});

export const COLLECTION_WORKLOADS: readonly Workload[] = [
  collection('set', 'no element of a set over several regions is lost or invented', add, readSet),
  collection('append', 'all reads of a list lie on one line of versions', append, readList),
  collection('counter', 'every acknowledged increment counts exactly once', increment, readCounter),
  collection('increment', 'the same for increments that the store executes', incrementAtStore, readCounter),
  {
    ...collection('txn-add', 'the same for additions in transactions', addInTransaction, readCounter),
    hasTransactions: true,
  },
];
