/** Sinks on real files and a real HTTP server. */
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { setImmediate } from 'node:timers/promises';
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { sleep } from '../../src/env/clock.ts';
import { createAuthority } from '../support/certificates.ts';
import { freePorts } from '../support/free-ports.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { changeOf, keysIn, nameOf, testSink, unpreparedSink, WANTED, WATERMARK } from '../support/sink-records.ts';
import { type Conditions, type Fault, sinkContract } from './sink-contract.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'braid-sink-'));
  return () => {
    vi.restoreAllMocks();
    rmSync(directory, { recursive: true, force: true });
  };
});

const ERROR_CODES: Readonly<Record<Fault, string>> = {
  'rate-limit': 'EMFILE',
  'full-disk': 'ENOSPC',
  permanent: 'EIO',
};
const systemError = (code: string): Error =>
  Object.assign(new Error(code === 'ENOSPC' ? 'no space left' : code), { code });

/** Returns the fault of the next attempt. */
function faultsOf({ faultAt }: Conditions): () => Fault | undefined {
  let attempt = 0;
  return () => faultAt?.(attempt++);
}

const changes = (keys: string) => [...keys].map((key) => changeOf(key));

describe('JSON lines', () => {
  const files = (): string[] =>
    readdirSync(directory)
      .toSorted()
      .map((name) => readFileSync(join(directory, name), 'utf8'));
  const handles = async (): Promise<FileHandle> => {
    const handle = await open(directory);
    await handle.close();
    return Object.getPrototypeOf(handle) as FileHandle;
  };

  sinkContract('files', async (conditions) => {
    const nextFault = faultsOf(conditions);
    const prototype = await handles();
    vi.spyOn(prototype, 'appendFile').mockImplementation(async function (this: FileHandle, data) {
      const bytes = data as Uint8Array;
      const fault = nextFault();
      const isTooLarge = (await this.stat()).size + bytes.length > (conditions.bytesMax ?? Number.POSITIVE_INFINITY);
      const code = fault === undefined ? (isTooLarge ? 'EFBIG' : undefined) : ERROR_CODES[fault];
      await this.write(code === undefined ? bytes : bytes.subarray(0, bytes.length / 2));
      if (code !== undefined) {
        throw systemError(code);
      }
    });
    const sync = vi.spyOn(prototype, 'sync');
    if (conditions.isDown === true) {
      sync.mockRejectedValue(systemError('ENOSPC'));
    }
    return {
      text: `jsonl:${directory}`,
      comeUp: () => Promise.resolve(sync.mockRestore()),
      received: () => Promise.resolve(files().flatMap(keysIn)),
    };
  });

  test('rotate by size, and every byte of every file is synced before it is acknowledged', async () => {
    const synced = new Map<number, number>();
    vi.spyOn(await handles(), 'sync').mockImplementation(async function (this: FileHandle) {
      const stats = await this.stat();
      synced.set(stats.ino, stats.isFile() ? stats.size : 0);
    });
    const sink = await testSink(`jsonl://${directory}?rotate-size=400B`);
    await sink.write([...changes('abcde'), WATERMARK], WANTED);
    expect(files().map(keysIn)).toEqual([
      ['a', 'b'],
      ['c', 'd'],
      ['e', 'watermark'],
    ]);
    expect([...synced.values()].filter((size) => size > 0)).toEqual(files().map((text) => text.length));
  });

  test('rotate by age and leave no empty file', async () => {
    const clock = new ManualClock();
    const sink = await testSink(`jsonl:${directory}?rotate-every=1m`, { clock });
    for (const key of 'ab') {
      await clock.settle(sleep(clock, 60_000, 'test'));
      await sink.write(changes(key), WANTED);
    }
    await (await testSink(`jsonl:${directory}`, { taskID: 'idle' })).close();
    expect(readdirSync(directory).toSorted()).toEqual(['orders-1-000001.jsonl', 'orders-1-000002.jsonl']);
  });

  test('leave no torn line on a full disk, and go on when there is room', async () => {
    const sink = await testSink(`jsonl:${directory}`);
    await sink.write(changes('a'), WANTED);
    vi.spyOn(await handles(), 'appendFile').mockImplementationOnce(async function (this: FileHandle) {
      await this.write('{"type":"cha');
      throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
    });
    await expect(sink.write(changes('b'), WANTED)).rejects.toMatchObject({ code: 'Sink', retryable: true });
    await sink.write(changes('b'), WANTED);
    expect(files().map(keysIn)).toEqual([['a'], ['b']]);
  });

  const tearNextLine = async (): Promise<void> => {
    vi.spyOn(await handles(), 'appendFile').mockImplementationOnce(async function (this: FileHandle) {
      await this.write('{"type":"cha');
      throw systemError('ENOSPC');
    });
  };

  test('leave no torn line in a file that was moved, and do not change the file that took its name', async () => {
    const sink = await testSink(`jsonl:${directory}`);
    await sink.write(changes('a'), WANTED);
    const [before] = files();
    const path = join(directory, 'orders-1-000001.jsonl');
    renameSync(path, join(directory, 'moved'));
    writeFileSync(path, '');
    await tearNextLine();
    await expect(sink.write(changes('b'), WANTED)).rejects.toMatchObject({ code: 'Sink' });
    expect(files()).toEqual([before, '']);
  });

  test('leave no torn line where a handle that appends cannot truncate, as on Windows', async () => {
    const sink = await testSink(`jsonl:${directory}`);
    await sink.write(changes('a'), WANTED);
    const before = files();
    vi.spyOn(await handles(), 'truncate').mockRejectedValue(systemError('EPERM'));
    await tearNextLine();
    await expect(sink.write(changes('b'), WANTED)).rejects.toMatchObject({ code: 'Sink' });
    expect(files()).toEqual(before);
  });

  test('are not written into a file that was deleted', async () => {
    const sink = await testSink(`jsonl:${directory}`);
    await sink.write(changes('a'), WANTED);
    rmSync(directory, { recursive: true });
    await sink.write(changes('b'), WANTED);
    expect(files().map(keysIn)).toEqual([['b']]);
  });

  test('refuse a file as their directory at once', async () => {
    writeFileSync(join(directory, 'file'), '');
    await expect(testSink(`jsonl:${directory}/file`)).rejects.toMatchObject({ code: 'Sink', retryable: false });
  });
});

describe('standard output', () => {
  sinkContract(
    'standard output',
    (conditions) => {
      const nextFault = faultsOf(conditions);
      let lines = '';
      const stdout = async (text: string): Promise<void> => {
        const fault = nextFault();
        // A slow reader of a pipe makes the write wait.
        await (fault === undefined || fault === 'rate-limit'
          ? setImmediate()
          : Promise.reject(systemError(ERROR_CODES[fault])));
        lines += text;
      };
      return Promise.resolve({
        text: 'stdout',
        options: { stdout },
        comeUp: () => Promise.resolve(),
        received: () => Promise.resolve(keysIn(lines)),
      });
    },
    { isPipe: true },
  );

  test('gets what waited in one piece, without what was called off', async () => {
    const pieces: string[] = [];
    const sink = await testSink('stdout', { stdout: (text) => Promise.resolve(void pieces.push(text)) });
    const lost = new AbortController();
    const calls = [...'abcd'].map((key) => sink.write([changeOf(key), WATERMARK], key === 'c' ? lost.signal : WANTED));
    lost.abort();
    expect((await Promise.allSettled(calls)).map(({ status }) => status === 'fulfilled')).toEqual([
      true,
      true,
      false,
      true,
    ]);
    expect(pieces.map(keysIn)).toEqual([['a'], ['b', 'd']]);
  });

  test('ends the task when it is closed', async () => {
    await expect((await testSink('-')).write(changes('a'), WANTED)).rejects.toMatchObject({
      code: 'Sink',
      retryable: false,
    });
  });
});

describe('a webhook', () => {
  async function receiver(
    answer: (response: ServerResponse, names: string[]) => unknown = (response) => response.end(),
    port = 0,
  ) {
    const seen: { request: IncomingMessage; names: string[]; body: unknown }[] = [];
    const server = createServer((request, response) => {
      json(request).then(
        (records) => {
          const names = [records].flat().map(nameOf);
          seen.push({ request, names, body: records });
          answer(response, names);
        },
        () => response.destroy(),
      );
    });
    await once(server.listen(port, '127.0.0.1'), 'listening');
    onTestFinished(() => server.close().closeAllConnections());
    return { seen, host: `127.0.0.1:${(server.address() as AddressInfo).port}` };
  }

  sinkContract('webhook', async (conditions) => {
    const statuses: Readonly<Record<Fault, number>> = { 'rate-limit': 429, 'full-disk': 507, permanent: 403 };
    const nextFault = faultsOf(conditions);
    const stored: string[] = [];
    const [port] = await freePorts(1);
    const comeUp = async (): Promise<void> => {
      await receiver((response, names) => {
        const fault = nextFault();
        const isTooLarge =
          Number(response.req.headers['content-length']) > (conditions.bytesMax ?? Number.POSITIVE_INFINITY);
        const status = fault === undefined ? (isTooLarge ? 413 : 204) : statuses[fault];
        stored.push(...(status === 204 ? names : []));
        response.writeHead(status).end();
      }, port);
    };
    if (conditions.isDown !== true) {
      await comeUp();
    }
    return { text: `http://127.0.0.1:${port}`, comeUp, received: () => Promise.resolve(stored) };
  });

  test('gets single CloudEvents over one connection, and no request before the first record', async () => {
    const { host, seen } = await receiver((response) => response.end('thanks'));
    await (await testSink(`http://${host}#single`, { format: 'cloudevents' })).write(changes('ab'), WANTED);
    const request = { headers: { 'content-type': 'application/cloudevents+json' } };
    expect(seen).toMatchObject([...'ab'].map((subject) => ({ request, body: { specversion: '1.0', subject } })));
    expect(seen[1]?.request.socket).toBe(seen[0]?.request.socket);
  });

  test.each([400, 422])('has the one record found that it answers with %i', async (status) => {
    const { host, seen } = await receiver((response, names) =>
      response.writeHead(names.includes('e') ? status : 200).end(),
    );
    await (await testSink(`http://${host}`, { onRefused: 'skip' })).write(changes('abcdefghij'), WANTED);
    expect(seen.flatMap(({ names }) => (names.includes('e') ? [] : names)).join('')).toBe('abcdfghij');
  });

  test('gets smaller batches when it closes the connection instead of answering 413', async () => {
    const { host } = await receiver((response, names) => (names.length > 2 ? response.destroy() : response.end()));
    const sink = await testSink(`http://${host}`);
    await expect(sink.write(changes('abcd'), WANTED)).rejects.toMatchObject({ retryable: true });
    await sink.write(changes('abcd'), WANTED);
  });

  test('gets one request for the retries of all partitions', async () => {
    const { host, seen } = await receiver((response) => response.writeHead(503).end());
    const sink = await testSink(`http://${host}`);
    await expect(sink.write(changes('a'), WANTED)).rejects.toThrow('503');
    await Promise.allSettled(changes('abc').map((record) => sink.write([record], WANTED)));
    expect(seen.map(({ names }) => names.join(''))).toEqual(['a', 'abc']);
  });

  test('acknowledges with its status, even if its response never ends', async () => {
    const { host, seen } = await receiver((response) => response.write('more'));
    await (await testSink(`http://${host}#batch=1`)).write(changes('ab'), WANTED);
    expect(seen).toHaveLength(2);
  });

  test('with an untrusted certificate or without TLS fails permanently', async () => {
    const server = createTlsServer(createAuthority().issue());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    for (const [host, hint] of [
      [`127.0.0.1:${(server.address() as AddressInfo).port}`, 'NODE_EXTRA_CA_CERTS'],
      [(await receiver()).host, 'http or https'],
    ] as const) {
      const failure = { retryable: false, hint: expect.stringContaining(hint) };
      const sink = await unpreparedSink(`https://${host}`);
      await expect(sink.prepare(WANTED)).rejects.toMatchObject(failure);
      await expect(sink.write(changes('a'), WANTED)).rejects.toMatchObject(failure);
    }
  });

  test('waits while its token file is replaced', async () => {
    const token = join(directory, 'token');
    const text = `http://${(await receiver()).host}#token-file=${token}`;
    await expect(testSink(text)).rejects.toMatchObject({ retryable: false });
    writeFileSync(token, 'old');
    const sink = await testSink(text);
    rmSync(token);
    await expect(sink.write(changes('a'), WANTED)).rejects.toMatchObject({ retryable: true });
  });

  test('gets batches in order, its query and the newest token', async () => {
    const { host, seen } = await receiver();
    writeFileSync(join(directory, 'token'), 'old');
    const sink = await testSink(`webhook:http://${host}/in?x=1#batch=2&token-file=${directory}/token`);
    writeFileSync(join(directory, 'token'), '\uFEFFnew\r\n');
    await sink.write([...changes('abc'), WATERMARK], WANTED);
    expect(seen.map(({ names }) => names)).toEqual([['a', 'b'], ['c']]);
    expect([seen[0]?.request.url, seen[0]?.request.headers.authorization]).toEqual(['/in?x=1', 'Bearer new']);
  });

  test('gets CloudEvents as a batch, and the user of its URL', async () => {
    const { host, seen } = await receiver();
    await (await testSink(`http://me:p%40ss@${host}`, { format: 'cloudevents' })).write(changes('a'), WANTED);
    expect(seen[0]?.request.headers).toMatchObject({
      'content-type': 'application/cloudevents-batch+json',
      authorization: `Basic ${btoa('me:p@ss')}`,
    });
  });

  test('gets smaller batches when it finds one too large', async () => {
    const { host, seen } = await receiver((response, names) => response.writeHead(names.length > 2 ? 413 : 204).end());
    await (await testSink(`http://${host}`)).write(changes('abcdefg'), WANTED);
    expect(seen.flatMap(({ names }) => (names.length > 2 ? [] : names)).join('')).toBe('abcdefg');
  });

  test.each([
    [503, true],
    [429, true],
    [302, false],
    [401, false],
    [413, false],
    [501, false],
  ])('acknowledges nothing with %i; tried again: %s', async (status, retryable) => {
    const { host } = await receiver((response) => response.writeHead(status, { location: '/login' }).end());
    const sink = await testSink(`http://${host}/secret`);
    await expect(sink.write(changes('a'), WANTED)).rejects.toMatchObject({
      retryable,
      message: expect.stringMatching(`(^|refused: )the webhook at http://${host} answered with status ${status}$`),
    });
  });

  test('is left alone for as long as it asks', async () => {
    const { host } = await receiver((response) => response.writeHead(429, { 'retry-after': '1' }).end());
    const sinceMs = performance.now();
    const sink = await testSink(`http://${host}`);
    await expect(sink.write(changes('a'), WANTED)).rejects.toThrow('429');
    await expect(sink.write(changes('b'), WANTED)).rejects.toThrow('429');
    expect(performance.now() - sinceMs).toBeGreaterThanOrEqual(1000);
  });

  test('that answers after nine minutes is waited for with timeout=10m', async () => {
    const clock = new ManualClock();
    const held: ServerResponse[] = [];
    const { host } = await receiver((response) => held.push(response));
    const sink = await testSink(`http://${host}#timeout=10m`, { clock });
    const pass = (minutes: number): Promise<void> => clock.settle(sleep(clock, minutes * 60_000, 'test'));

    const answered = sink.write(changes('a'), WANTED);
    await vi.waitFor(() => expect(held).toHaveLength(1));
    await pass(9);
    held[0]?.end();
    await answered;

    const unanswered = expect(sink.write(changes('b'), WANTED)).rejects.toThrow('no response within 10m');
    await vi.waitFor(() => expect(held).toHaveLength(2));
    await pass(11);
    await unanswered;
  });

  test('that never answers is given up at the time-out, or when the sink closes', async () => {
    const { host } = await receiver(() => {});
    await expect((await testSink(`http://${host}#timeout=50ms`)).write(changes('a'), WANTED)).rejects.toThrow(
      'no response within 50ms',
    );
    const patient = await testSink(`http://${host}#timeout=1h`);
    await Promise.all([expect(patient.write(changes('a'), WANTED)).rejects.toThrow('closed'), patient.close()]);
  });
});
