/** TiKV's own clients move money with pessimistic transactions, between accounts that the SDK and plain calls use too. */
import { buildTeller, type Language, Teller } from '../../tikv-clients/teller.ts';
import { plainKeys } from '../keys.ts';
import type { Workload } from '../workload.ts';
import { BANK, drawTransfer } from './bank.ts';
import { actorOf } from './on-cluster.ts';

const TIMEOUT_MS = 5_000;
const SDK_SHARE = 0.25;
const AUDIT_SHARE = 0.25;

function bankOf(language: Language): Workload {
  const client = `client-${language}`;
  let teller: Teller;
  return {
    name: `${language}-bank`,
    about: `the pessimistic transactions of ${client} keep the total of all accounts`,
    needsCompiler: true,
    mustMeet: client,
    prepare: async ({ cluster }) => {
      teller = new Teller(await buildTeller(language), cluster.txnEndpoints);
    },
    step: (turn) => {
      const { rng, record } = turn;
      const keys = plainKeys(turn.prefix);
      if (rng.chance(SDK_SHARE)) {
        return BANK.step(actorOf(turn));
      }
      if (rng.chance(AUDIT_SHARE)) {
        return record({ f: 'audit', keys }, async () => ({
          f: 'balances',
          balances: await teller.ask(['audit', ...keys], TIMEOUT_MS),
        }));
      }
      const { from, to, amount } = drawTransfer(rng, keys);
      return record(
        { f: 'transfer', keys: [from, to], amount },
        async () => ({
          f: 'transfer',
          isDone: (await teller.ask(['transfer', from, to, amount], TIMEOUT_MS))[0] === 1,
        }),
        client,
      );
    },
    readBack: (turn) => BANK.readAll(actorOf(turn)),
  };
}

export const TIKV_WORKLOADS: readonly Workload[] = [bankOf('go'), bankOf('rust')];
