/** Measures the CPU time of a request for timestamps. Each connection has one caller, so no two callers share a request. */
import type { Command } from 'commander';
import { connectCore } from '../src/client/connect.ts';
import { realClientEnv } from '../src/client/real.ts';
import { startBraid } from './braid-cluster.ts';
import { scratchDirectory } from './scratch.ts';
import { printCost } from './usage.ts';

const CONNECTIONS = 32;
const REQUESTS_EACH = 500;
const TIMEOUT_MS = 30_000;

async function run(): Promise<void> {
  using directory = scratchDirectory(undefined);
  await using cluster = await startBraid({ directory: directory.path, stores: 1 });
  const options = { pd: cluster.pd, connectTimeoutMs: TIMEOUT_MS };
  const cores = await Promise.all(
    Array.from({ length: CONNECTIONS }, () => connectCore(realClientEnv(options), options)),
  );
  const round = async (): Promise<number> => {
    await Promise.all(
      cores.map(async ({ timestamps, env }) => {
        for (let i = 0; i < REQUESTS_EACH; i++) {
          await timestamps.take({ dueMs: env.clock.monoMs() + TIMEOUT_MS, signal: undefined });
        }
      }),
    );
    return CONNECTIONS * REQUESTS_EACH;
  };
  try {
    await round();
    await printCost(cluster, 'µs for each request', round);
  } finally {
    cores.forEach((core) => core.destroy());
  }
}

export function define(command: Command): void {
  command.action(run);
}
