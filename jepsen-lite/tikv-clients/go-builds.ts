/** Builds TiKV's Go clients from their published modules. */
import { execFile, spawnSync } from 'node:child_process';
import { chmodSync, copyFileSync, cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';

export const CLIENT_GO_VERSIONS = {
  'v2.0.7': 'v2.0.7',
  'v2.0.8': 'v2.0.8-0.20260803075849-c3b50791b9fb',
} as const;

export type ClientName = keyof typeof CLIENT_GO_VERSIONS;

const YCSB = 'github.com/pingcap/go-ycsb@v1.0.3';
const GO_MINOR_MIN = 27;
const BUILD_LIMIT_MS = 10 * 60_000;
/** Without optimization and debugging information, a cold build takes much less processor time. */
const QUICK_BUILD = ['build', '-trimpath', '-gcflags=all=-N -l -dwarf=false', '-ldflags=-s -w'];

export function hasGo(): boolean {
  const minor = /go1\.(\d+)/.exec(spawnSync('go', ['version'], { encoding: 'utf8' }).stdout ?? '')?.[1];
  const isUsable = Number(minor) >= GO_MINOR_MIN;
  if (!isUsable) {
    process.stderr.write(
      `notice: the tests with TiKV's Go clients are skipped: they need Go 1.${GO_MINOR_MIN} or newer\n`,
    );
  }
  return isUsable;
}

async function go(cwd: string, ...args: string[]): Promise<string> {
  const env = { ...process.env, CGO_ENABLED: '0', GOWORK: 'off' };
  return (await promisify(execFile)('go', args, { cwd, env, timeout: BUILD_LIMIT_MS })).stdout;
}

/** Returns the path of a program that is built from these files with this version of client-go. */
export async function buildWithClientGo(directory: string, name: ClientName, files: readonly URL[]): Promise<string> {
  mkdirSync(directory, { recursive: true });
  files.forEach((file) => copyFileSync(file, join(directory, basename(file.pathname))));
  writeFileSync(
    join(directory, 'go.mod'),
    `module client\n\ngo 1.${GO_MINOR_MIN}\n\nrequire github.com/tikv/client-go/v2 ${CLIENT_GO_VERSIONS[name]}\n`,
  );
  await go(directory, ...QUICK_BUILD, '-buildvcs=false', '-mod=mod', '-o', 'client', '.');
  return join(directory, 'client');
}

/** Returns the path of go-ycsb with only its TiKV driver. `go install` refuses the module, so it is built from a copy. */
export async function buildYcsb(root: string): Promise<string> {
  const directory = join(root, 'go-ycsb');
  const { Dir } = JSON.parse(await go(root, 'mod', 'download', '-json', YCSB)) as { Dir: string };
  cpSync(Dir, directory, { recursive: true });
  // The module cache is read-only, and so is the copy.
  for (const path of ['.', ...readdirSync(directory, { recursive: true, encoding: 'utf8' })]) {
    chmodSync(join(directory, path), 0o700);
  }
  const main = join(directory, 'cmd', 'go-ycsb', 'main.go');
  writeFileSync(main, readFileSync(main, 'utf8').replaceAll(/^.*go-ycsb\/db\/(?!tikv").*\n/gm, ''));
  await go(directory, ...QUICK_BUILD, '-o', 'ycsb', './cmd/go-ycsb');
  return join(directory, 'ycsb');
}
