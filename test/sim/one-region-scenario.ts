/** A calm cluster with two regions and two clients, of which the first shows its transactional commands. */
import { connectWith } from '../../src/client/connect.ts';
import { BATCH_METHOD } from '../../src/client/core/wire.ts';
import { decodeBatchRequest } from '../../src/codec/batch-commands.ts';
import { decodeTxnRequest } from '../../src/codec/txn-wire.ts';
import type { Transaction } from '../../src/index.ts';
import { fill, type Numbers, numbersOf } from '../support/txn-progress.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { SimConfig } from './case.ts';
import { type Intercepted, interceptSends } from './intercepted-net.ts';

export type Tx = Transaction<string, number>;

export interface Setup {
  readonly calm: CalmCluster;
  readonly db: Numbers;
  readonly other: Numbers;
  /** Returns the transactional commands that `db` has sent since the last call. A prewrite is shown with its reason. */
  readonly sent: () => string[];
  /** Says of each region whether it is versioned. */
  readonly regions: () => Promise<string>;
  /** Resolves with the next commit of `db`, and does not send it. */
  readonly holdCommit: () => Promise<Intercepted>;
}

function namesIn(message: Uint8Array): string[] {
  return decodeBatchRequest(message).requests.flatMap(({ cmd }) => {
    if (cmd?.$case === 'BraidTxn') {
      const { request, options } = decodeTxnRequest(cmd.value.request);
      return [request.type === 'prewrite' ? `prewrite: ${options.reason}` : `${request.type} at a timestamp`];
    }
    if (cmd?.$case === 'BraidTxnTurn') {
      return [cmd.value.holdMs > 0 ? 'turn' : 'end of turn'];
    }
    if (cmd?.$case === 'BraidTxnRead') {
      const { page, morePages } = cmd.value;
      return [[page === undefined ? 'read' : 'page', ...morePages.map(() => 'page')].join(' + ')];
    }
    return cmd?.$case === 'BraidTxnCommit' ? ['commit'] : [];
  });
}

/** The keys a, b and c are in the first of two regions, and have the value 1. */
export const scenario = (
  script: (setup: Setup) => Promise<void>,
  config: Partial<SimConfig> = {},
  limitMs?: number,
): Promise<void> =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const { core } = await calm.cluster.connect('client-2');
      const names: string[] = [];
      let hold: ((sent: Intercepted) => void) | undefined;
      const net = interceptSends(core.env.net, BATCH_METHOD, (sent) => {
        const found = namesIn(sent.message);
        names.push(...found);
        const take = found.includes('commit') ? hold : undefined;
        hold = take === undefined ? hold : undefined;
        take?.(sent);
        return take !== undefined;
      });
      const db = numbersOf(await connectWith({ ...core.env, net }, { pd: core.options.pd }));
      await fill(db, ['a', 'b', 'c', 'x']);
      await script({
        calm,
        db,
        other: numbersOf(calm.db),
        sent: () => names.splice(0),
        regions: async () => {
          await calm.sleep(500);
          return (await calm.admin.regions()).regions.map(({ versionedFor }) => versionedFor ?? 'plain').join();
        },
        holdCommit: () => new Promise((resolve) => (hold = resolve)),
      });
    },
    { redirectsSdk: false, ...config },
    limitMs === undefined ? {} : { limitMs },
  );

export async function transfer(tx: Tx, from = 'a', to = 'b'): Promise<void> {
  const [source = 0, target = 0] = [await tx.get(from), await tx.get(to)];
  tx.put(from, source - 1);
  tx.put(to, target + 1);
}

export const reasonIn = (sent: readonly string[]): string | undefined =>
  sent.find((name) => name.startsWith('prewrite'));
