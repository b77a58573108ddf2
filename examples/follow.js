/**
 * Prints the changes of a range and, after a restart, resumes where it stopped:
 *
 *   node examples/follow.js 127.0.0.1:2379 order/ position.txt
 */
import { readFile, rename, writeFile } from 'node:fs/promises';
import { all, connect, GapError, prefix, utf8 } from 'braidkv';

const [pd, keys, file = 'position.txt'] = process.argv.slice(2);
const db = (await connect({ pd: [pd] })).withCodec({ key: utf8, value: utf8 });

const saved = await readFile(file, 'utf8').catch(() => undefined);
try {
  const watch = db.watch(keys === undefined ? all() : prefix(keys), saved === undefined ? { initial: true } : { from: saved });
  for await (const event of watch.events()) {
    if (event.type !== 'synced' && event.type !== 'progress') {
      process.stdout.write(`${event.type} ${event.key} ${event.value ?? ''}\n`);
    }
    // Progress keeps the saved position recent while nothing changes. The entries of the initial scan have no position.
    if (event.position !== undefined) {
      // The rename is atomic, so a crash cannot leave a partly written position.
      await writeFile(`${file}.new`, event.position);
      await rename(`${file}.new`, file);
    }
  }
} catch (error) {
  if (!(error instanceof GapError)) {
    throw error;
  }
  process.stderr.write('changes expired before they were read: delete the position file to start again\n');
  process.exitCode = 1;
} finally {
  await db.close();
}
