/** The package of the last release, for tests that run it beside this build. */
import { execFileSync } from 'node:child_process';
import { existsSync, symlinkSync } from 'node:fs';
import { resolve } from 'node:path';
import type { TestContext } from 'vitest';
import type { TemporaryDirectory } from './cluster.ts';

const PACKAGE = process.env['BRAID_TEST_LAST_RELEASE'] ?? '../shared/compat/f8006f4a/braidkv-0.15.0.tgz';

/** An earlier release. The comparisons with the last release show on it that they find what changed after it. */
export const EARLIER_PACKAGE = '../shared/compat/933a02f5/braidkv-0.12.0.tgz';
/** The release after {@link EARLIER_PACKAGE}. */
export const FAULTY_PACKAGE = '../shared/compat/372353d6/braidkv-0.13.0.tgz';
/** The newest release that this version refuses to run with. */
export const REFUSED_PACKAGE = '../shared/compat/48afd72c/braidkv-0.14.0.tgz';

/**
 * Returns the main file of the release. Without the package, it skips the test with a notice.
 * The release uses this project's packages, so `devDependencies` lists those that only it needs, such as `lossless-json`.
 */
export function unpackLastRelease(into: TemporaryDirectory, skip: TestContext['skip'], file: string = PACKAGE): string {
  skip(!existsSync(file), 'there is no released package; name one with BRAID_TEST_LAST_RELEASE');
  execFileSync('tar', ['-xzf', file, '-C', into.path, '--strip-components=1']);
  symlinkSync(resolve('node_modules'), into.join('node_modules'));
  return into.join('dist', 'cli', 'main.js');
}
