/** The SDK and the commands refuse a real PD of a release that they no longer support. */
import { expect, test } from 'vitest';
import { connect, connectAdmin } from '../../src/index.ts';
import { freePort, Program, TemporaryDirectory, waitFor } from './cluster.ts';
import { REFUSED_PACKAGE, unpackLastRelease } from './last-release.ts';

test('a PD of 0.14.0 gets one error that says what to do', async ({ skip, onTestFinished }) => {
  const unpacked = new TemporaryDirectory();
  onTestFinished(() => unpacked[Symbol.dispose]());
  const main = unpackLastRelease(unpacked, skip, REFUSED_PACKAGE);
  const port = await freePort();
  const pd = `127.0.0.1:${port}`;
  const old = new Program(['pd', '--data-dir', unpacked.join('pd'), '--addr', pd], { main });
  onTestFinished(async () => void (await old.kill('SIGKILL')));
  await waitFor(
    'the old PD',
    async () => (await new Program(['ctl', 'pd', 'member', 'list', '--pd', pd], { main }).ended).code === 0,
  );

  const refusal = {
    code: 'Unsupported',
    message: expect.stringContaining(`PD at ${pd} runs a version before 0.15.0`),
    hint: expect.stringContaining('upgrade the cluster first'),
  };
  await expect(connect({ pd })).rejects.toMatchObject(refusal);
  await expect(connectAdmin({ pd })).rejects.toMatchObject(refusal);
  await using lazy = await connect({ pd, lazy: true });
  await expect(lazy.get('k')).rejects.toMatchObject(refusal);
  for (const command of [
    ['get', 'k'],
    ['ctl', 'status'],
  ]) {
    expect(await new Program([...command, '--pd', pd]).ended).toMatchObject({
      code: 1,
      stdout: '',
      stderr: expect.stringMatching(/before 0\.15\.0.*\(Unsupported\)\nnext: +upgrade the cluster first/),
    });
  }
});
