/** Finds the build that an argument names, and installs it if it is a packed release. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, renameSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { UsageError } from '../../src/cli/failure.ts';
import { note } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';

export interface Build {
  /** It names the data sets of the build, because one build may not open those of another. */
  readonly id: string;
  readonly program: string;
  readonly sdk: string;
  /** The default configuration of a store, which names every setting that the build knows. */
  readonly storeConfig: string;
}

const digest = (content: string | Uint8Array): string => createHash('sha256').update(content).digest('hex').slice(0, 8);

function install(file: string, dir: string): string {
  const prefix = join(dir, `package-${digest(readFileSync(file))}`);
  if (!existsSync(prefix)) {
    note(`installing ${file}`);
    using scratch = scratchDirectory(dir);
    execFileSync('npm', ['install', '--prefix', scratch.path, '--no-audit', '--no-fund', '--prefer-offline', file]);
    renameSync(scratch.path, prefix);
  }
  return join(prefix, 'node_modules/braidkv');
}

export function findBuild(path: string, dir: string): Build {
  const root = path.endsWith('.tgz') && existsSync(path) ? install(resolve(path), dir) : resolve(path);
  const program = join(root, 'dist/cli/main.js');
  if (!existsSync(program)) {
    throw new UsageError(`${path} is not a build`, 'name ".", a .tgz file, or a directory with dist/cli/main.js');
  }
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string };
  const storeConfig = execFileSync(process.execPath, [program, 'config', 'default', 'store'], { encoding: 'utf8' });
  return { id: `${version}-${digest(root)}`, program, sdk: join(root, 'dist/index.js'), storeConfig };
}
