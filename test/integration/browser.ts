/** The machine's own Chromium for tests of the dashboard; nothing is downloaded. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import axe from 'axe-core';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';

const NAMES = ['chromium', 'chromium-browser', 'google-chrome'];
const WAIT_MS = 60_000;
const PICTURES = fileURLToPath(new URL('../../.tmp/screenshots', import.meta.url));

export const CHROMIUM: string | undefined =
  process.env['CHROMIUM'] ??
  (process.env['PATH'] ?? '')
    .split(delimiter)
    .flatMap((folder) => NAMES.map((name) => join(folder, name)))
    .find(existsSync);

/** The browser resolves no name, so that neither the page nor its own services reach beyond loopback. */
export const launch = (): Promise<Browser> =>
  chromium.launch({
    executablePath: CHROMIUM ?? '',
    args: ['--disable-gpu', '--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
  });

/** @param faults gets errors of the page's script, what its content policy blocks, and requests to other servers */
export async function open(
  browser: Browser,
  url: string,
  faults: string[],
  options: BrowserContextOptions = {},
): Promise<Page> {
  const page = await browser.newPage({ viewport: { width: 1400, height: 900 }, reducedMotion: 'reduce', ...options });
  page.setDefaultTimeout(WAIT_MS);
  page.on('pageerror', (error) => faults.push(error.message));
  page.on('console', (line) => line.text().includes('Content Security Policy') && faults.push(line.text()));
  page.on('request', (request) => new URL(request.url()).origin !== new URL(url).origin && faults.push(request.url()));
  await page.goto(url);
  return page;
}

/** Goes to a view as a link does, and waits until it has its answers. */
export async function show(page: Page, view: string): Promise<void> {
  await page.evaluate(
    `new Promise((drawn) => {
      const before = location.hash;
      addEventListener('hashchange', () => requestAnimationFrame(drawn), { once: true });
      location.hash = ${JSON.stringify(`#/${view}`)};
      if (location.hash === before) drawn();
    })`,
  );
  await page.locator('main:not(:has([aria-busy=true]))').waitFor();
}

/**
 * Takes pictures in light and dark, wide and narrow.
 * @returns what is against WCAG 2.1 AA, contrast included, and where the page is wider than the window
 */
export async function inspect(page: Page, name: string): Promise<string[]> {
  if (await page.evaluate('window.axe === undefined')) {
    await page.evaluate(axe.source);
  }
  const found: string[] = [];
  for (const width of [400, 1400]) {
    await page.setViewportSize({ width, height: 900 });
    for (const colorScheme of ['dark', 'light'] as const) {
      const picture = `${name}-${colorScheme}-${width}`;
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: join(PICTURES, `${picture}.png`), fullPage: true, caret: 'initial' });
      // Each width and each set of colours is audited once.
      if ((width === 400) === (colorScheme === 'dark')) {
        found.push(...(await page.evaluate<string[]>(AUDIT)).map((fault) => `${picture}: ${fault}`));
      }
    }
  }
  return found;
}

/** Audits a copy of the page, because the live one changes meanwhile. Even a new badge in the header moves everything below it. */
const AUDIT = `(async () => {
  const dialog = document.querySelector('dialog');
  const live = [document.querySelector('header'), document.querySelector('main')].filter(Boolean);
  const copies = live.map((part) => part.cloneNode(true));
  if (!dialog) {
    live.forEach((part) => (part.style.visibility = 'hidden'));
    live[0].before(...copies);
  }
  const { violations } = await axe.run(dialog ?? { exclude: live }, { runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa'], resultTypes: ['violations'], preload: false });
  copies.forEach((copy) => copy.remove());
  live.forEach((part) => (part.style.visibility = ''));
  return [
    ...violations.map(({ id, nodes }) => id + ' ' + nodes[0].html + ' ' + nodes[0].failureSummary),
    ...(document.documentElement.scrollWidth > innerWidth ? ['wider than the window'] : []),
  ];
})()`;
