/** A disk that takes no more writes, and takes them again: the limit of a file's size, which a running process can be given. */
import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { AbortError, type BraidError, connect } from '../../src/index.ts';
import { TestCluster, type TestStore, waitFor } from './cluster.ts';
import { ctl } from './ctl.ts';

interface Status {
  readonly serving: boolean;
  readonly storageError: { readonly reason: string; readonly attempts: number } | null;
}

/** Files of the store may have this many bytes; every write behind them fails. */
function limitFiles(store: TestStore, bytes: number | 'unlimited'): void {
  const { status, stderr } = spawnSync('prlimit', ['--pid', String(store.program.child.pid), `--fsize=${bytes}:`], {
    encoding: 'utf8',
  });
  expect([status, stderr]).toEqual([0, '']);
}

const hasLimits = spawnSync('prlimit', ['--version']).status === 0;

// Only Linux can change the limits of a process that runs.
test.runIf(hasLimits).each(['level', 'lmdb'])(
  'a store on %s whose disk takes no writes for a while serves again in the same process, with everything',
  async (engine) => {
    await using cluster = await TestCluster.start({ stores: 3, storeSettings: [`storage.engine=${engine}`] });
    const client = await cluster.client({ timeoutMs: 20_000 });
    await cluster.waitReplicated(3);
    const written = new Map<string, string>();
    const write = async (key: string): Promise<void> => {
      // Writes that were under way when the disk failed have an open outcome.
      await client.put(key, `value of ${key}`).then(
        () => written.set(key, `value of ${key}`),
        (error: BraidError) => expect(error.outcome).toBe('unknown'),
      );
    };
    for (let i = 0; i < 50; i++) {
      await write(`before/${i}`);
    }
    const store = await cluster.leaderOf(client, 'before/0');
    const { pid } = store.program.child;
    limitFiles(store, 1);
    for (let i = 0; i < 50; i++) {
      await write(`meanwhile/${i}`);
    }
    expect(written.size).toBeGreaterThan(90);
    const failed = await waitFor('the store to try again', async () => {
      const { storageError } = await store.page<Status>('/status');
      return storageError !== null && storageError.attempts >= 2 ? storageError : undefined;
    });
    expect(failed.reason).not.toBe('');
    await waitFor('the status to show it', async () =>
      / error .* attempts to reopen the database/.test(await ctl(cluster, 'maintenance', 'status')),
    );
    limitFiles(store, 'unlimited');
    await waitFor('the store to serve', async () => (await store.page<Status>('/status')).serving);
    expect(store.program.child.pid).toBe(pid);
    expect(await store.page('/metrics')).toMatch(
      /^braid_storage_errors_total [1-9][^]*^braid_storage_recovery_attempts_total [1-9]/m,
    );
    expect(store.isRunning).toBe(true);
    // Without another store its replica is needed for every write.
    await cluster.stores.find((other) => other !== store)?.kill();
    await write('after');
    for (const [key, value] of written) {
      expect(Buffer.from((await client.get(key)) ?? []).toString()).toBe(value);
    }
    expect(written.has('after')).toBe(true);
  },
);

test('a store with less free space than its reserve takes deletes, and no values', async () => {
  await using cluster = await TestCluster.start({ stores: 1, storeSettings: ['storage.reserve=1000000GiB'] });
  const refusals = new AbortController();
  await using client = await connect({
    pd: cluster.pdAddress,
    connectTimeoutMs: 60_000,
    timeoutMs: 60_000,
    onTrace: (event) => {
      if (event.type === 'retry' && event.reason.startsWith('DiskFull')) {
        queueMicrotask(() => refusals.abort());
      }
    },
  });
  await expect(client.put('k', 'v', { signal: refusals.signal })).rejects.toBeInstanceOf(AbortError);
  expect(await client.get('k')).toBeUndefined();
  await client.delete('k');
});
