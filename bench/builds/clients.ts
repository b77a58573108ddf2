/** The clients that put load on a side. Each is a process, so that its CPU time is known. */
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { buildSync } from 'esbuild';
import { BenchChild } from '../child-process.ts';
import { runYcsb, tikvDriver, WORKLOADS } from '../go-ycsb.ts';
import { cpuUs } from '../usage.ts';
import type { Build } from './build.ts';
import type { Request } from './client-process.ts';
import type { Plan, SdkLoad } from './plan.ts';

const CLIENT_PROCESS = fileURLToPath(new URL('client-process.ts', import.meta.url));
/** The callers of a step finish one after the other, which must be a small part of it. */
const STEP_CALLS_PER_CALLER = 32;
const STEP_CALLS_MIN = 256;

export interface Client extends AsyncDisposable {
  /** Runs one step, and returns its number of calls. The SDK makes a fixed number, whereas go-ycsb runs for the whole duration. */
  run(load: string, durationMs: number): Promise<number>;
  cpuUs(): number;
}

export function sdkClient(
  { keys, valueBytes, callers, regions, signal }: Plan,
  pd: string,
  { sdk }: Build,
  scratch: string,
): Client {
  const outfile = join(scratch, 'client.mjs');
  buildSync({
    entryPoints: [CLIENT_PROCESS],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'node26',
  });
  const args = [outfile, sdk, pd, String(keys), String(valueBytes)];
  const child = new BenchChild('client', process.execPath, args, { ipc: true });
  return {
    async run(load) {
      if (load === 'idle') {
        // A second counts as one call.
        return wait(1000, 1, { signal });
      }
      const count = Math.max(STEP_CALLS_MIN, STEP_CALLS_PER_CALLER * callers);
      child.process.send({ load: load as SdkLoad, callers, regions, count } satisfies Request);
      const reply = await Promise.race([once(child.process, 'message', { signal }), child.exited]);
      if (reply === undefined) {
        throw new Error(`the client of ${sdk} has exited: ${child.output}`);
      }
      return reply[0] as number;
    },
    cpuUs: () => cpuUs(child.process.pid),
    [Symbol.asyncDispose]: () => child.stop(),
  };
}

export function ycsbClient({ keys, callers, signal }: Plan, pd: string): Client {
  let usedUs = 0;
  const beforeExit = (pid: number | undefined): void => {
    usedUs += cpuUs(pid);
  };
  return {
    async run(load, duration) {
      const run = { keys, threads: callers, warmup: 0, duration, signal, beforeExit };
      const properties = { ...WORKLOADS[load.slice(-1).toUpperCase()], ...tikvDriver(pd) };
      const { perSecond, errors } = await runYcsb(run, 'tikv', properties);
      if (errors > 0) {
        throw new Error(`${errors} calls of go-ycsb failed`);
      }
      return (perSecond * duration) / 1000;
    },
    cpuUs: () => usedUs,
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}
