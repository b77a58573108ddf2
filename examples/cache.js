/** Keeps a copy of a prefix in memory, and waits until the copy shows a write of its own. */
import { all, connect, utf8 } from 'braidkv';

const db = await connect({ pd: process.env.BRAID_PD ?? '127.0.0.1:2379' });
const settings = db.sub('recipe/settings/').withCodec({ key: utf8, value: utf8 });
await settings.put('theme', 'light');

const cache = new Map();
const watch = settings.watch(all(), { initial: true });
const isIn = ({ start, end }, key) => Buffer.compare(start, key) <= 0 && (end.length === 0 || Buffer.compare(key, end) < 0);

async function follow() {
  for await (const change of watch) {
    if (change.type === 'put') {
      cache.set(change.key, change.value);
    } else if (change.type === 'delete') {
      cache.delete(change.key);
    } else {
      [...cache.keys()].filter((key) => isIn(change.range, Buffer.from(key))).forEach((key) => cache.delete(key));
    }
  }
}

const following = follow();
await watch.synced;
console.log(cache.get('theme'));
const { revision } = await settings.put('theme', 'dark', { details: true });
await watch.reached(revision, { key: 'theme' });
console.log(cache.get('theme'));
watch.close();
await following;
await db.close();
