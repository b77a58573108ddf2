/** The port of the dashboard without a browser: who may look and act, bad requests, and members that do not lead. */
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type IncomingMessage, request as plainRequest } from 'node:http';
import { type RequestOptions, request as secureRequest } from 'node:https';
import { createInterface } from 'node:readline';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { filesOf } from '../../src/cli/cert/files.ts';
import { writeCertificates } from '../../src/cli/run/dev-tls.ts';
import { ACTIONS, type ActionForm, LOOKS } from '../../src/dashboard/commands.ts';
import type { Frame, Output, ViewAnswer } from '../../src/dashboard/model.ts';
import { createAuthority } from '../support/certificates.ts';
import { IS_LONG } from '../support/depth.ts';
import { CHROMIUM, launch, open, show } from './browser.ts';
import { braid, Program, TemporaryDirectory, waitFor } from './cluster.ts';

const TOKEN = 'a-token-for-this-test';
const OF_PAGE = { 'x-braid-dashboard': '1' };
const WITH_TOKEN = { ...OF_PAGE, authorization: `Bearer ${TOKEN}` };
const PAUSE = 'api/act/pauseScheduler?name=balance-leader';

const programs: Program[] = [];
let directory: TemporaryDirectory;

beforeAll(() => {
  directory = new TemporaryDirectory();
  writeFileSync(directory.join('token'), TOKEN);
});

afterAll(async () => {
  await Promise.all(programs.map((program) => program.kill()));
  directory[Symbol.dispose]();
});

const pdArgs = (name: string, dashboard = '127.0.0.1:0', token = 'token'): string[] => [
  ...['pd', '--name', name, '--addr', '127.0.0.1:0', '--data-dir', directory.join(name)],
  ...['--dashboard-addr', dashboard, '--set', `dashboard.token-file=${directory.join(token)}`],
];

async function member(name: string, ...more: string[]): Promise<{ url: string; pd: string; program: Program }> {
  // The variable would take the tables away if it reached the commands of the page.
  const program = new Program([...pdArgs(name), ...more], { env: { BRAID_OUTPUT: 'json' } });
  programs.push(program);
  const [, url = '', pd = ''] = await program.line(/^dashboard: (\S+)\nready: placement service at (\S+),/m);
  return { url, pd, program };
}

async function send(url: string, options: RequestOptions = {}): Promise<IncomingMessage> {
  const method = /api\/(act|plan)/.test(url) ? 'POST' : 'GET';
  const request = (url.startsWith('https') ? secureRequest : plainRequest)(url, {
    method,
    agent: false,
    headers: OF_PAGE,
    ...options,
  });
  return (await once(request.end(), 'response'))[0] as IncomingMessage;
}

const statusOf = async (url: string, options?: RequestOptions): Promise<number | undefined> =>
  (await send(url, options)).destroy().statusCode;

async function outputOf(url: string, options: RequestOptions = { headers: WITH_TOKEN }): Promise<Output> {
  const answer = JSON.parse(String(await buffer(await send(url, options)))) as Output | ViewAnswer;
  return 'outputs' in answer ? answer.outputs[0]! : answer;
}

describe('without TLS', () => {
  let first: Awaited<ReturnType<typeof member>>;

  beforeAll(async () => {
    first = await member('first');
  });

  test('the whole page is under 150 kB and may load nothing from elsewhere', async () => {
    let bytes = 0;
    for (const path of ['', 'main.js', 'style.css', 'icon.svg']) {
      const response = await send(first.url + path, { headers: { 'accept-encoding': 'gzip' } });
      expect(response.statusCode).toBe(200);
      expect(response.headers['content-security-policy']).toContain("default-src 'self'");
      bytes += (await buffer(response)).length;
    }
    expect(bytes).toBeLessThan(150_000);
  });

  test.each<[string, RequestOptions, number]>([
    ['api/view/members', {}, 200],
    ['api/view/members', { headers: { host: 'elsewhere.test' } }, 401],
    ['api/view/members', { headers: { host: 'elsewhere.test', ...WITH_TOKEN } }, 200],
    [PAUSE, { headers: { ...OF_PAGE, authorization: 'Bearer wrong' } }, 401],
    [PAUSE, { headers: WITH_TOKEN, method: 'GET' }, 404],
    ['api/view/pauseScheduler?name=balance-leader', {}, 404],
    ['api/view/constructor', {}, 404],
    ['api/view/region?region=--watch', {}, 400],
    ['api/heat?measure=x&periodMs=x&start=z&end=%ff', {}, 200],
    ['api/view/store?store=(&periodMs=-1', {}, 200],
    ['api/keys', {}, 403],
    ['api/entry?key=YQ', {}, 403],
    ['api/entry?key=YQ', { headers: WITH_TOKEN, method: 'POST' }, 404],
    ['api/entry?key=*', { headers: WITH_TOKEN }, 400],
    ['api/keys?prefix=%5Cq', { headers: WITH_TOKEN }, 400],
    ['%', {}, 404],
  ])('%s with %j is answered with %d', async (path, options, status) => {
    expect(await statusOf(first.url + path, options)).toBe(status);
  });

  test('the command line understands every command of the page, and no action runs without the token', async () => {
    const values =
      '?region=7&target=8&store=9&operator=5&from=1&to=2&key=k&for=1m&name=x&kind=partition&filter=paused&reason=r';
    const changes = Object.entries<ActionForm>(ACTIONS).flatMap(([name, { hasPlan }]) => [
      `act/${name}`,
      ...(hasPlan ? [`plan/${name}`] : []),
    ]);
    for (const path of [...Object.keys(LOOKS).map((name) => `view/${name}`), ...changes]) {
      const url = `${first.url}api/${path}${values}`;
      expect((await outputOf(url)).text, path).not.toContain('--help');
      expect(await statusOf(url), path).toBe(changes.includes(path) ? 403 : 200);
    }
    expect((await outputOf(`${first.url}api/view/members`)).tables[0]?.rows[0]).toContain('first');
  });

  test('a port in use and a token that is none are refused with the way out', async () => {
    writeFileSync(directory.join('short'), 'secret');
    const ended = await Promise.all([
      braid(pdArgs('a', new URL(first.url).host)),
      braid(pdArgs('b', undefined, 'short')),
    ]);
    expect(ended).toMatchObject([
      { code: 1, stderr: expect.stringContaining('choose another --dashboard-addr') },
      { code: 1, stderr: expect.stringContaining('16 to 512') },
    ]);
  });

  test('a member that follows shows the cluster, says when the leader is gone, and stops with a page open', async () => {
    const second = await member('second', '--join', first.pd);
    const frames: Frame[] = [];
    createInterface(await send(`${second.url}api/live`))
      .on('line', (line) => line.endsWith('}') && frames.push(JSON.parse(line.slice('data: '.length)) as Frame))
      .on('error', () => undefined);
    await waitFor('both members', () => frames.some(({ summary }) => summary?.members.length === 2));
    await first.program.kill();
    await waitFor('a warning', () => frames.at(-1)?.trouble);
    expect((await second.program.kill('SIGTERM')).code).toBe(0);
  });
});

test('with TLS a certificate has the rights of its role, and a stranger has none', async () => {
  await writeCertificates(directory.path, '127.0.0.1');
  const own = filesOf(directory.join('certs'), 'cluster');
  const { url } = await member('secure', '--tls-ca', own.ca, '--tls-cert', own.cert, '--tls-key', own.key);
  const ca = readFileSync(own.ca);
  const as = (name: string): RequestOptions => {
    const { cert, key } = filesOf(directory.join('certs'), name);
    return { ca, cert: readFileSync(cert), key: readFileSync(key) };
  };
  const rights = (options: RequestOptions): Promise<unknown> =>
    Promise.all(['api/live', PAUSE].map((path) => statusOf(url + path, options)));
  expect(await rights({ ca })).toEqual([401, 401]);
  expect(await rights({ ca, ...createAuthority('another').issue() })).toEqual([401, 401]);
  expect(await rights(as('read'))).toEqual([200, 403]);
  expect(await rights(as('write'))).toEqual([200, 403]);
  expect(await rights({ ...as('admin'), headers: {} })).toEqual([200, 403]);
  expect(await rights(as('admin'))).toEqual([200, 200]);
  expect(await rights({ ca, headers: WITH_TOKEN })).toEqual([200, 200]);
  // This cluster has no store, so the request names no key. A visitor who may read data gets as far as status 400.
  const reading = (options: RequestOptions): Promise<unknown> => statusOf(`${url}api/entry`, options);
  expect(await reading({ ca })).toBe(401);
  expect(await reading({ ca, headers: WITH_TOKEN })).toBe(403);
  expect(await reading({ ca, ...createAuthority('another').issue(), headers: WITH_TOKEN })).toBe(403);
  expect(await reading({ ...as('read'), headers: {} })).toBe(403);
  expect(await reading(as('read'))).toBe(400);
  expect(await reading({ ...as('write'), headers: WITH_TOKEN })).toBe(400);
  expect((await outputOf(`${url}api/view/audit`, as('read'))).tables[0]?.rows.flat()).toContain(
    'dashboard:admin (certificate cluster)',
  );
  if (CHROMIUM !== undefined && IS_LONG) {
    await using browser = await launch();
    for (const [name, role] of [
      ['read', 'Read-only'],
      ['admin', 'Signed in'],
    ] as const) {
      const { cert: certPath, key: keyPath } = filesOf(directory.join('certs'), name);
      const clientCertificates = [{ origin: new URL(url).origin, certPath, keyPath }];
      // The browser does not know the test's CA.
      const page = await open(browser, url, [], { clientCertificates, ignoreHTTPSErrors: true });
      await page.locator('.rights', { hasText: role }).waitFor();
      await show(page, 'audit');
      await page.getByText('dashboard:admin (certificate cluster)').waitFor();
    }
  }
});
