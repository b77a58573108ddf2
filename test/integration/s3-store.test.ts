/** The S3 store against a real server, and against the faults that a proxy injects. */
import { randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import { inspect } from 'node:util';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { equalBytes, fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { listAll, type ObjectStore, openLocation, readWhole } from '../../src/objectstore/index.ts';
import { loadOptional } from '../../src/objectstore/optional-package.ts';
import { PART_BYTES } from '../../src/objectstore/s3-upload.ts';
import { type S3Options, S3Store } from '../../src/objectstore/s3.ts';
import { keyFileOf } from '../support/key-file.ts';
import { objectStoreContract } from '../support/object-store-contract.ts';
import { errorReply, type Fault, startS3Proxy } from '../support/s3-proxy.ts';
import { hasS3Server, S3Server, useS3Environment } from '../support/s3-server.ts';
import { freePort } from './cluster.ts';

const LARGE = randomBytes(PART_BYTES + 1_000);
const read = async (store: ObjectStore, name: string): Promise<Uint8Array> =>
  (await readWhole(store.read(name), Infinity)) as Uint8Array;

beforeAll(useS3Environment);
afterEach(useS3Environment);

test.each([
  ['gs://bucket/path', undefined, 'gs:// are not supported'],
  ['bucket/path', 'http://127.0.0.1:1', 'is a directory, but an endpoint'],
  ['s3://', 'http://127.0.0.1:1', 'has the form'],
  ['s3://id:password@bucket/path', 'http://127.0.0.1:1', 'has the form'],
  ['s3://bucket/a/../b', 'http://127.0.0.1:1', 'is not the name of an object'],
  ['s3://bucket/path', '127.0.0.1:1', 'must be an http or https URL'],
  ['s3://bucket/path', 'http://id:password@127.0.0.1:1', 'without credentials'],
])('%s at %s is refused', async (location, endpoint, text) => {
  const error = await openLocation(location, { endpoint }).catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: 'InvalidArgument', message: expect.stringContaining(text) });
  expect(inspect(error)).not.toContain('password');
});

test('a missing package is named with the command that installs it', async () => {
  const absent = Object.assign(new Error('Cannot find package'), { code: 'ERR_MODULE_NOT_FOUND' });
  await expect(loadOptional('S3', 'some-package', () => Promise.reject(absent))).rejects.toMatchObject({
    message: 'S3 needs the package some-package, which is not installed',
    hint: expect.stringContaining('npm install some-package'),
  });
});

test.each([
  [400, 'ExpiredToken', 'the session token of the credentials has expired'],
  [403, 'InvalidAccessKeyId', 'the server rejected the credentials'],
])('a HEAD request that fails with %i is explained as %s', async (status, code, why) => {
  let denials = 0;
  const empty = { status: 200, headers: {}, body: utf8('<ListBucketResult></ListBucketResult>') };
  using proxy = await startS3Proxy('', () => (denials-- > 0 ? errorReply(status, code) : empty));
  const store = await S3Store.open('s3://bucket/path', { endpoint: proxy.endpoint });
  denials = Infinity;
  await expect(store.has('a')).rejects.toThrow(`${why} (${code})`);
  denials = 1;
  expect(await store.has('a')).toBe(true);
});

// Needs SeaweedFS.
describe.runIf(hasS3Server('the tests of the S3 store'))('with a server', () => {
  let server: S3Server;

  beforeAll(async () => {
    server = await S3Server.start();
  });
  afterAll(() => server?.[Symbol.asyncDispose]());

  const open = (location = server.newLocation()): Promise<ObjectStore> =>
    openLocation(location, { endpoint: server.endpoint });

  async function openThrough(fault: Fault, options: S3Options = {}): Promise<S3Store> {
    const proxy = await startS3Proxy(server.endpoint, fault);
    onTestFinished(() => proxy[Symbol.dispose]());
    return S3Store.open(server.newLocation(), { endpoint: proxy.endpoint, ...options });
  }

  /** Applies a fault to the first request whose method and URL match, and requires that there was one. */
  function once(pattern: RegExp, fault: Fault): Fault {
    let isInjected = false;
    onTestFinished(() => expect(isInjected, `a request like ${pattern.source}`).toBe(true));
    return (incoming, forward) => {
      if (isInjected || !pattern.test(`${incoming.method} ${incoming.url}`)) {
        return forward();
      }
      isInjected = true;
      return fault(incoming, forward);
    };
  }

  describe('plain', () => objectStoreContract(() => open()));

  describe('encrypted', () => {
    objectStoreContract(async () =>
      openLocation(server.newLocation(), { endpoint: server.endpoint, keyFile: await keyFileOf() }),
    );
  });

  test('a location sees only its own objects, with or without a slash at its end', async () => {
    const location = server.newLocation();
    await (await open(`${location}-other`)).create('other', utf8('x'));
    await (await open(`${location}/`)).create('a b+é&', utf8('x'));
    expect(await listAll(await open(location), '')).toEqual([{ name: 'a b+é&', sizeBytes: 1 }]);
  });

  test('a listing continues after full, short and empty pages', async () => {
    const pages = [['b', 'a', 'folder/'], [], ['c']];
    const store = await openThrough(({ url = '' }) => {
      const query = new URLSearchParams(url.split('?')[1]);
      const page = Number(query.get('continuation-token'));
      const keys = pages[page]?.map((name) => `<Contents><Key>${query.get('prefix')}${name}</Key></Contents>`);
      const next = `<IsTruncated>${page < 2}</IsTruncated><NextContinuationToken>${page + 1}</NextContinuationToken>`;
      return { status: 200, headers: {}, body: utf8(`<ListBucketResult>${keys?.join('')}${next}</ListBucketResult>`) };
    });
    expect((await listAll(store, '')).map(({ name }) => name)).toEqual(['a', 'b', 'c']);
  });

  test('a large object is created once, and a failed upload leaves no parts', async () => {
    const store = await open();
    const failure = new Error('the source failed');
    async function* failing(): AsyncGenerator<Uint8Array> {
      yield LARGE;
      throw failure;
    }
    await expect(store.create('large', failing())).rejects.toBe(failure);
    expect([await store.create('large', LARGE), await store.create('large', LARGE)]).toEqual([true, false]);
    const { Uploads = [] } = await (await server.client()).listMultipartUploads({ Bucket: server.bucket });
    expect(Uploads).toEqual([]);
  });

  const PUT = /^PUT .*\/object/;
  const GET = /^GET .*\/object/;
  const COMPLETE = /^POST .*uploadId=/;
  const loseReply: Fault = (_, forward) => forward().then(() => 'reset');

  test.each<[string, RegExp, Fault]>([
    ['503', PUT, () => errorReply(503, 'SlowDown')],
    ['409', PUT, () => errorReply(409, 'ConditionalRequestConflict')],
    ['500 for a read', GET, () => errorReply(500, 'InternalError')],
    ['a reply that never comes', PUT, () => 'silence'],
    ['the lost reply to a put', PUT, loseReply],
    ['a download that breaks', GET, async (_, forward) => ({ ...(await forward()), cutAt: 5_000 })],
    ['a download that stalls', GET, async (_, forward) => ({ ...(await forward()), cutAt: 5_000, stalls: true })],
    ['200 with an error for a completion', COMPLETE, () => errorReply(200, 'InternalError')],
    ['the lost reply to a completion', COMPLETE, loseReply],
  ])('%s is retried', async (_, pattern, fault) => {
    const store = await openThrough(once(pattern, fault), { answerMs: 1_000 });
    const content = pattern === COMPLETE ? LARGE : LARGE.subarray(0, 10_000);
    expect(await store.create('object', content)).toBe(true);
    expect(equalBytes(await read(store, 'object'), content)).toBe(true);
  });

  test('an upload over a slow link gets time for its size', async () => {
    let tries = 0;
    const slowLink: Fault = ({ method, url }, forward) => {
      const isUpload = PUT.test(`${method} ${url}`);
      tries += Number(isUpload);
      return isUpload ? delay(1_500).then(forward) : forward();
    };
    const store = await openThrough(slowLink, { answerMs: 1_000, retryMs: 0 });
    expect(await store.create('object', LARGE.subarray(0, 1_000_000))).toBe(true);
    expect(tries).toBe(1);
  });

  test('a server that keeps failing is reported after the retry time', async () => {
    const store = await openThrough(
      ({ method }, forward) => (method === 'PUT' ? errorReply(503, 'SlowDown') : forward()),
      { retryMs: 0 },
    );
    await expect(store.create('object', utf8('x'))).rejects.toMatchObject({
      code: 'Output',
      message: expect.stringMatching(/object could not be written: .*503 \(SlowDown\)/),
    });
  });

  const isConditional = ({ headers }: IncomingMessage): boolean => 'if-none-match' in headers;

  test.each<[string, Fault]>([
    [
      'ignores',
      (incoming, forward) => (isConditional(incoming) ? { ...errorReply(200, ''), body: utf8('') } : forward()),
    ],
    ['rejects', (incoming, forward) => (isConditional(incoming) ? errorReply(501, 'NotImplemented') : forward())],
  ])('a server that %s conditions needs --single-writer', async (_, fault) => {
    await expect((await openThrough(fault)).create('object', utf8('x'))).rejects.toMatchObject({
      message: expect.stringContaining('does not support conditional writes'),
      hint: expect.stringContaining('singleWriter'),
    });
    const store = await openThrough(fault, { singleWriter: true });
    expect([await store.create('object', utf8('1')), await store.create('object', utf8('2'))]).toEqual([true, false]);
    expect(fromUtf8(await read(store, 'object'))).toBe('1');
  });

  test.each<[string, Record<string, string>, RegExp]>([
    ['an unknown key id', { AWS_ACCESS_KEY_ID: 'unknown' }, /rejected the credentials \(InvalidAccessKeyId\)/],
    ['a wrong secret', { AWS_SECRET_ACCESS_KEY: 'mistyped' }, /rejected the credentials \(SignatureDoesNotMatch\)/],
    ['no credentials', { AWS_ACCESS_KEY_ID: '', AWS_SECRET_ACCESS_KEY: '' }, /no credentials/],
  ])('%s is reported when the store is opened', async (_, variables, message) => {
    Object.assign(process.env, variables);
    const error = await open().catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ message: expect.stringMatching(message), hint: expect.stringContaining('AWS_') });
    expect(inspect(error)).not.toMatch(/mistyped|dummy-secret/);
  });

  test('a missing bucket and an unreachable server are reported when the store is opened', async () => {
    await expect(open('s3://absent/path')).rejects.toThrow(
      's3://absent/path cannot be read: the bucket does not exist',
    );
    const endpoint = `http://127.0.0.1:${await freePort()}`;
    await expect(openLocation(server.newLocation(), { endpoint })).rejects.toThrow(/connection failed.*ECONNREFUSED/);
  });
});
