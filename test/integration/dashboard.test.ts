/** The dashboard in a real browser, on the cluster of `braid dev --demo` and on one that moves only when it is told. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { finish } from '../../src/cli/demo/reshape.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { Finding } from '../../src/client/admin/admin-wire.ts';
import { amountOf } from '../../src/dashboard/amounts.ts';
import type { Frame } from '../../src/dashboard/model.ts';
import { type Braid, connect, prefix, json } from '../../src/index.ts';
import { CHROMIUM, inspect, launch, open, show } from './browser.ts';
import {
  freePort,
  freePortBase,
  Program,
  TemporaryDirectory,
  TestCluster,
  type TestStore,
  waitFor,
} from './cluster.ts';
import { ctl, tryCtl } from './ctl.ts';

const faults: string[] = [];
let directory: TemporaryDirectory;
let browser: Browser;

beforeAll(async () => {
  directory = new TemporaryDirectory();
  if (CHROMIUM === undefined) {
    process.stderr.write('the dashboard is not tested in a browser: install chromium, or name one in CHROMIUM\n');
  } else {
    browser = await launch();
  }
});

afterEach(() => expect([...faults], faults.splice(0).join('; ')).toEqual([]));

afterAll(async () => {
  await browser?.close();
  directory[Symbol.dispose]();
});

async function firstFrame(url: URL): Promise<Frame> {
  let text = '';
  for await (const part of (await fetch(url)).body!.pipeThrough(new TextDecoderStream())) {
    text += part;
    if (text.includes('\n\n')) {
      break;
    }
  }
  return JSON.parse(text.slice('data: '.length, text.indexOf('\n\n'))) as Frame;
}

describe('braid dev --demo', () => {
  let dev: Program;
  let db: Braid;

  beforeAll(async () => {
    const base = await freePortBase(51);
    // With its usual port taken, the dashboard has to find another.
    await using taken = createServer().listen(base + 20, '127.0.0.1');
    await once(taken, 'listening');
    dev = new Program(['dev', '--demo', '--data-dir', directory.join('demo'), '--port-base', String(base)]);
    await dev.line(/^Ctrl-C stops/m, 110_000);
    db = await connect({ pd: [`127.0.0.1:${base}`], timeoutMs: 60_000 });
  });

  afterAll(async () => {
    await db?.close();
    expect(await dev.kill('SIGINT')).toMatchObject({ code: 0 });
  });

  test('has its rows when it says what to try, and keeps writing', async () => {
    expect(dev.stdout).toContain('braid watch demo/order/ --pd 127.0.0.1:');
    const carts = async (): Promise<string[]> =>
      (await db.scan(prefix('demo/cart/')).toArray({ max: 1_000 })).map(({ value }) => value.join());
    const before = await carts();
    expect(before).toHaveLength(1_000);
    await waitFor('a changed cart', async () => (await carts()).some((cart, i) => cart !== before[i]));
  });

  test('numbers its stores like their names', () => {
    const stores = [...dev.stdout.matchAll(/^store (\w+) .* id (\d+),/gm)].map(([, name, id]) => `${name} ${id}`);
    expect(stores).toEqual(['pod1 1', 'pod2 2', 'pod3 3', 'pod4 4']);
  });

  test('reports the keys of a region that is only read', async () => {
    const key = Buffer.from('demo/product/0001');
    await waitFor('the size of the products', async () => (await db.admin().region({ key })).region.keys === 1_000);
  });

  test('moves stock in transactions', async () => {
    const stock = db.withCodec({ value: json<{ left: number }>() });
    const read = async (): Promise<number[]> =>
      (await stock.transaction((tx) => tx.scan(prefix('demo/stock/')).toArray())).map(({ value }) => value.left);
    const before = await read();
    await waitFor('moved stock', async () => (await read()).some((left, i) => left !== before[i]));
    expect((await read()).reduce((sum, left) => sum + left)).toBe(124_500);
  });

  // Needs a browser.
  describe.skipIf(CHROMIUM === undefined)('fills every view', () => {
    let page: Page;

    beforeAll(async () => {
      page = await open(browser, (await dev.line(/^dashboard +(\S+)/m))[1] as string, faults);
    });

    afterAll(() => page.close());

    test.each([
      ['stores', 'name=pod4'],
      ['placement', 'merge-checker'],
      ['scheduler?id=balance-region', 'braid ctl explain scheduler balance-region'],
      ['code?id=TooFewStores', 'braid ctl explain code TooFewStores'],
      ['regions', 'demo/product/'],
      ['partitions', 'demo-one-stock'],
      ['partition?id=demo-products', 'Spec and status'],
      ['regions?partition=demo-products', 'demo/product/'],
      ['assignment?id=demo-one-stock', 'InWorkerMerge'],
      ['streams', 'demo-packers'],
      ['stream?id=demo-orders', 'kept-from'],
      ['group?id=demo-packers', 'owner'],
      ['events', 'operator-ended'],
      ['audit', 'the demo splits its largest region'],
      ['operators', 'the demo moves a replica to another store'],
      ['timeline', 'CatchUpLogs'],
      ['merges', 'The last entries of each log'],
      ['heat', 'brighter means more traffic'],
      ['overview', 'Healthy'],
    ])('%s', async (view, words) => {
      await show(page, view);
      await page.getByRole('main').getByText(words).first().waitFor();
      await page.locator('main:not(:has(.failure))').waitFor();
      const found = await inspect(page, view.replace(/\?.*/, ''));
      expect(found, found.join('; ')).toEqual([]);
    });

    test.each([
      ['overview', ['Requests', 'Errors', 'Latency', 'Transactions']],
      ['stores?period=1h', ['CPU', 'Memory', 'Event-loop delay', 'Disk usage']],
    ])('the charts of %s', async (view, names) => {
      await show(page, view);
      for (const name of names) {
        const chart = page.getByRole('figure', { name }).first();
        await chart.locator('b', { hasText: /^\d/ }).first().waitFor();
        expect(await chart.locator('path').first().getAttribute('d'), name).toMatch(/^M[\d.,hLM]+$/);
      }
    });
  });

  test('has two tasks that work off its stream', async () => {
    await waitFor('two tasks', async () => (await db.admin().groups.get('demo-packers')).members.length === 2);
    const count = await waitFor(
      'a packed order',
      async () => (await db.scan(prefix('demo/packed/')).toArray({ max: 2 }))[0],
    );
    expect(Number(fromUtf8(count.value))).toBeGreaterThan(0);
  });

  test('has a history of requests, transactions and resources', async () => {
    const url = new URL('api/live', (await dev.line(/^dashboard +(\S+)/m))[1]);
    const point = await waitFor('a point with commits and conflicts', async () => {
      let attempts = 0;
      await db.transaction(async (tx) => {
        await tx.get('contended');
        if (attempts++ === 0) {
          await db.put('contended', 'first');
        }
        tx.put('contended', 'second');
      });
      const points = (await firstFrame(url)).load?.put.flatMap(({ cluster }) => cluster ?? []);
      return points?.findLast(({ commits, conflicts }) => commits > 0 && conflicts > 0);
    });
    for (const measure of [
      'requests',
      'p50Ms',
      'p99Ms',
      'cpuCores',
      'memoryBytes',
      'delayP99Ms',
      'freeBytes',
    ] as const) {
      expect(point[measure], measure).toBeGreaterThan(0);
    }
  });

  test.each(['splits its', 'moves a replica', 'merges two'])('%s now and then', async (words) => {
    const done = async (): Promise<boolean> =>
      (await db.admin().finishedOperators()).some(({ note, status }) => note.includes(words) && status === 'success');
    expect(await waitFor('its operator', done, 150_000)).toBe(true);
  });
});

// Needs a browser.
describe.skipIf(CHROMIUM === undefined)('the dashboard', () => {
  const TOKEN = 'a-token-for-this-test';
  const MARKUP = "m<img src=x>'ü";
  let cluster: TestCluster;
  let db: Braid;
  let admin: AdminClient;
  let page: Page;

  const columns = (): Locator => page.getByRole('group', { name: 'Map of regions' }).getByRole('link');
  const button = (name: string): Locator => page.getByRole('button', { name, exact: true });
  const regionAt = async (key: string): Promise<number> =>
    (await waitFor('a region', () => admin.region({ key: utf8(key) }))).region.id;
  const calm = (): Promise<boolean> => waitFor('no operator', async () => (await admin.operators()).length === 0);

  const split = async (...keys: string[]): Promise<void> =>
    finish(admin, admin.splitRegion(await regionAt(keys[0] ?? ''), keys.map(utf8)));

  async function close(): Promise<void> {
    await button('Close').click();
    await page.locator('dialog').waitFor({ state: 'detached' });
  }

  /** @returns the command that was shown before it ran */
  async function act(name: string, fields: Readonly<Record<string, string>> = {}): Promise<string> {
    await button(`${name}…`).click();
    for (const [label, text] of Object.entries(fields)) {
      await page.getByRole('dialog').getByLabel(label).fill(text);
    }
    const command = await page.locator('.command').innerText();
    await button('Run').click();
    await page.getByRole('heading', { name: /Accepted|Failed/ }).waitFor();
    expect(await page.getByRole('dialog').innerText()).toContain('Accepted');
    if (name === 'Split') {
      await page.getByRole('dialog').getByText('success').waitFor();
    }
    await close();
    return command.replace(` --pd ${cluster.pdAddress}`, '');
  }

  beforeAll(async () => {
    const address = `127.0.0.1:${await freePort()}`;
    writeFileSync(directory.join('token'), `${TOKEN}\n`);
    cluster = await TestCluster.start({
      stores: 4,
      storeSettings: ['raftstore.store-heartbeat=1s'],
      pdSettings: [
        // An operator on a killed store must stay until its test has canceled it.
        'placement.store-down=30m',
        'placement.store-disconnected=8s',
        'placement.step-store-silent=20m',
        `dashboard.addr=${address}`,
        `dashboard.token-file=${directory.join('token')}`,
      ],
    });
    db = await cluster.client({ timeoutMs: 60_000 });
    admin = db.admin();
    for (const name of ['balance-region', 'balance-leader', 'merge-checker']) {
      await admin.setSwitch(name, false);
    }
    await calm();
    await split('c', 'f');
    page = await open(browser, `http://${address}/`, faults);
  });

  afterAll(() => cluster?.[Symbol.asyncDispose]());

  test('is walked by keyboard, and explains a region in the words of the command line', async () => {
    await columns().nth(2).waitFor();
    await page
      .getByRole('link', { name: /^store \d+$/ })
      .nth(3)
      .focus();
    for (const key of ['Tab', 'End', 'ArrowLeft', 'Enter']) {
      await page.keyboard.press(key);
    }
    const id = await regionAt('c');
    await page.locator('h1:focus', { hasText: `Region ${id}` }).waitFor();
    const checks = page.locator('.card', { hasText: 'Scheduling checks' });
    await checks.getByRole('cell', { name: 'SwitchedOff' }).first().waitFor();
    expect(new Set(await checks.locator('.badge:visible').allInnerTexts())).toEqual(new Set(['refused']));
    await checks.getByText(/\d+ checks passed/).click();
    // Some reasons name times, which go on.
    const words = (text: string): string => text.replace(/[\d.]+ ?(ms|s|m)?/g, '');
    const reason = ({ refusal, detail }: Finding): string => words(refusal?.message ?? detail);
    await waitFor('the same words', async () => {
      const shown = words(await checks.innerText());
      expect((await admin.explain({ regionId: id })).map(reason).filter((one) => !shown.includes(one))).toEqual([]);
      return true;
    });
    expect(await inspect(page, 'region')).toEqual([]);
    await page.setViewportSize({ width: 400, height: 700 });
    const box = await checks.getByRole('cell', { name: 'balance-region is switched off' }).boundingBox();
    expect(Number(box?.x) + Number(box?.width)).toBeLessThan(400);
    await page.setViewportSize({ width: 1400, height: 900 });
  });

  test('loses a border when the command line merges, and tells where the region went', async () => {
    const [source, target] = [await regionAt('c'), await regionAt('a')];
    await show(page, 'overview');
    await ctl(cluster, 'region', 'merge', String(source), String(target), '--reason', 'too small', '--wait');
    await columns().nth(2).waitFor({ state: 'detached' });
    expect(await columns().nth(1).getAttribute('title')).toContain(' from f ');
    const merge = page.getByRole('listitem').filter({ hasText: 'requested: too small' }).filter({ hasText: 'success' });
    await merge.getByText('CatchUpLogs').waitFor();
    expect(await merge.innerText()).toMatch(/PrepareMerge.*CatchUpLogs.*CommitMerge/s);
    await show(page, `region?id=${source}`);
    await page
      .getByRole('table', { name: 'History' })
      .getByText(`region ${source} was merged into region ${target}`)
      .waitFor();
    await page.locator('.failure').first().waitFor();
    expect(await button('Split…').count()).toBe(0);
  });

  test('draws the phases of that merge in proportion to their durations', async () => {
    await show(page, 'overview');
    const phases = page.locator('.changes > li', { hasText: 'requested: too small' }).locator('.phases .done');
    await phases.nth(3).waitFor();
    const durations = (await phases.locator('small').allInnerTexts()).map((text) => amountOf(text) ?? 0);
    const bars = await phases.locator('div').all();
    const widths = await Promise.all(bars.map(async (bar) => Number((await bar.boundingBox())?.width)));
    // The labels are rounded, and even a phase of 0 ms has a thin bar.
    const errors = durations.map((ms, i) => Number(widths[i]) / Math.max(...widths) - ms / Math.max(...durations));
    expect(Math.max(...errors.map(Math.abs))).toBeLessThan(0.1);
  });

  test('shows no keys before the visitor signs in', async () => {
    await show(page, 'keys');
    expect(await page.getByRole('main').innerText()).toContain('Sign in with the token to read keys');
  });

  test('shows commands to everybody and runs them for the token alone', async () => {
    const id = await regionAt('m');
    await show(page, `region?id=${id}`);
    await button('Split…').click();
    await page.getByText(`braid ctl region split ${id}`).waitFor();
    expect(await button('Run').isDisabled()).toBe(true);
    await page.keyboard.press('Escape');
    await page.getByRole('link', { name: 'Sign in' }).click();
    for (const [token, answer] of [
      ['wrong', 'The token is not valid'],
      [TOKEN, 'Signed in'],
    ] as const) {
      await page.getByLabel('Token').fill(token);
      await button('Sign in').click();
      await page.getByText(answer).waitFor();
    }
    await show(page, `region?id=${id}`);
    await button('Merge…').click();
    await page.getByText('dry run: nothing was started').waitFor();
    expect(await inspect(page, 'action')).toEqual([]);
    await close();
    expect(await act('Split', { 'Split key': MARKUP, Reason: '--force' })).toBe(
      `braid ctl region split ${id} --key 'm<img src=x>'\\''ü' '--reason=--force'`,
    );
    await page.getByRole('link', { name: 'Show on the map' }).click();
    await columns().getByText(MARKUP).waitFor();
    expect((await admin.audit()).entries).toContainEqual(
      expect.objectContaining({ actor: 'dashboard', reason: '--force' }),
    );
  });

  test('pages through keys, and shows keys and values as text', async () => {
    const value = `<script>alert(1)</script>\n${MARKUP} in region 2`;
    await Promise.all(Array.from({ length: 25 }, (_, i) => db.put(`k/${100 + i}`, '')));
    await Promise.all([db.put(`k/${MARKUP}`, value), db.put('l', 'outside the prefix')]);
    await show(page, 'keys');
    await page.getByLabel('Key or prefix').fill('k\\x2f');
    await button('Search').click();
    await page.locator('a[href*="prefix="]', { hasText: 'Next page' }).click();
    const keys = page.getByRole('list', { name: 'Keys' }).getByRole('link');
    await keys.getByText(MARKUP).click();
    expect(await page.locator('.value').textContent()).toBe(value);
    expect(await keys.allInnerTexts()).toEqual([`k/${MARKUP}`]);
    expect(await page.locator('main img, .value *').count()).toBe(0);
    expect(await inspect(page, 'keys')).toEqual([]);
  });

  test('reads the selected key again, and brings its value into a narrow window', async () => {
    await page.setViewportSize({ width: 400, height: 500 });
    await show(page, 'keys?prefix=k/1');
    const select = (): Promise<void> => page.getByRole('link', { name: 'k/100' }).click();
    for (const value of ['first', 'second']) {
      await db.put('k/100', value);
      await select();
      await page.locator('.value', { hasText: value }).waitFor();
      await waitFor('a visible value', async () => Number((await page.locator('.value').boundingBox())?.y) < 480);
    }
    await db.delete('k/100');
    await select();
    await page.locator('.failure').waitFor();
    await page.setViewportSize({ width: 1400, height: 900 });
  });

  test('keeps the fields of a failed action editable', async () => {
    await show(page, 'scheduler?id=balance-region');
    await button('Pause…').click();
    await page.getByLabel('Duration').fill('soon');
    await button('Run').click();
    await page.getByRole('heading', { name: 'Failed' }).waitFor();
    await page.getByLabel('Duration').fill('15m');
    await page.getByRole('heading', { name: 'Failed' }).waitFor({ state: 'detached' });
    await close();
  });

  test('resumes the scheduling of a region', async () => {
    const id = await regionAt('a');
    await show(page, `region?id=${id}`);
    await ctl(cluster, 'region', 'pause', String(id));
    await button('Resume scheduling…').waitFor();
    expect(await button('Resume…').count()).toBe(0);
    expect(await act('Resume scheduling')).toBe(`braid ctl region resume ${id}`);
    expect((await admin.region(id)).region.pause).toBeUndefined();
  });

  test('lists the callers of a store, and shows their names as text', async () => {
    const name = '<img/src=x><b>&amp;"';
    await using caller = await connect({ pd: [cluster.pdAddress], name, timeoutMs: 60_000 });
    await caller.put('a', 'from a caller');
    const storeId = await waitFor('the store that was called', async () => {
      const { peers } = (await admin.region({ key: utf8('a') })).region;
      const lists = await Promise.all(peers.map((peer) => admin.callers(peer.storeId)));
      return peers[lists.findIndex((list) => list.some((one) => one.name.startsWith(name)))]?.storeId;
    });
    await show(page, `store?id=${storeId}`);
    const table = page.getByRole('table', { name: 'Callers' });
    const cells = table.getByRole('row').filter({ hasText: name }).getByRole('cell');
    await cells.first().waitFor();
    const [shownName, work] = await cells.allInnerTexts();
    expect(shownName?.split('@')[0]).toBe(name);
    expect(work).toMatch(/^\d+ %$/);
    expect(await table.locator('img, td b').count()).toBe(0);
    await page.getByText('Rates cover about the last ten seconds').waitFor();
    expect(await inspect(page, 'callers')).toEqual([]);
  });

  test('pauses a region, says so, and resumes it', async () => {
    const id = await regionAt('a');
    await show(page, `region?id=${id}`);
    await act('Pause', { Duration: '15m', Reason: 'resize the disk' });
    await page.getByText('yes, for maintenance').waitFor();
    await show(page, 'keys');
    expect(await page.locator('.failure').innerText()).toContain('paused');
    await show(page, 'overview');
    await page.locator('.kind-state', { hasText: 'resize the disk' }).waitFor();
    await page.locator('.health').getByRole('link', { name: '1 region in maintenance' }).click();
    await page.getByRole('cell', { name: 'resize the disk' }).waitFor();
    expect(await inspect(page, 'maintenance')).toEqual([]);
    expect(await act('Resume')).toBe(`braid ctl maintenance resume ${id}`);
    await page.getByText('No region or store is in maintenance').waitFor();
  });

  test('agrees with the command line while stores are removed, paused and frozen', async () => {
    const { id, peers } = (await admin.region({ key: utf8('a') })).region;
    const [removed, paused] = peers.map(({ storeId }) => cluster.stores.find((one) => one.id === storeId)!) as [
      TestStore,
      TestStore,
    ];
    const cardOf = (store: TestStore): Locator =>
      page.locator('.card', { has: page.getByRole('heading', { name: `Store ${store.id}`, exact: true }) });
    const agree = async (...states: string[]): Promise<void> => {
      await show(page, 'stores');
      for (const [i, store] of [removed, paused].entries()) {
        const badges = cardOf(store).locator('.badge');
        await waitFor(`the state ${states[i]}`, async () => (await badges.allInnerTexts()).join(', ') === states[i]);
        expect(await ctl(cluster, 'store', 'list')).toMatch(new RegExp(`^ *${store.id} +\\S+ +${states[i]}  `, 'm'));
      }
    };
    // The replicas stay, so that the removal lasts.
    await admin.setSwitch('replica-checker', false);
    await show(page, `store?id=${paused.id}`);
    await act('Pause', { Duration: '15m' });
    await show(page, `store?id=${removed.id}`);
    await act('Remove', { [`Type ${removed.id}`]: String(removed.id) });
    await page.getByText(/3 replicas left, 0 % done in .*, no estimate yet/).waitFor();
    await agree('removing', 'up, paused');
    expect(await ctl(cluster, 'maintenance', 'status')).toMatch(new RegExp(` ${removed.id} .* draining .* dashboard `));
    await show(page, 'overview');
    [removed, paused].forEach(({ program }) => program.child.kill('SIGSTOP'));
    try {
      await agree('removing', 'disconnected, paused');
      await cardOf(removed).getByText('has been unreachable').first().waitFor();
      await show(page, `region?id=${id}`);
      await page.getByRole('table', { name: 'Peers' }).getByText('down for').nth(1).waitFor();
      expect((await ctl(cluster, 'region', 'show', String(id))).match(/down for/g)).toHaveLength(2);
      await show(page, 'overview');
      await page.locator('.health').getByRole('link', { name: '3 regions without a quorum' }).click();
      await page.locator('.badge', { hasText: 'no quorum' }).nth(2).waitFor();
      expect((await ctl(cluster, 'region', 'list')).match(/no quorum/g)).toHaveLength(3);
      expect((await tryCtl(cluster, 'check')).stdout).toMatch(/RegionWithout(Quorum|Leader)/);
    } finally {
      [removed, paused].forEach(({ program }) => program.child.kill('SIGCONT'));
    }
    await show(page, `store?id=${removed.id}`);
    expect(await act('Cancel removal')).toBe(`braid ctl store cancel-drain ${removed.id}`);
    await ctl(cluster, 'maintenance', 'resume', '--store', String(paused.id));
    await admin.setSwitch('replica-checker', true);
    await agree('up', 'up');
    await waitFor('a healthy cluster', async () => (await tryCtl(cluster, 'check')).code === 0);
  });

  test('shows keys as they are, and stays healthy while they are split off', async () => {
    const keys = ['-', '2026-03-01T00:00:00.123Z', 'a  b', 'b/אב/גד'];
    await show(page, 'overview');
    await page.locator('.health.good').waitFor();
    await page.evaluate(`new MutationObserver(() => (window.wasRed ||= document.querySelector('.health.bad') !== null))
      .observe(document.body, { subtree: true, attributes: true, childList: true })`);
    await split(...keys);
    await columns().nth(6).waitFor();
    expect(await page.evaluate('window.wasRed')).toBe(false);
    const start = page.locator('dl > div', { has: page.getByText('start', { exact: true }) }).locator('code');
    for (const key of keys) {
      await show(page, `region?id=${await regionAt(key)}`);
      expect(await start.innerText()).toBe(key);
    }
  });

  test('shows how far an operator is, and cancels it', async () => {
    await calm();
    const { id, peers } = (await admin.region({ key: utf8('a') })).region;
    const spare = cluster.stores.find((store) => peers.every(({ storeId }) => storeId !== store.id));
    await show(page, 'overview');
    await spare?.kill();
    await admin.moveRegion(id, { fromStore: peers[0]?.storeId ?? 0, toStore: spare?.id ?? 0 });
    const operator = await admin.operator({ regionId: id });
    await page
      .locator('.health:not(.good)', { hasText: `store ${spare?.id} does not answer PD: Rpc: connect ECONNREFUSED` })
      .waitFor();
    await show(page, `operator?id=${operator.id}`);
    await page.getByText(/\d of \d steps, now: /).waitFor();
    expect(await inspect(page, 'operator')).toEqual([]);
    expect(await act('Cancel')).toBe(`braid ctl operator cancel ${operator.id}`);
    expect((await admin.operator(operator.id)).status).toBe('canceled');
  });

  test('puts regions together where they do not fit, and finds one by its key', async () => {
    for (const from of [100, 200, 300]) {
      await split(...Array.from({ length: 100 }, (_, i) => `n${from + i}`));
    }
    await show(page, 'regions');
    await page.getByText('1–25 of 307').waitFor();
    expect(await columns().count()).toBe(62);
    await columns().nth(10).click();
    await waitFor('five regions', async () => (await columns().count()) === 5);
    await page.getByLabel('Key or prefix').pressSequentially('n177-x');
    await page.getByRole('link', { name: `Region ${await regionAt('n177')} from n177` }).waitFor();
    await waitFor('one region', async () => (await columns().count()) === 1);
  });

  test('names a task group that is in trouble, and the cause', async () => {
    await admin.streams.create('orders');
    await admin.groups.create('orders', { maxLagMs: 1 });
    await show(page, 'streams');
    const groups = page.getByRole('table', { name: 'Task groups' });
    await groups.getByText('GroupLagging').waitFor();
    await groups.getByText('no task is running').waitFor();
    expect(await inspect(page, 'streams-with-problem')).toEqual([]);
    await admin.groups.drop('orders');
    await groups.getByText('GroupLagging').waitFor({ state: 'detached' });
  });

  test('names the store that is missing in its sentence', async () => {
    await show(page, 'overview');
    const link = page
      .locator('.health')
      .filter({ hasText: 'Needs attention' })
      .getByRole('link', { name: `store ${cluster.stores.find(({ isRunning }) => !isRunning)?.id}`, exact: true });
    await page.locator('.lanes').getByText('disconnected').first().waitFor();
    expect(await inspect(page, 'trouble')).toEqual([]);
    await link.click();
    await page.getByRole('table', { name: 'Scheduling checks' }).waitFor();
    expect(await inspect(page, 'store')).toEqual([]);
  });

  test('removes a store only when its id is typed', async () => {
    const id = (await page.getByRole('heading', { level: 1 }).innerText()).replace('Store ', '');
    await button('Remove…').click();
    await page.locator('dialog h2 + p', { hasText: 'removes the store permanently' }).waitFor();
    await page.getByRole('dialog').getByText('dry run').waitFor();
    expect(await button('Run').isDisabled()).toBe(true);
    await close();
    expect(await act('Remove', { [`Type ${id}`]: id })).toBe(`braid ctl store drain ${id} --yes`);
    expect((await admin.store(Number(id))).state).toMatch(/^remov/);
  });

  test('lists the regions with a replica down while a store is frozen', async () => {
    const { id, peers } = (await admin.region({ key: utf8('a') })).region;
    const store = cluster.stores.find((one) => one.isRunning && peers.some(({ storeId }) => storeId === one.id));
    await show(page, 'overview');
    store?.program.child.kill('SIGSTOP');
    const row = page.getByRole('row', { name: new RegExp(`^${id} .*\\b${store?.id} \\(down\\).*replica down`) });
    try {
      await page.getByText(`The latest load of store ${store?.id} is missing`).waitFor();
      await page.locator('.health').getByRole('link', { name: 'with a replica down' }).click();
      await row.waitFor();
    } finally {
      store?.program.child.kill('SIGCONT');
    }
    await row.waitFor({ state: 'detached' });
  });

  test('says when updates stop, and goes on by itself behind a restart', async () => {
    await show(page, 'overview');
    // A frozen process closes no connection.
    cluster.pd.child.kill('SIGSTOP');
    await page.getByRole('alert').getByText('Stale since').waitFor();
    await cluster.pd.kill();
    expect(await inspect(page, 'stale')).toEqual([]);
    await cluster.startPd();
    await page.getByRole('alert').waitFor({ state: 'detached' });
  });
});
