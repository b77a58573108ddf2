/** The limits of a port, and certificates that a client renews, on real sockets. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect, onTestFinished, test } from 'vitest';
import { RpcStatus, type StreamEnd, type StreamHandler } from '../../../src/env/net.ts';
import { CertificateFiles } from '../../../src/rpc/grpc/certificate-files.ts';
import { connectionLimit } from '../../../src/rpc/grpc/connection-limit.ts';
import { HEADER_BYTES, Kind, writeHeader } from '../../../src/rpc/grpc/direct/frames.ts';
import { createGrpcNet } from '../../../src/rpc/grpc/grpc-net.ts';
import type { GrpcNetOptions } from '../../../src/rpc/grpc/options.ts';
import { loadTls } from '../../../src/rpc/grpc/tls-credentials.ts';
import { createAuthority } from '../../support/certificates.ts';

const UNARY = '/t.T/Echo';
const STREAM = '/t.T/Flow';
const PEER_STREAM = '/braid.peer.v1.Peer/RaftStream';
const LIMIT = 1000;
const CALL = { timeoutMs: 10_000 };

const endsAtFirstMessage: StreamHandler = (stream) => {
  stream.onMessage = () => stream.end();
};

function netOf(options: GrpcNetOptions = {}) {
  const net = createGrpcNet(options);
  onTestFinished(() => net.close(0));
  return net;
}

async function serve(options: GrpcNetOptions): Promise<string> {
  const unary = new Map([[UNARY, (request: Uint8Array) => Promise.resolve(request)]]);
  const stream = new Map([STREAM, PEER_STREAM].map((path) => [path, endsAtFirstMessage]));
  return (await netOf(options).listen('127.0.0.1:0', { unary, stream })).address;
}

function sendDirect(address: string, method: string, bytes: number): Promise<StreamEnd> {
  const stream = netOf().dial(address).stream(method, { isDirect: true });
  stream.send(new Uint8Array(bytes));
  return new Promise((resolve) => {
    stream.onEnd = resolve;
  });
}

test('a request of the largest size is served, and a larger one is refused with its size', async () => {
  const address = await serve({ requestBytesMax: LIMIT });
  const channel = netOf().dial(address);
  expect(await channel.unary(UNARY, new Uint8Array(LIMIT), CALL)).toHaveLength(LIMIT);
  expect((await sendDirect(address, STREAM, LIMIT)).status).toBe(RpcStatus.OK);
  const refusal = { status: RpcStatus.RESOURCE_EXHAUSTED, message: expect.stringContaining('1001') };
  await expect(channel.unary(UNARY, new Uint8Array(LIMIT + 1), CALL)).rejects.toMatchObject(refusal);
  expect(await sendDirect(address, STREAM, LIMIT + 1)).toMatchObject(refusal);
});

test.each([true, false])('a frame of 900 MiB is refused at its header (after the opening: %s)', async (isOpened) => {
  const socket = connect(Number((await serve({})).split(':')[1]), '127.0.0.1').resume();
  const frame = (kind: number, length: number, body = '') => {
    const header = Buffer.alloc(HEADER_BYTES);
    writeHeader(header, kind, length);
    socket.write(Buffer.concat([header, Buffer.from(body)]));
  };
  const opening = JSON.stringify({ method: STREAM, metadata: {} });
  if (isOpened) {
    frame(Kind.OPEN, opening.length, opening);
  }
  frame(isOpened ? Kind.MESSAGE : Kind.OPEN, 900 * 2 ** 20);
  await once(socket, 'close');
  expect(socket.bytesWritten).toBeLessThan(100);
});

test('a compressed request is unpacked only up to the limit', async () => {
  const session = connectHttp2(`http://${await serve({ requestBytesMax: LIMIT })}`);
  onTestFinished(() => session.destroy());
  const packed = gzipSync(Buffer.alloc(100 * LIMIT));
  const head = Buffer.of(1, 0, 0, 0, 0);
  head.writeUInt32BE(packed.length, 1);
  const headers = {
    ':method': 'POST',
    ':path': UNARY,
    'content-type': 'application/grpc',
    'grpc-encoding': 'gzip',
    te: 'trailers',
  };
  const request = session.request(headers).end(Buffer.concat([head, packed]));
  const [response] = (await once(request.resume(), 'response')) as [Record<string, string>];
  expect([packed.length < LIMIT, response['grpc-status']]).toEqual([true, String(RpcStatus.RESOURCE_EXHAUSTED)]);
});

test('at its limit of connections a port tells clients why, and still serves other stores', async () => {
  const refusals: string[] = [];
  const address = await serve({ connectionsMax: 2, onTooManyConnections: (_peer, why) => refusals.push(why) });
  const call = (channel: ReturnType<ReturnType<typeof netOf>['dial']>) => channel.unary(UNARY, Uint8Array.of(1), CALL);
  const [first, second, third] = [1, 2, 3].map(() => netOf().dial(address));
  await call(first!);
  await call(second!);
  await expect(call(third!)).rejects.toThrow(/limit of 2 connections.*ulimit/);
  expect(refusals).toHaveLength(1);
  expect((await sendDirect(address, PEER_STREAM, 1)).status).toBe(RpcStatus.OK);
  expect((await sendDirect(address, STREAM, 1)).message).toMatch(/limit of 2 connections/);
  expect(await call(first!)).toHaveLength(1);
  second?.close();
  await expect.poll(() => call(third!).catch(() => []), { timeout: 10_000 }).toHaveLength(1);
});

test('the limit of connections leaves file descriptors for the database', () => {
  expect([32, 128, 1024, 1_048_576, Infinity].map((files) => connectionLimit(files))).toEqual([
    16,
    48,
    768,
    786_432,
    Infinity,
  ]);
});

test('a client uses its renewed certificate for the next connection', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'braid-renew-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const [ours, former] = [createAuthority(), createAuthority('former')];
  const address = await serve({ tls: loadTls(ours.write(directory, ours.issue(), 'server')) });
  const paths = ours.write(directory, former.issue(), 'client');
  const files = new CertificateFiles(paths, loadTls);
  const net = netOf({
    tls: loadTls(paths),
    renewedTls: () => {
      const change = files.poll();
      return change.type === 'renewed' ? change.credentials : undefined;
    },
  });
  const call = () => net.dial(address).unary(UNARY, Uint8Array.of(1), CALL);
  await expect(call()).rejects.toThrow(/certificate/);
  ours.write(directory, ours.issue(), 'client');
  expect(await call()).toHaveLength(1);
});
