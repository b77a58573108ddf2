/** Without TLS, a server shows no keys to other machines unless it is told to. */
import { writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { braid, TemporaryDirectory } from './cluster.ts';

test.each(['pd --dashboard-addr', 'server --status-addr'])('%s needs loopback, TLS or --insecure', async (words) => {
  using directory = new TemporaryDirectory();
  const args = [...words.split(' '), '192.0.2.1:1', '--addr', '127.0.0.1:0', '--data-dir', directory.path];
  expect(await braid(args)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('192.0.2.1:1 is not a loopback address'),
  });
});

test('the settings that TLS has made unnecessary are still accepted', async () => {
  using directory = new TemporaryDirectory();
  const file = directory.join('store.toml');
  writeFileSync(file, '[server]\nstatus-probes-only = true\n[tls]\nrequire-role = true\n');
  expect(await braid(['config', 'check', 'store', file])).toMatchObject({ code: 0 });
});
