/** The share of each caller for messages that are still arriving, on real sockets. */
import { once } from 'node:events';
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import type { Duplex } from 'node:stream';
import { describe, expect, onTestFinished, test } from 'vitest';
import { KIB, MIB } from '../../../src/base/units.ts';
import type { ByteStream, ServerCall, StreamHandler } from '../../../src/env/net.ts';
import { HEADER_BYTES, Kind, writeHeader } from '../../../src/rpc/grpc/direct/frames.ts';
import { createGrpcNet } from '../../../src/rpc/grpc/grpc-net.ts';
import type { GrpcNetOptions } from '../../../src/rpc/grpc/options.ts';
import { type Upload, UploadLimit, uploaderOf } from '../../../src/rpc/grpc/upload-limit.ts';
import { numbered } from '../../support/stubs.ts';

const STREAM = '/t.T/Flow';
const PEER_STREAM = '/braid.peer.v1.Peer/RaftStream';
const POLL = { timeout: 15_000 };
/** It exceeds a share, and also what the buffers of a connection can hold. */
const LARGE = Buffer.alloc(16 * MIB);

type Transport = 'gRPC' | 'direct';

function headerOf(transport: Transport, bytes: number, kind: number = Kind.MESSAGE): Buffer {
  const header = Buffer.alloc(transport === 'gRPC' ? 5 : HEADER_BYTES);
  if (transport === 'gRPC') {
    header.writeUInt32BE(bytes, 1);
  } else {
    writeHeader(header, kind, bytes);
  }
  return header;
}

async function serve(transport: Transport, options: GrpcNetOptions = {}) {
  const net = createGrpcNet(options);
  onTestFinished(() => net.close(0));
  const received: string[] = [];
  const served = new Map<string, ByteStream>();
  const ended: string[] = [];
  const calls: ServerCall[] = [];
  const handler: StreamHandler = (stream, call) => {
    calls.push(call);
    const name = call.metadata['name'] ?? '';
    served.set(name, stream);
    stream.onMessage = ({ length }) => received.push(`${name} ${length}`);
    stream.onEnd = () => ended.push(name);
  };
  const { address } = await net.listen('127.0.0.1:0', {
    unary: new Map(),
    stream: new Map([STREAM, PEER_STREAM].map((path) => [path, handler])),
    uploadBytesMax: 2 * MIB,
  });
  let session: ClientHttp2Session | undefined;

  /** Opens a stream on which the test writes the bytes. All gRPC streams share a connection. */
  function open(name: string, caller = 'busy', method = STREAM): Duplex {
    const metadata = { name, 'braid-client': caller };
    let stream: Duplex;
    if (transport === 'gRPC') {
      session ??= connectHttp2(`http://${address}`, { maxSessionMemory: 4096 }).on('error', () => {});
      stream = session.request({ ':method': 'POST', ':path': method, 'content-type': 'application/grpc', ...metadata });
    } else {
      const opening = Buffer.from(JSON.stringify({ method, metadata, isPaced: true }));
      stream = connect(Number(address.split(':')[1]), '127.0.0.1');
      stream.write(Buffer.concat([headerOf(transport, opening.length, Kind.OPEN), opening]));
    }
    onTestFinished(() => void stream.destroy());
    return stream.on('error', () => {}).resume();
  }
  onTestFinished(() => session?.destroy());

  function send(stream: Duplex, body: Buffer, announcedBytes = body.length): Duplex {
    stream.write(headerOf(transport, announcedBytes));
    stream.write(body);
    return stream;
  }

  /** Sends all but the last byte of a large message, after a small one, and waits until the server is reading it. */
  async function stall(): Promise<Duplex> {
    const stream = send(send(open('stalled'), Buffer.alloc(1)), LARGE.subarray(1), LARGE.length);
    await once(stream, 'drain');
    await expect.poll(() => received.splice(0), POLL).toEqual(['stalled 1']);
    return stream;
  }

  /** Lets another caller upload more than any waiting stream has to send, and returns what else has arrived by then. */
  async function overtake(): Promise<string[]> {
    const stream = open('other', 'other');
    numbered(4, () => send(stream, LARGE));
    await expect.poll(() => received.filter((line) => line.startsWith('other')), POLL).toHaveLength(4);
    return received.splice(0).filter((line) => !line.startsWith('other'));
  }

  return { net, address, calls, received, served, ended, open, send, stall, overtake, session: () => session! };
}

describe.each<Transport>(['gRPC', 'direct'])('a %s stream', (transport) => {
  test('waits while its caller has used its share, unlike small messages, other callers and Raft', async () => {
    const { received, open, send, stall, overtake } = await serve(transport);
    const stalled = await stall();
    const waiting = send(send(open('waiting'), Buffer.alloc(2)), LARGE);
    send(open('small'), Buffer.alloc(64 * KIB));
    send(open('raft', 'busy', PEER_STREAM), LARGE);
    const admitted = [`raft ${LARGE.length}`, 'small 65536', 'waiting 2'];
    await expect.poll(() => received.toSorted(), POLL).toEqual(admitted);
    expect((await overtake()).sort()).toEqual(admitted);
    expect(waiting.writableLength).toBeGreaterThan(0);
    stalled.write(Buffer.alloc(1));
    await expect.poll(() => received, POLL).toEqual([`stalled ${LARGE.length}`, `waiting ${LARGE.length}`]);
  });

  test('gives up its charge and its place in the queue when it ends', async () => {
    const { received, served, ended, open, send, stall, overtake } = await serve(transport, { keepaliveTimeoutMs: 50 });
    const stalled = await stall();
    const [closed] = ['closed', 'canceled', 'last'].map((name) => send(open(name), LARGE));
    expect(await overtake()).toEqual([]);
    closed!.destroy(new Error('the caller has gone'));
    served.get('canceled')!.end();
    await expect.poll(() => ended.toSorted(), POLL).toEqual(['canceled', 'closed']);
    stalled.destroy(new Error('the caller has gone'));
    await expect.poll(() => received, POLL).toEqual([`last ${LARGE.length}`]);
  });

  test('shows progress in the middle of a large reply', async () => {
    const { calls, served, open } = await serve(transport);
    const stream = open('slow').pause();
    await expect.poll(() => calls.length, POLL).toBe(1);
    const progress = () => calls[0]!.sendProgress?.();
    expect(progress()).toBeUndefined();
    served.get('slow')!.send(LARGE);
    await expect.poll(progress, POLL).toBeGreaterThan(32 * KIB);
    const before = progress()!;
    const readSome = () => {
      stream.read();
      if (transport === 'direct') {
        stream.write(headerOf(transport, 0, Kind.ACK));
      }
      return progress();
    };
    await expect.poll(readSome, POLL).toBeGreaterThan(before + 64 * KIB);
  });

  test('continues to wait when its handler resumes it', async () => {
    const { served, open, send, stall, overtake } = await serve(transport);
    await stall();
    send(open('waiting'), LARGE);
    expect(await overtake()).toEqual([]);
    served.get('waiting')!.pause?.();
    served.get('waiting')!.resume?.();
    expect(await overtake()).toEqual([]);
  });

  test('delivers every message in order while many streams compete and their handlers pause', async () => {
    const { net, address, served } = await serve(transport);
    const sizes = [3 * MIB, 0, 70 * KIB, 1, 600 * KIB, 2 * MIB, 64 * KIB + 1];
    const channel = net.dial(address);
    const streams = numbered(12, (i) =>
      channel.stream(STREAM, {
        isDirect: transport === 'direct',
        isPaced: i % 2 === 0,
        metadata: { name: String(i), 'braid-client': 'busy' },
      }),
    );
    await expect.poll(() => served.size, POLL).toBe(streams.length);
    const lengths = [...served.values()].map((stream) => {
      const own: number[] = [];
      stream.onMessage = ({ length }) => {
        own.push(length);
        stream.pause?.();
        setImmediate(() => stream.resume?.());
      };
      return own;
    });
    streams.forEach((stream) => sizes.forEach((bytes) => stream.send(LARGE.subarray(0, bytes))));
    await expect.poll(() => lengths, POLL).toEqual(streams.map(() => sizes));
  });
});

test('many waiting gRPC streams do not each fill a wide receive window', async () => {
  const { received, open, send, stall, overtake, session } = await serve('gRPC');
  const stalled = await stall();
  const before = session().socket.bytesWritten;
  numbered(40, () => send(open('waiting'), LARGE.subarray(0, 3 * MIB)));
  expect(await overtake()).toEqual([]);
  expect(session().socket.bytesWritten - before - 4 * LARGE.length).toBeLessThan(12 * MIB);
  stalled.write(Buffer.alloc(1));
  await expect.poll(() => received, POLL).toHaveLength(41);
  await expect.poll(() => session().remoteSettings.initialWindowSize, POLL).toBe(4 * MIB);
});

test('a waiting direct stream still gets replies beyond its window, and signs of life', async () => {
  const { served, open, send, stall, overtake } = await serve('direct', { keepaliveTimeoutMs: 20 });
  await stall();
  const waiting = send(open('waiting'), LARGE);
  await overtake();
  let [bytes, last]: [number, Buffer] = [0, Buffer.alloc(0)];
  waiting.on('data', (chunk: Buffer) => ([bytes, last] = [bytes + chunk.length, chunk]));
  served.get('waiting')!.send(LARGE);
  await expect.poll(() => bytes > LARGE.length && last.at(-HEADER_BYTES), POLL).toBe(Kind.PONG);
});

const upload = (id: string, bytes: number, role: 'user' | 'admin' = 'admin'): Upload => ({
  uploader: uploaderOf({ name: 'ann', role } as never, id, {}),
  bytes,
  onAdmitted: () => {},
  progress: () => undefined,
  drop: () => {},
});

test('a huge message takes only the share of its own caller', () => {
  const limit = new UploadLimit(64 * MIB);
  expect([limit.begin(upload('a', 256 * MIB)), limit.begin(upload('a', MIB))]).toEqual([true, false]);
  expect(numbered(20, () => limit.begin(upload('b', MIB))).filter(Boolean)).toHaveLength(16);
});

test('each client of a user has a share, but further names give the user no more than three quarters', () => {
  const limit = new UploadLimit(64 * MIB);
  const admitted = (id: string) => numbered(40, () => limit.begin(upload(id, MIB, 'user'))).filter(Boolean).length;
  expect(['a', 'b', 'c'].map(admitted)).toEqual([32, 16, 0]);
});
