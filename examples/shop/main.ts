/** Runs the shop on the cluster in `BRAID_PD` and `BRAID_TLS_*`. With the argument `set-up`, it creates the stream and the group. */
import type { AddressInfo } from 'node:net';
import { connect } from 'braidkv';
import { serve } from './server.ts';
import { openShop, setUp } from './shop.ts';

const db = await connect({ timeoutMs: Number(process.env['TIMEOUT_MS'] ?? 5000), connectTimeoutMs: 60_000 });
if (process.argv[2] === 'set-up') {
  await setUp(db.admin());
} else {
  const shop = openShop(db);
  const billing = shop.startBilling();
  await billing.ready;
  const server = serve(shop).listen(Number(process.env['PORT'] ?? 8080), '127.0.0.1');
  server.on('listening', () => console.log(`ready on http://127.0.0.1:${(server.address() as AddressInfo).port}`));
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void billing.close());
  await billing.done;
  server.close().closeAllConnections();
}
await db.close();
