/** Runs the workloads with transactions on real processes, with clients that may be killed in the middle of a commit. */
import { setTimeout as wait } from 'node:timers/promises';
import { plainKeys } from '../keys.ts';
import type { Turn, Workload } from '../workload.ts';
import { type Actor, sdkTransactor, type TransactionWorkload } from './actor.ts';
import { APPEND } from './append.ts';
import { BANK } from './bank.ts';
import { PHANTOM } from './phantom.ts';

const PLAIN_SHARE = 0.25;
const SNAPSHOT_SHARE = 0.15;
const VICTIM_TIMEOUT_MS = 3000;
/** A commit across regions takes about this many messages: prewrites, a timestamp, validation and commits. */
const COMMIT_MESSAGES = 6;
/** The last message of a victim needs this time to leave the process. */
const LAST_MESSAGE_MS = 5;

export const actorOf = (turn: Turn): Actor => ({
  ...turn,
  keys: plainKeys(turn.prefix),
  plainShare: PLAIN_SHARE,
  transactor: sdkTransactor(turn.db, turn.rng.chance(SNAPSHOT_SHARE) ? 'snapshot' : 'serializable'),
});

/** Takes one step with a new client, which sends nothing after some message of its commit and then drops its connections. */
async function stepAndDie(turn: Turn, workload: TransactionWorkload): Promise<void> {
  const { stage, rng } = turn;
  let messagesLeft = Infinity;
  let die = (): void => undefined;
  const death = new Promise<void>((resolve) => {
    die = resolve;
  });
  const maySend = (): boolean => {
    if (--messagesLeft === 0) {
      stage.victims.killed++;
      die();
    }
    return messagesLeft >= 0;
  };
  const db = await stage.connect(VICTIM_TIMEOUT_MS, maySend);
  const died = async (): Promise<never> => {
    await death;
    throw new Error('the client was killed');
  };
  await workload.step({
    ...actorOf(turn),
    db,
    plainShare: 0,
    transactor: sdkTransactor(db, 'serializable', {
      onCommit: () => {
        messagesLeft = Math.min(messagesLeft, 1 + rng.below(COMMIT_MESSAGES));
      },
    }),
    record: (request, carry) => turn.record(request, () => Promise.race([carry(), died()])),
  });
  await wait(LAST_MESSAGE_MS);
  db.destroy();
}

export const stepOnCluster = (turn: Turn, workload: TransactionWorkload): Promise<unknown> =>
  turn.stage.victims.areWanted && turn.rng.chance(0.5) ? stepAndDie(turn, workload) : workload.step(actorOf(turn));

const onCluster = (name: string, about: string, workload: TransactionWorkload): Workload => ({
  name,
  about,
  hasTransactions: true,
  step: (turn) => stepOnCluster(turn, workload),
  readBack: (turn) => workload.readAll(actorOf(turn)),
});

export const TRANSACTION_WORKLOADS: readonly Workload[] = [
  onCluster('txn-append', 'transactions and plain calls on lists have no dependency cycle', APPEND),
  onCluster('txn-bank', 'transfers keep the total of all accounts and overdraw none', BANK),
  onCluster('txn-phantom', 'a range that transactions fill only when it is empty never holds two keys', PHANTOM),
];
