/** Finds users by city through an index that always agrees with their records. */
import { connect, json, prefix, utf8 } from 'braidkv';
import { table } from 'braidkv/table';

const db = await connect({ pd: process.env.BRAID_PD ?? '127.0.0.1:2379' });
const users = table(db.sub(['recipe', 'users']), {
  key: utf8,
  value: json(),
  indexes: { city: { fields: { city: 'string' } } },
});

await users.put('1', { name: 'Ada', city: 'London' });
await users.put('2', { name: 'Alan', city: 'London' });
await users.put('2', { name: 'Alan', city: 'Manchester' });
for (const city of ['London', 'Manchester']) {
  const { entries } = await users.index('city').page(prefix([city]), { limit: 100 });
  console.log(`${city}: ${entries.map(({ value }) => value.name).join(', ')}`);
}
await db.close();
