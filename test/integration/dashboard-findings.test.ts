/** The commands and the dashboard, in a real browser, report what PD finds, and name the stores that are at fault. */
import { readdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest';
import { finish } from '../../src/cli/demo/reshape.ts';
import { serveDashboard } from '../../src/cli/run/dashboard.ts';
import { REAL_CONNECTOR } from '../../src/cli/session.ts';
import { createEngineFactory } from '../../src/engine/index.ts';
import { createPinoLogger, realEnv } from '../../src/env/real/index.ts';
import { createRng } from '../../src/env/rng.ts';
import type { AdminClient, Braid, RegionDetails } from '../../src/index.ts';
import { createGrpcNet, type GrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { DEFAULT_PD_PROCESS_CONFIG } from '../../src/server/settings.ts';
import { startCluster, type TestCluster as EmbeddedCluster, type TestStore } from '../../src/testing/index.ts';
import { propertySeed } from '../support/replay.ts';
import { type RunOutcome, runWith } from '../unit/cli/harness.ts';
import { CHROMIUM, launch, open, show } from './browser.ts';
import { freePort, TemporaryDirectory, TestCluster, waitFor } from './cluster.ts';
import { changeOffline } from './files-of-store.ts';

const LIMITS = { timeoutMs: 60_000 };
const WAIT_MS = 120_000;
const SEED = propertySeed(132) ?? 132;

const faults: string[] = [];
let browser: Browser;
let page: Page;
let pd: string;
let admin: AdminClient;

beforeAll(async () => {
  if (CHROMIUM !== undefined) {
    browser = await launch();
  }
});

afterEach(() => expect(faults.splice(0)).toEqual([]));

afterAll(() => browser?.close());

const ctl = (...words: readonly (string | number)[]): Promise<RunOutcome> =>
  runWith(REAL_CONNECTOR, ['ctl', ...words.map(String), '--pd', pd, '--timeout', '90s']);
const regionOf = async (key: string): Promise<RegionDetails> =>
  (await waitFor('a region', () => admin.region({ key }))).region;
const eventually = (what: string, check: () => Promise<void>): Promise<boolean> =>
  waitFor(what, () => check().then(() => true), WAIT_MS);
const healthyRegions = (): Promise<boolean> =>
  eventually('healthy regions', async () => expect(await ctl('check', 'regions')).toMatchObject({ code: 0 }));

async function split(key: string): Promise<void> {
  await eventually(`a boundary at ${key}`, async () => {
    const { id, range } = await regionOf(key);
    if (Buffer.from(range.start).toString() !== key) {
      await finish(admin, admin.splitRegion(id, [key], LIMITS));
    }
  });
  await healthyRegions();
}

/** Starts to merge the region of `a` into that of `m`, and returns the operator's id. */
function merge(): Promise<number> {
  return waitFor(
    'the start of a merge',
    async () => {
      const pair = { source: (await regionOf('a')).id, target: (await regionOf('m')).id };
      const submission = await admin.mergeRegions(pair, LIMITS);
      return submission.type === 'started' ? submission.operator.id : undefined;
    },
    WAIT_MS,
  );
}

// Needs a browser.
describe.skipIf(CHROMIUM === undefined)('frozen stores that PD still counts as up', () => {
  let cluster: TestCluster;

  const signal = (name: NodeJS.Signals, stores = cluster.stores): void =>
    stores.forEach(({ program }) => program.child.kill(name));

  beforeAll(async () => {
    const address = `127.0.0.1:${await freePort()}`;
    cluster = await TestCluster.start({
      stores: 3,
      // Frequent reports make PD repeat the command of a step.
      storeSettings: ['raftstore.pd-heartbeat=200ms'],
      pdSettings: [
        'placement.store-down=30m',
        'placement.store-disconnected=10m',
        'placement.step-store-silent=20m',
        `dashboard.addr=${address}`,
      ],
    });
    pd = cluster.pdAddress;
    admin = (await cluster.client(LIMITS)).admin();
    await admin.setSwitch('scheduling', false);
    page = await open(browser, `http://${address}/`, faults);
  });

  afterEach(() => signal('SIGCONT'));

  afterAll(async () => {
    await page?.close();
    await cluster?.[Symbol.asyncDispose]();
  });

  test('a merge names the frozen store that it waits for', async () => {
    await split('m');
    const { leader } = await regionOf('a');
    const others = cluster.stores.filter(({ id }) => id !== leader?.storeId);
    // With all stores frozen, the merge begins before any of them can report that the leader is gone.
    signal('SIGSTOP');
    const id = await merge();
    signal('SIGCONT', others);
    const named = new RegExp(`\\bstore ${leader?.storeId}\\b`);
    await show(page, 'operators');
    await page.locator('.trouble').filter({ hasText: named }).first().waitFor();
    await eventually('the store in the command', async () => {
      const { stdout } = await ctl('operator', 'show', id);
      expect(stdout).toMatch(new RegExp(`waits for .*store ${leader?.storeId} \\(unreachable\\)`));
      expect(stdout).not.toContain('is at epoch');
    });
    signal('SIGCONT');
    expect(await admin.waitOperator(id, LIMITS)).toMatchObject({ status: 'success', lastRefusal: undefined });
  });

  test('two of three are both named and not counted as up, and the checks fail for the lost majority', async () => {
    const frozen = cluster.stores.slice(1);
    await show(page, 'overview');
    signal('SIGSTOP', [...frozen]);
    const { stderr } = await ctl('check');
    for (const { id } of frozen) {
      expect(stderr).toContain(`warning NoAnswer: store ${id} does not answer PD`);
    }
    const text = await page
      .getByRole('main')
      .filter({ hasText: /Stores up\s*1 of 3/ })
      .innerText();
    expect(new Set(text.match(/store \d+(?= does not answer PD)/g))).toEqual(
      new Set(frozen.map(({ id }) => `store ${id}`)),
    );
    await page.locator('.health', { hasText: /^Needs attention.*without a quorum/ }).waitFor();
    for (const name of ['health', 'regions']) {
      expect(await ctl('check', name)).toMatchObject({
        code: 5,
        stdout: expect.stringContaining('RegionWithoutQuorum'),
      });
    }
  });

  test('a merge names the frozen store that it must copy to, although a repeated command was refused', async () => {
    await split('m');
    const spare = await cluster.addStore();
    const target = await regionOf('m');
    const fromStore = target.peers.find(({ id }) => id !== target.leader?.id)?.storeId ?? 0;
    await finish(admin, admin.moveRegion(target.id, { fromStore, toStore: spare.id }, LIMITS));
    await healthyRegions();
    const { leader } = await regionOf('a');
    const followers = cluster.stores.filter((store) => store !== spare && store.id !== leader?.storeId);
    signal('SIGSTOP', [spare, ...followers]);
    const id = await merge();
    // PD reads the reports from before the new learner only when it exists, so it repeats the command with the old epoch.
    cluster.pd.child.kill('SIGSTOP');
    await sleep(400);
    signal('SIGCONT', followers);
    await sleep(500);
    cluster.pd.child.kill('SIGCONT');
    await show(page, 'merges');
    await page.getByText(`The merge waits for store ${spare.id} (unreachable).`).waitFor();
    await page.getByText(new RegExp(`now: add learner \\d+ on store ${spare.id}`)).waitFor();
    const { stdout } = await ctl('operator', 'show', id);
    expect(stdout).toContain(`the merge waits for store ${spare.id} (unreachable)`);
    expect(stdout + (await page.getByRole('main').innerText())).not.toContain('is at epoch');
  });
});

// Needs a browser.
describe.skipIf(CHROMIUM === undefined)('a cluster in trouble', () => {
  let directory: TemporaryDirectory;
  let cluster: EmbeddedCluster;
  let net: GrpcNet;
  let dashboard: Awaited<ReturnType<typeof serveDashboard>>;
  let db: Braid;

  interface Found {
    readonly code: string;
    readonly message: string;
  }

  /** Ages advance between two answers. */
  const lines = (found: readonly Found[]): string[] =>
    found.map(({ code, message }) => `${code}: ${message.replaceAll(/\d[\d.hm]* ?m?[smh]\b/g, 'T')}`).toSorted();
  const findings = async (name: string): Promise<readonly Found[]> =>
    (await admin.check({ check: name, staleAfterMs: 60_000, certificateNoticeMs: 0 }, LIMITS)).findings;

  async function printed(
    name: string,
  ): Promise<{ exit: number; items: Found[]; problems: Found[]; damagedRegions: number }> {
    const { code, stdout } = await ctl('check', name, '-o', 'json');
    return { ...(JSON.parse(stdout) as Awaited<ReturnType<typeof printed>>), exit: code };
  }

  /** Waits until PD reports a code that matches, and until every check and the page agree with PD. */
  async function compare(expected?: RegExp): Promise<void> {
    const exitOf = (found: readonly unknown[]): number => (found.length === 0 ? 0 : 5);
    await show(page, 'overview');
    await waitFor(
      `the finding ${expected}`,
      async () => !expected || (await admin.status()).problems.some(({ code }) => expected.test(code)),
      WAIT_MS,
    );
    await eventually('all reports to agree', async () => {
      const { problems } = await admin.status();
      const having = (codes: RegExp): Found[] => problems.filter(({ code }) => codes.test(code));
      expect(expected === undefined || having(expected).length > 0).toBe(true);
      const health = await printed('health');
      expect([health.exit, lines(health.items)]).toEqual([exitOf(problems), lines(problems)]);
      for (const name of ['regions', 'config', 'production']) {
        const [ofPd, { exit, items }] = await Promise.all([findings(name), printed(name)]);
        expect([name, exit, lines(items)]).toEqual([name, exitOf(ofPd), lines(ofPd)]);
        if (name === 'regions') {
          expect(lines(items)).toEqual(expect.arrayContaining(lines(problems.filter(({ regionId }) => regionId))));
        }
      }
      const corrupt = new Set(problems.filter(({ code }) => code.endsWith('Damaged')).map(({ regionId }) => regionId));
      expect(await printed('consistency')).toMatchObject({ exit: exitOf([...corrupt]), damagedRegions: corrupt.size });
      const [clocks, ofClocks] = [await printed('clocks'), having(/^(ClockDiffers|ClusterTimeUnknown)$/)];
      expect([clocks.exit, lines(clocks.problems)]).toEqual([exitOf(ofClocks), lines(ofClocks)]);
      const [transactions, stuck] = [await printed('transactions'), having(/^(SafePointStuck|OldLock)$/)];
      expect([transactions.exit, lines(transactions.items)]).toEqual([exitOf(stuck), lines(stuck)]);

      const rows = await page.getByRole('table', { name: 'Problems' }).locator('tbody tr').allInnerTexts();
      const cells = rows.map((row) => row.trim().split(/\s*\t\s*/));
      expect(lines(cells.map(([message = '', , code = '']) => ({ code, message })))).toEqual(lines(problems));
      expect(await page.locator('.health b').innerText()).toBe(problems.length === 0 ? 'Healthy:' : 'Needs attention:');
    });
  }

  const storesOf = ({ peers }: RegionDetails): TestStore[] =>
    cluster.stores.filter(({ id }) => peers.some(({ storeId }) => storeId === id));

  beforeAll(async () => {
    directory = new TemporaryDirectory();
    // The cluster keeps its files in the temporary directory, and the test must find those of a store.
    vi.stubEnv('TMPDIR', directory.path);
    cluster = await startCluster({
      stores: 4,
      logLevel: 'silent',
      placement: { storeDisconnectedMs: 4_000, storeDownMs: 1_800_000, stepStoreSilentMs: 1_200_000 },
      raftstore: { consistencyCheckMs: 500, storeHeartbeatMs: 500, pdHeartbeatMs: 1_000 },
    }).finally(() => vi.unstubAllEnvs());
    pd = cluster.pd.join();
    [admin, db] = [await cluster.admin(), await cluster.connect(LIMITS)];
    for (const name of ['balance-region', 'balance-leader', 'merge-checker', 'replica-checker']) {
      await admin.setSwitch(name, false);
    }
    net = createGrpcNet({});
    const config = {
      ...DEFAULT_PD_PROCESS_CONFIG,
      dashboard: { addr: `127.0.0.1:${await freePort()}`, tokenFile: '' },
    };
    dashboard = await serveDashboard(
      realEnv({ net, engines: createEngineFactory(), log: createPinoLogger({ level: 'error' }) }),
      config,
      pd,
    );
    page = await open(browser, dashboard.url, faults);
  });

  afterAll(async () => {
    await page?.close();
    dashboard?.[Symbol.dispose]();
    await net?.close(0);
    await cluster?.close();
    directory[Symbol.dispose]();
  });

  test(`every check and the page agree with PD on a walk with the seed ${SEED}`, { timeout: 600_000 }, async () => {
    const rng = createRng(SEED);
    const shuffled = <T>(items: readonly T[]): T[] =>
      items
        .map((item) => ({ item, rank: rng.float() }))
        .sort((a, b) => a.rank - b.rank)
        .map(({ item }) => item);
    const steps: Readonly<Record<string, () => Promise<void>>> = {
      async 'a frozen merge'() {
        await split('m');
        using frozen = cluster.holdMerge('frozen');
        const id = await merge();
        await compare(/^RegionFrozen$/);
        frozen.release();
        await admin.waitOperator(id, LIMITS);
      },
      async 'a lost majority'() {
        const stopped = shuffled(storesOf(await regionOf('a'))).slice(1);
        for (const { number } of stopped) {
          await cluster.stopStore(number);
        }
        for (const { id } of stopped) {
          await page.locator('.health', { hasText: new RegExp(`store ${id} at \\S+ has been unreachable`) }).waitFor();
        }
        await compare(/^RegionWithout(Quorum|Leader)$/);
        for (const { number } of stopped) {
          await cluster.startStore(number);
        }
      },
      async 'a corrupt replica'() {
        await db.put('a', 'as written');
        const { number, id } = rng.pick(storesOf(await regionOf('a')));
        await cluster.stopStore(number, { graceful: true });
        const [root = ''] = readdirSync(directory.path);
        // The log has no entry for this key, so a replay cannot repair it.
        await changeOffline({ dataDir: directory.join(root, `store-${number}`) }, 'a-stray', 'never written');
        await cluster.startStore(number);
        await compare(/^ReplicaDamaged$/);
        expect((await ctl('check', 'regions')).stdout).toMatch(new RegExp(`^ReplicaDamaged +\\d+ +${id} `, 'm'));
        await admin.setSwitch('replica-checker', true);
        await healthyRegions();
        await admin.setSwitch('replica-checker', false);
      },
      async 'a removal'() {
        const { id } = rng.pick(storesOf(await regionOf('a')));
        await admin.setStoreState(id, 'removing', LIMITS);
        await compare();
        await admin.setStoreState(id, 'up', LIMITS);
      },
    };
    await compare();
    for (const step of shuffled(Object.values(steps))) {
      await step();
      await healthyRegions();
    }
    await compare();
  });

  test('a removal counts the replicas that a split adds, and names the pause of replica-checker', async () => {
    const [{ id }] = storesOf(await regionOf('a')) as [TestStore];
    const { regionCount } = await admin.setStoreState(id, 'removing', LIMITS);
    await split('b');
    const count = new RegExp(`(?<!of )\\b${regionCount + 1} replicas left`);
    const pause = /replica-checker is switched off.* braid ctl scheduler resume replica-checker/;
    await show(page, 'stores');
    await page.locator('p:has(progress)', { hasText: count }).waitFor();
    await page.locator('.trouble', { hasText: pause }).waitFor();
    const { stdout } = await ctl('store', 'show', id);
    expect(stdout).toMatch(count);
    expect(stdout).toMatch(pause);
  });
});
