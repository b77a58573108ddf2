/** `deploy/` without its engines: each file passes its linter, and the processes that it describes form a cluster on loopback. */
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { validate } from 'dockerfile-utils';
import { expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { connect } from '../../../src/index.ts';
import { freePorts } from '../../support/free-ports.ts';
import { skippedLines } from '../../support/manual-page.ts';
import { listFiles, ROOT, readText } from '../../tidy/source-tree.ts';
import { CheckedLoad } from '../checked-load.ts';
import { braid, Program, TemporaryDirectory, waitFor } from '../cluster.ts';
import { soakTest } from '../../support/depth.ts';
import { ARCHIVERS } from './archivers.ts';
import { type Container, startContainers } from './containers.ts';
import { byCompose, byKubernetes, bySystemd, type Described, manifestsOf, ROLES } from './described.ts';
import { runRestartScript } from './restart-script.ts';

const run = (line: string) => spawnSync(line, { shell: true, cwd: ROOT, encoding: 'utf8', timeout: 120_000 });

test('the container file passes its linter', () => {
  expect(validate(readText('deploy/Dockerfile'))).toEqual([]);
});

test.for([
  { tools: ['systemd-analyze'], args: 'verify deploy/systemd/*.service' },
  {
    tools: ['docker compose', 'docker-compose'],
    probe: 'version',
    args: '--file deploy/compose.yaml --profile cli --profile archive config --quiet',
  },
  { tools: ['kubectl kustomize'], args: 'deploy/kubernetes' },
  {
    tools: ['kubernetes-validate'],
    args: `--strict ${[...ROLES, 'network', 'archive'].map((name) => `deploy/kubernetes/${name}.yaml`).join(' ')}`,
  },
])('$tools finds nothing', ({ tools, probe = '--help', args }, { skip }) => {
  const tool = tools.find((one) => run(`${one} ${probe}`).status === 0);
  if (tool === undefined) {
    process.stderr.write(`deploy/ is not checked with ${tools[0]}: it is not installed\n`);
    skip();
  }
  const { status, stdout, stderr } = run(`${tool} ${args}`);
  expect(status, stdout + stderr).toBe(0);
  // systemd only warns of a misspelt setting, and also speaks of the machine's own units.
  expect(stderr).not.toMatch(/braid-|deploy\//);
});

test('images have the version of the package', () => {
  const tags = listFiles('deploy').flatMap((path) => readText(path).match(/(?<=braid:|newTag: )\d[\d.]+/g) ?? []);
  expect(new Set(tags)).toEqual(new Set([JSON.parse(readText('package.json')).version]));
});

test.each(ROLES)('service and disruption budget of %s select its pods', (role) => {
  const { StatefulSet, Service, PodDisruptionBudget } = manifestsOf(role);
  const { labels } = StatefulSet.spec.template.metadata;
  expect(StatefulSet.spec).toMatchObject({ selector: { matchLabels: labels }, updateStrategy: { type: 'OnDelete' } });
  expect(Service).toMatchObject({ metadata: { name: StatefulSet.spec.serviceName }, spec: { selector: labels } });
  expect(PodDisruptionBudget).toMatchObject({
    spec: { selector: { matchLabels: labels }, unhealthyPodEvictionPolicy: 'AlwaysAllow' },
  });
});

test.each(ARCHIVERS)('the archiver of $platform does not resume a stopped archive', ({ args }) => {
  expect(args).toContain('--supervised');
});

test('each archiver reaches PD where the stores of its platform do', () => {
  const expected = [byKubernetes(), byCompose()].map((all) => all.at(-1)?.env['BRAID_PD']);
  const local = /^pd = \["(.+)"\]$/m.exec(readText('deploy/systemd/store.toml'))?.[1];
  expect(ARCHIVERS.map(({ env }) => env['BRAID_PD'])).toEqual([...expected, local]);
});

/** The `braid` commands that the manual runs inside containers. */
const SHOWN_COMMANDS = skippedLines(readText('docs/operating/deploy.md')).flatMap(
  (line) => /(?:run --rm cli|-- braid) (.+)/.exec(line)?.[1] ?? [],
);

/** Resuming a store waits for its next heartbeat. */
const withShortHeartbeats = (one: Described): Described =>
  one.args[0] === 'pd' ? one : { ...one, config: '[raftstore]\nstore-heartbeat = "1s"' };

/** An import copies standard input of this size to a temporary file. */
const LARGE_ROW = `${JSON.stringify({ key: 'large', value: 'x'.repeat(1_100_000) })}\n`;

interface Deployed {
  readonly containers: readonly Container[];
  readonly store: Container;
  readonly pd: readonly string[];
}

/** Starts the processes, and runs the manual's commands and one that needs a temporary file. */
async function deploy(all: readonly Described[], flags: string = ''): Promise<Deployed> {
  const containers = await startContainers(all);
  const lines = await Promise.all(containers.map(({ program }) => program.line(/^ready: .* at (\S+), cluster (\d+)/m)));
  expect(new Set(lines.map(([, , cluster]) => cluster)).size).toBe(1);
  const pd = lines.filter((_, i) => all[i]?.args[0] === 'pd').map(([, address]) => String(address));
  const store = containers.at(-1) as Container;
  expect(SHOWN_COMMANDS).toHaveLength(2);
  for (const command of [...SHOWN_COMMANDS, 'import - --format jsonl --key-column key']) {
    const ended = await store.braid(`${command} --pd ${pd.join()} --timeout 30s${flags}`, LARGE_ROW);
    expect(ended.code, ended.stderr).toBe(0);
  }
  return { containers, store, pd };
}

/** @param broken a store that is paused and stopped first, which is how a run with a bad image leaves it */
async function restartUnderLoad(
  platform: string,
  { containers, store, pd }: Deployed,
  broken?: Container,
): Promise<void> {
  const clients = await Promise.all([1, 2].map(() => connect({ pd, timeoutMs: 30_000 })));
  onTestFinished(async () => void (await Promise.all(clients.map((client) => client.close()))));
  await waitFor('three voters', async () => {
    const { stdout } = await store.braid('ctl region locate a -o json');
    return (
      (JSON.parse(stdout) as { peers: { role: string }[] }).peers.filter(({ role }) => role === 'voter').length === 3
    );
  });
  // From now on, every write needs PD.
  await clients[0]?.transaction(async (tx) => tx.put('x', (await tx.get('hello')) ?? ''));
  const load = new CheckedLoad(clients);
  onTestFinished(() => load.stop());
  if (broken !== undefined) {
    const paused = await broken.braid(`ctl maintenance pause --store ${broken.name}`);
    expect(paused.code, paused.stderr).toBe(0);
    await broken.program.kill('SIGTERM');
  }
  const outcome = await runRestartScript(platform, containers, 120);
  await load.stop();
  const order = broken === undefined ? containers : [broken, ...containers.filter((one) => one !== broken)];
  expect(outcome).toEqual({ failure: undefined, restarted: order.map(({ name }) => name) });
  expect((await store.braid('ctl maintenance status -o json')).stdout).not.toContain('paused');
  load.expectRight();
}

function expectNoOtherFiles({ containers }: Deployed): void {
  for (const { cwd } of containers) {
    expect([...readdirSync(cwd), ...readdirSync(join(cwd, 'tmp'))]).toEqual(['tmp', 'volume']);
  }
}

test('the servers of Compose are in a closed network, and a relay publishes the dashboard', async () => {
  const { services, networks } = parse(readText('deploy/compose.yaml'), { merge: true });
  expect(networks.default.internal).toBe(true);
  for (const { host, env } of byCompose()) {
    expect([services[host].networks, services[host].ports, env['BRAID_INSECURE']]).toEqual([
      undefined,
      undefined,
      'true',
    ]);
  }
  await using page = createServer((_, response) => response.setHeader('connection', 'close').end('dashboard'));
  await once(page.listen(0, '127.0.0.1'), 'listening');
  const [port] = await freePorts(1);
  const script = String(services.dashboard.command[0])
    .replace("(2390, 'pd1')", `(${(page.address() as AddressInfo).port}, '127.0.0.1')`)
    .replace('listen(2390)', `listen(${port}, '127.0.0.1', () => console.log('ready'))`);
  expect(script).not.toContain("'pd1'");
  const relay = new Program([script], { main: '-e' });
  onTestFinished(async () => void (await relay.kill()));
  await relay.line(/^ready$/m);
  expect(await (await fetch(`http://127.0.0.1:${port}/`)).text()).toBe('dashboard');
});

test('the processes of systemd form a cluster with TLS, and stop in order', async () => {
  using directory = new TemporaryDirectory();
  const certs = directory.join('certs');
  const [, section = ''] = readText('docs/operating/deploy.md').split('\n## systemd\n');
  for (const line of section.match(/(?<=^braid )cert create .+/gm) ?? []) {
    expect(await braid([...line.split(' '), '--dir', certs])).toMatchObject({ code: 0 });
  }
  const flags = ` --tls-ca ${certs}/ca.pem --tls-cert ${certs}/admin.pem --tls-key ${certs}/admin-key.pem`;
  const deployed = await deploy(bySystemd(certs), flags);
  const pd = deployed.pd.join();
  expect(await deployed.store.braid(`get hello --pd ${pd}`)).toMatchObject({ code: 1, stdout: '' });
  expect((await deployed.store.get('20180/regions')).status).toBe(404);

  const tls = Object.entries(ARCHIVERS.at(-1)?.env ?? {}).filter(([name]) => name.startsWith('BRAID_TLS_'));
  const env = Object.fromEntries(tls.map(([name, path]) => [name, path.replace('/etc/braid/tls', certs)]));
  expect(await braid(['stream', 'create', 'all', '--pd', pd], { env })).toMatchObject({ code: 0 });
  for (const { program } of deployed.containers.toReversed()) {
    expect(await program.kill('SIGTERM')).toMatchObject({ code: 0 });
  }
  expectNoOtherFiles(deployed);
});

soakTest(
  'the containers of Compose restart without a failed request',
  async () => {
    const deployed = await deploy(byCompose().map(withShortHeartbeats));
    await restartUnderLoad('compose', deployed);
    expectNoOtherFiles(deployed);
  },
  300_000,
);

test('pods restart without a failed request, a broken one first, and no other while one is not ready', async () => {
  const deployed = await deploy(byKubernetes().map(withShortHeartbeats));
  const { containers, store } = deployed;
  await restartUnderLoad('kubernetes', deployed, store);
  const ctl = async (line: string): Promise<void> => {
    const ended = await store.braid(`ctl ${line}`);
    expect(ended.code, ended.stderr).toBe(0);
  };
  const expectRefusal = async (reason: RegExp, restarted: readonly string[]): Promise<void> =>
    expect(await runRestartScript('kubernetes', containers, 0)).toEqual({
      failure: expect.stringMatching(reason),
      restarted,
    });

  const member = containers[0] as Container;
  await Promise.all([member.program.kill(), store.program.kill()]);
  await expectRefusal(/braid-pd-0 is not ready: .*ECONNREFUSED/, []);
  member.start();
  await Promise.all(containers.filter((one) => one !== store).map((one) => one.waitReady()));

  await ctl('scheduler pause replica-checker');
  await ctl(`store drain ${store.name} --destroyed --yes`);
  rmSync(join(store.cwd, 'volume/store'), { recursive: true });
  await store.start().line(/^ready: /m);
  expect(await (await store.get('20180/readyz')).text()).toContain('replacing a lost store');
  await expectRefusal(/braid-store-2 is not ready/, [store.name]);
  await ctl('scheduler resume replica-checker');
  await store.waitReady();
  expect(await (await store.get('20180/metrics')).text()).toContain('braid_raftstore_regions{type="region"} 1\n');
  expect((await store.get('20180/status')).status).toBe(404);
  expectNoOtherFiles(deployed);
}, 300_000);
