import { expect, onTestFinished, test } from 'vitest';
import { describeExit } from '../../../src/cli/run/dev.ts';
import { Member } from '../../../src/cli/run/member.ts';

test('a member that cannot be spawned says why', async () => {
  const { execPath } = process;
  onTestFinished(() => void (process.execPath = execPath));
  process.execPath = `${execPath}-missing`;
  const member = new Member({ name: 'store 1', args: [], onErrorLine: () => undefined });
  expect(describeExit(await member.exited())).toBe(`could not be started: spawn ${execPath}-missing ENOENT`);
});
