/** Three workers take turns to number invoices. A worker that has lost the lock cannot write. */
import { connect, json } from 'braidkv';

const db = await connect({ pd: process.env.BRAID_PD ?? '127.0.0.1:2379' });
const state = db.sub('recipe/lock/').withCodec({ value: json() });
await state.put('last-invoice', 0);

async function work(name) {
  await using lock = await db.lock('recipe/locks/invoices');
  const number = (await state.get('last-invoice')) + 1;
  // Pass lock.signal to slow work, and lock.token to other systems that can reject outdated tokens.
  await state.transaction((tx) => tx.put('last-invoice', number), { ifHolding: lock });
  console.log(`${name} wrote invoice ${number}`);
}

await Promise.all(['ann', 'bob', 'eve'].map(work));
await db.close();
