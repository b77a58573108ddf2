/** Other clients want more than the cluster has. */
import { all, type Braid } from '../../src/index.ts';
import type { Effect, Fault, Strike } from './fault.ts';

const CONNECTIONS = 8;
const PUTS_AT_ONCE = 512;
const HOT_KEYS = 16;
/** A put that took so long has stood in a queue. */
const QUEUED_MS = 50;
const VALUE = new Uint8Array(1024);

async function flood(strike: Strike): Promise<Effect> {
  const clients = await Promise.all(Array.from({ length: CONNECTIONS }, () => strike.connect(60_000)));
  try {
    await Promise.allSettled(clients.map((db) => db.get('flood/0')));
    strike.hit(`${CONNECTIONS} more clients`);
    const scans = Promise.allSettled(clients.map((db) => db.scan(all()).toArray()));
    // They give up together, and what was on its way stays with the stores.
    const end = new AbortController();
    let [stored, longestMs] = [0, 0];
    const putOn = async (db: Braid, key: string): Promise<void> => {
      while (!end.signal.aborted) {
        const startMs = performance.now();
        await db.put(key, VALUE, { signal: end.signal });
        longestMs = Math.max(longestMs, performance.now() - startMs);
        stored++;
      }
    };
    const puts = Promise.allSettled(
      clients.flatMap((db) => Array.from({ length: PUTS_AT_ONCE }, (_, i) => putOn(db, `flood/${i % HOT_KEYS}`))),
    );
    await strike.hold(2000, 4000).finally(() => end.abort());
    await Promise.all([scans, puts]);
    return longestMs > QUEUED_MS && `${stored} more puts, which waited up to ${Math.round(longestMs)} ms`;
  } finally {
    await Promise.all(clients.map((db) => db.close({ drainMs: 0 })));
  }
}

export const OVERLOAD: Fault = {
  name: 'overload',
  about: 'new connections scan everything, and put to a few keys faster than the cluster can take it',
  strike: flood,
};
