/** The four stories of the tour, each with its dashboard in a real browser. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { finish } from '../../src/cli/demo/reshape.ts';
import type { Sink } from '../../src/cli/io.ts';
import { serveDashboard } from '../../src/cli/run/dashboard.ts';
import { createEngineFactory } from '../../src/engine/index.ts';
import { createPinoLogger, realEnv } from '../../src/env/real/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { DEFAULT_PD_PROCESS_CONFIG } from '../../src/server/settings.ts';
import { startCluster } from '../../src/testing/index.ts';
import { clusterOptions } from '../../src/tour/stage.ts';
import { runTour } from '../../src/tour/tour.ts';
import { ROOT } from '../tidy/source-tree.ts';
import { CHROMIUM, inspect, launch, open, show } from './browser.ts';
import { ensureBuilt, waitFor } from './cluster.ts';

const PROMPT = 'Press Enter to continue.';

let browser: Browser | undefined;

beforeAll(async () => {
  ensureBuilt();
  browser = CHROMIUM === undefined ? undefined : await launch();
});

afterAll(() => browser?.close());

/** For each step, the rows of the stores as `STEP STATE PATH`, sorted. */
const STORIES: Readonly<Record<string, readonly (readonly string[])[]>> = {
  ordinary: [
    ['alignment done -', 'alignment done -', 'alignment running -', 'alignment waiting -'],
    ['PrepareMerge running -', 'PrepareMerge running -', 'PrepareMerge running -', 'alignment done -'],
    ['CommitMerge running -', 'CommitMerge waiting -', 'CommitMerge waiting -', 'alignment done -'],
    ['CommitMerge running -', 'CommitMerge running -', 'CommitMerge running -', 'alignment done -'],
    ['CommitMerge done immediate', 'CommitMerge done immediate', 'CommitMerge done immediate', 'alignment done -'],
  ],
  'catch-up': [
    ['CommitMerge running -', 'CommitMerge waiting -', 'PrepareMerge waiting -'],
    ['CatchUpLogs running catch-up', 'CommitMerge done immediate', 'CommitMerge done immediate'],
    ['CommitMerge done catch-up', 'CommitMerge done immediate', 'CommitMerge done immediate'],
  ],
  rollback: [
    ['CommitMerge running -', 'CommitMerge waiting -', 'CommitMerge waiting -'],
    ['RollbackMerge running -', 'RollbackMerge running -', 'RollbackMerge running -'],
    ['RollbackMerge done rollback', 'RollbackMerge done rollback', 'RollbackMerge done rollback'],
  ],
  snapshot: [
    ['CommitMerge running -', 'CommitMerge waiting -', 'CommitMerge waiting -'],
    ['CommitMerge done immediate', 'CommitMerge done immediate', 'unknown unreachable -'],
    ['CommitMerge done immediate', 'CommitMerge done immediate', 'unknown unreachable -'],
    ['CommitMerge done immediate', 'CommitMerge done immediate', 'CommitMerge running snapshot'],
    ['CommitMerge done immediate', 'CommitMerge done immediate', 'CommitMerge done snapshot'],
  ],
};

/** The reasons that each story must give. */
const REASONS: Readonly<Record<string, RegExp>> = {
  ordinary:
    /both numbers of its epoch, to version \d+ and conf-ver \d+.*Reads stop.*offers CommitMerge to the target on its own store/,
  'catch-up': /has recorded minIndex \d+/,
  rollback: /the votes of stores \d+(, \d+)? and \d+, a majority.*the target's changed epoch that stops/,
  snapshot: /needs only a majority/,
};

const STORE_ROW = /^ *(\d+) +(alignment|\w+Merge|CatchUpLogs|unknown) +(\w+) +\S+ +\S+ +\S+ +(\S+) +(.*)$/gm;

test.each(Object.entries(STORIES))(
  'the story %s waits for Enter, and the dashboard draws each step',
  async (name, steps) => {
    let output = '';
    const write = (text: string | Uint8Array): Promise<void> => {
      output += String(text);
      return Promise.resolve();
    };
    const terminal: Sink = { isTerminal: true, columns: 160, write };
    const [stdin, stop] = [new PassThrough(), new AbortController()];
    const io = { env: {}, stdout: terminal, stderr: terminal, stdin, isStdinTerminal: true, signal: stop.signal };
    const ended = runTour(io, [name]);
    const printed = (index: number): Promise<string> =>
      Promise.race([
        waitFor(`step ${index + 1}`, () => Promise.resolve(output.split(PROMPT).slice(0, -1)[index])),
        ended.then(() => ''),
      ]);
    try {
      await printed(0);
      const faults: string[] = [];
      await using page = browser && (await open(browser, /^Dashboard: (\S+)/m.exec(output)?.[1] ?? '', faults));
      for (const [index, expected] of steps.entries()) {
        const text = await printed(index);
        const rows = [...text.matchAll(STORE_ROW)];
        expect(rows.map(([, , step, state, path]) => `${step} ${state} ${path}`).toSorted(), text).toEqual(expected);
        expect(existsSync(join(ROOT, /^Code: (.*)$/m.exec(text)?.[1] ?? '-')), text).toBe(true);
        expect(text.replaceAll('\n', ' ').match(/none failed/g), text).toHaveLength(2);
        for (const [, store, , , , detail = ''] of rows) {
          await page
            ?.locator('.merge li', { hasText: `store ${store}` })
            .getByText(detail)
            .waitFor();
        }
        if (page !== undefined && index === 1) {
          faults.push(...(await inspect(page, `tour-${name}`)));
        }
        if (page !== undefined && index === 1 && name === 'catch-up') {
          for (const view of ['overview', 'timeline', 'merges']) {
            await show(page, view);
            await page.locator('.phases .running', { hasText: 'CatchUpLogs' }).waitFor();
          }
        }
        expect(output.split(PROMPT)).toHaveLength(index + 2);
        stdin.write('\n');
      }
      await ended;
      expect(output).toMatch(/All [1-9]\d+ acknowledged writes were read back/);
      expect(output.replaceAll('\n', ' ')).toMatch(REASONS[name]!);
      expect(faults).toEqual([]);
    } finally {
      stop.abort();
      await ended.catch(() => undefined);
    }
  },
);

// Needs a browser.
test.skipIf(CHROMIUM === undefined)('the dashboard shows a canceled merge while its source stays frozen', async () => {
  await using cluster = await startCluster(clusterOptions({}));
  const env = realEnv({
    net: createGrpcNet({}),
    engines: createEngineFactory(),
    log: createPinoLogger({ level: 'error' }),
  });
  const config = { ...DEFAULT_PD_PROCESS_CONFIG, dashboard: { addr: '127.0.0.1:0', tokenFile: '' } };
  using dashboard = await serveDashboard(env, config, cluster.pd[0]!);
  const admin = await cluster.admin();
  const regionAt = async (key: string): Promise<number> => (await admin.region({ key: utf8(key) })).region.id;
  await finish(admin, admin.splitRegion(await regionAt('m'), [utf8('m')]));
  const hold = cluster.holdMerge('frozen');
  const regions = await waitFor('both regions', async () => ({
    source: await regionAt('a'),
    target: await regionAt('m'),
  }));
  const merge = await waitFor('the merge', () => admin.mergeRegions(regions));
  await using page = await open(browser!, `${dashboard.url}#/regions`, []);
  await page.getByRole('row', { name: new RegExp(`^${regions.source} .*merging`) }).waitFor();
  expect(await page.locator('.badge', { hasText: 'merging' }).count()).toBe(1);
  await admin.cancelOperator(merge.type === 'started' ? merge.operator.id : expect.unreachable());
  await show(page, 'operators');
  await page.locator('.card', { hasText: 'Running and waiting' }).getByText('canceled').waitFor();
  hold.release();
  await page.getByText('No operator is running.').waitFor();
});

const run = (...args: string[]) =>
  spawnSync(process.execPath, ['src/tour/main.ts', ...args], {
    cwd: ROOT,
    encoding: 'utf8',
    timeout: 100_000,
  });

test('without a terminal, the tour runs through', () => {
  const { status, stdout, stderr } = run();
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
  expect(stdout).toMatch(/Step 1: Alignment.*Step 5: The merge is complete.*acknowledged writes were read back/s);
  expect(stdout).not.toContain(PROMPT);
});

test('an unknown story is refused with the names of the four', () => {
  const { status, stderr } = run('split');
  expect(status).not.toBe(0);
  expect(stderr).toContain('choose one of ordinary, catch-up, rollback, snapshot');
});
