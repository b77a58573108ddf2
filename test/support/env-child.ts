/** Stops in the way its argument says: `bug`, `storage`, `uncaught`, `unhandled`, `stuck`, `timer` or `failpoint`. */
import { open } from 'node:fs';
import { runUnlessFirstProcess } from '../../src/cli/run/thread-pool.ts';
import { createLevelEngineFactory } from '../../src/engine/index.ts';
import { abortOnUncaught, createPinoLogger, parseFailpoints, realEnv } from '../../src/env/real/index.ts';
import type { Net } from '../../src/env/net.ts';

// As a server does.
const childsCode = await runUnlessFirstProcess();
if (childsCode !== undefined) {
  process.exit(childsCode);
}

const unused = (): never => {
  throw new Error('not used');
};
const net: Net = { dial: unused, listen: unused };
const [, , way, logFile] = process.argv as [string, string, string, string];
const env = realEnv({
  net,
  engines: createLevelEngineFactory(),
  log: createPinoLogger({ destination: logFile, fields: { store: 1 } }),
  failpoints: parseFailpoints('test::point=crash'),
});
abortOnUncaught(env);
env.log.info({ big: 2n ** 60n, nested: { list: [1] } }, 'started');
process.on('exit', (code) => process.stdout.write(`exit ${code}\n`));

switch (way) {
  case 'bug':
    env.abort('bug', 'two leaders', new Error('the cause'));
    break;
  case 'storage':
    env.abort('storage', 'disk');
    break;
  case 'stuck':
    // A thread of the pool waits for ever: nobody opens the other end of this pipe.
    open(process.argv[4] as string, 'r', () => undefined);
    env.clock.setTimer(50, () => env.abort('storage', 'the disk hangs'), 'test');
    break;
  case 'timer':
    env.clock.setTimer(3_600_000, () => undefined, 'test');
    env.clock.stop();
    break;
  case 'uncaught':
    env.clock.setTimer(
      1,
      () => {
        throw new Error('nobody catches this');
      },
      'test',
    );
    break;
  case 'unhandled':
    void Promise.reject(new Error('nobody handles this'));
    break;
  default:
    env.failpoints.hit('test::point');
}
