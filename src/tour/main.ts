/** `npm run tour`. It is not a command of `braid`, because only test clusters accept holds. */
import { endOf } from '../cli/ending.ts';
import { processIo } from '../cli/io.ts';
import { runTour } from './tour.ts';

const io = processIo();
for (const signal of ['SIGTERM', 'SIGHUP'] as const) {
  process.once(signal, () => process.emit('SIGINT'));
}
const failed = (error: unknown): Promise<number> => endOf(io, 'run the tour', error, false);
// An interrupted story is still waiting, and would keep the process alive.
process.exit(await runTour(io, process.argv.slice(2)).then(() => 0, failed));
