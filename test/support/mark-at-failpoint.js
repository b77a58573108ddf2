/**
 * Preload this into a store that runs with `BRAID_FAILPOINTS=parent`. It takes the place of the parent process, and creates the file
 * `MARK_FILE` synchronously when the store first passes the failpoint `MARK_AT`.
 */
import { writeFileSync } from 'node:fs';

const holds = [{ pauseAt: 'test::point', reachedAt: process.env.MARK_AT }];

process.on('newListener', (event, listener) => {
  if (event === 'message') {
    listener({ type: 'hold', id: 1, holds });
  }
});
process.send = ({ reached = [] }) => reached.length > 0 && writeFileSync(process.env.MARK_FILE, '');
