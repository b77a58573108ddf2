/** Directories that are not what their store left. One at a time: the next strike waits until its replicas are made anew. */
import { cpSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import type { Rng } from '../../src/env/rng.ts';
import type { Member } from '../cluster/member.ts';
import { REPLICAS } from '../run/plan.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand, within } from '../run/waiting.ts';
import { aReplica, type Effect, type Fault, stakeOf, type Strike } from './fault.ts';

/** How long a damaged store that has started is given leads and requests. */
const EXPOSURE_MS = 5000;

const madeAnew = ({ layout }: Strike, storeId: number): Promise<boolean> =>
  demand(`the replicas of store ${storeId} to be rebuilt`, () =>
    layout.look().then(() => layout.heldBy(storeId).length === 0),
  );

/** As the manual says for a disk that is gone. */
async function replace(strike: Strike, store: Member): Promise<void> {
  const { admin } = strike;
  const { storeId } = store;
  await store.kill();
  await demand(`store ${storeId} to be given up`, () =>
    admin.setStoreState(storeId, 'removing', { physicallyDestroyed: true }),
  );
  // A move or merge that waits for this store would hold its region up.
  const operators = await admin.operators().catch(() => []);
  await Promise.allSettled(operators.map(({ id }) => admin.cancelOperator(id)));
  store.disk.wipe();
  store.isDamaged = false;
  store.mayEnd = false;
  await store.start();
  await madeAnew(strike, storeId);
}

/** Where a store has fenced itself and another one has room, the cluster must mend its regions before any operator comes. */
async function aftermath(strike: Strike, { storeId }: Member): Promise<string> {
  const { state, storageError } = await demand(`news of store ${storeId}`, () => strike.admin.store(storeId));
  if (state !== 'down' || storageError === undefined) {
    return 'and an operator replaced it';
  }
  if (strike.plan.stores === REPLICAS) {
    return 'fenced itself, and an operator replaced it';
  }
  await madeAnew(strike, storeId);
  return 'fenced itself, and the cluster replaced its replicas';
}

/** Starts a damaged store and has it lead, so that whatever it does not notice reaches clients. @returns what it did */
async function expose({ admin, layout }: Strike, store: Member): Promise<string> {
  store.isDamaged = true;
  store.mayEnd = true;
  await store.start();
  if (!store.isRunning) {
    return `refused to start (${store.lastEnd})`;
  }
  const reaction = await within(EXPOSURE_MS, async () => {
    if (!store.isRunning) {
      return `ended (${store.lastEnd})`;
    }
    const regions = await layout.look();
    await Promise.allSettled(layout.heldBy(store.storeId).map(({ id }) => admin.transferLeader(id, store.storeId)));
    return regions.some(({ damagedPeerIds }) => damagedPeerIds.length > 0) && 'fenced a replica';
  });
  return reaction ?? 'served on';
}

const damage = (name: string, about: string, harm: (path: string, bytes: number, rng: Rng) => string): Fault => ({
  name,
  about,
  strike: async (strike) => {
    const { rng, layout } = strike;
    const victim = aReplica(strike);
    await victim.kill();
    strike.hit(victim.name);
    if (!victim.disk.files().some(({ path }) => path.endsWith('.ldb')) && rng.chance(0.5)) {
      // With little data only a start makes a table of the log.
      await victim.start();
      await victim.kill();
    }
    const files = victim.disk.files();
    const { path, bytes } = rng.pick(
      files.flatMap((file) => (/\.(log|ldb|raft|values)$/.test(file.path) ? [file, file, file, file] : [file])),
    );
    const deed = `${basename(path)}: ${harm(path, bytes, rng)}`;
    // A log without its end looks like one that was torn. That is harmless only once the others have gone on without it.
    await layout.writable();
    const reaction = await expose(strike, victim);
    const sequel = await aftermath(strike, victim);
    await replace(strike, victim);
    return `${deed}; the store ${reaction}, ${sequel}`;
  },
});

function flipBytes(path: string, bytes: number, rng: Rng): string {
  const content = readFileSync(path);
  // Most of a journal is padding, which nobody reads.
  const used = [...content.keys()].filter((at) => at === 0 || content[at] !== 0 || !path.endsWith('.raft'));
  const places = new Set(Array.from({ length: rng.pick([1, 4, 32]) }, () => rng.pick(used)));
  for (const at of places) {
    content[at] = (content[at] as number) ^ (1 + rng.below(255));
  }
  writeFileSync(path, content);
  return `${places.size} of ${bytes} bytes flipped`;
}

function truncate(path: string, bytes: number, rng: Rng): string {
  const used =
    1 +
    Math.max(
      0,
      readFileSync(path).findLastIndex((byte) => byte !== 0),
    );
  const lost = bytes - used + 1 + rng.below(rng.pick([used, Math.min(used, 1024)]));
  truncateSync(path, bytes - lost);
  return `${lost} of ${bytes} bytes cut off`;
}

function remove(path: string): string {
  rmSync(path);
  return 'deleted';
}

async function rollBack(strike: Strike): Promise<Effect> {
  const victim = aReplica(strike);
  const { directory } = victim.disk;
  await victim.kill();
  strike.hit(victim.name);
  cpSync(directory, `${directory}.copy`, { recursive: true });
  await victim.start();
  await strike.hold(1000, 2000);
  await victim.kill();
  victim.disk.wipe();
  renameSync(`${directory}.copy`, directory);
  // Whatever supervises a store starts it again.
  for (const attempt of ['first', 'second']) {
    const reaction = await expose(strike, victim);
    if (!reaction.startsWith('refused')) {
      throw new RunFailure(
        'wrong-result',
        `${victim.name} started from an older copy of its directory at the ${attempt} attempt, and ${reaction}`,
      );
    }
  }
  const sequel = await aftermath(strike, victim);
  await replace(strike, victim);
  return `the store refused to start twice, ${sequel}`;
}

async function loseDisk(strike: Strike): Promise<Effect> {
  const victim = aReplica(strike);
  const stake = stakeOf(strike, [victim]);
  await victim.kill();
  strike.hit(victim.name);
  await replace(strike, victim);
  return stake && `${stake}, were rebuilt`;
}

export const DAMAGE_FAULTS: readonly Fault[] = [
  damage('flip-bytes', 'bytes flip in a file of a store', flipBytes),
  damage('truncate', 'a file of a store loses its end', truncate),
  damage('delete-file', 'a file of a store is gone', remove),
  {
    name: 'roll-back',
    about: 'a store starts from a copy of its directory from before its last start',
    strike: rollBack,
  },
  { name: 'lose-disk', about: 'a store is lost permanently, and an empty one takes its address', strike: loseDisk },
];
