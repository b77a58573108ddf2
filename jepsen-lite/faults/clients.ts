/** Clients die in the middle of their commits and leave locks behind, which the cluster must resolve. */
import { within } from '../run/waiting.ts';
import type { Effect, Fault, Strike } from './fault.ts';

const VICTIMS = 4;
const LIMIT_MS = 10_000;

async function killClients({ victims, hit }: Strike): Promise<Effect> {
  const before = victims.killed;
  hit('committing clients');
  victims.areWanted = true;
  await within(LIMIT_MS, () => victims.killed >= before + VICTIMS);
  victims.areWanted = false;
  return victims.killed > before && `${victims.killed - before} clients died during a commit`;
}

export const KILL_CLIENT: Fault = {
  name: 'kill-client',
  about: 'clients stop after a random message of a commit and drop their connections',
  layer: 'consumer',
  needs: ['transactions'],
  strike: killClients,
};
