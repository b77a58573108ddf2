/** What replicas send each other may be damaged on its way, in its content or in its length. */
import { describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { peerId, regionId, storeId } from '../../../src/base/ids.ts';
import type { PeerMessage } from '../../../src/codec/peer-message.ts';
import { decodeFrame, encodeFrame } from '../../../src/codec/peer-wire.ts';
import { sleep } from '../../../src/env/clock.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import type { ServerCall } from '../../../src/env/net.ts';
import { createRng } from '../../../src/env/rng.ts';
import { EMPTY_MEMBERSHIP } from '../../../src/pd/replication/membership.ts';
import { newMessage } from '../../../src/raft/message.ts';
import { MsgType } from '../../../src/raft/types.ts';
import { checkedCalls, checkedHandler } from '../../../src/rpc/checksummed.ts';
import type { MessageCodec } from '../../../src/rpc/method.ts';
import { ServiceBuilder } from '../../../src/rpc/service-builder.ts';
import { groupMethods } from '../../../src/rpc/services/group.ts';
import { peerMethods } from '../../../src/rpc/services/peer.ts';
import { GroupLink } from '../../../src/server/pd/replication/group-link.ts';
import { ACK_EVERY_FRAMES } from '../../../src/server/transport/ack-watch.ts';
import { Link } from '../../../src/server/transport/link.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { FakeNet } from '../client/fake-net.ts';

const raft = Object.assign(newMessage(MsgType.Heartbeat, 2, 1, 5), { commit: 9, context: utf8('read') });
const message: PeerMessage = {
  regionId: regionId(7),
  from: { id: peerId(1), storeId: storeId(1), role: 'voter' },
  to: { id: peerId(2), storeId: storeId(2), role: 'voter' },
  epoch: { confVer: 2, version: 1 },
  range: undefined,
  body: { type: 'raft', message: raft },
};

const flipped = (bytes: Uint8Array, bit: number): Uint8Array =>
  bytes.map((byte, at) => (at === bit >> 3 ? byte ^ (1 << (bit & 7)) : byte));

function flipEveryBit<T>(codec: MessageCodec<T>, sent: T): void {
  const bytes = codec.encode(sent);
  expect(codec.encode(codec.decode(bytes))).toEqual(bytes);
  for (let bit = 0; bit < 8 * bytes.length; bit++) {
    expect(() => codec.decode(flipped(bytes, bit)), `bit ${bit}`).toThrow('checksum');
  }
}

test('every flipped bit of a message between replicas is noticed', () => {
  flipEveryBit(peerMethods.raftStream.request, [message]);
  flipEveryBit(peerMethods.raftStream.reply, { frames: 4096 });
  flipEveryBit(peerMethods.snapshot.request, { type: 'message', message });
  flipEveryBit(groupMethods.raft.request, { messages: [raft], sender: undefined });
  flipEveryBit(groupMethods.installSnapshot.request, { messages: [raft], sender: undefined });
});

describe('a call that a store passes on', () => {
  type Way = (bytes: Uint8Array) => Uint8Array;
  const sound: Way = (bytes) => bytes;
  const serverCall = { metadata: { passed: '1' } } as unknown as ServerCall;
  const echo = checkedHandler('/Get', 'passed', (bytes) => Promise.resolve(bytes));
  const call = async (there: Way, back: Way, text = 'key', path = '/Get'): Promise<string> => {
    const channel = checkedCalls({ unary: async (_, bytes) => back(await echo(there(bytes), serverCall)) });
    return fromUtf8(await channel.unary(path, utf8(text), { timeoutMs: 1 }));
  };

  test('fails with an open outcome at any flipped bit, in either direction', async () => {
    for (let bit = 0; bit < 64; bit++) {
      const flip: Way = (bytes) => flipped(bytes, bit);
      await expect(call(flip, sound)).rejects.toThrow('checksum');
      await expect(call(sound, flip)).rejects.toMatchObject({ sent: true });
    }
  });

  test('reaches no other method, and takes no reply to another request', async () => {
    let earlier: Uint8Array | undefined;
    const first: Way = (bytes) => (earlier ??= bytes);
    expect(await call(sound, first)).toBe('key');
    await expect(call(sound, first, 'other')).rejects.toThrow('checksum');
    await expect(call(sound, sound, 'key', '/Delete')).rejects.toThrow('checksum');
  });

  test('may be empty, but needs its checksum', async () => {
    expect(await call(sound, sound, '')).toBe('');
    await expect(call(() => utf8('plain'), sound)).rejects.toThrow('checksum');
  });
});

test('a Raft message without a checksum is refused', () => {
  const { request } = peerMethods.raftStream;
  const plain = encodeFrame([message]);
  expect(() => request.decode(plain)).toThrow('checksum');
  expect(encodeFrame(decodeFrame(request.encode([message])))).toEqual(plain);
});

/** How often a link breaks within a minute of five frames a second. */
async function breaks(kind: 'store' | 'member', acknowledges: (frames: number) => boolean): Promise<number> {
  const clock = new ManualClock();
  const env = { net: new FakeNet(clock), clock, rng: createRng(1), log: SILENT_LOGGER };
  const receive = (stream: { onMessage: unknown; send(ack: { frames: number }): unknown }): void => {
    let frames = -1;
    const next = (): unknown => acknowledges(++frames) && stream.send({ frames });
    stream.onMessage = next;
    next();
  };
  env.net.serve(
    'other:1',
    new ServiceBuilder().stream(peerMethods.raftStream, receive).stream(groupMethods.raft, receive).build(),
  );
  let count = 0;
  const onUnreachable = (): void => void count++;
  const toStore = new Link({
    env,
    self: { clusterId: '7', storeId: 1 },
    toStore: 2,
    featureLevel: () => 1,
    resolve: async () => 'other:1',
    onUnreachable,
  });
  const toMember = new GroupLink({
    env,
    to: { id: 2, name: 'pd2', address: 'other:1' },
    elsewhere: () => [],
    identity: () => ({
      clusterId: 7n,
      self: { id: 1, name: 'pd1', address: 'home:1' },
      membership: EMPTY_MEMBERSHIP,
      featureLevel: 1,
    }),
    onUnreachable,
    onRemoved: () => {},
  });
  while (clock.monoMs() < 60_000) {
    toStore.send(message);
    toMember.send(raft);
    (kind === 'store' ? toStore : toMember).flush();
    await clock.settle(sleep(clock, 200, 'round'));
  }
  return count;
}

describe.each(['store', 'member'] as const)('the stream to another %s', (kind) => {
  test('is given up if it swallows frames, each time with more patience', async () => {
    expect(await breaks(kind, (frames) => frames === 0)).toBe(2);
  });

  test('stays while frames are acknowledged', async () => {
    expect(await breaks(kind, (frames) => frames % ACK_EVERY_FRAMES === 0)).toBe(0);
  });
});

test('the stream to an older member, which acknowledges nothing, stays', async () => {
  expect(await breaks('member', () => false)).toBe(0);
});
