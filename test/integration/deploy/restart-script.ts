/** Runs `deploy/restart.sh` with stand-ins for `kubectl` and `docker`, which pass their arguments to the test. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { expect } from 'vitest';
import { ROOT } from '../../tidy/source-tree.ts';
import { type Ended, Program, TemporaryDirectory } from '../cluster.ts';
import type { Container } from './containers.ts';
import { manifestsOf, ROLES } from './described.ts';

type Answer = Pick<Ended, 'code' | 'stdout' | 'stderr'>;

const printed = (lines: readonly string[]): Answer => ({ code: 0, stdout: `${lines.join('\n')}\n`, stderr: '' });

const EXEC = /^(?:-n braid exec|compose exec -T) (\S+) (?:-- )?(braid|node -e) (.+)$/s;
const RECREATE = /^(?:-n braid delete pod|compose up --detach --no-deps --force-recreate) (\S+)$/;

async function answer(line: string, containers: readonly Container[], restarted: string[]): Promise<Answer> {
  if (line === 'compose config --services') {
    return printed(containers.map(({ name }) => name));
  }
  if (line.startsWith('-n braid get statefulsets ')) {
    const sets = ROLES.map((role) => manifestsOf(role).StatefulSet);
    return printed(sets.map(({ metadata, spec }) => `${spec.serviceName} ${metadata.name} ${spec.replicas}`));
  }
  const [, name, program, rest = ''] = EXEC.exec(line) ?? RECREATE.exec(line) ?? [];
  const container = containers.find((one) => one.name === name);
  if (container === undefined) {
    throw new Error(`the stand-in does not know the command: ${line}`);
  }
  if (program === 'braid') {
    return container.braid(rest);
  }
  if (program !== undefined) {
    return new Program([container.local(rest.replace('127.0.0.1', '0.0.0.0'))], { main: '-e' }).ended;
  }
  expect(await container.program.kill('SIGTERM')).toMatchObject({ code: 0 });
  container.start();
  restarted.push(container.name);
  return printed([]);
}

export async function runRestartScript(
  platform: string,
  containers: readonly Container[],
  readySeconds: number,
): Promise<{ readonly failure: string | undefined; readonly restarted: readonly string[] }> {
  using bin = new TemporaryDirectory();
  const restarted: string[] = [];
  await using server = createServer((socket) => {
    let line = '';
    socket.setEncoding('utf8').on('data', (text: string) => {
      line += text;
      if (line.endsWith('\0')) {
        answer(line.slice(0, -1), containers, restarted).then(
          ({ code = 1, stdout, stderr }) => socket.end(`${code}\n${stdout}${stderr}`),
          (error: unknown) => socket.end(`1\n${String(error)}`),
        );
      }
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const standIn = `#!/usr/bin/env bash
    exec 3<> /dev/tcp/127.0.0.1/${(server.address() as AddressInfo).port}
    printf '%s\\0' "$*" >&3
    read -r code <&3
    cat <&3 >&$((code == 0 ? 1 : 2))
    exit "$code"`;
  ['kubectl', 'docker'].forEach((tool) => writeFileSync(bin.join(tool), standIn, { mode: 0o755 }));
  const env = {
    PATH: `${bin.path}:${process.env['PATH']}`,
    // The real tools must find no cluster and no daemon, even if the stand-ins cannot be executed.
    KUBECONFIG: bin.join('kubeconfig'),
    DOCKER_HOST: `unix://${bin.join('docker.sock')}`,
    SETTLE_SECONDS: '0',
    READY_SECONDS: String(readySeconds),
  };
  const failure = await new Promise<string | undefined>((resolve) => {
    execFile(join(ROOT, 'deploy/restart.sh'), [platform], { env }, (error) => resolve(error?.message));
  });
  return { failure, restarted };
}
