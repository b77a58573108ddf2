/** Workers share a queue of jobs. If a worker dies, its lock expires and the next pass of another worker takes the job. */
import { all, connect, utf8 } from 'braidkv';

const db = await connect({ pd: process.env.BRAID_PD ?? '127.0.0.1:2379' });
const queue = db.sub('recipe/queue/').withCodec({ key: utf8, value: utf8 });
const [jobs, results, claims] = [queue.sub('jobs/'), queue.sub('results/'), queue.sub('claims/')];
await queue.deleteRange(all());

for (const text of ['one', 'two', 'three']) {
  await jobs.put(String(await queue.increment('last-id')).padStart(16, '0'), text);
}

/** Makes one pass over the queue. A real worker repeats it when a watch reports a job, and at intervals. */
async function work() {
  for await (const { key: id } of jobs.scan(all(), { keysOnly: true })) {
    const claim = await claims.tryLock(id);
    try {
      // Another worker may have finished the job since the scan.
      const text = claim && (await jobs.get(id));
      if (text !== undefined) {
        const finish = (tx) => {
          tx.delete(id);
          tx.use(results).put(id, text.toUpperCase());
        };
        await jobs.transaction(finish, { ifHolding: claim });
      }
    } finally {
      await claim?.release();
    }
  }
}

await Promise.all([work(), work()]);
console.log((await results.scan(all()).toArray()).map(({ value }) => value).join(' '));
await db.close();
