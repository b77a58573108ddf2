/**
 * How fast the dashboard shows things, in Chromium, on a real cluster: `npm run bench:dashboard -- [regions]`.
 * The processor time of the placement member is read from /proc, so this needs Linux.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { utf8 } from '../src/base/bytes.ts';
import { formatCount } from '../src/base/units.ts';
import { finish } from '../src/cli/demo/reshape.ts';
import { inspect, launch, open, show } from '../test/integration/browser.ts';
import { braid, TestCluster, waitFor } from '../test/integration/cluster.ts';

const REGIONS = Math.max(20, Number(process.argv[2] ?? 3_000));
const SPLIT_KEYS = 200;
const MERGES = 5;
const SAMPLE_S = 20;
const LIMIT_MS = 300_000;

const keyOf = (n: number): string => `tenant/acme/user/${String(n).padStart(6, '0')}`;

async function timed(what: string, work: () => Promise<unknown>): Promise<void> {
  const startMs = performance.now();
  await work();
  console.log(`${what}: ${Math.round(performance.now() - startMs)} ms`);
}

await using cluster = await TestCluster.start({ pdSettings: ['dashboard.addr=127.0.0.1:0'] });
const admin = (await cluster.client({ timeoutMs: LIMIT_MS })).admin();
const regionAt = async (n: number): Promise<number> =>
  (await waitFor('a region', () => admin.region({ key: utf8(keyOf(n)) }))).region.id;

async function processorShare(when: string): Promise<void> {
  const hundredths = (): number => {
    const [user, system] = readFileSync(`/proc/${cluster.pd.child.pid}/stat`, 'utf8').split(' ').slice(13);
    return Number(user) + Number(system);
  };
  const before = hundredths();
  await sleep(SAMPLE_S * 1000);
  console.log(`PD member, ${when}: ${((hundredths() - before) / SAMPLE_S).toFixed(1)} % of a core`);
}

await admin.setSwitch('scheduling', false);
await waitFor('no operator', async () => (await admin.operators()).length === 0);
for (let from = 1; from < REGIONS; from += SPLIT_KEYS) {
  const keys = Array.from({ length: Math.min(SPLIT_KEYS, REGIONS - from) }, (_, i) => utf8(keyOf(from + i)));
  await finish(admin, admin.splitRegion(await regionAt(from), keys));
  await waitFor('their reports', async () => (await admin.status()).regions.reported >= from + keys.length, LIMIT_MS);
}
await processorShare('no page open');

await using browser = await launch();
const page = await open(browser, (await cluster.pd.line(/^dashboard: (\S+)/m))[1] as string, []);
await timed(`a map of ${formatCount(REGIONS)} regions is drawn`, async () => {
  await page.reload();
  await page.locator('.readout', { hasText: `${formatCount(REGIONS)} regions` }).waitFor();
});
await processorShare('one page open');
await inspect(page, 'many-regions');

for (let i = 0; i < MERGES; i++) {
  const n = 10 * Math.floor((i * REGIONS) / MERGES / 10) + 2 * i;
  const [source, target] = [await regionAt(n), await regionAt(n + 1)];
  await show(page, `region?id=${target}`);
  const column = `document.querySelector('.columns [title^="Region ${source} "]')`;
  const until = (condition: string): Promise<unknown> =>
    page.evaluate(
      `new Promise((done, fail) => { setInterval(() => ${condition} && done(), 20); setTimeout(fail, ${LIMIT_MS}); })`,
    );
  await until(column);
  const startMs = Date.now();
  const [{ stdout }, goneMs] = await Promise.all([
    braid(['ctl', 'region', 'merge', `${source}`, `${target}`, '-o', 'name', '--pd', cluster.pdAddress]),
    until(`!${column}`).then(Date.now),
  ]);
  const { createdUnixMs = 0, finishedUnixMs = 0 } = await admin.waitOperator(Number(stdout));
  console.log(
    `from "braid ctl region merge" until the boundary is gone: ${goneMs - startMs} ms (command ${createdUnixMs - startMs}, merge ${finishedUnixMs - createdUnixMs}, page ${goneMs - finishedUnixMs})`,
  );
}
await show(page, 'overview');
for (const [number, signal] of [
  [1, 'SIGSTOP'],
  [2, 'SIGKILL'],
] as const) {
  await page.locator('.health.good').waitFor({ timeout: LIMIT_MS });
  const { child } = cluster.store(number).program;
  child.kill(signal);
  await timed(`from ${signal} to a store until its regions are shown as under-replicated`, () =>
    page.locator('.health.bad', { hasText: 'under-replicated' }).waitFor(),
  );
  child.kill('SIGCONT');
}
cluster.pd.child.kill('SIGSTOP');
await timed('from freezing the member until the banner', () => page.getByRole('alert').waitFor());
await cluster.pd.kill();
