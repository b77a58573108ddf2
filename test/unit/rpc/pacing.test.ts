/** The flow control of direct streams, on virtual time and on real sockets. */
import { randomBytes } from 'node:crypto';
import { expect, onTestFinished, test } from 'vitest';
import { KIB, MIB } from '../../../src/base/units.ts';
import type { ByteStream, StreamHandler } from '../../../src/env/net.ts';
import { ACK_BYTES, FlowWindow } from '../../../src/rpc/grpc/direct/flow-window.ts';
import { createGrpcNet } from '../../../src/rpc/grpc/grpc-net.ts';

test.each([
  [20, 2],
  [20, 200],
  [1_000, 2],
  [1_000, 200],
])('a link of %i Mbit/s with a round trip of %i ms is kept busy, and its queue short', (megabits, roundTripMs) => {
  let nowMs = 0;
  const window = new FlowWindow(() => nowMs);
  const acksAtMs: number[] = [];
  let [freeAtMs, longestWaitMs, idleMs] = [0, 0, 0];
  for (; nowMs < 20_000; nowMs++) {
    for (; (acksAtMs[0] ?? Infinity) <= nowMs; acksAtMs.shift()) {
      window.noteAcknowledged();
    }
    for (let blocks = Math.floor(window.allowed(40 * MIB) / ACK_BYTES); blocks > 0; blocks--) {
      window.noteSent(ACK_BYTES);
      freeAtMs = Math.max(freeAtMs, nowMs) + ACK_BYTES / (125 * megabits);
      acksAtMs.push(freeAtMs + roundTripMs);
    }
    longestWaitMs = Math.max(longestWaitMs, freeAtMs - nowMs);
    idleMs += Number(freeAtMs <= nowMs);
  }
  expect(longestWaitMs).toBeLessThan(300 + 1.5 * roundTripMs);
  expect(idleMs).toBeLessThan(8 * roundTripMs);
});

/** Sends the messages, and returns everything that arrives before the stream ends. */
async function exchange(handler: StreamHandler, messages: readonly Uint8Array[], isPaced = true): Promise<Buffer> {
  const net = createGrpcNet();
  onTestFinished(() => net.close(0));
  const { address } = await net.listen('127.0.0.1:0', { unary: new Map(), stream: new Map([['/t.T/S', handler]]) });
  const stream = net.dial(address).stream('/t.T/S', { isDirect: true, isPaced });
  const unsent = [...messages];
  const received: Uint8Array[] = [];
  stream.onMessage = (message) => received.push(message);
  stream.onDrain = () => {
    while (unsent.length > 0) {
      if (!stream.send(unsent.shift()!)) {
        return;
      }
    }
    stream.end();
  };
  stream.onDrain();
  await new Promise((resolve) => {
    stream.onEnd = resolve;
  });
  return Buffer.concat(received);
}

test('a server holds back what exceeds the window, and sends it before its end', async () => {
  const reply = randomBytes(MIB);
  let heldBytes = 0;
  const received = await exchange((stream) => {
    stream.send(reply);
    heldBytes = stream.bufferedBytes;
    stream.end();
  }, []);
  expect(heldBytes).toBeGreaterThanOrEqual(768 * KIB);
  expect(received.equals(reply)).toBe(true);
});

test.each([true, false])(
  'a server that pauses until its replies have left gets every message (paced: %s)',
  async (isPaced) => {
    const messages = [4 * MIB, 1, 0, 3 * KIB, 2 * MIB, 100 * KIB, 6 * MIB, 7].map((bytes) => randomBytes(bytes));
    const echo: StreamHandler = (stream) => {
      stream.onMessage = (message) => stream.send(message) || stream.pause?.();
      stream.onDrain = () => stream.resume?.();
      stream.onHalfClose = () => stream.end();
    };
    expect((await exchange(echo, messages, isPaced)).equals(Buffer.concat(messages))).toBe(true);
  },
);

test('a paused gRPC stream leaves its messages with the sender', async () => {
  const net = createGrpcNet();
  onTestFinished(() => net.close(0));
  const paused: ByteStream[] = [];
  let received = 0;
  const handler: StreamHandler = (stream) => {
    stream.onMessage = () => {
      if (++received === 1) {
        paused.push(stream);
        stream.pause?.();
      }
    };
  };
  const { address } = await net.listen('127.0.0.1:0', {
    unary: new Map([['/t.T/U', () => Promise.resolve(new Uint8Array(0))]]),
    stream: new Map([['/t.T/S', handler]]),
  });
  const channel = net.dial(address);
  const stream = channel.stream('/t.T/S');
  const message = new Uint8Array(4 * MIB);
  for (let i = 0; i < 12; i++) {
    stream.send(message);
  }
  // These calls share the connection, and carry more bytes than the stream has.
  for (let i = 0; i < 16; i++) {
    await channel.unary('/t.T/U', message, { timeoutMs: 15_000 });
  }
  expect([received, stream.bufferedBytes >= 4 * message.length]).toEqual([1, true]);
  paused[0]!.resume?.();
  await expect.poll(() => received, { timeout: 15_000 }).toBe(12);
});
