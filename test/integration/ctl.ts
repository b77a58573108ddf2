/** `braid ctl` on a cluster of a test, in this process: a start of Node for each command would take most of the time. */
import { expect } from 'vitest';
import { REAL_CONNECTOR } from '../../src/cli/session.ts';
import { type RunOutcome, runWith } from '../unit/cli/harness.ts';
import type { TestCluster } from './cluster.ts';

export const tryCtl = (cluster: TestCluster, ...words: readonly string[]): Promise<RunOutcome> =>
  runWith(REAL_CONNECTOR, ['ctl', ...words, '--pd', cluster.pdAddress, '--timeout', '90s']);

/** The answer of a command, which has to succeed. */
export async function ctl(cluster: TestCluster, ...words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await tryCtl(cluster, ...words);
  expect(code, `${words.join(' ')}: ${stdout}${stderr}\n${cluster.logs()}`).toBe(0);
  return stdout;
}
