/** Single keys: read, written, deleted, swapped, and left to expire. */
import type { PointRequest, Response } from '../history.ts';
import { text } from '../perform.ts';
import { RunFailure } from '../run/verdict.ts';
import { plainKey } from './keys.ts';
import { freshValue, type Turn, type Workload } from './workload.ts';

const BY_REVISION = 'a revision';

export async function useRegister(
  turn: Turn,
  ask: (request: PointRequest) => Promise<Response | undefined> = turn.ask,
): Promise<unknown> {
  const { rng, key } = turn;
  const kind = rng.pick(['get', 'get', 'get', 'put', 'put', 'put', 'cas', 'cas', 'cas', 'delete'] as const);
  if (kind === 'put') {
    await ask({ f: 'put', key, value: freshValue(turn) });
    // A replica that lags shows it best right behind an acknowledgement.
    return ask({ f: 'get', key });
  }
  const read = await ask({ f: kind === 'delete' ? kind : 'get', key });
  return kind === 'cas' && read?.f === 'get' && ask({ f: 'cas', key, expected: read.value, value: freshValue(turn) });
}

/** Values are unique, so a swap by the revision of a value has to act like one by the value. */
async function swapByRevision(turn: Turn): Promise<unknown> {
  const { db, key, read, rng, record, ask, stage } = turn;
  const value = freshValue(turn);
  let seen: bigint | undefined;
  const current = await record({ f: 'get', key }, async () => {
    const entry = await db.get(key, { details: true, read });
    seen = entry?.revision;
    return { f: 'get', value: text(entry?.value) };
  });
  const ifRevision = seen;
  if (current?.f !== 'get' || ifRevision === undefined || rng.chance(0.2)) {
    return ask({ f: 'put', key, value });
  }
  return record(
    { f: 'cas', key, expected: current.value, value },
    async () => {
      const { swapped, previous, revision = 0n } = await db.compareAndSwap(key, { ifRevision, value });
      if (revision <= ifRevision) {
        stage.fail(
          new RunFailure('wrong-result', `${key} has changed, and its revision went from ${ifRevision} to ${revision}`),
        );
      }
      return { f: 'cas', swapped, actual: text(previous) };
    },
    BY_REVISION,
  );
}

/** Only the first key is written blindly. The others are left alone until they are gone, so that their end is seen. */
async function expire(turn: Turn): Promise<unknown> {
  const { rng, ask, prefix } = turn;
  const isBlind = rng.chance(0.2);
  const key = isBlind ? plainKey(prefix, 0) : turn.key;
  const read = isBlind ? undefined : await ask({ f: 'get', key });
  const isDue = isBlind || (read?.f === 'get' && read.value === null && rng.chance(0.3));
  return isDue && ask({ f: 'put', key, value: freshValue(turn), ttlSeconds: rng.pick([1, 2, 3, 20]) });
}

export const REGISTER_WORKLOADS: readonly Workload[] = [
  {
    name: 'register',
    about: 'get, put, delete and compare-and-swap are linearizable, also at followers',
    step: useRegister,
  },
  {
    name: 'revision',
    about: 'so is compare-and-swap by revision, and revisions grow',
    mustMeet: BY_REVISION,
    step: swapByRevision,
  },
  { name: 'ttl', about: 'a value stays until it is due, goes then, and never comes back', step: expire },
];
