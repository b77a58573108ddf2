import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import * as fc from 'fast-check';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Wire } from '../../../jepsen-lite/network/flow.ts';
import type { Disturbance } from '../../../jepsen-lite/network/network.ts';
import { listen, LOOPBACK } from '../../../jepsen-lite/network/ports.ts';
import { encode, Message } from '../../../jepsen-lite/raw-client/protobuf.ts';
import { createRng } from '../../../src/env/rng.ts';

async function socketPair(): Promise<[Socket, Socket]> {
  const server = createServer();
  const near = connect(await listen(server), LOOPBACK);
  const [[far]] = (await Promise.all([once(server, 'connection'), once(near, 'connect')])) as [[Socket], unknown];
  server.close();
  for (const socket of [near, far]) {
    socket.on('error', () => {});
    onTestFinished(() => void socket.destroy());
  }
  return [near, far];
}

const rng = createRng(1);

test.each<[Disturbance, number, RegExp]>([
  [{ type: 'stall' }, 0, /^hello, later$/],
  [{ type: 'delay', ms: 60_000 }, 0, /^hello, later$/],
  [{ type: 'drip', bytesPerSecond: 10 }, 1, /^hello, later$/],
  [{ type: 'cut' }, 0, /^$/],
  [{ type: 'reset', chance: 1, rng }, 0, /^$/],
  [{ type: 'flip', chance: 1, rng }, 5, /^(?!hello).{5}, later$/s],
])('%j passes %i bytes at once, and never goes on behind a hole', async (disturbance, atOnce, inTheEnd) => {
  const [[sender, entrance], [exit, receiver]] = [await socketPair(), await socketPair()];
  const wire = new Wire();
  wire.disturbance = disturbance;
  wire.carry(entrance, exit);
  let received = '';
  receiver.setEncoding('latin1').on('data', (text: string) => {
    received += text;
  });
  sender.write('hello');
  await once(entrance, 'data');
  expect(exit.bytesWritten).toBe(atOnce);
  expect(wire.heal()).toBeGreaterThan(0);
  sender.end(', later');
  await vi.waitUntil(() => receiver.destroyed, { timeout: 9000, interval: 2 });
  expect(received).toMatch(inTheEnd);
});

test('the raw client reads the protobuf that it writes, and refuses what is cut off', async () => {
  await fc.assert(
    fc.property(fc.bigInt(0n, 2n ** 64n - 1n), fc.string(), (number, text) => {
      const bytes = encode({ 1: number, 35: { 2: text } });
      expect([new Message(bytes).number(1), new Message(bytes).message(35).text(2)]).toEqual([number, text]);
      expect(() => new Message(bytes.subarray(0, -1))).toThrow(RangeError);
    }),
  );
});

test('any bytes are a message or are refused', async () => {
  await fc.assert(
    fc.property(fc.uint8Array(), (bytes) => {
      try {
        return new Message(bytes).number(1) >= 0n;
      } catch (error) {
        return error instanceof RangeError;
      }
    }),
  );
});
