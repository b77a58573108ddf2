/** Instances of a service register under a lease, and a client follows which of them are alive. */
import { all, connect, utf8 } from 'braidkv';

const db = await connect({ pd: process.env.BRAID_PD ?? '127.0.0.1:2379' });
const services = db.sub('recipe/services/').withCodec({ key: utf8, value: utf8 });

// If this process dies, its keys expire within ten seconds.
const lease = await services.lease({ ttlMs: 10_000 });
await lease.put('web/1', 'host-1:8080');

const alive = new Map();
for await (const change of services.watch(all(), { initial: true })) {
  // Each renewal is a put of the same value.
  if (change.type === 'put' && alive.get(change.key) !== change.value) {
    alive.set(change.key, change.value);
    console.log(`${change.key} is up at ${change.value}`);
    await lease.revoke();
  } else if (change.type === 'delete') {
    alive.delete(change.key);
    console.log(`${change.key} is down`);
    break;
  }
}
await db.close();
