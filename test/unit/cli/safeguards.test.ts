/** A server keeps its data private without a flag. */
import { chmodSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { refuseOpenPorts, refuseOtherRole } from '../../../src/cli/run/safeguards.ts';
import { withoutUrlSecrets } from '../../../src/cli/run/dashboard.ts';
import { makePrivateDirectory } from '../../../src/env/real/directories.ts';
import { DirectoryStore } from '../../../src/objectstore/directory.ts';
import { DEFAULT_STORE_CONFIG } from '../../../src/server/settings.ts';

function temporary(): string {
  const path = mkdtempSync(join(tmpdir(), 'braid-safeguards-'));
  onTestFinished(() => rmSync(path, { recursive: true }));
  return path;
}

const modeOf = (path: string) => (statSync(path).mode & 0o7777).toString(8);
const { tls } = DEFAULT_STORE_CONFIG;

test.each(['0.0.0.0:1', '192.0.2.1:1', '[::]:1', 'db.example:1', '127.0.0.1.example:1'])(
  '%s needs TLS or --insecure',
  (address) => {
    const addresses = ['127.0.0.1:1', address];
    const refusal = expect.objectContaining({ hint: expect.stringMatching(/braid cert.*--insecure/) });
    expect(() => refuseOpenPorts(addresses, tls, {}, {})).toThrow(refusal);
    expect(() => refuseOpenPorts(addresses, tls, {}, { BRAID_INSECURE: 'false' })).toThrow(refusal);
    refuseOpenPorts(addresses, tls, { insecure: true }, {});
    refuseOpenPorts(addresses, tls, {}, { BRAID_INSECURE: 'true' });
    refuseOpenPorts(addresses, { ...tls, ca: 'ca.pem' }, {}, {});
    refuseOpenPorts(['127.1.2.3:1', 'localhost:1', '[::1]:1', ''], tls, {}, {});
  },
);

test('PD and a store refuse each other, but a directory that both have used still opens', () => {
  const [store, pd] = [temporary(), temporary()];
  mkdirSync(join(store, 'db'));
  writeFileSync(join(pd, 'CURRENT'), '');
  expect(() => refuseOtherRole(store, 'pd')).toThrow('the data directory of a store');
  expect(() => refuseOtherRole(pd, 'store')).toThrow('the data directory of a PD member');
  mkdirSync(join(pd, 'db'));
  refuseOtherRole(pd, 'store');
  refuseOtherRole(pd, 'pd');
});

test('a data directory becomes private, unless it is shared like /tmp', () => {
  const path = temporary();
  chmodSync(path, 0o755);
  makePrivateDirectory(path);
  expect(modeOf(path)).toBe('700');
  chmodSync(path, 0o1777);
  makePrivateDirectory(path);
  expect(modeOf(path)).toBe('1777');
});

test('the files and folders of a backup are private', async () => {
  const path = join(temporary(), 'backup');
  await new DirectoryStore(path).create('data/one', Uint8Array.of(1));
  expect(['', 'data', 'data/one'].map((name) => modeOf(join(path, name)))).toEqual(['700', '700', '600']);
});

test('the dashboard shows only the origin of a webhook', () => {
  const cells = [
    'https://ann:secret@hooks.example:8443/T1/B2?token=abc',
    'POST http://h/x?token=abc failed',
    'jsonl:./out',
  ];
  expect(withoutUrlSecrets({ text: 'sink  http://h?token=abc\n', tables: [{ cells }] })).toEqual({
    text: 'sink  http://h\n',
    tables: [{ cells: ['https://hooks.example:8443', 'POST http://h failed', 'jsonl:./out'] }],
  });
});
