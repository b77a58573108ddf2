/** A client process that stops itself in the middle of its work. When it is continued, it reports the calls that failed. */
import { once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect } from '../../src/client/real.ts';
import type { FrozenTask } from './frozen.ts';

const { options, work, clients, keys, putBytes } = JSON.parse(process.argv[2] as string) as FrozenTask;
const GETS = 2_000;
const PATIENT = { timeoutMs: 120_000 };

process.once('disconnect', () => process.exit());
const dbs = await Promise.all(Array.from({ length: clients }, () => connect({ ...options, ...PATIENT })));
await Promise.all(dbs.map((db) => db.put(keys.written, '')));
const locks = work === 'lock' ? dbs.map(async (db) => (await db.lock(keys.lock, { ttlMs: 60_000 })).release()) : [];
process.send?.('ready');
await once(process, 'message');

const calls = dbs.flatMap((db): Promise<unknown>[] =>
  work === 'puts'
    ? [db.put(keys.written, Buffer.alloc(putBytes))]
    : Array.from({ length: GETS }, () => db.get(keys.small)),
);
const outcomes = Promise.allSettled([...calls, ...locks]);
// The SDK writes to its sockets in the next turn, and they take only the beginning of a large put.
await (work === 'puts' ? nextTurn() : Promise.all(calls.filter((_, i) => i % GETS === 0)));
await new Promise((resolve) => void process.send?.('freezing', resolve));
process.kill(process.pid, 'SIGSTOP');
process.send?.((await outcomes).flatMap((one) => (one.status === 'rejected' ? [String(one.reason)] : [])));
