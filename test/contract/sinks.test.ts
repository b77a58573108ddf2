/** Sinks on real files and a real HTTP server. */
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { sleep } from '../../src/env/clock.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { changeOf, testSink, WANTED, WATERMARK } from '../support/sink-records.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'braid-sink-'));
  return () => {
    vi.restoreAllMocks();
    rmSync(directory, { recursive: true, force: true });
  };
});

const nameOf = (record: unknown): string => (record as { key?: string }).key ?? (record as { type: string }).type;
const namesIn = (lines: string): string[] =>
  lines
    .trimEnd()
    .split('\n')
    .map((line) => nameOf(JSON.parse(line)));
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

  test('rotate by size, and every byte of every file is synced before it is acknowledged', async () => {
    const synced = new Map<number, number>();
    vi.spyOn(await handles(), 'sync').mockImplementation(async function (this: FileHandle) {
      const stats = await this.stat();
      synced.set(stats.ino, stats.isFile() ? stats.size : 0);
    });
    const sink = await testSink(`jsonl://${directory}?rotate-size=400B`);
    await sink.write([...changes('abcde'), WATERMARK], WANTED);
    expect(files().map(namesIn)).toEqual([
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
    expect(files().map(namesIn)).toEqual([['a'], ['b']]);
  });

  test('are not written into a file that was deleted', async () => {
    const sink = await testSink(`jsonl:${directory}`);
    await sink.write(changes('a'), WANTED);
    rmSync(directory, { recursive: true });
    await sink.write(changes('b'), WANTED);
    expect(files().map(namesIn)).toEqual([['b']]);
  });

  test('refuse a file as their directory at once', async () => {
    writeFileSync(join(directory, 'file'), '');
    await expect(testSink(`jsonl:${directory}/file`)).rejects.toMatchObject({ code: 'Sink', retryable: false });
  });
});

describe('standard output', () => {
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
    expect(pieces.map(namesIn)).toEqual([['a'], ['b', 'd']]);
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
  ) {
    const seen: { request: IncomingMessage; names: string[] }[] = [];
    const server = createServer((request, response) => {
      json(request).then(
        (records) => {
          const names = (records as unknown[]).map(nameOf);
          seen.push({ request, names });
          answer(response, names);
        },
        () => response.destroy(),
      );
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => server.close().closeAllConnections());
    return { seen, host: `127.0.0.1:${(server.address() as AddressInfo).port}` };
  }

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
  ])('acknowledges nothing with %i; tried again: %s', async (status, retryable) => {
    const { host } = await receiver((response) => response.writeHead(status, { location: '/login' }).end());
    const sink = await testSink(`http://${host}/secret`);
    await expect(sink.write(changes('a'), WANTED)).rejects.toMatchObject({
      retryable,
      message: `the webhook at http://${host} answered with status ${status}`,
    });
  });

  test('is left alone for as long as it asks', async () => {
    const { host } = await receiver((response) => response.writeHead(429, { 'retry-after': '1' }).end());
    const sinceMs = performance.now();
    await expect((await testSink(`http://${host}`)).write(changes('a'), WANTED)).rejects.toThrow('429');
    expect(performance.now() - sinceMs).toBeGreaterThanOrEqual(1000);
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
