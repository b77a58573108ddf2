/** Counts requests, and allows each user three in a minute. The window begins with the first request. */
import { all, connect } from 'braidkv';

const db = await connect({ pd: process.env.BRAID_PD ?? '127.0.0.1:2379' });
const counters = db.sub('recipe/rate/');
await counters.deleteRange(all());

async function isAllowed(user) {
  const [count] = await Promise.all([counters.increment(`user/${user}`, 1, { ttlMs: 60_000 }), counters.increment('total')]);
  return count <= 3;
}

const answers = await Promise.all(Array.from({ length: 5 }, () => isAllowed('ann')));
console.log(`${answers.filter(Boolean).length} of ${await counters.increment('total', 0)} requests were allowed`);
await db.close();
