/**
 * The commands of `deploy.md` that need Docker, Kubernetes or systemd. Each is run as far as that is possible without its engine,
 * and the names in it are compared with the files of `deploy/`.
 */
import { exec, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parse } from 'yaml';
import { skippedLines } from '../../support/manual-page.ts';
import { listFiles, ROOT, readText } from '../../tidy/source-tree.ts';
import { TemporaryDirectory } from '../cluster.ts';
import { byKubernetes, ROLES } from './described.ts';

const PAGE = 'docs/operating/deploy.md';
const directory = new TemporaryDirectory();
/** It stands in for the file system of a server. */
const root = directory.join('root');
/** The tools must not find the cluster or the Docker daemon of the developer. */
const env = {
  ...process.env,
  KUBECONFIG: directory.join('kubeconfig'),
  DOCKER_HOST: `unix://${directory.join('docker.sock')}`,
};
const emptyCluster = createServer((_, response) => response.writeHead(404).end());

const run = async (line: string, cwd: string = directory.path): Promise<string> =>
  (await promisify(exec)(line, { cwd, env, timeout: 120_000 })).stdout;
const manifest = (name: string): string => readText(`deploy/kubernetes/${name}.yaml`);
const units = (): string[] => [...ROLES, 'archive'].map((name) => readText(`deploy/systemd/braid-${name}.service`));

beforeAll(async () => {
  await once(emptyCluster.listen(0, '127.0.0.1'), 'listening');
  const server = `http://127.0.0.1:${(emptyCluster.address() as AddressInfo).port}`;
  const kubeconfig = {
    clusters: [{ name: 'empty', cluster: { server } }],
    contexts: [{ name: 'empty', context: { cluster: 'empty' } }],
    'current-context': 'empty',
  };
  writeFileSync(env.KUBECONFIG, JSON.stringify(kubeconfig));
  symlinkSync(join(ROOT, 'deploy'), directory.join('deploy'));
  mkdirSync(join(root, 'etc/systemd/system'), { recursive: true });
  // The page's earlier commands create these files.
  mkdirSync(directory.join('certs'));
  const names = readText(PAGE).match(/(?<=^braid cert create )\S+/gm) ?? [];
  for (const name of ['ca', ...names.flatMap((one) => [one, `${one}-key`])]) {
    writeFileSync(directory.join(`certs/${name}.pem`), name);
  }
  ['backup.key', 'credentials'].forEach((name) => writeFileSync(directory.join(name), name));
});

afterAll(() => {
  emptyCluster.close();
  directory[Symbol.dispose]();
});

interface Check {
  readonly pattern: RegExp;
  /** A command that fails where the tool is missing. */
  readonly needs?: string;
  readonly check: (line: string, ...captured: string[]) => Promise<void> | void;
}

const KUBECTL = 'kubectl version --client';

const CHECKS: readonly Check[] = [
  { pattern: /^cd (\S+)$/, check: (_, path) => expect(existsSync(join(ROOT, path, 'compose.yaml'))).toBe(true) },
  {
    pattern: /^docker compose (?:build|run --rm) (\w+)/,
    needs: 'docker compose version',
    check: async (_, service) => {
      const { services } = parse(await run(`docker compose --profile ${service} config`, join(ROOT, 'deploy')));
      expect(services[service].build).toBeDefined();
    },
  },
  {
    pattern: /^docker compose up .* --no-deps (\w+)$/,
    check: (_, service) => expect(parse(readText('deploy/compose.yaml')).services).toHaveProperty(service),
  },
  {
    // deploy.test.ts runs the script.
    pattern: /^(deploy\/restart\.sh) (\w+)$/,
    check: (_, path, platform) => expect(readText(path)).toContain(`\n  ${platform})\n`),
  },
  {
    pattern: /^kubectl create namespace/,
    needs: KUBECTL,
    check: async (line) => {
      const { metadata } = parse(await run(`${line} --dry-run=client --validate=false --output yaml`));
      expect(metadata.name).toBe(parse(manifest('kustomization')).namespace);
    },
  },
  {
    pattern: /^kubectl apply -k (\S+)$/,
    needs: KUBECTL,
    check: async (_, path) => expect(await run(`kubectl kustomize ${path}`, ROOT)).toContain('kind: StatefulSet'),
  },
  {
    pattern: /^kubectl -n (\S+) exec (\S+) -- braid /,
    check: (_, namespace, pod) => {
      expect(namespace).toBe(parse(manifest('kustomization')).namespace);
      expect(byKubernetes().map(({ host }) => host.split('.')[0])).toContain(pod);
    },
  },
  {
    pattern: /^kubectl label namespace \S+ (\S+)=(\S+)$/,
    check: (_, label, value) => expect(manifest('network')).toContain(`matchLabels: { ${label}: "${value}" }`),
  },
  {
    pattern: /^kubectl -n \S+ create secret generic braid-archive/,
    needs: KUBECTL,
    check: async (line) => {
      const { metadata, data } = parse(await run(`${line} --dry-run=client --validate=false --output yaml`));
      expect(manifest('archive')).toContain(`secretName: ${metadata.name} }`);
      Object.keys(data as object).forEach((file) => expect(manifest('archive')).toContain(`/archive/${file} }`));
    },
  },
  {
    pattern: /^kubectl -n \S+ create secret/,
    needs: KUBECTL,
    check: async (line) => {
      const { metadata, data } = parse(await run(`${line} --dry-run=client --validate=false --output yaml`));
      ROLES.forEach((role) => expect(manifest(role)).toContain(`secretName: ${metadata.name},`));
      Object.keys(data as object).forEach((file) => expect(manifest('kustomization')).toContain(`/${file}`));
    },
  },
  {
    pattern: /^useradd .* (\S+)$/,
    check: (_, user) =>
      expect(units().map((unit) => unit.includes(`\nUser=${user}\n`))).toEqual([
        ...ROLES.map(() => user === 'braid'),
        user === 'braid-archive',
      ]),
  },
  {
    pattern: /^install .* -t (\/\S+) /,
    needs: 'install --version',
    check: async (line, target) => {
      // The test does not create the group.
      await run(line.replace(/ -g \S+/, '').replace(target, join(root, target)));
      expect(readdirSync(join(root, target)).length).toBeGreaterThan(1);
    },
  },
  {
    pattern: /^systemctl enable --now (.+)$/,
    needs: 'systemctl --version && systemd-analyze --version',
    check: async (line, names) => {
      await run(line.replace('--now', `--root=${root}`));
      const enabled = readdirSync(join(root, 'etc/systemd/system/multi-user.target.wants'));
      await run(`systemd-analyze verify ${root}/etc/systemd/system/*.service`);
      for (const name of names.split(' ')) {
        expect(enabled).toContain(`${name}.service`);
        const files = readText(`deploy/systemd/${name}.service`).match(/\/etc\/braid\/\S+/g);
        expect(files?.filter((file) => !existsSync(join(root, file)))).toEqual([]);
        const settings = files?.map((file) => readFileSync(join(root, file), 'utf8')).join();
        const certificates = settings?.match(/\/etc\/braid\/\S+\.pem/g);
        expect(certificates?.map((file) => existsSync(join(root, file)))).toEqual([true, true, true]);
      }
    },
  },
];

test.for(skippedLines(readText(PAGE)))('%s', async (line, { skip }) => {
  const found = CHECKS.find(({ pattern }) => pattern.test(line));
  expect(found, 'add a check for this command').toBeDefined();
  const { pattern, needs, check } = found as Check;
  if (needs !== undefined && spawnSync(needs, { shell: true, env }).status !== 0) {
    process.stderr.write(`"${line}" is not checked, because "${needs}" fails\n`);
    skip();
  }
  await check(line, ...(pattern.exec(line)?.slice(1) ?? []));
});

test('only the account of the archiver can read the backup key', () => {
  const [, group] = /^install -m 640 -g (\S+) .*backup\.key/m.exec(readText(PAGE)) ?? [];
  expect(units().map((unit) => unit.includes(`\nUser=${group}\n`))).toEqual([false, false, true]);
});

test('without its mount, the archiver fails in a way that systemd retries', () => {
  const unit = readText('deploy/systemd/braid-archive.service');
  expect(unit).not.toMatch(/^(Requires|Requisite|BindsTo|Condition|Assert)/m);
  const script = String(/^ExecStartPre=(.+)$/m.exec(unit)?.[1]).replaceAll('$$', '$');
  const statusOf = (ARCHIVE: string) => spawnSync(script, { shell: true, env: { ARCHIVE } }).status;
  expect([directory.join('unmounted'), directory.path, 's3://bucket/braid'].map(statusOf)).toEqual([1, 0, 0]);
});

test('no other page has commands that no test runs', () => {
  const pages = listFiles('docs').filter((path) => path.endsWith('.md') && skippedLines(readText(path)).length > 0);
  // The test of the packages runs the commands of sinks.md and tutorial.md.
  // Those of compatibility.md need JuiceFS, which takes too long to build.
  expect(pages.toSorted()).toEqual([
    'docs/developing/compatibility.md',
    'docs/developing/sinks.md',
    'docs/getting-started/tutorial.md',
    PAGE,
  ]);
});
