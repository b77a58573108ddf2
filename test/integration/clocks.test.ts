/**
 * One store's clock is hours off for a while, and the store leads: nothing that lives is deleted, nothing stays for ever,
 * and the cluster says whose clock it is.
 */
import { writeFileSync } from 'node:fs';
import { afterEach, describe, expect, test } from 'vitest';
import { connectAdmin } from '../../src/index.ts';
import { firstInCi } from '../support/depth.ts';
import { TestCluster, waitFor } from './cluster.ts';

const HOUR = 3_600_000;
/** Shifts the clock of a process by what a file says, as somebody who sets it does. */
const SHIFTED_CLOCK = `
import { readFileSync } from 'node:fs';
const { now } = Date;
let offset = 0;
const read = () => { offset = Number(readFileSync(process.env.CLOCK_OFFSET_FILE, 'utf8')); };
read();
setInterval(read, 50).unref();
Date.now = () => now() + offset;
`;

let cluster: TestCluster | undefined;

afterEach(async (context) => {
  if (context.task.result?.state === 'fail' && cluster !== undefined) {
    process.stderr.write(`${cluster.logs()}\n`);
  }
  await cluster?.[Symbol.asyncDispose]();
  cluster = undefined;
});

describe('a leader whose clock is four hours off', () => {
  test.each(
    firstInCi<[string, number]>(1, [
      ['ahead', 4 * HOUR],
      ['behind', -4 * HOUR],
    ]),
  )('%s deletes nothing that lives and keeps nothing for ever', async (direction, offsetMs) => {
    cluster = await TestCluster.start({
      storeSettings: ['raftstore.store-heartbeat=500ms', 'raftstore.expiry-check=1s'],
    });
    const running = cluster;
    const offset = running.directory.join('offset');
    const preload = running.directory.join('clock.mjs');
    writeFileSync(preload, SHIFTED_CLOCK);
    writeFileSync(offset, '0');
    const store = running.store(1);
    await store.stop();
    await store.start({ env: { NODE_OPTIONS: `--import=${preload}`, CLOCK_OFFSET_FILE: offset } });
    await using admin = await connectAdmin({ pd: running.pdAddress });
    const lead = async (): Promise<void> => {
      await waitFor('the store to lead', async () => {
        const { regions } = await admin.regions();
        const others = regions.filter(({ leader }) => leader?.storeId !== store.id);
        await Promise.all(others.map(({ id }) => admin.transferLeader(id, store.id)));
        return others.length === 0;
      });
    };
    await lead();
    const client = await running.client();
    await client.put('before', 'lives', { ttlMs: HOUR });

    writeFileSync(offset, String(offsetMs));
    await waitFor('a finding about the clock', async () => {
      const { problems } = await admin.status();
      return problems.some(
        ({ code, storeId, message }) =>
          code === 'ClockDiffers' && storeId === store.id && message.includes(`4h0m ${direction}`),
      );
    });
    await lead();
    await client.put('during', 'lives', { ttlMs: HOUR });
    const askedMs = performance.now();
    await client.put('lock', 'held', { ttlMs: 3_000 });
    expect(await client.get('lock')).toBeDefined();
    await waitFor('the lock to end', async () => (await client.get('lock')) === undefined, 10_000);
    expect(performance.now() - askedMs).toBeGreaterThanOrEqual(2_990);

    // Several rounds of the search for expired entries, with the wrong clock and with the right one again.
    for (const ms of [offsetMs, 0]) {
      writeFileSync(offset, String(ms));
      await new Promise((resolve) => setTimeout(resolve, 3_500));
      for (const key of ['before', 'during']) {
        expect(Buffer.from((await client.get(key)) ?? []).toString()).toBe('lives');
        expect(await client.ttl(key)).toBeGreaterThan(HOUR - 120_000);
        expect(await client.ttl(key)).toBeLessThanOrEqual(HOUR);
      }
    }
    const { problems } = await admin.status();
    expect(problems.filter(({ code }) => code === 'ClockDiffers')).toEqual([]);
  });
});
