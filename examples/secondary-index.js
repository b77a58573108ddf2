/** Finds users by city through an index that always agrees with their records. */
import { connect, json, prefix, utf8 } from 'braidkv';

const db = await connect({ pd: process.env.BRAID_PD ?? '127.0.0.1:2379' });
const users = db.sub('recipe/index/users/').withCodec({ key: utf8, value: json() });
const byCity = db.sub('recipe/index/by-city/').withCodec({ key: utf8, value: utf8 });
// The encoding keeps a slash in the name of a city from ending the prefix.
const cityPrefix = (city) => `${encodeURIComponent(city)}/`;

const save = (id, user) =>
  users.transaction(async (tx) => {
    const old = await tx.get(id);
    if (old !== undefined) {
      tx.use(byCity).delete(cityPrefix(old.city) + id);
    }
    tx.put(id, user);
    tx.use(byCity).put(cityPrefix(user.city) + id, id);
  });

const findByCity = (city) =>
  users.transaction(async (tx) => {
    const entries = await tx.use(byCity).scan(prefix(cityPrefix(city))).toArray();
    return tx.getMany(entries.map(({ value }) => value));
  });

await save('1', { name: 'Ada', city: 'London' });
await save('2', { name: 'Alan', city: 'London' });
await save('2', { name: 'Alan', city: 'Manchester' });
for (const city of ['London', 'Manchester']) {
  console.log(`${city}: ${(await findByCity(city)).map(({ name }) => name).join(', ')}`);
}
await db.close();
