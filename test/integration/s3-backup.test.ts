/** The built commands and the archivers of `deploy/` with S3 and encryption, against a real server and a real cluster. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { removeOldManifests } from '../../src/backup/archive/garbage.ts';
import { firstManifest } from '../../src/backup/archive/manifest.ts';
import { ArchiveReader } from '../../src/backup/archive/reader.ts';
import { ArchiveWriter } from '../../src/backup/archive/writer.ts';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { all, type Braid } from '../../src/index.ts';
import { openLocation } from '../../src/objectstore/location.ts';
import { listAll, readWhole } from '../../src/objectstore/object-store.ts';
import { S3Store } from '../../src/objectstore/s3.ts';
import { soakTest } from '../support/depth.ts';
import { keyFileOf } from '../support/key-file.ts';
import { errorReply, startS3Proxy } from '../support/s3-proxy.ts';
import { hasS3Server, S3_ENVIRONMENT, S3Server } from '../support/s3-server.ts';
import { braid, type Ended, Program, TestCluster, waitFor } from './cluster.ts';
import { ARCHIVERS } from './deploy/archivers.ts';

let cluster: TestCluster;
let db: Braid;

beforeAll(async () => {
  cluster = await TestCluster.start({ stores: 1 });
  db = await cluster.client({ timeoutMs: 60_000 });
  await db.put('order/1', 'tea');
});
afterAll(() => cluster?.[Symbol.asyncDispose]());

const run = (args: readonly string[], env: Record<string, string> = {}): Promise<Ended> =>
  braid([...args, '--pd', cluster.pdAddress, '--timeout', '1m'], { env });

function expectFailure({ code, stderr }: Ended, why: RegExp): void {
  expect([code === 0, stderr]).toEqual([false, expect.stringMatching(/^error: .*\nwhy: .*\nnext: .*\n$/)]);
  expect(stderr).toMatch(why);
}

test('an encrypted directory is read only with its key, and a tar archive takes none', async () => {
  const dir = cluster.directory.join('sealed');
  const keyFile = await keyFileOf();
  expect(await run(['backup', dir], { BRAID_KEY_FILE: keyFile })).toMatchObject({ code: 0 });
  expect(readdirSync(dir)).toContain('manifest.json');
  expect(await run(['backup', 'verify', dir, '--key-file', keyFile])).toMatchObject({ code: 0 });
  expectFailure(await run(['restore', dir]), /is encrypted, but no key was given \(WrongKey\)/);
  expectFailure(await run(['backup', '-', '--key-file', keyFile]), /cannot be used with a tar archive/);
});

// Needs SeaweedFS.
describe.runIf(hasS3Server('the tests of backups in S3'))('in S3', () => {
  let server: S3Server;

  beforeAll(async () => {
    server = await S3Server.start();
  });
  afterAll(() => server?.[Symbol.asyncDispose]());

  test('an encrypted archive outlives a busy server and its writer, and is restored only with its key', async () => {
    let requests = 0;
    using proxy = await startS3Proxy(server.endpoint, (_, forward) =>
      ++requests % 5 === 0 ? errorReply(503, 'SlowDown') : forward(),
    );
    const [location, keyFile] = [server.newLocation(), await keyFileOf()];
    const place = [location, '--endpoint', proxy.endpoint];
    const store = await openLocation(location, { endpoint: server.endpoint, keyFile });
    for (const value of ['first', 'second']) {
      await db.put('archived/1', value);
      const archiver = new Program(['archive', 'run', ...place, '--key-file', keyFile, '--pd', cluster.pdAddress]);
      try {
        await waitFor('a restore point', () => archiver.stderr.includes('restore point'), 60_000);
      } finally {
        await archiver.kill('SIGKILL');
      }
    }
    const objects = await listAll(store, '');
    expectFailure(await run(['archive', 'run', ...place]), /is encrypted, but no key was given/);
    expectFailure(await run(['archive', 'run', ...place, '--key-file', await keyFileOf()]), /WrongKey/);
    expect(await listAll(store, '')).toEqual(objects);

    const flags = [...place, '--key-file', keyFile];
    await db.delete('archived/1');
    expect(await run(['restore', ...flags, '--to', 'latest', '--prefix', 'archived/'])).toMatchObject({ code: 0 });
    expect(fromUtf8((await db.get('archived/1'))!)).toBe('second');
    await db.delete('archived/1');
    expect(await run(['archive', 'stop', ...flags])).toMatchObject({ code: 0 });

    const { name } = objects.findLast((object) => object.name.endsWith('.segment'))!;
    const raw = await S3Store.open(location, { endpoint: server.endpoint });
    const bytes = (await readWhole(raw.read(name), Infinity))!;
    await raw.remove(name);
    await raw.create(name, bytes.subarray(0, -1));
    expect(await run(['archive', 'verify', ...flags])).toMatchObject({
      code: 5,
      stdout: expect.stringContaining(`${name} is corrupt`) as string,
    });
  });

  test('an encrypted backup resumes after a failure, and is restored through a busy server', async () => {
    let isDenying = true;
    let requests = 0;
    using proxy = await startS3Proxy(server.endpoint, ({ method, url = '' }, forward) => {
      if (isDenying && method === 'PUT' && url.includes('manifest.json')) {
        return errorReply(403, 'AccessDenied');
      }
      return ++requests % 4 === 0 ? errorReply(503, 'SlowDown') : forward();
    });
    const place = [server.newLocation(), '--endpoint', proxy.endpoint];
    const [key, otherKey] = [await keyFileOf(), await keyFileOf()];
    expectFailure(await run(['backup', ...place, '--key-file', key]), /access was denied/);
    isDenying = false;
    expectFailure(await run(['backup', ...place]), /no key was given/);
    expect(await run(['backup', ...place, '--key-file', key])).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('resuming'),
    });
    expect(await run(['backup', 'verify', ...place, '--key-file', key])).toMatchObject({ code: 0, stderr: '' });

    await db.deleteRange(all());
    expectFailure(await run(['restore', ...place, '--key-file', otherKey]), /no key in .* decrypts s3:/);
    expect(await db.get('order/1')).toBeUndefined();
    expect(await run(['restore', ...place, '--key-file', key])).toMatchObject({ code: 0 });
    expect(fromUtf8((await db.get('order/1')) as Uint8Array)).toBe('tea');
  });

  test('wrong credentials get one error, which shows no secret even with --debug', async () => {
    const env = { AWS_ENDPOINT_URL: server.endpoint, AWS_SECRET_ACCESS_KEY: 'mistyped', AWS_SESSION_TOKEN: 'mistyped' };
    const { code, stdout, stderr } = await run(['backup', server.newLocation(), '--debug'], env);
    expect([code, stderr]).toEqual([1, expect.stringMatching(/rejected the credentials|access was denied/)]);
    expect(stdout + stderr).not.toContain('mistyped');
  });

  test('an archiver reads rotated credentials', async () => {
    const file = cluster.directory.join('rotated');
    const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret } = S3_ENVIRONMENT;
    const writeCredentials = (keyId: string | undefined): void =>
      writeFileSync(file, `[default]\naws_access_key_id = ${keyId}\naws_secret_access_key = ${secret}\n`);
    let [isRevoked, hasSentNewKey] = [false, false];
    using proxy = await startS3Proxy(server.endpoint, ({ headers }, forward) => {
      hasSentNewKey ||= headers.authorization?.includes('Credential=rotated/') === true;
      return isRevoked ? errorReply(403, 'InvalidAccessKeyId') : forward();
    });
    writeCredentials(id);
    const env = { AWS_SHARED_CREDENTIALS_FILE: file, AWS_ACCESS_KEY_ID: undefined, AWS_SECRET_ACCESS_KEY: undefined };
    const archiver = new Program(
      ['archive', 'run', server.newLocation(), '--endpoint', proxy.endpoint, '--pd', cluster.pdAddress],
      { env },
    );
    onTestFinished(async () => void (await archiver.kill()));
    await waitFor('a restore point', () => archiver.stderr.includes('restore point'), 60_000);
    writeCredentials('rotated');
    isRevoked = true;
    await waitFor('the new key', () => db.put('order/1', 'tea').then(() => hasSentNewKey), 60_000);
    // The server knows only the first key.
    writeCredentials(id);
    isRevoked = false;
    await waitFor('another point', () => archiver.stderr.split('restore point').length > 2, 60_000);
    expect(await archiver.kill('SIGTERM')).toMatchObject({ code: 0 });
  });

  soakTest(
    'an archiver outlasts refused deletions and a full bucket, but not refused credentials',
    { timeout: 300_000 },
    async () => {
      let refused: 'DELETE' | 'PUT' | 'all' | undefined;
      let deletedObjects = 0;
      using proxy = await startS3Proxy(server.endpoint, ({ method, url }, forward) => {
        if (refused === 'all' || refused === method) {
          return refused === 'PUT' ? errorReply(507, 'InsufficientStorage') : errorReply(403, 'AccessDenied');
        }
        deletedObjects += Number(method === 'DELETE' && url?.includes('/data/') === true);
        return forward();
      });
      const place = [server.newLocation(), '--endpoint', proxy.endpoint];
      const flags = ['--keep', '4s', '--base-every', '3s', '--supervised', '--pd', cluster.pdAddress];
      refused = 'DELETE';
      const archiver = new Program(['archive', 'run', ...place, ...flags]);
      onTestFinished(async () => void (await archiver.kill()));
      const writeUntil = (what: string, isDone: () => boolean) =>
        waitFor(what, () => db.put('order/1', 'tea').then(isDone), 100_000);
      const bases = (): number => archiver.stderr.split('the base is complete').length - 1;
      await writeUntil('five bases', () => bases() >= 5);
      refused = 'PUT';
      await writeUntil('the trash to be deleted', () => deletedObjects > 0);
      refused = undefined;
      await writeUntil('more bases', () => bases() >= 7);
      expect(await run(['archive', 'status', ...place])).toMatchObject({ code: 0 });
      refused = 'all';
      await waitFor('the archiver to exit', () => !archiver.isRunning, 120_000);
      expect((await archiver.ended).stderr).toContain('renew the credentials');
    },
  );

  soakTest('a versioned bucket takes 3,000 manifests', { timeout: 900_000 }, async () => {
    const client = await server.client();
    onTestFinished(() => client.destroy());
    await client.createBucket({ Bucket: 'versioned' });
    await client.putBucketVersioning({ Bucket: 'versioned', VersioningConfiguration: { Status: 'Enabled' } });
    const place = ['s3://versioned/braid', '--endpoint', server.endpoint] as const;
    const store = await openLocation(place[0], { endpoint: server.endpoint });
    const first = firstManifest({
      clusterId: String(db.admin().clusterId),
      featureLevel: 0,
      range: ['', ''],
      stream: 'braid-archive-0123456789ab',
    });
    const writer = await ArchiveWriter.takeOver(store, 1, () => first);
    for (let number = 2; number <= 3_000; number++) {
      await writer.commit();
      await removeOldManifests(writer);
      if (number % 250 === 0) {
        expect((await ArchiveReader.open(store)).manifest.number).toBe(number);
      }
    }
    const archiver = new Program(['archive', 'run', ...place, '--pd', cluster.pdAddress]);
    onTestFinished(async () => void (await archiver.kill()));
    await waitFor('a restore point', () => archiver.stderr.includes('restore point'), 60_000);
    await db.put('versioned', 'last');
    expect(await archiver.kill('SIGTERM')).toMatchObject({ code: 0, stderr: expect.stringContaining('continuing') });
    await db.delete('versioned');
    expect(await run(['restore', ...place, '--to', 'latest', '--prefix', 'versioned'])).toMatchObject({ code: 0 });
    expect(fromUtf8((await db.get('versioned'))!)).toBe('last');
  });

  test.each(ARCHIVERS)('the archiver of $platform works with its secret files alone', async (archiver) => {
    const secrets = cluster.directory.join(archiver.platform);
    const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret } = S3_ENVIRONMENT;
    mkdirSync(secrets);
    writeFileSync(`${secrets}/backup.key`, readFileSync(await keyFileOf()));
    writeFileSync(
      `${secrets}/credentials`,
      `[default]\naws_access_key_id = ${id}\naws_secret_access_key = ${secret}\n`,
    );
    const location = server.newLocation();
    const local = (text: string): string =>
      text.replace('s3://BUCKET/braid', location).replace(archiver.secretsDirectory, secrets);
    const env = {
      ...Object.fromEntries(Object.entries(archiver.env).map(([name, value]) => [name, local(value)])),
      BRAID_PD: cluster.pdAddress,
      // This cluster has no TLS. deploy.test.ts checks the archiver's certificate.
      BRAID_TLS_CA: undefined,
      BRAID_TLS_CERT: undefined,
      BRAID_TLS_KEY: undefined,
      AWS_ENDPOINT_URL: server.endpoint,
      AWS_ACCESS_KEY_ID: undefined,
      AWS_SECRET_ACCESS_KEY: undefined,
    };
    const program = new Program(archiver.args.map(local), { env });
    onTestFinished(async () => void (await program.kill()));
    await waitFor('a restore point', async () =>
      (await db.admin().streams.list()).some(
        ({ archive }) => archive?.location === location && archive.newestPointUnixMs !== undefined,
      ),
    );
    expect(await program.kill('SIGTERM')).toMatchObject({ code: 0 });
    expect(await braid(['archive', 'verify', location], { env })).toMatchObject({ code: 0 });
    expectFailure(await run(['archive', 'verify', location, '--endpoint', server.endpoint]), /is encrypted/);
  });
});
