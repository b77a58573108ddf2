/** Streams without HTTP/2, on real sockets. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import * as fc from 'fast-check';
import { expect, onTestFinished, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { RpcError, RpcStatus, type StreamEnd, type StreamHandler } from '../../../src/env/net.ts';
import { FrameReader, HEADER_BYTES, Kind, writeHeader } from '../../../src/rpc/grpc/direct/frames.ts';
import { createGrpcNet } from '../../../src/rpc/grpc/grpc-net.ts';
import type { GrpcNetOptions } from '../../../src/rpc/grpc/options.ts';
import { loadTls } from '../../../src/rpc/grpc/tls-credentials.ts';
import { type Authority, createAuthority } from '../../support/certificates.ts';

const METHOD = '/t.T/Flow';
const TEXTS = ['a', '', 'b'.repeat(3_000_000), 'c'];
const ECHOED = { status: RpcStatus.OK, message: expect.any(String), heard: ['me', ...TEXTS] };

const echo: StreamHandler = (stream, call) => {
  stream.send(utf8(call.metadata['who'] ?? ''));
  stream.onMessage = (message) => stream.send(message);
  stream.onHalfClose = () => stream.end();
};

function netOf(options: GrpcNetOptions = {}) {
  const net = createGrpcNet(options);
  onTestFinished(() => net.close(0));
  return net;
}

/** A server behind a door that notes the first byte of each connection, and lets those in that `passes`. */
async function serve(
  handler: StreamHandler,
  options?: GrpcNetOptions,
  passes = (_first: Buffer, _socket: Socket) => true,
) {
  const { address } = await netOf(options).listen('127.0.0.1:0', {
    unary: new Map(),
    stream: new Map([[METHOD, handler]]),
  });
  const firsts: unknown[] = [];
  const door = createServer((socket) => {
    socket.on('error', () => undefined);
    socket.once('data', (first: Buffer) => {
      firsts.push(first[0]);
      if (passes(first, socket)) {
        const inner = connect(Number(address.split(':')[1]), '127.0.0.1').on('error', () => socket.destroy());
        inner.write(first);
        socket.pipe(inner).pipe(socket);
      }
    });
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void door.close());
  await once(door, 'listening');
  return { address: `127.0.0.1:${(door.address() as AddressInfo).port}`, firsts };
}

async function talk(address: string, options?: GrpcNetOptions, method = METHOD, texts = TEXTS) {
  const stream = netOf(options)
    .dial(address)
    .stream(method, { isDirect: true, metadata: { who: 'me' } });
  const heard: string[] = [];
  stream.onMessage = (message) => heard.push(fromUtf8(message));
  texts.forEach((text) => stream.send(utf8(text)));
  stream.end();
  return { ...(await new Promise<StreamEnd>((resolve) => (stream.onEnd = resolve))), heard };
}

function tlsOf(trusted: Authority, { cert, key } = trusted.issue()) {
  return { tls: loadTls({ ca: utf8(trusted.ca), cert: utf8(cert), key: utf8(key) }) };
}

test('messages and metadata arrive over one connection', async () => {
  const { address, firsts } = await serve(echo);
  expect(await talk(address)).toEqual(ECHOED);
  expect(firsts).toEqual([Kind.OPEN]);
});

test('an HTTP proxy that waits for the end of a request refuses the opening immediately', async () => {
  const { address, firsts } = await serve(echo, {}, (first, socket) => {
    if (first[0] === Kind.OPEN && first.includes('\r\n\r\n')) {
      socket.end('HTTP/1.1 400 Bad Request\r\n\r\n');
    }
    return first[0] !== Kind.OPEN;
  });
  expect(await talk(address)).toEqual(ECHOED);
  expect(firsts).toEqual([Kind.OPEN, 'P'.charCodeAt(0)]);
});

test('a stream falls back to gRPC through a proxy that stays silent, although no gRPC connection existed', async () => {
  const { address } = await serve(echo, {}, (first) => first[0] !== Kind.OPEN);
  expect(await talk(address)).toEqual(ECHOED);
});

test('an end that only speaks HTTP gets each message once, over gRPC', async () => {
  const { address, firsts } = await serve(echo, {}, (first, socket) => {
    if (first[0] === Kind.OPEN) {
      socket.end('HTTP/1.1 400 Bad Request\r\n\r\n');
    }
    return !socket.writableEnded;
  });
  const detours: string[] = [];
  expect(await talk(address, { onNotDirect: (to) => detours.push(to) })).toEqual(ECHOED);
  expect(detours).toEqual([address]);
  expect(firsts).toEqual([Kind.OPEN, 'P'.charCodeAt(0)]);
});

test('so does one that answers over gRPC and says nothing to anything else', async () => {
  const { address } = await serve(echo, {}, (first) => first[0] !== Kind.OPEN);
  const channel = netOf().dial(address);
  const greeting = (isDirect: boolean) =>
    new Promise<Uint8Array>(
      (resolve) => (channel.stream(METHOD, { isDirect, metadata: { who: 'me' } }).onMessage = resolve),
    );
  expect([await greeting(false), await greeting(true)].map(fromUtf8)).toEqual(['me', 'me']);
});

test('refusals arrive with their words', async () => {
  const { address } = await serve(() => {
    throw new RpcError(RpcStatus.FAILED_PRECONDITION, 'another cluster');
  });
  expect(await talk(address)).toEqual({ status: RpcStatus.FAILED_PRECONDITION, message: 'another cluster', heard: [] });
  expect(await talk(address, {}, '/t.T/Other')).toMatchObject({ status: RpcStatus.UNIMPLEMENTED });
});

test('a silent end is given up', async () => {
  const { address } = await serve(echo, {}, () => false);
  const { status, message } = await talk(address, { keepaliveTimeMs: 1, keepaliveTimeoutMs: 1 });
  expect([status, message]).toEqual([RpcStatus.UNAVAILABLE, expect.stringContaining('has not responded')]);
});

test('a server gives signs of life while a long message arrives', async () => {
  const { address } = await serve(() => undefined, { keepaliveTimeoutMs: 1 });
  const socket = connect(Number(address.split(':')[1]), '127.0.0.1');
  const header = (kind: number, length: number): Buffer => {
    const bytes = Buffer.alloc(HEADER_BYTES);
    writeHeader(bytes, kind, length);
    return bytes;
  };
  const opening = utf8(JSON.stringify({ method: METHOD, metadata: {} }));
  socket.write(Buffer.concat([header(Kind.OPEN, opening.length), opening, header(Kind.MESSAGE, 1_000_000)]));
  const drip = setInterval(() => socket.write('x'), 5);
  onTestFinished(() => {
    clearInterval(drip);
    socket.destroy();
  });
  const kinds: number[] = [];
  const reader = new FrameReader((kind) => kinds.push(kind));
  socket.on('data', (chunk: Buffer) => reader.take(chunk));
  while (kinds.length < 2) {
    await once(socket, 'data');
  }
  expect(kinds.slice(0, 2)).toEqual([Kind.ACCEPTED, Kind.PONG]);
});

test.each([
  [10, 1],
  [1_000_000, 2],
])('a probe beside a request of %i bytes makes %i connections', async (bytes, connections) => {
  const { address, firsts } = await serve(() => undefined);
  const channel = netOf().dial(address);
  const limits = { timeoutMs: 60_000 };
  await Promise.allSettled([
    channel.unary('/t.T/Other', new Uint8Array(bytes), limits),
    channel.unary('/grpc.health.v1.Health/Check', new Uint8Array(0), limits),
  ]);
  expect(firsts).toHaveLength(connections);
});

test('with TLS both ends need a certificate of the authority, and the server one for its address', async () => {
  const ours = createAuthority();
  const { address, firsts } = await serve(echo, tlsOf(ours));
  expect(await talk(address, tlsOf(ours))).toEqual(ECHOED);
  expect(firsts).toHaveLength(1);
  const misnamed = await serve(echo, tlsOf(ours, ours.issue({ hosts: ['elsewhere.invalid'] })));
  for (const [to, options] of [
    [address, {}],
    [address, { tls: loadTls({ ca: utf8(ours.ca) }) }],
    [address, tlsOf(createAuthority('another'))],
    [misnamed.address, tlsOf(ours)],
  ] as const) {
    const { status, heard } = await talk(to, options, METHOD, ['a']);
    expect([status === RpcStatus.OK, heard]).toEqual([false, []]);
  }
});

function frame(body: Uint8Array) {
  const bytes = Buffer.concat([Buffer.alloc(HEADER_BYTES), body]);
  writeHeader(bytes, Kind.MESSAGE, body.length);
  return bytes;
}

test('frames are the same however they are cut', async () => {
  const property = fc.property(fc.array(fc.uint8Array()), fc.integer({ min: 1, max: 40 }), (bodies, step) => {
    const bytes = Buffer.concat(bodies.map(frame));
    const found: Uint8Array[] = [];
    const reader = new FrameReader((_kind, body) => found.push(Uint8Array.from(body)));
    for (let at = 0; at < bytes.length; at += step) {
      expect(reader.take(bytes.subarray(at, at + step))).toBe(true);
    }
    expect(found).toEqual(bodies);
  });
  await fc.assert(property, { seed: 1, numRuns: 300 });
});

test('any flipped bit of a header is noticed at once', () => {
  for (let bit = 0; bit < 8 * HEADER_BYTES; bit++) {
    const bytes = frame(utf8('body'));
    bytes[bit >> 3] = (bytes[bit >> 3] as number) ^ (1 << (bit % 8));
    expect(new FrameReader(() => expect.unreachable()).take(bytes)).toBe(false);
  }
});
