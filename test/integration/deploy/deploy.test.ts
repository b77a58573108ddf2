/** `deploy/` without its engines: each file passes its linter, and the processes that it describes form a cluster on loopback. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { validate } from 'dockerfile-utils';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../support/free-ports.ts';
import { skippedLines } from '../../support/manual-page.ts';
import { listFiles, ROOT, readText } from '../../tidy/source-tree.ts';
import { braid, Program, TemporaryDirectory, waitFor } from '../cluster.ts';
import { byCompose, byKubernetes, bySystemd, type Described, manifestsOf, ROLES } from './described.ts';

const run = (line: string) => spawnSync(line, { shell: true, cwd: ROOT, encoding: 'utf8', timeout: 120_000 });

test('the container file passes its linter', () => {
  expect(validate(readText('deploy/Dockerfile'))).toEqual([]);
});

test.for([
  { tools: ['systemd-analyze'], args: 'verify deploy/systemd/*.service' },
  {
    tools: ['docker compose', 'docker-compose'],
    probe: 'version',
    args: '--file deploy/compose.yaml --profile cli config --quiet',
  },
  { tools: ['kubectl kustomize'], args: 'deploy/kubernetes' },
  {
    tools: ['kubernetes-validate'],
    args: `--strict ${[...ROLES, 'network'].map((name) => `deploy/kubernetes/${name}.yaml`).join(' ')}`,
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
  expect(StatefulSet.spec).toMatchObject({ selector: { matchLabels: labels } });
  expect(Service).toMatchObject({ metadata: { name: StatefulSet.spec.serviceName }, spec: { selector: labels } });
  expect(PodDisruptionBudget).toMatchObject({ spec: { selector: { matchLabels: labels } } });
});

/** Gives each port of each host a free one on loopback. A name that no process has is a mistake. */
async function loopbackFor(all: readonly Described[]): Promise<(own: Described, text: string) => string> {
  const free = await freePorts(4 * all.length);
  const ports = new Map<string, number | undefined>();
  return (own, text) =>
    text.replaceAll(/([\w.-]+):(\d+)/g, (_, name: string, port: string) => {
      const host = name === '0.0.0.0' ? own.host : name;
      expect(all.map((one) => one.host)).toContain(host);
      const key = `${host}:${port}`;
      ports.set(key, ports.get(key) ?? free.pop());
      return `127.0.0.1:${ports.get(key)}`;
    });
}

/** The `braid` commands that the manual runs inside containers. */
const SHOWN_COMMANDS = skippedLines(readText('docs/operating/deploy.md')).flatMap(
  (line) => /(?:run --rm cli|-- braid) (.+)/.exec(line)?.[1] ?? [],
);

test.each([
  ['compose', byCompose],
  ['Kubernetes', byKubernetes],
  ['systemd', bySystemd],
])('the processes of %s form a cluster, answer their probes and stop in order', async (_, described) => {
  const directory = new TemporaryDirectory();
  onTestFinished(() => directory[Symbol.dispose]());
  const all = described();
  const onLoopback = await loopbackFor(all);
  const started = all.map((one, i) => {
    const cwd = directory.join(String(i));
    mkdirSync(cwd);
    const local = (text: string): string => {
      expect(text.replaceAll(one.volume, '')).not.toContain('/var/');
      return onLoopback(one, text).replaceAll(one.volume, 'volume');
    };
    writeFileSync(`${cwd}.toml`, local(one.config ?? ''));
    const env = Object.fromEntries(Object.entries(one.env).map(([name, value]) => [name, local(value)]));
    const program = new Program([...one.args.map(local), '--config', `${cwd}.toml`], {
      cwd,
      env: { ...env, TMPDIR: cwd, HOME: cwd },
    });
    onTestFinished(async () => void (await program.kill()));
    return { program, cwd, probes: one.probes.map((probe) => local(`http://${one.host}:${probe}`)) };
  });
  const lines = await Promise.all(
    started.map(({ program }) => program.line(/^ready: .* at (\S+), cluster (\d+)/m, 120_000)),
  );
  expect(new Set(lines.map(([, , cluster]) => cluster)).size).toBe(1);
  for (const probe of started.flatMap(({ probes }) => probes)) {
    await waitFor(probe, async () => (await fetch(probe)).ok);
  }
  expect(SHOWN_COMMANDS).toHaveLength(2);
  for (const command of SHOWN_COMMANDS) {
    const args = [...command.split(' '), '--pd', String(lines[0]?.[1]), '--timeout', '30s'];
    expect(await braid(args)).toMatchObject({ code: 0 });
  }
  for (const { program, cwd } of started.filter((_one, i) => i === 0 || i === all.length - 1).toReversed()) {
    expect(await program.kill('SIGTERM')).toMatchObject({ code: 0 });
    expect(readdirSync(cwd)).toEqual(['volume']);
  }
});
