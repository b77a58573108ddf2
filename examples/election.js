/** Two candidates lead one after the other, while an observer follows who leads. */
import { connect, utf8 } from 'braidkv';

const db = await connect({ pd: process.env.BRAID_PD ?? '127.0.0.1:2379' });
const join = () => db.withCodec({ value: utf8 }).election('recipe/elections/scheduler');
const [first, second] = [join(), join()];

const term = await first.campaign('node-1');
// A leader must stop its work when the signal aborts. It may then campaign again.
term.signal.addEventListener('abort', () => console.log('node-1 stops its work'));
const succession = second.campaign('node-2');

for await (const leader of join().observe()) {
  if (leader?.value === 'node-1') {
    console.log('node-1 leads');
    await first.resign();
  } else if (leader !== undefined) {
    console.log(`${leader.value} leads`);
    break;
  }
}
await succession;
await second.resign();
await db.close();
