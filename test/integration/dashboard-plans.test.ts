/** The dashboard in a real browser shows what PD decides, before and after an action, also when PD's leader changes. */
import { writeFileSync } from 'node:fs';
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { unescapeKey, utf8 } from '../../src/base/bytes.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { RegionDetails } from '../../src/client/admin/admin-wire.ts';
import type { ViewAnswer } from '../../src/dashboard/model.ts';
import type { Braid } from '../../src/index.ts';
import { CHROMIUM, launch, open, show } from './browser.ts';
import { TemporaryDirectory, TestCluster, type TestStore, waitFor } from './cluster.ts';
import { ctl, tryCtl } from './ctl.ts';

const TOKEN = 'a-token-for-this-test';
const WRITERS = 300;
const PUTS_MAX = 10_000;

// Needs a browser.
describe.skipIf(CHROMIUM === undefined)('the dashboard of three PD members', () => {
  const faults: string[] = [];
  let directory: TemporaryDirectory;
  let browser: Browser;
  let cluster: TestCluster;
  let db: Braid;
  let admin: AdminClient;
  let page: Page;
  /** The number of the member that serves the page. */
  let server: number;

  const button = (name: string): Locator => page.getByRole('button', { name, exact: true });
  const dialog = (): Locator => page.getByRole('dialog');
  const regionAt = async (key: string): Promise<RegionDetails> => (await admin.region({ key: utf8(key) })).region;
  const calm = (): Promise<boolean> => waitFor('no operator', async () => (await admin.operators()).length === 0);
  const pdLeader = (): Promise<number> =>
    waitFor('a PD leader', async () => {
      const name = (await admin.status()).members.find(({ isLeader }) => isLeader)?.name;
      return name === undefined ? undefined : Number(name.slice('pd'.length));
    });
  const spareOf = ({ peers }: RegionDetails): TestStore =>
    cluster.stores.find(({ id }) => peers.every(({ storeId }) => storeId !== id)) as TestStore;

  async function close(): Promise<void> {
    await button('Close').click();
    await dialog().waitFor({ state: 'detached' });
  }

  /** Runs the open dialog's command, and waits until its operator has this status. */
  async function run(status: string): Promise<void> {
    await button('Run').click();
    await page.getByRole('heading', { name: /Accepted|Failed/ }).waitFor();
    expect(await dialog().innerText()).toContain('Accepted');
    await dialog().locator('.badge', { hasText: status }).waitFor();
    await close();
  }

  async function transferLeader(): Promise<void> {
    await calm();
    const { id, peers, leader } = await regionAt('a');
    const to = peers.find((peer) => peer.id !== leader?.id)?.storeId;
    await show(page, `region?id=${id}`);
    await button('Transfer leadership…').click();
    await page.getByLabel('To store').selectOption(String(to));
    await run('success');
    expect((await regionAt('a')).leader?.storeId).toBe(to);
    await page
      .locator('dl')
      .getByText(new RegExp(`^peer \\d+ on store ${to}, term`))
      .waitFor();
  }

  beforeAll(async () => {
    directory = new TemporaryDirectory();
    writeFileSync(directory.join('token'), TOKEN);
    browser = await launch();
    cluster = await TestCluster.start({
      stores: 4,
      pdMembers: 3,
      podNames: ['pod1', 'pod2', 'pod3', 'pod4'],
      storeSettings: ['raftstore.store-heartbeat=1s', 'raftstore.pd-heartbeat=2s'],
      pdSettings: [
        // An operator on a frozen store must stay until its test has canceled it.
        'placement.store-disconnected=4m',
        'placement.step-store-silent=20m',
        // The hot key must count as busy on a slow machine too.
        'placement.merge-qps-max=50',
        'dashboard.addr=127.0.0.1:0',
        `dashboard.token-file=${directory.join('token')}`,
      ],
    });
    db = await cluster.client({ timeoutMs: 60_000 });
    admin = db.admin();
    for (const name of ['balance-region', 'balance-leader', 'merge-checker', 'hot-region']) {
      await admin.setSwitch(name, false);
    }
    await calm();
    server = ((await pdLeader()) % 3) + 1;
    const [, url] = await cluster.pdMember(server).line(/^dashboard: (\S+)/m);
    page = await open(browser, `${url}#/sign-in`, faults);
    await page.getByLabel('Token').fill(TOKEN);
    await button('Sign in').click();
    await page.getByText('Signed in').waitFor();
  }, 300_000);

  afterEach(() => expect(faults.splice(0)).toEqual([]));

  afterAll(async () => {
    await browser?.close();
    await cluster?.[Symbol.asyncDispose]();
    directory[Symbol.dispose]();
  });

  test('refuses the plan to split one key, and allows it once there are two', async () => {
    await db.put('a', 'one');
    const { id } = await regionAt('a');
    await show(page, `region?id=${id}`);
    await button('Split…').click();
    await dialog().getByText(`region ${id} has fewer than two keys`).waitFor();
    expect(await button('Run').isDisabled()).toBe(true);
    expect(await tryCtl(cluster, 'region', 'split', String(id), '--dry-run')).toMatchObject({ code: 3 });
    // So few bytes do not make the leader count its keys again.
    await db.put('z', 'two');
    await dialog().getByText('dry run: nothing was started').waitFor();
    expect(await button('Run').isEnabled()).toBe(true);
    await close();
  });

  test('shows the key of a split as it was typed', async () => {
    await button('Split…').click();
    await page.getByLabel('Split key').fill('日本');
    await dialog().getByRole('cell', { name: '日本' }).waitFor();
    await run('success');
  });

  test('says at the top that one key is hot, and what the scheduler does', async () => {
    await show(page, `region?id=${(await regionAt('hot')).id}`);
    let isWriting = true;
    const writers = Array.from({ length: WRITERS }, async () => {
      for (let i = 0; i < PUTS_MAX; i++) {
        await db.put('hot/日本', 'value');
        if (!isWriting) {
          return;
        }
      }
    });
    try {
      const first = page.getByRole('main').locator('.card').first().locator('tbody tr').first();
      const text = await first.filter({ hasText: 'HotKey' }).innerText();
      expect(text).toMatch(/one key is hot, and no split can divide it: hot\/日本 .*; hot-region is switched off/);
    } finally {
      isWriting = false;
      await Promise.all(writers);
    }
    await page.getByText('HotKey').waitFor({ state: 'detached' });
  });

  test('has one number of passed checks, which is that of their rows', async () => {
    await page.getByText(/checks? passed/).click();
    const { summary, rows } = await page.evaluate<{ summary: string; rows: number }>(`({
      summary: document.querySelector('.passed summary').textContent,
      rows: document.querySelectorAll('.passed tbody tr').length,
    })`);
    expect(summary).toBe(`${rows} checks passed`);
    expect(await page.getByRole('main').innerText()).not.toContain('other checks');
    await page.getByRole('cell', { name: `merge-into-${(await regionAt('日本')).id}` }).waitFor();
  });

  test('keeps the segments of right-to-left keys in order, and their words as typed', async () => {
    const keys = ['rtl/אב/גד', 'rtl/שלום עולם', 'rtl/مرحبا بالعالم'];
    await Promise.all(keys.map((key) => db.put(key, '')));
    await show(page, 'keys?prefix=rtl/');
    // The characters of each key, as they stand on the screen from left to right.
    const seen = await page.evaluate<string[]>(`[...document.querySelectorAll('.key-list code')].map((code) => {
      const texts = document.createTreeWalker(code, NodeFilter.SHOW_TEXT);
      const letters = [];
      for (let text = texts.nextNode(); text !== null; text = texts.nextNode()) {
        for (let at = 0; at < text.length; at++) {
          const range = document.createRange();
          range.setStart(text, at);
          range.setEnd(text, at + 1);
          letters.push([range.getBoundingClientRect().left, text.data[at]]);
        }
      }
      return letters.sort((a, b) => a[0] - b[0]).map(([, letter]) => letter).join('');
    })`);
    const fromRight = (segment: string): string => segment.split('').reverse().join('');
    expect(seen).toEqual(keys.map((key) => key.replace(/(?<=\/)[^/]+/g, fromRight)));
  });

  test('leads from an array without its backslash to the array key', async () => {
    await db.put(unescapeKey('\\["tracker","acme",1]') as Uint8Array, '');
    await page.getByLabel('Key or prefix').fill('["tracker","acme"]');
    await button('Search').click();
    await page.getByText('An array key begins with a backslash').getByRole('link').click();
    await page.getByRole('list', { name: 'Keys' }).getByText('\\["tracker","acme",1]').waitFor();
  });

  test('says how long a pause without a duration lasts', async () => {
    const { id, peers } = await regionAt('a');
    for (const [view, words] of [
      [`region?id=${id}`, 'empty: until you resume'],
      [`store?id=${peers[0]?.storeId}`, 'empty: 30 minutes'],
    ] as const) {
      await show(page, view);
      await button('Pause…').click();
      await dialog().getByLabel(words).waitFor();
      await close();
    }
  });

  test('draws the status, the stores and the details of a merge from one answer', async () => {
    const [source, target] = [await regionAt('日本'), await regionAt('a')];
    const id = (await ctl(cluster, 'region', 'merge', `${source.id}`, `${target.id}`, '--wait', '-o', 'name')).trim();
    // Only the answer says "timeout", so any part that took its status from the live updates would differ.
    await page.route('**/api/view/operator*', async (route) => {
      await route.fulfill({ body: (await (await route.fetch()).text()).replaceAll('"success"', '"timeout"') });
    });
    for (const [view, status] of [
      ['merges', 'success'],
      [`operator?id=${id}`, 'timeout'],
    ] as const) {
      await show(page, view);
      await page.locator('.merge .replica').getByText('[-inf, +inf)').first().waitFor();
      expect(await page.locator('.changes .end .badge').allInnerTexts()).toEqual([status]);
    }
    await page.locator('dl .badge', { hasText: 'timeout' }).waitFor();
    await page.unrouteAll({ behavior: 'wait' });
  });

  test('makes one kind of request for a view, and none for a view of the live updates', async () => {
    const { id, peers } = await regionAt('a');
    await page.evaluate(`{
      const send = fetch;
      window.paths = new Set();
      window.fetch = (url, init) => paths.add(url.split('?')[0]) && send(url, init);
    }`);
    for (const [view, requests] of [
      ...['overview', 'regions', 'stores', 'timeline', 'merges', 'operators', 'events'].map(
        (name) => [name, 0] as const,
      ),
      ...['heat', 'placement', `region?id=${id}`, `store?id=${peers[0]?.storeId}`].map((name) => [name, 1] as const),
    ]) {
      await show(page, 'sign-in');
      await page.evaluate('paths.clear()');
      await show(page, view);
      // A view sends its first requests in the tasks after it is drawn.
      const paths = await page.evaluate(`new Promise((sent) => setTimeout(() => sent([...paths]), 100))`);
      expect(paths, view).toHaveLength(requests);
    }
  });

  test('takes the cards and the actions of a view from one answer', async () => {
    const { id, peers } = await regionAt('a');
    // Only the answer has the pauses, so an action that followed the live updates would not offer to end them.
    await page.route('**/api/view/*', async (route) => {
      const answer = (await (await route.fetch()).json()) as ViewAnswer;
      const outputs = answer.outputs.map(({ store, region, ...output }) => ({
        ...output,
        text: 'from the answer',
        store: store && { ...store, pause: {} },
        region: region && { ...region, marks: ['paused'] },
      }));
      await route.fulfill({
        json: { ...answer, outputs: outputs.map((output) => ({ ...output, tables: [] })), events: [] },
      });
    });
    for (const [view, cards, resumes] of [
      [`region?id=${id}`, 2, 1],
      [`store?id=${peers[0]?.storeId}`, 3, 1],
      ['maintenance', 1, 0],
      ['streams', 2, 0],
      ['partitions', 2, 0],
    ] as const) {
      await show(page, view);
      await page
        .getByText('from the answer')
        .nth(cards - 1)
        .waitFor();
      expect([view, await button('Resume…').count()]).toEqual([view, resumes]);
      expect(await page.locator('main .badge, main .map, main tbody tr').count(), view).toBe(0);
    }
    await page.unrouteAll({ behavior: 'wait' });
  });

  test('transfers a leader', transferLeader);

  test('moves a replica', async () => {
    const region = await regionAt('a');
    const [from, to] = [region.peers.find(({ id }) => id !== region.leader?.id)?.storeId, spareOf(region).id];
    await button('Move a replica…').click();
    await page.getByLabel('From store').selectOption(String(from));
    await dialog()
      .getByRole('cell', { name: new RegExp(`add learner \\d+ on store ${to}`) })
      .waitFor();
    await run('success');
    expect(spareOf(await regionAt('a')).id).toBe(from);
    await page
      .getByRole('table', { name: 'Peers' })
      .getByRole('link', { name: String(to), exact: true })
      .waitFor();
  });

  test('cancels a move that waits for a frozen store', async () => {
    const region = await regionAt('a');
    const { child } = spareOf(region).program;
    child.kill('SIGSTOP');
    try {
      await admin.moveRegion(region.id, { fromStore: region.peers[0]?.storeId ?? 0, toStore: spareOf(region).id });
      const { id } = await admin.operator({ regionId: region.id });
      await show(page, `operator?id=${id}`);
      await button('Cancel…').click();
      await run('canceled');
      await page.locator('.changes .badge', { hasText: 'canceled' }).waitFor();
      expect((await admin.operator(id)).status).toBe('canceled');
    } finally {
      child.kill('SIGCONT');
    }
  });

  test('says that a store was removed', async () => {
    const store = await waitFor('a store without a replica', async () => spareOf(await regionAt('a')));
    await ctl(cluster, 'store', 'drain', String(store.id), '--yes', '--wait');
    await store.kill();
    await show(page, `store?id=${store.id}`);
    await page.getByRole('heading', { name: 'Callers' }).waitFor({ state: 'detached' });
    await page.locator('.card').first().getByText(`store ${store.id} was removed`).waitFor();
    expect(await page.getByRole('main').innerText()).not.toMatch(/ECONNREFUSED|--pd/);
    const { stderr } = await tryCtl(cluster, 'store', 'callers', String(store.id));
    expect(stderr).toContain(`store ${store.id} was removed`);
  });

  test('follows a failover of PD, and acts through the new leader', async () => {
    if ((await pdLeader()) === server) {
      await ctl(cluster, 'pd', 'member', 'transfer-leader', `pd${(server % 3) + 1}`);
    }
    const before = await pdLeader();
    await show(page, 'overview');
    await page.getByText(`led by pd${before}`).waitFor();
    await cluster.pdMember(before).kill();
    const members = page.locator('.figure', { hasText: 'PD members' }).filter({ hasText: '2 of 3' });
    await members.getByText(new RegExp(`led by pd[^${before}]`)).waitFor();
    await page.getByRole('alert').waitFor({ state: 'detached' });
    await waitFor('a report to the new leader', async () => (await regionAt('a')).leader);
    await transferLeader();
  });

  test('follows an Assignment until its Partitions are there', async () => {
    const file = directory.join('documents.yaml');
    const primary = `pod${cluster.stores.findIndex(({ isRunning }) => isRunning) + 1}`;
    const apply = (kind: string, name: string, spec: object): Promise<string> => {
      writeFileSync(file, JSON.stringify({ kind, metadata: { name }, spec }));
      return ctl(cluster, 'apply', '-f', file);
    };
    await show(page, 'partitions');
    await apply('Partition', 'words', { range: { start: 'm', end: 'q' }, primary });
    await apply('Assignment', 'halve', { type: 'InWorkerSplit', splitParams: { partition: 'words', splitKey: 'o' } });
    await page.getByRole('link', { name: 'words-2', exact: true }).waitFor();
    await page.getByRole('table', { name: 'Assignments' }).getByRole('link', { name: 'halve' }).click();
    await page.getByRole('main').getByText('InWorkerSplit').first().waitFor();
    await page.locator('dl').getByText('completed').first().waitFor();
    expect((await regionAt('o')).partition).toBe('words-2');
  });
});
