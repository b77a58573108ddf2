/** Runs the quiet client in a process of its own, so that the work of the flooding client does not delay it. */
import { once } from 'node:events';
import { connect } from '../../src/client/real.ts';
import { realClock } from '../../src/env/real/real-clock.ts';
import { startQuiet } from '../../test/support/neighbors/quiet.ts';

const db = await connect({ pd: process.argv[2] });
process.once('disconnect', () => process.exit());
process.send?.('ready');
while (process.connected) {
  await once(process, 'message');
  const stop = await startQuiet(db, realClock());
  process.send?.('started');
  await once(process, 'message');
  process.send?.(await stop());
}
