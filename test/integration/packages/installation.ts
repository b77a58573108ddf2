/** A user's machine: empty directories, and an npm whose global packages are not those of whoever runs the tests. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'vitest';
import { listFiles, ROOT } from '../../tidy/source-tree.ts';

export const userEnvironment = (prefix: string): NodeJS.ProcessEnv => ({
  ...Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(BRAID_|npm_|VITEST|NODE_ENV|FORCE_COLOR)/.test(name)),
  ),
  npm_config_prefix: prefix,
  npm_config_audit: 'false',
  npm_config_fund: 'false',
  PATH: `${join(prefix, 'bin')}:${process.env['PATH'] ?? ''}`,
});

/** What a clone has: neither packages nor a build, nor the history. */
export function copySources(to: string): void {
  for (const path of listFiles().filter((name) => name !== '.git')) {
    mkdirSync(dirname(join(to, path)), { recursive: true });
    cpSync(join(ROOT, path), join(to, path));
  }
}

/** The output of a line of the shell, which has to succeed. */
export function outputOf(line: string, cwd: string, env: NodeJS.ProcessEnv): string {
  const ended = spawnSync('bash', ['-ec', line], { cwd, env, encoding: 'utf8', timeout: 500_000 });
  expect(ended.status, `${line}\n${ended.stdout}${ended.stderr}`).toBe(0);
  return ended.stdout;
}
