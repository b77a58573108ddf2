/** The neighbor that writes and scans as fast as it can, for as many milliseconds as its argument says. It prints how many calls succeeded. */
import { setMaxListeners } from 'node:events';
import { connect, prefix } from '../../src/index.ts';
import { PATIENCE_MS } from '../run/waiting.ts';

const CONNECTIONS = 4;
const PUTS_IN_FLIGHT = 256;
const VALUE = new Uint8Array(256);

const options = { timeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS };
const clients = await Promise.all(Array.from({ length: CONNECTIONS }, () => connect(options)));
const end = new AbortController();
const { signal } = end;
setMaxListeners(0, signal);
let succeeded = 0;

/** The time counts from the first success. A store may refuse a flood, so failures are expected. */
async function repeat(request: () => Promise<unknown>): Promise<void> {
  while (!signal.aborted && (succeeded > 0 || performance.now() < PATIENCE_MS)) {
    const isDone = await request().then(
      () => true,
      () => false,
    );
    if (isDone && succeeded++ === 0) {
      setTimeout(() => end.abort(), Number(process.argv[2]));
    }
  }
}

await Promise.all(
  clients.flatMap((db) => [
    repeat(() => db.scan(prefix('neighbor/'), { limit: 100, signal }).toArray()),
    ...Array.from({ length: PUTS_IN_FLIGHT }, (_, i) => repeat(() => db.put(`neighbor/hot/${i}`, VALUE, { signal }))),
  ]),
);
await Promise.all(clients.map((db) => db.close({ drainMs: 0 })));
console.log(succeeded);
