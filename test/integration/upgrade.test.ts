/**
 * A cluster of the released package becomes one of this build while clients write and read: placement members first, then
 * stores. Skipped with a notice where the package is absent.
 */
import { readdir } from 'node:fs/promises';
import { spawnSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { type AdminClient, type Braid, connectAdmin } from '../../src/index.ts';
import { FEATURE_LEVEL, versionOfLevel } from '../../src/meta/feature-level.ts';
import { ctl } from './ctl.ts';
import { Program, TemporaryDirectory, TestCluster, waitFor } from './cluster.ts';

const PACKAGE = process.env['BRAID_TEST_RELEASE'] ?? '../shared/compat/20476a3/braidkv-0.1.0.tgz';
const KEYS = 8;
/** Leases of the old processes and reports of the new ones: every step of an upgrade is over by then. */
const STEP_LIMIT_MS = 90_000;

const packages = new TemporaryDirectory();
let released = '';
let cluster: TestCluster | undefined;
let admin: AdminClient | undefined;
let load: Load | undefined;

beforeAll(() => {
  if (!existsSync(PACKAGE)) {
    process.stderr.write(`skipped: no released package at ${PACKAGE}; name one with BRAID_TEST_RELEASE\n`);
    return;
  }
  writeFileSync(packages.join('package.json'), '{"private":true}');
  const install = spawnSync('npm', ['install', '--no-audit', '--no-fund', '--prefer-offline', resolve(PACKAGE)], {
    cwd: packages.path,
    encoding: 'utf8',
  });
  expect([install.status, install.stderr]).toEqual([0, expect.any(String)]);
  released = packages.join('node_modules', 'braidkv', 'dist', 'cli', 'main.js');
});

afterEach(async (context) => {
  if (context.task.result?.state === 'fail' && cluster !== undefined) {
    process.stderr.write(`${cluster.logs()}\n`);
  }
  await load?.stop();
  await admin?.close();
  await cluster?.[Symbol.asyncDispose]();
  cluster = undefined;
});

afterAll(() => packages[Symbol.dispose]());

/** A client that refuses at once must not keep this process from everything else. */
const pause = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 50));

/** Each key has one writer, which knows what a read may see: the last confirmed value, or one whose fate is unknown. */
class Load {
  readonly wrong: string[] = [];
  reads = 0;
  undetermined = 0;
  /** The time and the error of each request that failed. */
  readonly failures: string[] = [];
  #isStopping = false;
  readonly #workers: readonly Promise<void>[];

  constructor(client: Braid) {
    this.#workers = Array.from({ length: KEYS }, (_, i) => this.#work(client, `load/${i}`));
  }

  async #work(client: Braid, key: string): Promise<void> {
    let possible = ['absent'];
    for (let n = 1; !this.#isStopping; n++) {
      try {
        await client.put(key, `v${n}`);
        possible = [`v${n}`];
      } catch (error) {
        possible.push(`v${n}`);
        this.undetermined++;
        this.failures.push(`${new Date().toISOString()} ${String(error)}`);
        await pause();
      }
      try {
        const value = await client.get(key);
        const read = value === undefined ? 'absent' : Buffer.from(value).toString();
        this.reads++;
        if (!possible.includes(read)) {
          this.wrong.push(`${key} is ${read}, not ${possible.join(' or ')}`);
        }
      } catch (error) {
        // Nobody answered in time, which is no wrong answer.
        this.failures.push(`${new Date().toISOString()} ${String(error)}`);
        await pause();
      }
    }
  }

  async progress(): Promise<void> {
    const from = this.reads;
    await waitFor('more answers', () => this.reads >= from + 100, STEP_LIMIT_MS);
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#workers);
  }
}

/** Everything is as it should be but for what is still to be upgraded. */
async function untilWell(of: AdminClient): Promise<void> {
  await waitFor(
    'a healthy cluster',
    async () => {
      const { problems, stores, members } = await of.status();
      const isWell = problems.every(({ code }) => code === 'UpgradeUnfinished' || code === 'ClusterTimeUnknown');
      return isWell && stores.up === 3 && members.every(({ isAnswering }) => isAnswering);
    },
    STEP_LIMIT_MS,
  );
}

const levelOf = async (of: AdminClient): Promise<number | undefined> => (await of.status()).processes?.featureLevel;

describe('a rolling upgrade', () => {
  test('gives no wrong answer, and then refuses what is too old instead of stopping it', async (context) => {
    if (released === '') {
      context.skip();
    }
    const timing = ['raftstore.store-heartbeat=1s', 'raftstore.pd-heartbeat=1s'];
    // Version 0.1.0 places no replica on a disk that is four fifths full, however much space is left.
    const pdSettings = ['placement.low-space-ratio=1'];
    cluster = await TestCluster.start({ main: released, pdMembers: 3, storeSettings: timing, pdSettings });
    load = new Load(await cluster.client());
    await load.progress();
    admin = await connectAdmin({ pd: cluster.pdAddress.split(',') });
    expect(JSON.parse(await ctl(cluster, 'maintenance', 'status', '-o', 'json'))).toMatchObject({ items: [] });

    cluster.main = undefined;
    for (const number of [1, 2, 3]) {
      await cluster.pdMember(number).kill('SIGTERM');
      await cluster.startPdMember(number);
      await untilWell(admin);
      await load.progress();
    }
    const upgraded = admin;
    // For an election timeout a member counts as answering by what its old process sent.
    await waitFor(
      'the leader to have heard every new member',
      async () => {
        const members = (await upgraded.status()).processes?.list.filter(({ role }) => role === 'pd') ?? [];
        return members.filter(({ featureLevel }) => featureLevel === FEATURE_LEVEL).length === 3;
      },
      STEP_LIMIT_MS,
    );
    const failedBefore = load.failures.length;
    for (const number of [1, 2, 3]) {
      expect(await levelOf(admin)).toBe(1);
      const store = cluster.store(number);
      await ctl(cluster, 'maintenance', 'pause', '--store', String(store.id));
      await store.stop();
      await load.progress();
      await store.start();
      await ctl(cluster, 'maintenance', 'resume', '--store', String(store.id));
      await load.progress();
    }
    expect(load.failures.slice(failedBefore)).toEqual([]);
    await waitFor('the new feature level', async () => (await levelOf(upgraded)) === FEATURE_LEVEL, STEP_LIMIT_MS);
    await load.progress();
    expect((await admin.status()).problems).toEqual([]);
    // Only new clusters merge automatically by default.
    expect((await admin.switches()).find(({ name }) => name === 'merge-checker')?.enabled).toBe(false);

    const needed = versionOfLevel(FEATURE_LEVEL).replaceAll('.', '\\.');
    const refusal = new RegExp(
      `feature level 1.*feature level ${FEATURE_LEVEL}.*\\n?.*install braidkv ${needed} or newer`,
      's',
    );
    const late = (kind: string): readonly string[] => [
      ...[kind, '--addr', '127.0.0.1:0'],
      ...['--data-dir', cluster?.directory.join(`late-${kind}`) ?? ''],
    ];
    const store = new Program([...late('server'), '--status-addr', '', '--pd', cluster.pdAddress], { main: released });
    expect(await store.ended).toMatchObject({ code: 1, stderr: expect.stringMatching(refusal) });
    const member = new Program([...late('pd'), '--name', 'late', '--join', cluster.pdAddress], { main: released });
    expect(await member.ended).toMatchObject({ code: 1, stderr: expect.stringMatching(refusal) });
    // One that has replicas, too: it sees by itself that a newer program has written its directory.
    const database = `${cluster.store(3).dataDir}/db`;
    await waitFor('its journal', async () => (await readdir(database)).some((name) => name.endsWith('.raft')));
    await cluster.store(3).stop();
    await load.progress();
    cluster.main = released;
    await expect(cluster.store(3).start()).rejects.toThrow(/has the format "braid-engine 3"/);
    expect(cluster.store(3).program.child.exitCode).toBe(1);
    cluster.main = undefined;
    await cluster.store(3).start();
    await untilWell(admin);

    await load.stop();
    if (process.env['BRAID_TEST_FIGURES'] !== undefined) {
      process.stdout.write(`${load.reads} reads right, ${load.undetermined} writes without an answer\n`);
    }
    expect(load.wrong).toEqual([]);
    expect(load.undetermined).toBeLessThan(load.reads / 10);
  }, 600_000);
});
